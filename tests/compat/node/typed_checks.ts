// test_package.py gives this file to tsc, as an ES module and as CommonJS. It never runs.
import { test as nodeTest } from "node:test";
import * as kcluster from "kcluster";

nodeTest("each member has its type", async (t) => {
  const kept: kcluster.Cluster = await kcluster.keep();
  const cluster: kcluster.Cluster = await kcluster.start(t);
  const texts: string[] = [kept.name, ...cluster.bootstrap, ...Object.values(cluster.environment)];
  texts.push(await cluster.run("produce", "orders", 1));
  await cluster.heal(await cluster.fault("link", "1-2"));
  await Promise.all([cluster.kill(2), cluster.clock("advance", "8d"), cluster.wait("healthy")]);
  cluster.cleanup(async () => texts.pop());
  // @ts-expect-error The arguments are not an array.
  await cluster.run(["status"]);
  // @ts-expect-error Cluster is only a type.
  new kcluster.Cluster();
});
