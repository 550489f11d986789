/** Sends the requests of cluster/remedy.ts. None of them needs a controller. */
import { responseOf } from '../../cluster/machine/call-replies.js';
import { REMEDY_CHANNEL, type RemedyRequest } from '../../cluster/remedy.js';
import { sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import { CONTROLLER_LOG } from '../../cluster/node-options.js';
import type { NodesOfCluster } from './partition-description.js';

const ANSWER_MS = 30_000;
const PAUSE_MS = 200;
const PASSING: ReadonlySet<string> = new Set(['CONNECTION_LOST', 'NOT_ENOUGH_NODES', 'TIMEOUT', 'OUTCOME_UNKNOWN']);

export async function askRemedy(cluster: NodesOfCluster, node: number, request: RemedyRequest): Promise<unknown> {
  return responseOf(
    await cluster.changeOnce(cluster.link(node), FrameType.ChannelCall, [REMEDY_CHANNEL, 0, request], ANSWER_MS),
  );
}

/**
 * Founds a cluster whose nodes have `manualFounding`, once they are all connected.
 * @returns false if it was founded before @throws VarveError NOT_ENOUGH_NODES, CONNECTION_LOST
 */
export async function foundCluster(cluster: NodesOfCluster, timeoutMs = ANSWER_MS): Promise<boolean> {
  const { environment } = cluster;
  let isNew = false;
  for (const deadline = environment.monotonic() + timeoutMs; ; await sleep(environment, PAUSE_MS)) {
    try {
      if (await askRemedy(cluster, Math.min(...(await nodesOf(cluster))), ['found'])) return isNew;
      isNew = true;
      throw new VarveError('TIMEOUT', 'the founding is not stored yet: read the log of the node with the lowest id');
    } catch (error) {
      if (!(error instanceof VarveError) || !PASSING.has(error.code) || environment.monotonic() > deadline) throw error;
    }
  }
}

export type ClockAcceptance = { readonly node: number } & ({ readonly aheadMs: number } | { readonly failure: string });

/** Tells every node that the present time is right. */
export async function acceptClock(cluster: NodesOfCluster): Promise<ClockAcceptance[]> {
  const accept = (node: number): Promise<ClockAcceptance> =>
    askRemedy(cluster, node, ['accept-clock', cluster.environment.now()]).then(
      (aheadMs) => ({ node, aheadMs: aheadMs as number }),
      ({ message }: Error) => ({ node, failure: message }),
    );
  return Promise.all((await nodesOf(cluster)).map(accept));
}

async function nodesOf(cluster: NodesOfCluster): Promise<number[]> {
  await cluster.refresh(CONTROLLER_LOG.name);
  return [...cluster.nodes.keys()];
}
