import { type Overrides, startCluster, type TestCluster } from '../cluster/harness.js';

/** Starts a cluster with few heartbeats and small files, since backup tests start many nodes that do little. */
export function smallCluster(size: number, overrides: Overrides = {}): Promise<TestCluster> {
  return startCluster(size, (id) => ({
    heartbeatMs: 200,
    electionMs: 1000,
    store: { reserveBytes: 0 },
    ...(typeof overrides === 'function' ? overrides(id) : overrides),
  }));
}
