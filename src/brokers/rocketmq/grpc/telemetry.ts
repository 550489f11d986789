/** The telemetry stream, on which a client describes itself, gets its settings, and receives transaction checks. */
import type { Delivery } from '../../../queue/main.js';
import type { CheckedProducer } from '../server/check-backs.js';
import { MAX_GROUPS } from '../server/client.js';
import type { HeldMessage } from '../storage/held-messages.js';
import { varveName } from '../storage/names.js';
import type { CallContext } from './call.js';
import { toWire } from './messages.js';
import { hasOnly } from './routes.js';
import { MessageType, toTime, type Wire } from './schema.js';
import { MAX_BODY_BYTES, producerGroupOf, transactionIdOf } from './sending.js';
import type { Method, Session } from './session.js';
import { CallError, Code, OK } from './status.js';

const ClientType = { Producer: 1, PushConsumer: 2, SimpleConsumer: 3 };
const METRIC = { isOn: false };
/** The retry policy for producers, as in RocketMQ. */
const SEND_BACKOFF = { maxAttempts: 3, exponential: { initial: toTime(10), max: toTime(1000), multiplier: 2 } };
const PUSH_BATCH_SIZE = 32;
/** The long-poll time of push consumers is short, because one that shuts down waits for its long polls to end. */
const PUSH_WAIT_MS = 5000;
/** The approximate memory for registering a producer as one that answers a topic's transaction checks. */
const REGISTRATION_BYTES = 512;

/** A client with an open telemetry stream. */
export class Peer implements CheckedProducer {
  readonly transport: Session;
  readonly producerGroups = new Set<string>();
  readonly context: CallContext<'Command'>;
  /** The client's consumer group; undefined unless it is a consumer. */
  group: string | undefined;
  /** Whether the client is a push consumer that preserves the order within a batch. */
  isFifo = false;

  constructor(session: Session, context: CallContext<'Command'>) {
    const { peers, service, transport } = session;
    this.transport = session;
    this.context = context;
    peers.set(context.clientId, this);
    service.peers.add(this);
    context.signal.addEventListener('abort', () => {
      if (peers.get(context.clientId) === this) peers.delete(context.clientId);
      service.peers.delete(this);
      transport.retained.release(REGISTRATION_BYTES * this.producerGroups.size);
      for (const group of this.producerGroups) service.broker.checkBacks.unregister(this, group);
    });
  }

  /** Registers the client as a producer that is asked about this topic's half messages, if it may send there. */
  answerFor(topic: string): void {
    const group = producerGroupOf(topic);
    if (!this.#mayProduce(topic)) return;
    if (!this.producerGroups.has(group)) {
      if (this.producerGroups.size >= MAX_GROUPS)
        throw new CallError(Code.BadRequest, `a producer can have up to ${MAX_GROUPS} topics`);
      this.context.caller.transport.retained.charge(REGISTRATION_BYTES, "the producers' topics");
    }
    this.transport.service.broker.checkBacks.register(this, group);
  }

  check(_group: string, { message, topic, partition }: HeldMessage, { queue, ticket, storedAt }: Delivery): boolean {
    if (!this.#mayProduce(topic)) return false;
    const wire = toWire(topic, { message, offset: 0, storedAt }, { queueId: partition.index, attempt: 1 });
    this.context.write({ status: OK, check: { message: wire, transactionId: transactionIdOf(queue.id, ticket!) } });
    return true;
  }

  #mayProduce(topic: string): boolean {
    return this.context.caller.access.allows('produce', { type: 'topic', name: varveName(topic) });
  }
}

export const telemetry: Method<'Command', 'Command'> = async (session, { settings }, context) => {
  // Only settings are expected: the client's other commands are replies to requests that Varve never sends.
  if (settings === undefined) throw new CallError(Code.BadRequest, 'expected the settings of the client');
  const { clientType, publishing, subscription = {} } = settings;
  const known = session.peers.get(context.clientId);
  const peer = known?.context.signal === context.signal ? known : new Peer(session, context);
  if (clientType === ClientType.Producer) {
    for (const topic of publishing?.topics ?? []) peer.answerFor(context.caller.topicIn(undefined, topic));
    const limits = { maxBodyBytes: MAX_BODY_BYTES, validatesType: true };
    return { settings: { clientType, backoff: SEND_BACKOFF, publishing: limits, metric: METRIC } };
  }
  if (clientType !== ClientType.PushConsumer && clientType !== ClientType.SimpleConsumer)
    throw new CallError(Code.UnknownClientType, 'only producers, simple consumers and push consumers are supported');
  return { settings: { clientType, ...(await consumerSettings(session, peer, subscription)), metric: METRIC } };
};

async function consumerSettings(
  { service }: Session,
  peer: Peer,
  { group, subscribed = [] }: Wire<'Subscription'>,
): Promise<Wire<'Settings'>> {
  const { topics, settings } = service.broker;
  const { caller } = peer.context;
  peer.group = caller.groupIn(group);
  const hasFifoTopic = subscribed.some(({ topic }) => {
    const found = topics.known(caller.topicIn('consume', topic));
    return found !== undefined && hasOnly(found, MessageType.Fifo);
  });
  const { isOrdered, maxRetries, backoffMs = settings.delayLevelsMs } = await service.settingsOf(peer.group);
  peer.isFifo = isOrdered || hasFifoTopic;
  return {
    backoff: { maxAttempts: maxRetries + 1, delays: { next: backoffMs.map(toTime) } },
    subscription: { group, isFifo: peer.isFifo, batchSize: PUSH_BATCH_SIZE, wait: toTime(PUSH_WAIT_MS) },
  };
}

export const heartbeat: Method<'Empty', 'Response'> = async ({ peers, service, transport }, _, { clientId }) => {
  service.dropIfCutOff(transport);
  // Register the producer again, which restarts the node's consumer of half messages if that was lost.
  const peer = peers.get(clientId);
  for (const group of peer?.producerGroups ?? []) service.broker.checkBacks.register(peer!, group);
  return {};
};

export const terminate: Method<'Empty', 'Response'> = async (session, _, { clientId }) => {
  await session.service.leases.release(session, (lease) => lease.clientId === clientId);
  return {};
};
