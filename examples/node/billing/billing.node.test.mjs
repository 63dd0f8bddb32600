// These tests are for node:test. billing.vitest.test.mjs has the same ones for Vitest.
import assert from "node:assert/strict";
import { test } from "node:test";
import { serve } from "./billing.mjs";
import * as kcluster from "kcluster";

test("each order gets an invoice", async (t) => {
  const cluster = await kcluster.start(t);
  cluster.cleanup(await serve(cluster.bootstrap));
  await cluster.run("produce", "orders", '{"id": 4, "euros": 7}');
  assert.deepEqual(await invoices(cluster), { 1: 2500, 2: 4000, 3: 9000, 4: 700 });
});

// With acks: 1 in the service, this test fails.
test("no invoice is lost when the leader dies", async (t) => {
  const cluster = await kcluster.start(t);
  // The leader holds the first invoice back until its followers are paused. So it dies with a
  // record that no other broker has.
  const writes = ["--api", "Produce", "--topic", "invoices"];
  const held = await cluster.fault("request", ...writes, "--delay", "500ms", "--times", 1);
  cluster.cleanup(await serve(cluster.bootstrap));
  await cluster.fault("wait", held);
  await cluster.kill("--leader-of", "invoices-0", "--pause-followers", "--restart-after", "100ms");
  assert.deepEqual(await invoices(cluster), { 1: 2500, 2: 4000, 3: 9000 });
});

/** Waits until all orders are done, and returns the cents of each. It allows duplicates. */
async function invoices(cluster) {
  await cluster.wait("group", "billing", "--no-lag");
  const lines = await cluster.run("consume", "invoices", "--from", "start", "--exit");
  const found = lines.split("\n").filter(Boolean).map((line) => JSON.parse(line));
  return Object.fromEntries(found.map(({ order, cents }) => [order, cents]));
}
