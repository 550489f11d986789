/** Before a node is added, checks that the server at its address is that node and is waiting to join this cluster. */
import type { NodeStatus } from '../../cluster/status.js';
import { VarveError } from '../../errors/errors.js';
import { formatAddress } from '../../input/address.js';
import { FrameType } from '../../rpc/protocol.js';
import type { ClusterClient } from '../cluster-client.js';
import type { BrokerAddress } from '../resolved-options.js';
import { describeCluster, hasMember } from './topics.js';

const ANSWER_TIMEOUT_MS = 5000;
/** Errors that prove that the wrong server answered. */
const WRONG: ReadonlySet<string> = new Set([
  'WRONG_CLUSTER',
  'WRONG_NODE',
  'AUTHENTICATION_FAILED',
  'UNSUPPORTED_VERSION',
  'FRAME_TOO_LARGE',
  'PROTOCOL_ERROR',
]);

/**
 * @returns undefined if the check passed; otherwise why it was impossible: the node may start later, or be reachable only by its peers
 * @throws VarveError one of `WRONG`; TIMEOUT, CLOSED
 */
export async function checkNewNode(
  cluster: ClusterClient,
  node: number,
  address: BrokerAddress,
): Promise<VarveError | undefined> {
  const { clusterId, nodes } = await describeCluster(cluster);
  const refusal = (code: VarveError['code'], why: string): VarveError =>
    new VarveError(code, `node ${node} was not added: ${why}`);
  const at = formatAddress(address);
  const link = cluster.linkTo(address);
  let status: NodeStatus;
  try {
    [status] = (await link.request(FrameType.Status, [], ANSWER_TIMEOUT_MS)).header as [NodeStatus];
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    if (WRONG.has(error.code)) throw refusal(error.code, error.message);
    if (link.peer.id === 0) return error;
    // A node with ACLs answers nothing but the handshake until it has joined.
    if (link.peer.id === node) return undefined;
    throw refusal('WRONG_NODE', `${at} is node ${link.peer.id}`);
  } finally {
    link.close();
  }
  if (status.nodeId !== node) throw refusal('WRONG_NODE', `${at} is node ${status.nodeId}`);
  const { voters, learners } = status.controller.membership.configuration;
  const isVoter = hasMember(voters, { id: node, directory: status.directoryId });
  if (!isVoter || [...voters, ...learners].some((member) => hasMember(nodes, member))) return undefined;
  throw refusal(
    'WRONG_CLUSTER',
    `${at} has founded a cluster of its own that is also called "${clusterId}". Restart it with an empty data directory, and with the existing nodes in --peers`,
  );
}
