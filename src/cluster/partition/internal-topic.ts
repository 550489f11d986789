/** Creates the topic that holds a broker's state machines. The first node that needs the topic creates it. */
import { VarveError } from '../../errors/errors.js';
import type { CreateTopicOptions } from '../topic-commands.js';
import type { Cluster, RetryOptions } from './cluster.js';
import type { TopicView } from './cluster-view.js';

const TARGET_REPLICAS = 3;

/**
 * Creates a state machine's topic unless it exists. By default it gains up to three replicas as the cluster grows.
 * @throws VarveError INVALID_CONFIG if another kind of topic has the name; UNKNOWN_TOPIC if it was deleted at once; those of `createTopic`
 */
export async function ensureInternalTopic(
  cluster: Cluster,
  name: string,
  topic: CreateTopicOptions & { readonly machine: string },
  options: RetryOptions = {},
): Promise<TopicView> {
  await cluster.sync(options);
  const found = await cluster.createIfMissing(name, { targetReplicas: TARGET_REPLICAS, ...topic }, options);
  if (found.settings.machine === topic.machine) return found;
  throw new VarveError('INVALID_CONFIG', `an ordinary topic has the reserved name "${name}": delete it`);
}
