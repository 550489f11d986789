/** What the admin handlers share. Any node serves them: the engine forwards changes to the controller. */
import type { RetryOptions, TopicView } from '../../../main.js';
import { isInternal } from '../data/topics.js';
import { Errors, errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { AclOperation, RequestContext } from '../server/contract.js';

/** The timeout of admin requests that have none, or one of 0. */
const DEFAULT_TIMEOUT_MS = 30_000;

export interface Outcome {
  readonly errorCode: number;
  readonly errorMessage: string | null;
}

/**
 * Sets one deadline for all items of a request.
 * @returns a function that gives an item's retry options: the time left, and the request's origin, whose leaving ends the retries
 */
export function deadlineOf({ node, origin }: RequestContext, timeoutMs = 0): () => RetryOptions {
  const { environment } = node;
  const end = environment.monotonic() + (timeoutMs > 0 ? timeoutMs : DEFAULT_TIMEOUT_MS);
  return () => ({ timeoutMs: Math.max(1, Math.ceil(end - environment.monotonic())), origin });
}

/** The error fields for one item of a request, with the result of `work` if that succeeds. */
export function outcomeOf<Result extends object>(work: () => Promise<Result>): Promise<Outcome & Partial<Result>>;
export function outcomeOf(work: () => Promise<void>): Promise<Outcome>;
export async function outcomeOf(work: () => Promise<unknown>): Promise<Outcome> {
  try {
    return { errorCode: Errors.NONE, errorMessage: null, ...((await work()) as object | undefined) };
  } catch (error) {
    return errorFieldsOf(error);
  }
}

/** The keys that occur more than once. */
export function repeated<Key>(keys: readonly Key[]): Set<Key> {
  const seen = new Set<Key>();
  return new Set(keys.filter((key) => seen.size === seen.add(key).size));
}

/** Removes duplicates, leaving one item for each name. */
export function distinct<Item extends { readonly name: string }>(items: readonly Item[]): Item[] {
  return [...new Map(items.map((item) => [item.name, item])).values()];
}

/** @throws KafkaError CLUSTER_AUTHORIZATION_FAILED */
export function requireOnCluster(context: RequestContext, operation: AclOperation): void {
  if (!context.allowed(operation, 'cluster'))
    throw new KafkaError('CLUSTER_AUTHORIZATION_FAILED', 'Cluster authorization failed.');
}

/**
 * Refuses changes to internal topics, on which a coordinator's state depends.
 * @throws KafkaError INVALID_TOPIC_EXCEPTION
 */
export function refuseInternal(topic: TopicView): void {
  if (isInternal(topic))
    throw new KafkaError('INVALID_TOPIC_EXCEPTION', `Topic '${topic.name}' is internal: clients cannot change it.`);
}

/** @throws KafkaError INVALID_REPLICA_ASSIGNMENT */
export function checkReplicas(replicas: readonly number[], { node }: RequestContext, count = replicas.length): void {
  const known = new Set(node.cluster.view.nodes.map(({ id }) => id));
  const unknown = replicas.find((id) => !known.has(id));
  if (replicas.length === 0) throw invalidAssignment('The assignment has an empty replica list.');
  if (unknown !== undefined)
    throw invalidAssignment(`The assignment includes broker ${unknown}, which is not registered.`);
  const [twice] = repeated(replicas);
  if (twice !== undefined) throw invalidAssignment(`The assignment includes broker ${twice} more than once.`);
  if (replicas.length !== count)
    throw invalidAssignment(
      `The assignment gives a partition ${replicas.length} replicas, but the others have ${count}.`,
    );
}

export function invalidAssignment(message: string): KafkaError {
  return new KafkaError('INVALID_REPLICA_ASSIGNMENT', message);
}
