// test_package.py runs these tests with Jest, and selects them by name. Several fail on purpose.
const { execFileSync } = require("node:child_process");
const { appendFileSync, existsSync, readFileSync } = require("node:fs");
const kcluster = require("kcluster");

const orders = (cluster) => cluster.run("consume", "orders", "--from", "start", "--exit");

async function produceAlone() {
  const cluster = await kcluster.start();
  await cluster.run("produce", "orders", "mine");
  expect(await orders(cluster)).toBe("mine\n");
  return cluster;
}

describe("reset", () => {
  let cleaned = "";
  test("leaves a record, a fault and a dead broker", async () => {
    const cluster = await produceAlone();
    cluster.cleanup(async () => (cleaned = await orders(cluster)));
    await cluster.fault("link", "1-3", "--delay", "1ms");
    await cluster.kill(2, "--wait", "elected");
  });
  test("finds none of them", async () => {
    const cluster = await produceAlone();
    expect([cleaned, await cluster.fault("ls")]).toEqual(["mine\n", undefined]);
    await cluster.kill(2); // This fails if the broker is still dead.
  });
  test.concurrent.each([1, 2, 3])("lets concurrent test %i take its turn", async (_) => {
    await produceAlone();
  });
  test("passes done to a test", (done) => void produceAlone().then(() => done(), done));
  describe("in beforeEach", () => {
    let cluster;
    beforeEach(async () => (cluster = await produceAlone()));
    afterEach(async () => expect(await orders(cluster)).toBe("mine\n"));
    test("is not repeated", async () => expect(await kcluster.start()).toBe(cluster));
  });
  test("works with fake timers", async () => {
    jest.useFakeTimers();
    await produceAlone().finally(() => jest.useRealTimers());
  });
});

describe("kept", () => {
  let kept;
  beforeAll(async () => {
    await expect(kcluster.start()).rejects.toThrow("in beforeAll, call keep");
    kept = await kcluster.keep();
    await kept.run("produce", "orders", "before");
  });
  afterAll(async () => expect(await orders(kept)).toBe("before\n"));
  test("leaves a dead broker", async () => (await kcluster.start()).kill(2));
  test("finds the record and a repaired cluster", async () => {
    const cluster = await kcluster.start();
    expect([cluster.name, await orders(cluster)]).toEqual([kept.name, "before\n"]);
    await cluster.kill(2, "--wait", "elected");
  });
  test("is still kept after resetModules", async () => {
    jest.resetModules();
    const cluster = await require("kcluster").start();
    expect([cluster.name, await orders(cluster)]).toEqual([kept.name, "before\n"]);
    expect(await kcluster.start()).toBe(cluster);
  });
});

describe("failure", () => {
  test("of a command", async () => {
    const cluster = await kcluster.start();
    await cluster.kill(2, "--wait", "detected");
    await cluster.kill(9);
  });
  test("of a cleanup", async () => {
    (await kcluster.start()).cleanup(() => Promise.reject(new Error("cannot stop")));
  });
  test("by a timeout", async () => {
    await (await kcluster.start()).run("consume", "orders", "--count", 1).catch(() => {});
  }, 3000);
  test("spares the next test", produceAlone);
});

// Several files run this test in one process. Each notes the processes of its cluster.
test("file finds no process of an earlier file", async () => {
  const ps = () => execFileSync("ps", ["-A", "-o", "pid=,ppid=,stat=,comm="], { encoding: "utf8" });
  const living = () => {
    const rows = ps().trim().split("\n").map((line) => line.trim().split(/ +/));
    return rows.filter(([, , state, name]) => state[0] !== "Z" && name !== "ps");
  };
  const earlier = existsSync("pids") ? readFileSync("pids", "utf8").split("\n") : [];
  expect(living().filter(([pid]) => earlier.includes(pid))).toEqual([]);
  await produceAlone();
  const rows = living();
  const below = (pid) => rows.filter((row) => row[1] === pid).flatMap(([id]) => [id, ...below(id)]);
  appendFileSync("pids", `${below(String(process.pid)).join("\n")}\n`);
});
