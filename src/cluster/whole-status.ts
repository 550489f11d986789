/** Assembles a node's status from its pages (node/status-page.ts). */
import type { NodeStatus } from './status.js';
import type { Reply } from '../rpc/connection.js';
import type { StatusHeader, StatusReplyHeader } from '../rpc/protocol.js';

/** @param isProbed whether the node first tests its disk and connections (health/probe.ts) */
export async function wholeStatus(
  ask: (header: StatusHeader) => Promise<Reply>,
  isProbed = false,
): Promise<NodeStatus> {
  const askFrom = async (header: StatusHeader): Promise<[NodeStatus, StatusReplyHeader[1]]> =>
    (await ask(header)).header as [NodeStatus, StatusReplyHeader[1]];
  const [first, ...rest] = await askFrom(isProbed ? [['', 0], true] : []);
  const partitions = [...first.partitions];
  for (let [next] = rest; next; ) {
    const [more, afterwards] = await askFrom([next]);
    partitions.push(...more.partitions);
    next = afterwards;
  }
  return { ...first, partitions };
}
