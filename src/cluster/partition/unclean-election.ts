/** One round of an unclean election that a broker requests. Operators use `Admin.recoverUnclean`, which checks more. */
import { VarveError } from '../../errors/errors.js';
import { upToDate } from '../../raft/election.js';
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import { FrameType } from '../../rpc/protocol.js';
import type { PartitionStatus } from '../status.js';
import type { Forwarder } from './forwarder.js';
import type { LocalPartition } from './local-partition.js';

const ANSWER_MS = 1000;

/**
 * Tells the reachable voters that the longest of their logs may lead. Does nothing if one of them leads.
 * @throws VarveError NOT_ENOUGH_NODES
 */
export async function allowLongestLog(
  partition: LocalPartition,
  replicas: readonly NodeId[],
  self: NodeId,
  forwarder: Forwarder,
): Promise<void> {
  const { topic, index, name } = partition;
  const describe = async (node: NodeId): Promise<PartitionStatus | null> => {
    if (node === self) return partition.replica.status();
    const { header } = await forwarder.request(node, FrameType.DescribeReplica, [topic, index], ANSWER_MS);
    return header[1] as PartitionStatus | null;
  };
  const answers = await Promise.all(replicas.map((node) => describe(node).catch(unreachable)));
  if (answers.some((status) => status?.role === 'leader')) return;
  const voters = answers.flatMap((status, i) => {
    const node = replicas[i]!;
    const all = status?.membership.configuration.voters ?? [];
    if (status?.stopped !== '' || !all.some(({ id }) => id === node)) return [];
    return [{ node, lastEpoch: status.lastEpoch, end: status.logEnd, needed: majority(all.length) }];
  });
  const longest = voters.reduce((best, voter) => (upToDate(voter, best!) ? voter : best), voters[0]);
  if (longest === undefined || voters.length < longest.needed)
    throw new VarveError(
      'NOT_ENOUGH_NODES',
      `${name}: an election needs a majority of the voters, but ${voters.length} are reachable`,
    );
  const { lastEpoch, end } = longest;
  const allow = async (node: NodeId): Promise<unknown> =>
    node === self
      ? partition.replica.recovery.allowUnclean({ lastEpoch, end })
      : forwarder.request(node, FrameType.AllowUncleanRecovery, [topic, index, lastEpoch, end], ANSWER_MS);
  await Promise.all(voters.map(({ node }) => allow(node).catch(unreachable)));
}

function unreachable(error: unknown): null {
  if (error instanceof VarveError) return null;
  throw error;
}
