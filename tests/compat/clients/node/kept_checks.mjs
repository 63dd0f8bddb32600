// test_node_example.py puts these tests into a folder below a copy of the example.
import assert from "node:assert/strict";
import * as kcluster from "../kcluster.mjs";

const { test } = await import(process.env.VITEST ? "vitest" : "node:test");

const kept = await kcluster.keep();
await kept.run("produce", "invoices", "before");

test("kept leaves a dead broker and a fault", async (t) => {
  const cluster = await kcluster.start(t);
  await cluster.fault("link", "1-3", "--delay", "1ms");
  await cluster.kill(2);
});

test("kept finds the records and no fault", async (t) => {
  const cluster = await kcluster.start(t);
  assert.deepEqual([cluster.name, await cluster.fault("ls")], [kept.name, undefined]);
  await cluster.kill(2); // This fails if the broker is still dead.
  assert.equal(await cluster.run("consume", "invoices", "--from", "start", "--exit"), "before\n");
});
