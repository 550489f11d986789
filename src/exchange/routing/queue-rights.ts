/**
 * What a client needs to reach a queue's messages, besides the right on the queue or exchange that its request names. The routers and
 * `Streams` apply these rules, so they hold for every listener, and for what the broker writes later on a client's behalf.
 *
 *                      the queue     a stream's own topic   a topic that existed before the stream
 *   send by name       not denied    not denied             produce
 *   send by a binding  not denied    not denied             not denied, since binding needed produce
 *   consume                          not denied             consume
 *   create or delete                 not denied             (the topic stays)
 *
 * To consume, a client must also not be denied `consume` on an exchange that is bound to the queue. The reader is refused, and the
 * binding keeps working, so that no rule makes the queue's other readers miss a message.
 */
import { sourceOf } from '../../queue/contract/job-queues.js';
import type { Operation, Resource } from '../../main.js';
import type { Queue, Topology } from '../../queue/main.js';
import { deniedTargetsOf, type Requester, type Right, requireRights } from '../../queue/contract/rights.js';
import { sourcesOf } from './binding-sources.js';
import { qualify } from './names.js';
import { isAdopted, isStream } from './queue-declaration.js';
import { topicNameOf } from './topic-names.js';

const NONE: readonly Right[] = [];
const INTERNAL_NAME = /^@[^/]*:/;
/** The topics of streams. A name may be a hash, which is too slow to compute for each message. */
const topics = new WeakMap<Queue, Resource>();

/** The rights on a stream's topic that an operation on the stream needs; none for other queues. */
export function rightsOnTopic(operation: Operation, queue: Queue): readonly Right[] {
  if (!isStream(queue) || (operation === 'admin' && isAdopted(queue))) return NONE;
  return [[operation, topicResource(queue), !isAdopted(queue)]];
}

/** Checks a client that reads a queue's messages, or has them dead-lettered. */
export function authorizeReader(reader: Requester, topology: Topology, queue: Queue): void {
  requireRights(reader, rightsOnTopic('consume', queue));
  const source = deniedSourceOf(reader.access, topology, queue);
  if (source !== undefined) requireRights(reader, [['consume', source, true]]);
}

/** A source of the queue on which a rule denies the client `consume`: a bound exchange, or the queue whose failed jobs it has. */
export function deniedSourceOf(access: Requester['access'], topology: Topology, queue: Queue): Resource | undefined {
  const isDenied = deniedTargetsOf(access, 'consume');
  if (isDenied === undefined) return undefined;
  const exchanges = Array.from(sourcesOf(topology, queue), (name): Resource => ({ type: 'exchange', name }));
  const jobs = sourceOf(queue);
  return (jobs === undefined ? exchanges : [...exchanges, { type: 'queue', name: jobs } as const]).find(isDenied);
}

/** Checks a message whose sender has named its queues. */
export function authorizeNamed(sender: Requester, queues: readonly Queue[]): void {
  for (const queue of queues) {
    requireRights(sender, [['produce', { type: 'queue', name: queue.name }, true]]);
    requireRights(sender, rightsOnTopic('produce', queue));
  }
}

/** Checks that no rule denies the sender any of the queues that `admittedOf` has selected earlier. */
export function authorizeRouted(sender: Requester, queues: readonly Queue[]): void {
  for (const queue of queues) admittedOf(sender, [queue]);
}

/**
 * Selects the queues that a message may reach through bindings or subscriptions. A denied queue is left out, so that one subscriber
 * cannot stop the messages of the others.
 * @throws the sender's refusal if all the queues are denied, since the message would be lost unnoticed
 */
export function admittedOf(sender: Requester, queues: readonly Queue[]): readonly Queue[] {
  const isDenied = deniedTargetsOf(sender.access);
  if (isDenied === undefined) return queues;
  let first: Resource | undefined;
  const admitted = queues.filter((queue) => {
    const denied = resourcesOf(queue).find(isDenied);
    first ??= denied;
    return denied === undefined;
  });
  if (first === undefined) return queues;
  sender.access.denied('produce', first);
  if (admitted.length === 0) throw sender.refusal('produce', first);
  return admitted;
}

/** An exchange's ACL resource. ACLs name the default exchange "amq.default". */
export function exchangeResource(vhost: string, name: string): Resource {
  return { type: 'exchange', name: qualify(vhost, name || 'amq.default') };
}

/** The resources that a message in this queue reaches. ACLs know the brokers' own queues under other names. */
function resourcesOf(queue: Queue): Resource[] {
  if (INTERNAL_NAME.test(queue.name)) return [];
  const own = { type: 'queue', name: queue.name } as const;
  return isStream(queue) ? [own, topicResource(queue)] : [own];
}

function topicResource(stream: Queue): Resource {
  if (!topics.has(stream)) topics.set(stream, { type: 'topic', name: topicNameOf(stream) });
  return topics.get(stream)!;
}
