// test_node_example.py puts these tests into a folder below a copy of the example, runs them with
// Vitest and with node:test, and selects them by name. Several of them fail on purpose.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import * as kcluster from "../kcluster.mjs";

const isVitest = Boolean(process.env.VITEST);
const { beforeEach, describe, test } = await import(isVitest ? "vitest" : "node:test");
const concurrently = isVitest ? { concurrent: true } : { concurrency: true };

async function expectRecords(cluster, topic, count) {
  const text = await cluster.run("consume", topic, "--from", "start", "--exit");
  assert.equal(text.split("\n").length - 1, count);
}

/** Never resolves. Its timer keeps the process running until the test has ended. */
function untilEnd(cluster) {
  const timer = setInterval(() => {}, 1000);
  cluster.cleanup(() => clearInterval(timer));
  return new Promise(() => {});
}

test("passes with each method", async (t) => {
  await assert.rejects(kcluster.start(), /needs the context of a test/);
  const cluster = await kcluster.start(t);
  assert.equal(cluster.environment.KAFKA_BOOTSTRAP_SERVERS, cluster.bootstrap.join(","));
  const slow = (link) => cluster.fault("link", link, "--delay", "1ms");
  const [first, second] = await Promise.all([slow("1-2"), slow("1-3")]);
  await cluster.heal(first);
  assert.equal(await cluster.fault("ls"), second);
  await cluster.heal();
  assert.equal(await cluster.fault("ls"), undefined);
  await cluster.run("topic", "create", "visits", "-X", "retention.ms=3600000");
  await cluster.run("produce", "visits", "home");
  await cluster.clock("advance", "2h");
  await expectRecords(cluster, "visits", 0);
  await cluster.kill("--leader-of", "orders-0");
  await cluster.wait("leader", "orders-0");
});

describe("passes concurrently", concurrently, () => {
  const names = new Set();
  for (const number of [1, 2, 3, 4]) {
    test(`passes as number ${number}`, async (t) => {
      const cluster = await kcluster.start(t);
      assert.equal(names.add(cluster.name).size, 1);
      cluster.cleanup(() => expectRecords(cluster, "invoices", 2));
      cluster.cleanup(() => cluster.run("produce", "invoices", "last"));
      await expectRecords(cluster, "orders", 3);
      await cluster.run("produce", "invoices", "mine");
    });
  }
});

describe("passes beside a similar name", concurrently, () => {
  const started = [];
  for (const name of ["passes alone", "passes alone > not as a subtest"]) {
    test(name, async (t) => {
      const earlier = started[0];
      started.push(Promise.resolve(earlier).then(() => kcluster.start(t)));
      const cluster = await started.at(-1);
      await cluster.run("produce", "invoices", "mine");
      await expectRecords(cluster, "invoices", 1);
    });
  }
});

describe("passes after beforeEach", () => {
  beforeEach(async (t) => {
    if (!t.name?.includes("inner")) await (await kcluster.start(t)).run("produce", "invoices", "a");
  });
  test("passes without a second reset", async (t) => {
    await expectRecords(await kcluster.start(t), "invoices", 1);
    await t.test?.("passes as an inner test", async (inner) => {
      await expectRecords(await kcluster.start(inner), "invoices", 1);
    });
  });
});

test("fails after a kill", async (t) => {
  const cluster = await kcluster.start(t);
  await cluster.kill(2, "--wait", "detected");
  await cluster.kill(9);
});

test("death fails this test", async (t) => {
  const cluster = await kcluster.start(t);
  const child = Number(execFileSync("pgrep", ["-P", String(process.pid)], { encoding: "utf8" }));
  assert.ok(child > 0);
  process.kill(child, "SIGKILL");
  await cluster.heal();
});

test("death spares the next test", async (t) => {
  const cluster = await kcluster.start(t);
  await expectRecords(cluster, "orders", 3);
  await cluster.run("down");
});

test("death by down spares the last test", async (t) => {
  await expectRecords(await kcluster.start(t), "orders", 3);
});

describe("timeout", () => {
  let late;
  test("timeout has a cluster ready", async (t) => void (await kcluster.start(t)));
  describe("timeout of two", concurrently, () => {
    test("timeout ends the owner", { timeout: 2000 }, async (t) => {
      late = await kcluster.start(t);
      await untilEnd(late);
    });
    test("timeout ends a waiting test", { timeout: 100 }, (t) => kcluster.start(t));
  });
  test("timeout ends a command that never would", { timeout: 3000 }, async (t) => {
    await (await kcluster.start(t)).run("consume", "invoices", "--count", 1).catch(() => {});
  });
  test("timeout spares the next test", async (t) => {
    const cluster = await kcluster.start(t);
    await assert.rejects(late.run("produce", "orders", "late"), /its test has ended/);
    await expectRecords(cluster, "orders", 3);
  });
});

test("held", async (t) => {
  const cluster = await kcluster.start(t);
  writeFileSync("held.pid", String(process.pid));
  await untilEnd(cluster);
});
