/** A cluster belongs to one test. Each method rejects with the error text of a failed command. */
export interface Cluster {
  /** With it, `kcluster top -c NAME` shows the cluster. */
  name: string;
  /** Each broker has one address, host:port. */
  bootstrap: string[];
  /** A service finds the cluster by these variables. */
  environment: Record<string, string>;
  /** Runs any command of kcluster, such as run("produce", "orders", "book"), for its output. */
  run(...words: (string | number)[]): Promise<string>;
  /** Runs `kcluster kill-broker`, as in kill("--leader-of", "orders-0", "--wait", "elected"). */
  kill(...words: (string | number)[]): Promise<void>;
  /**
   * Runs `kcluster fault`, as in fault("link", "1-2"), and returns the number of the fault. Use
   * `run` to list faults, because an empty list has no number.
   */
  fault(...words: (string | number)[]): Promise<number>;
  /** Ends the faults with these numbers, or all faults. */
  heal(...numbers: (string | number)[]): Promise<void>;
  /** Runs `kcluster clock`, as in clock("advance", "8d"). Later tests keep the new time. */
  clock(...words: (string | number)[]): Promise<void>;
  /** Runs `kcluster wait`, as in wait("group", "billing", "--no-lag"). */
  wait(...words: (string | number)[]): Promise<void>;
  /** Calls the function after the test and before the next reset. The last one added runs first. */
  cleanup(stop: () => unknown): void;
}

/**
 * Starts the cluster for a service that runs during all tests of a file. Call it before the tests,
 * and before you start that service. `start` then only repairs the cluster, which keeps its topics,
 * records and groups.
 */
export function keep(): Promise<Cluster>;

/**
 * Resets the cluster to what kcluster.toml describes, and reserves it until the test has ended.
 * Concurrent tests take turns.
 * @param test The context that Vitest or node:test passes to a test, or to beforeEach. Jest has none.
 */
export function start(test?: object): Promise<Cluster>;
