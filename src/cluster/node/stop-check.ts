/** Answers "may this node be stopped?" inside a node, which asks its peers for their statuses. */
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import type { NodeStatus } from '../status.js';
import { decideStop, requireNode, type StopOptions, type StopSurvey, type StopVerdict } from '../stop-verdict.js';
import { wholeStatus } from '../whole-status.js';
import type { Node } from './node.js';

/** The wait for a peer's status, which includes its probe. */
const ANSWER_MS = 5000;

/** Each node's survey in progress. Concurrent callers share it, since the metrics port asks for no login. */
const surveys = new WeakMap<Node, Promise<StopSurvey>>();

/** @param ids the nodes to be stopped; default: this one @throws VarveError INVALID_ARGUMENT for an unknown node */
export async function checkStop(
  node: Node,
  ids: number | readonly number[] = node.options.nodeId,
  options: StopOptions = {},
): Promise<StopVerdict> {
  const stopping = [ids].flat();
  for (const id of stopping) requireNode(id, node.cluster.view.nodes);
  const shared = (): Promise<StopSurvey> => {
    const running = surveys.get(node) ?? survey(node).finally(() => surveys.delete(node));
    surveys.set(node, running);
    return running;
  };
  return decideStop(stopping, shared, node.environment, options);
}

async function survey(node: Node): Promise<StopSurvey> {
  const { view, forwarder } = node.cluster;
  const statusOf = async (id: number): Promise<NodeStatus[]> => {
    if (id === view.nodeId) return [await node.probedStatus()];
    try {
      return [await wholeStatus((header) => forwarder.request(id, FrameType.Status, header, ANSWER_MS), true)];
    } catch (error) {
      if (error instanceof VarveError) return [];
      throw error;
    }
  };
  return { statuses: (await Promise.all(view.nodes.map(({ id }) => statusOf(id)))).flat(), topics: view.topics };
}
