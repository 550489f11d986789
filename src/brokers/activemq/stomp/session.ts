/** What a STOMP client does after its login: sends, subscriptions, acknowledgements and transactions, on one JMS connection. */
import type { Origin, RequestKind } from '../../../concurrency/change-origin.js';
import { VarveError } from '../../../main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { RequestBudget } from '../../../listener/request-budget.js';
import type { Client } from '../jms/client.js';
import type { Consumer, Dispatch } from '../jms/consumer.js';
import { consumerOptionsOf, parseBoolean, splitOptions } from '../jms/consumer-options.js';
import { isTopic } from '../jms/destinations.js';
import { JmsError } from '../jms/errors.js';
import type { JmsMessage } from '../jms/message.js';
import { CONVERT_STRINGS } from '../jms/selector.js';
import type { Transaction } from '../jms/transaction.js';
import { encodeFrame, type Frame, type Headers, type Version } from './frames.js';
import { checkTransformation, contentOf, DestinationNames, messageIdOf, messageOf, required } from './messages.js';

/** ActiveMQ's default prefetch limits. */
const PREFETCH = { queue: 1000, topic: 32_767, durable: 100 };
const DURABLE_NAME = 'activemq.subscriptionName';
const MAX_ID_LENGTH = 1024;

/** Called when the frame has been answered. */
export type AfterReceipt = () => void;

interface Subscription {
  /** The subscription's id, which is optional in STOMP 1.0. */
  readonly id: string | undefined;
  readonly destination: string;
  readonly mode: 'auto' | 'client' | 'client-individual';
  consumer: Consumer | undefined;
}

/** UNSUBSCRIBE can delete a durable subscription. */
const REQUEST_KINDS: Readonly<Record<string, RequestKind>> = {
  SEND: 'adds',
  SUBSCRIBE: 'adds',
  UNSUBSCRIBE: 'undoes',
  ACK: 'adds',
  NACK: 'adds',
  BEGIN: 'adds',
  COMMIT: 'adds',
  ABORT: 'adds',
};

export class Session {
  readonly client: Client;
  readonly #transport: BrokerConnection;
  readonly #version: Version;
  readonly #names: DestinationNames;
  /** Subscriptions by the number that begins their messages' `ack` header. */
  readonly #subscriptions = new Map<number, Subscription>();
  readonly #byId = new Map<string, number>();
  readonly #transactions = new Map<string, Transaction>();
  #lastSubscription = 0;
  #lastMessage = 0;
  /** The ACK and NACK frames that are not committed yet. */
  #pendingAcks = 0;

  constructor(client: Client, transport: BrokerConnection, version: Version) {
    this.client = client;
    this.#transport = transport;
    this.#version = version;
    this.#names = new DestinationNames(client.connectionId);
  }

  /** Resolves when the frame has had its effect. @throws JmsError; anything else ends the connection */
  async handle(frame: Frame, budget: RequestBudget): Promise<AfterReceipt | undefined> {
    const { command, headers } = frame;
    this.#names.forgetUncreated();
    if (!Object.hasOwn(REQUEST_KINDS, command))
      throw new VarveError('PROTOCOL_ERROR', `Unknown STOMP action: ${command}`);
    const origin = this.#transport.originOfRequest(REQUEST_KINDS[command]!);
    if (command === 'SUBSCRIBE') return this.#subscribe(headers);
    if (command === 'SEND') await this.#send(frame, budget);
    else if (command === 'ACK' || command === 'NACK') await this.#acknowledge(command, headers);
    else if (command === 'UNSUBSCRIBE') await this.#unsubscribe(headers, origin);
    else if (command === 'BEGIN') this.#begin(headers);
    else if (command === 'COMMIT' || command === 'ABORT') await this.#end(command, headers, budget);
    return undefined;
  }

  /** Call it after `handle`. Frames are answered in order, so a frame that the client awaits also waits for the earlier ACKs. */
  hurryAcksBefore({ command, headers }: Frame): void {
    if (this.#pendingAcks === 0) return;
    if (headers.has('receipt') || (command !== 'ACK' && command !== 'SEND')) this.client.hurryAcks();
  }

  /** Handles a graceful DISCONNECT, after which the client is assumed to read everything written so far. */
  disconnect(): Promise<void> {
    for (const subscription of this.#subscriptions.values()) this.#ackWritten(subscription);
    return this.client.close();
  }

  async #send(frame: Frame, budget: RequestBudget): Promise<void> {
    const transaction = this.#transactionOf(frame.headers);
    try {
      const message = messageOf(
        frame,
        `${this.client.connectionId}:-1:1:${++this.#lastMessage}`,
        this.#names,
        this.client.now(),
      );
      const creation = this.#createTemporary();
      if (creation !== undefined) await creation;
      await this.client.send(message, budget, transaction);
    } catch (error) {
      transaction?.fail((error as Error).message);
      throw error;
    }
  }

  async #subscribe(headers: Headers): Promise<AfterReceipt> {
    const id = this.#version === '1.0' ? headers.get('id') : required(headers, 'id');
    if (id !== undefined) checkNew('subscription', id, this.#byId);
    checkTransformation(headers, ['jms-byte', 'jms-map-json']);
    const mode = headers.get('ack') ?? 'auto';
    if (mode !== 'auto' && mode !== 'client' && mode !== 'client-individual') {
      const problem = `invalid ack ${JSON.stringify(mode.slice(0, 40))}: expected auto, client or client-individual`;
      throw new JmsError('General', problem);
    }
    const text = required(headers, 'destination');
    const destination = this.#names.destinationOf(text);
    const options = {
      selector: headers.get('selector'),
      isBrowser: parseBoolean('browser', headers.get('browser') ?? 'false'),
      ...consumerOptionsOf(
        [...headers].filter(([name]) => name.startsWith('activemq.')),
        'activemq.',
      ),
      ...splitOptions(text)[1],
    };
    const { selector, durableName } = options;
    const { prefetch = PREFETCH[durableName !== undefined ? 'durable' : isTopic(destination) ? 'topic' : 'queue'] } =
      options;
    if (prefetch < 1) throw new JmsError('General', 'prefetchSize must be at least 1');
    const subscription: Subscription = { id, destination: splitOptions(text)[0], mode, consumer: undefined };
    const number = ++this.#lastSubscription;
    let afterReceipt!: AfterReceipt;
    const creation = this.#createTemporary();
    if (creation !== undefined) await creation;
    subscription.consumer = await this.client.subscribe({
      ...options,
      destination,
      prefetch,
      // All STOMP headers are strings, so the selector converts strings for its comparisons.
      selector: selector?.trim() ? CONVERT_STRINGS + selector : undefined,
      ready: new Promise((resolve) => (afterReceipt = resolve)),
      onMessage: (dispatch, message) => this.#deliver(subscription, number, dispatch, message),
      onEnd: () => this.#endBrowsing(subscription),
    });
    this.#subscriptions.set(number, subscription);
    if (id !== undefined) this.#byId.set(id, number);
    return afterReceipt;
  }

  #deliver({ id, mode, consumer }: Subscription, number: number, dispatch: Dispatch, message: JmsMessage): void {
    const { headers, body } = contentOf(dispatch, message, this.#names);
    if (id !== undefined) headers.set('subscription', id);
    if (mode !== 'auto' && this.#version === '1.2') headers.set('ack', `${number}-${dispatch.sequence}`);
    const frame = encodeFrame('MESSAGE', headers, this.#version, body);
    this.#transport.write(frame);
    const bytes = Array.isArray(frame) ? frame.reduce((sum, { length }) => sum + length, 0) : frame.length;
    this.#transport.quota.count('consume', bytes);
    if (mode === 'auto') this.#transport.afterSent(() => void consumer!.ack([dispatch]));
  }

  #endBrowsing({ id = '', destination }: Subscription): void {
    const headers = { subscription: id, browser: 'end', destination, 'message-id': '0' };
    this.#transport.write(encodeFrame('MESSAGE', Object.entries(headers), this.#version));
  }

  /** As in ActiveMQ, an UNSUBSCRIBE that names a durable subscription deletes it, or fails if it has a consumer. */
  #unsubscribe(headers: Headers, origin: Origin): Promise<void> {
    const durableName = headers.get(DURABLE_NAME);
    if (durableName !== undefined) return this.client.unsubscribe(durableName, origin);
    const name = this.#version === '1.0' && !headers.has('id') && splitOptions(required(headers, 'destination'))[0];
    const number =
      name === false
        ? this.#byId.get(required(headers, 'id'))
        : [...this.#subscriptions].find(([, { destination }]) => destination === name)?.[0];
    const subscription = this.#subscriptions.get(number ?? 0);
    if (subscription === undefined) throw new JmsError('General', 'No subscription matched.');
    this.#subscriptions.delete(number!);
    if (subscription.id !== undefined) this.#byId.delete(subscription.id);
    this.#ackWritten(subscription);
    const closed = subscription.consumer!.close();
    return this.client.inOrder(() => closed);
  }

  /** In auto mode, acknowledges the messages on their way to the socket, which a closing consumer would otherwise return. */
  #ackWritten({ mode, consumer }: Subscription): void {
    if (mode === 'auto') void consumer!.ack([...consumer!.pending()]);
  }

  /** As in ActiveMQ, a NACK dead-letters that one message. */
  async #acknowledge(command: 'ACK' | 'NACK', headers: Headers): Promise<void> {
    const transaction = this.#transactionOf(headers);
    if (command === 'NACK' && (this.#version === '1.0' || transaction !== undefined)) {
      throw new JmsError('General', 'a NACK needs STOMP 1.1 or later, and cannot be part of a transaction');
    }
    const [subscription, named] = this.#named(headers) ?? [];
    if (subscription === undefined || named === undefined || named.isEnlisted) {
      throw new JmsError('General', `Unexpected ${command} received: no such message is unacknowledged`);
    }
    const consumer = subscription.consumer!;
    const dispatches = [named];
    if (command === 'ACK' && subscription.mode === 'client') {
      for (const dispatch of consumer.pending()) {
        if (dispatch === named) break;
        if (!dispatch.isEnlisted) dispatches.push(dispatch);
      }
      dispatches.push(dispatches.shift()!);
    }
    if (transaction !== undefined) return transaction.ack(consumer, dispatches);
    this.#pendingAcks++;
    const isCommitted = await (command === 'ACK'
      ? consumer.ack(dispatches)
      : consumer.deadLetter(dispatches, 'rejected'));
    this.#pendingAcks--;
    if (!isCommitted) throw new VarveError('OUTCOME_UNKNOWN', `the ${command} may not have been stored`);
  }

  #named(headers: Headers): readonly [Subscription, Dispatch | undefined] | undefined {
    if (this.#version === '1.2') {
      const [number, sequence] = required(headers, 'id').split('-', 2).map(Number);
      const subscription = this.#subscriptions.get(number!);
      return subscription?.mode === 'auto'
        ? undefined
        : subscription && [subscription, subscription.consumer!.find(sequence!)];
    }
    const messageId = required(headers, 'message-id');
    const id = this.#version === '1.1' ? required(headers, 'subscription') : headers.get('subscription');
    for (const number of id === undefined ? this.#subscriptions.keys() : [this.#byId.get(id) ?? 0]) {
      const subscription = this.#subscriptions.get(number);
      if (subscription === undefined || subscription.mode === 'auto') continue;
      for (const dispatch of subscription.consumer!.pending()) {
        if (!dispatch.isEnlisted && messageIdOf(dispatch) === messageId) return [subscription, dispatch];
      }
    }
    return undefined;
  }

  #begin(headers: Headers): void {
    const id = required(headers, 'transaction');
    checkNew('transaction', id, this.#transactions);
    this.#transactions.set(id, this.client.begin());
  }

  /** After an ABORT the client still holds the messages, and may acknowledge them again. */
  async #end(command: 'COMMIT' | 'ABORT', headers: Headers, budget: RequestBudget): Promise<void> {
    const id = required(headers, 'transaction');
    const transaction = this.#transactionOf(headers)!;
    this.#transactions.delete(id);
    if (command === 'ABORT') this.client.rollback(transaction);
    else await this.client.commit(transaction, budget, true);
  }

  #transactionOf(headers: Headers): Transaction | undefined {
    const id = headers.get('transaction');
    if (id === undefined || this.#transactions.has(id)) return id === undefined ? id : this.#transactions.get(id);
    throw new JmsError('IllegalState', `Invalid transaction id: ${id}`);
  }

  /** Creates the temporary destinations that a frame has named for the first time. No later frame is read meanwhile. */
  #createTemporary(): Promise<unknown> | undefined {
    const destinations = this.#names.takeUncreated();
    if (destinations.length === 0) return undefined;
    return this.client.inOrder(async () => {
      for (const [i, destination] of destinations.entries()) {
        await this.client.create(destination).catch((error: unknown) => {
          for (const each of destinations.slice(i)) this.#names.forget(each);
          throw error;
        });
      }
    });
  }
}

function checkNew(what: string, id: string, used: ReadonlyMap<string, unknown>): void {
  if (id.length > MAX_ID_LENGTH) throw new JmsError('General', `a ${what} id may have ${MAX_ID_LENGTH} characters`);
  if (used.has(id)) throw new JmsError('IllegalState', `the ${what} id ${JSON.stringify(id)} is in use`);
}
