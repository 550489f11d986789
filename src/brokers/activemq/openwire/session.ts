/**
 * The commands of a connection that has logged in, translated into calls of its JMS client. JMS sessions and producers
 * need no state here, except for a producer's window. If handling a command returns a promise, the response is sent
 * when it settles.
 */
import type { Origin as RequestOrigin } from '../../../concurrency/change-origin.js';
import { SequenceMap } from '../../../queue/contract/sequence-map.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Client } from '../jms/client.js';
import type { Consumer } from '../jms/consumer.js';
import { splitOptions } from '../jms/consumer-options.js';
import { type Destination, isTopic } from '../jms/destinations.js';
import { JmsError, unsupported } from '../jms/errors.js';
import type { JmsMessage, Origin } from '../jms/message.js';
import type { Transaction } from '../jms/transaction.js';
import { applyAck } from './acks.js';
import {
  AckType,
  DestinationOperation,
  type Draft,
  type MessageName,
  type Structure,
  TransactionOperation,
} from './commands.js';
import { malformed } from './data.js';
import { brokerMessageId, destinationIn, keyOf, outgoingOf, toJms, toWire } from './messages.js';

/** Every Java connection subscribes to these advisory topics, to learn which temporary destinations exist. */
const TEMPORARY_ADVISORIES = /^ActiveMQ\.Advisory\.Temp(?:Queue|Topic)(?:,ActiveMQ\.Advisory\.Temp(?:Queue|Topic))?$/;
const MAX_WINDOWS = 10_000;
/** The limit for the id of a consumer or producer. It is kept, and repeated in each dispatch. */
const MAX_KEY_LENGTH = 512;
const MAX_ADVISORY_CONSUMERS = 16;
/** Bytes that the Java client adds to the size of each message. */
const MESSAGE_OVERHEAD_BYTES = 1024;
/** The sequence id in `RemoveInfo` when the client does not know which messages the application has seen. */
const UNKNOWN_SEQUENCE = -2;

type ConsumerId = Structure<'ConsumerId'> | undefined;
type TransactionId = Structure<'LocalTransactionId' | 'XATransactionId'>;

export class Session {
  readonly client: Client;
  readonly #send: (command: Draft) => void;
  /** A prefix that keeps this user's producers apart from other users'. Set for a `failover:` client, which may send a message again. */
  readonly #producerPrefix: string | undefined;
  readonly #isReconnection: boolean;
  /** Consumers, advisories and producer windows are keyed by `keyOf(id)`. */
  readonly #consumers = new Map<string, Consumer>();
  readonly #advisories = new Map<string, () => void>();
  readonly #windows = new Set<string>();
  readonly #transactions = new Map<number, Transaction>();
  /** Sends that are not stored yet. Closing waits for them, even for asynchronous ones. */
  readonly #writes = new SequenceMap<Promise<unknown>>();
  #lastWrite = 0;
  /** A cache of the last acknowledgement's consumer, since building and hashing its key costs more than the rest of an acknowledgement. */
  #acknowledging: { readonly id: ConsumerId; readonly key: string } = { id: undefined, key: keyOf(undefined) };

  constructor(
    client: Client,
    send: (command: Draft) => void,
    producerPrefix: string | undefined,
    isReconnection: boolean,
  ) {
    this.client = client;
    this.#send = send;
    this.#producerPrefix = producerPrefix;
    this.#isReconnection = isReconnection;
  }

  /** Whether sends are waiting for the cluster, in which case the socket may go unread. */
  get isBusy(): boolean {
    return this.#writes.size > 0;
  }

  /** @throws JmsError; VarveError PROTOCOL_ERROR */
  handle(command: Structure, budget: RequestBudget, client: RequestOrigin): Promise<unknown> | undefined {
    if ('groupId' in command) return this.#produce(command, budget);
    switch (command.type) {
      case 'MessageAck':
        return this.#acknowledge(command);
      case 'MessagePull':
        return void this.#pull(command);
      case 'TransactionInfo':
        return this.#transact(command, budget);
      case 'SessionInfo':
      case 'FlushCommand':
        return undefined;
      case 'ProducerInfo':
        return this.#addProducer(command);
      case 'ConsumerInfo':
        return this.#addConsumer(command);
      case 'ConsumerControl':
        if (command.close || command.flush || command.start || command.stop) {
          throw unsupported('a ConsumerControl that closes, flushes, starts or stops');
        }
        return void this.#consumers.get(keyOf(command.consumerId))?.setPrefetch(Math.max(command.prefetch, 0));
      case 'DestinationInfo': {
        const destination = destinationIn(command.destination);
        if (command.operation === DestinationOperation.Add) return this.client.create(destination);
        if (command.operation === DestinationOperation.Remove) return this.client.remove(destination, client);
        throw unsupported(`destination operation ${command.operation}`);
      }
      case 'RemoveSubscriptionInfo':
        if ((command.clientId ?? this.client.clientId) !== this.client.clientId) {
          throw unsupported('deleting the subscription of another client id');
        }
        return this.client.unsubscribe(command.subscriptionName ?? '', client);
      case 'RemoveInfo':
        return this.#remove(command);
      default:
        throw malformed(`a client may not send ${command.type}`);
    }
  }

  /** Closes the session. Never rejects. */
  async close(lastSeen?: number): Promise<void> {
    for (const unwatch of this.#advisories.values()) unwatch();
    await Promise.allSettled([this.client.close(lastSeen), ...this.#writes.values()]);
  }

  #produce(wire: Structure<MessageName>, budget: RequestBudget): Promise<void> {
    const { producerId, messageId, responseRequired } = wire;
    let sent: Promise<void>;
    let transaction: Transaction | undefined;
    try {
      transaction = this.#transactionOf(wire.transactionId);
      let origin: Origin | undefined;
      if (this.#producerPrefix !== undefined && transaction === undefined && messageId?.producerId !== undefined) {
        // Synchronous and asynchronous sends are deduplicated as two producers: after a failover, a client repeats its synchronous sends
        // after its asynchronous ones, whatever their original order.
        const producer = `${this.#producerPrefix}${responseRequired ? '!' : ' '}${keyOf(messageId.producerId)}`;
        if (messageId.producerSequenceId > 0) origin = { producer, sequence: messageId.producerSequenceId };
      }
      const message = toJms(wire);
      // Reserve memory for the whole inflated buffer, since the body may be a view that keeps it alive.
      const room =
        wire.compressed && !message.isCompressed
          ? budget.reserve(inflatedBytes(message), 'the inflated body')
          : undefined;
      sent =
        room === undefined
          ? this.client.send(message, budget, transaction, origin)
          : this.#produceLater(room, wire, budget, transaction, origin);
    } catch (error) {
      transaction?.fail((error as Error).message);
      sent = Promise.reject(error);
    }
    const size = MESSAGE_OVERHEAD_BYTES + (wire.content?.length ?? 0) + (wire.properties?.length ?? 0);
    const write = ++this.#lastWrite;
    const done = (): void => {
      this.#writes.delete(write);
      if (!responseRequired && this.#windows.size > 0 && this.#windows.has(keyOf(producerId))) {
        this.#send({ type: 'ProducerAck', producerId, size });
      }
    };
    this.#writes.add(write, sent);
    sent.then(done, done);
    return sent;
  }

  /** Inflates the message again once there is memory for it. */
  async #produceLater(
    room: Promise<void>,
    wire: Structure<MessageName>,
    ...rest: [RequestBudget, Transaction | undefined, Origin | undefined]
  ): Promise<void> {
    const [sent] = await this.client.paused(() => room.then(() => [this.client.send(toJms(wire), ...rest)]));
    return sent;
  }

  #pull({ consumerId, timeout, correlationId, messageId }: Structure<'MessagePull'>): void {
    if ((correlationId ?? messageId) !== undefined) throw unsupported('pulling a message by its id');
    const consumer = this.#consumers.get(keyOf(consumerId));
    if (consumer?.isExclusive) throw noExclusivePull();
    consumer?.pull(timeout === 0 ? Infinity : Math.max(timeout, 0));
  }

  #acknowledge(ack: Structure<'MessageAck'>): Promise<void> | undefined {
    if (!isSameId(ack.consumerId, this.#acknowledging.id)) {
      this.#acknowledging = { id: ack.consumerId, key: keyOf(ack.consumerId) };
    }
    const consumer = this.#consumers.get(this.#acknowledging.key);
    if (consumer === undefined) return undefined;
    // An acknowledgement that only reports deliveries may still name a transaction that has ended.
    const isReport = ack.ackType !== AckType.Standard && ack.ackType !== AckType.Individual;
    const settled = applyAck(
      ack,
      consumer,
      this.client.ids,
      isReport ? undefined : this.#transactionOf(ack.transactionId),
    );
    if (!ack.responseRequired) return undefined;
    this.client.hurryAcks();
    return settled?.then((isCommitted) => {
      if (!isCommitted)
        throw new JmsError('General', 'the acknowledgement failed: the messages may be delivered again');
    });
  }

  #transact(
    { transactionId, operation }: Structure<'TransactionInfo'>,
    budget: RequestBudget,
  ): Promise<void> | undefined {
    if (transactionId?.type !== 'LocalTransactionId') throw noXa();
    const transaction = this.#transactions.get(transactionId.value);
    if (operation === TransactionOperation.Begin) {
      if (transaction === undefined) this.#transactions.set(transactionId.value, this.client.begin());
      return undefined;
    }
    if (operation !== TransactionOperation.Commit && operation !== TransactionOperation.Rollback) throw noXa();
    this.#transactions.delete(transactionId.value);
    if (operation === TransactionOperation.Rollback) return transaction && void this.client.rollback(transaction);
    if (transaction === undefined) throw new JmsError('TransactionRolledBack', 'the transaction has not been started');
    return this.client.commit(transaction, budget);
  }

  #transactionOf(id: TransactionId | undefined): Transaction | undefined {
    if (id === undefined) return undefined;
    if (id.type !== 'LocalTransactionId') throw noXa();
    const transaction = this.#transactions.get(id.value);
    if (transaction === undefined) throw new JmsError('IllegalState', 'the transaction has not been started');
    return transaction;
  }

  #addProducer({ producerId, destination, windowSize }: Structure<'ProducerInfo'>): Promise<void> | undefined {
    if (windowSize > 0) {
      if (this.#windows.size >= MAX_WINDOWS) {
        throw new JmsError('ResourceAllocation', `a connection may have ${MAX_WINDOWS} producers with a window`);
      }
      this.#windows.add(checkedKey(producerId));
    }
    // Skip temporary destinations: a failover client may restore a producer before its destination.
    if (destination === undefined || destination.type.startsWith('temp-')) return undefined;
    return this.client.prepare(destinationIn(destination));
  }

  async #addConsumer(info: Structure<'ConsumerInfo'>): Promise<void> {
    const { consumerId } = info;
    const key = checkedKey(consumerId);
    if (this.#consumers.has(key) || this.#advisories.has(key)) return;
    const destination = destinationIn(info.destination);
    if (info.networkSubscription) throw unsupported('a subscription of another broker');
    // A reconnecting client is exempt from this check: it restores its consumers with a prefetch of 0, and then raises it.
    if (info.exclusive && info.prefetchSize <= 0 && !isTopic(destination) && !this.#isReconnection)
      throw noExclusivePull();
    if (destination.type === 'topic' && TEMPORARY_ADVISORIES.test(destination.name)) {
      if (info.selector?.trim() || info.subscriptionName) throw unsupported('a durable or selective advisory consumer');
      return this.#advise(consumerId, destination);
    }
    // The Java client has already applied and removed the destination's options; other clients may not have.
    const [, options] = splitOptions(info.destination!.name!);
    const consumer = await this.client.subscribe({
      destination,
      selector: info.selector,
      durableName: info.subscriptionName,
      noLocal: info.noLocal,
      isExclusive: info.exclusive,
      isBrowser: info.browser,
      priority: info.priority,
      isRetroactive: info.retroactive,
      pendingLimit: info.maximumPendingMessageLimit,
      ...options,
      prefetch: Math.max(options.prefetch ?? info.prefetchSize, 0),
      onMessage: (dispatch, jms) => {
        const message = toWire(outgoingOf(dispatch, jms), this.client.ids);
        const { destination: from, redeliveryCounter } = message;
        this.#send({ type: 'MessageDispatch', consumerId, destination: from, message, redeliveryCounter });
      },
      onEnd: () => this.#send({ type: 'MessageDispatch', consumerId, destination }),
    });
    this.#consumers.set(key, consumer);
  }

  #advise(consumerId: Structure<'ConsumerId'> | undefined, topics: Destination): void {
    if (this.#advisories.size >= MAX_ADVISORY_CONSUMERS) {
      throw new JmsError('ResourceAllocation', `a connection may have ${MAX_ADVISORY_CONSUMERS} advisory consumers`);
    }
    const unwatch = this.client.watchTemporary((temporary, exists) => {
      const name = `ActiveMQ.Advisory.Temp${temporary.type === 'temp-queue' ? 'Queue' : 'Topic'}`;
      if (!topics.name.includes(name)) return;
      const destination: Destination = { type: 'topic', name };
      const messageId = brokerMessageId(this.client.ids, this.client.ids.nextSequence());
      const operation = exists ? DestinationOperation.Add : DestinationOperation.Remove;
      const dataStructure = { type: 'DestinationInfo', destination: temporary, operation } as const;
      const message = { type: 'Message', destination, messageId, jmsType: 'Advisory', dataStructure } as const;
      this.#send({ type: 'MessageDispatch', consumerId, destination, message });
    });
    this.#advisories.set(keyOf(consumerId), unwatch);
  }

  #remove({ objectId, lastDeliveredSequenceId }: Structure<'RemoveInfo'>): Promise<unknown> | undefined {
    if (objectId === undefined) throw malformed('RemoveInfo names nothing');
    if (objectId.type === 'ProducerId') return void this.#windows.delete(keyOf(objectId));
    const lastSeen = lastDeliveredSequenceId === UNKNOWN_SEQUENCE ? Infinity : lastDeliveredSequenceId;
    if (objectId.type === 'ConnectionId') return this.client.inOrder(() => this.close(lastSeen));
    let keys: string[];
    if (objectId.type === 'ConsumerId') keys = [keyOf(objectId)];
    else {
      const prefix = `${objectId.connectionId}:${objectId.value}:`;
      keys = [...this.#consumers.keys(), ...this.#windows].filter((key) => key.startsWith(prefix));
      for (const key of keys) this.#windows.delete(key);
    }
    const closed = keys.flatMap((key) => {
      const consumer = this.#consumers.get(key);
      this.#advisories.get(key)?.();
      this.#advisories.delete(key);
      this.#consumers.delete(key);
      return consumer?.close(lastSeen) ?? [];
    });
    return closed.length === 0 ? undefined : this.client.inOrder(() => Promise.all(closed));
  }
}

function isSameId(a: ConsumerId, b: ConsumerId): boolean {
  return a?.value === b?.value && a?.sessionId === b?.sessionId && a?.connectionId === b?.connectionId;
}

/** @throws JmsError */
function checkedKey(id: Structure<'ProducerId' | 'ConsumerId'> | undefined): string {
  const key = keyOf(id);
  if (key.length <= MAX_KEY_LENGTH) return key;
  throw new JmsError('General', `the id of a consumer or producer may have ${MAX_KEY_LENGTH} characters`);
}

function inflatedBytes({ body }: JmsMessage): number {
  return body?.buffer.byteLength ?? 0;
}

function noExclusivePull(): JmsError {
  return unsupported('an exclusive consumer with a prefetch of 0');
}

function noXa(): JmsError {
  return new JmsError('General', 'XA transactions are not supported: use a transacted session');
}
