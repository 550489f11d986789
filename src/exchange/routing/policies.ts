/** How a policy combines with the arguments of a queue, by RabbitMQ's rules. It applies only to queues that were declared over AMQP. */
import type { ClusterAccess, Policy, PolicyTarget } from '../../main.js';
import { firstDeclarerOf, withDeclarer } from '../../queue/duties/declarers.js';
import type { Queue, QueueAdjustment } from '../../queue/main.js';
import { Field, type Table } from '../format/field-table.js';
import { unqualify } from './names.js';
import {
  declarationOf,
  declaringNodeOf,
  isAdopted,
  isStream,
  queueTypeOf,
  uncheckedSettingsOf,
  withMark,
} from './queue-declaration.js';

/** Whether the policy's value wins over the argument's. */
type Precedence = (policy: number, argument: number, type: string) => boolean;

const LOWER: Precedence = (policy, argument) => policy < argument;
const ARGUMENT: Precedence = () => false;
const POLICY: Precedence = () => true;

/** The precedence of each policy key. A key is the name of the argument without `x-`. */
const PRECEDENCE: Readonly<Record<string, Precedence>> = {
  'message-ttl': LOWER,
  expires: LOWER,
  'max-length': LOWER,
  'max-length-bytes': (policy, argument, type) => type === 'stream' || policy < argument,
  'max-age': POLICY,
  'stream-max-segment-size-bytes': POLICY,
  'consumer-timeout': LOWER,
  // A negative delivery limit means no limit.
  'delivery-limit': (policy, argument) => policy >= 0 && (argument < 0 || policy < argument),
  overflow: (_policy, _argument, type) => type === 'quorum',
  'dead-letter-exchange': ARGUMENT,
  'dead-letter-routing-key': ARGUMENT,
  'dead-letter-strategy': ARGUMENT,
};

export function policyOf(queue: Queue, access: ClusterAccess): Policy | undefined {
  if (declaringNodeOf(queue) === undefined || isAdopted(queue)) return undefined;
  const { vhost, name } = unqualify(queue.name);
  return access.policyFor(vhost, name, queueTypeOf(declarationOf(queue).arguments) as PolicyTarget);
}

/** The queue's arguments, with what its policy adds or overrides. */
export function argumentsInForce(queue: Queue, access: ClusterAccess): Table {
  const declared = declarationOf(queue).arguments;
  const policy = policyOf(queue, access);
  if (policy === undefined) return declared;
  const merged = new Map(declared);
  for (const [key, wins] of Object.entries(PRECEDENCE)) {
    const [value, argument] = [policy.definition[key], declared.get(`x-${key}`)];
    if (value === undefined || (argument && !wins(value as number, argument.integer!, queueTypeOf(declared)))) continue;
    merged.set(`x-${key}`, typeof value === 'string' ? Field.text(value) : Field.long(value));
  }
  return merged;
}

/**
 * The settings that a policy gives a queue. Their `metadata` holds the arguments in force, so that any node routes a
 * dead letter by the policy that applied when it was dead-lettered.
 */
export function adjustmentOf(queue: Queue, access: ClusterAccess): QueueAdjustment | undefined {
  if (isStream(queue) || policyOf(queue, access) === undefined) return undefined;
  const declaration = { ...declarationOf(queue), arguments: argumentsInForce(queue, access) };
  const { maxPriority, dropsByPriority, singleActiveConsumer, autoDelete, ...adjustment } = uncheckedSettingsOf(
    declaration,
    declaringNodeOf(queue)!,
  );
  const declarer = firstDeclarerOf(queue);
  const isMarked = declarer !== undefined && !declarationOf(queue).arguments.has('x-dead-letter-exchange');
  return withDeclarer(isMarked ? withMark(adjustment, 'hasTargetOfPolicy') : adjustment, declarer);
}
