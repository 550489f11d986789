/** Raises a feature level that the nodes' `featureLevel` option holds back. */
import { sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import { describeCluster } from './topics.js';

const POLL_MS = 100;
const WAIT_MS = 30_000;

/** @see Admin.raiseFeatureLevel */
export async function raiseFeatureLevel(cluster: ClusterClient): Promise<number> {
  const { environment } = cluster;
  const { header } = await cluster.requestAny('the feature level', FrameType.RaiseLevel, []);
  const [level] = header as [number];
  for (const deadline = environment.monotonic() + WAIT_MS; ; await sleep(environment, POLL_MS)) {
    if ((await describeCluster(cluster)).featureLevel >= level) return level;
    if (environment.monotonic() < deadline) continue;
    const advice = 'It begins once every node is connected and has stored the change: see "varve doctor"';
    throw new VarveError('TIMEOUT', `feature level ${level} has not begun yet. ${advice}`);
  }
}
