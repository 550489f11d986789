/** One socket of a model JMS client. A subclass speaks the wire protocol. Requests are pipelined, and `sync` awaits their answers. */
import type { Destination } from '../../src/brokers/activemq/jms/destinations.js';
import { type FrameLength, type ModelClient, type ModelConnection, Outage } from './model-client.js';
import type { Workload } from './workloads.js';

export const HEARTBEAT_MS = 3000;
const ANSWER_MS = 8000;

export class ErrorResponse extends Outage {}

export interface Outgoing {
  readonly destination: Destination;
  readonly text: string;
  /** A sequence number that rises with each message of a client, and stays the same when the message is sent again. */
  readonly sequence: number;
  readonly delayMs?: number | undefined;
  readonly expiration?: number | undefined;
}

export interface Subscription {
  readonly destination: Destination;
  readonly durableName?: string;
  readonly isExclusive?: boolean;
}

export interface Incoming {
  /** The number of the subscription that received the message. */
  readonly consumer: number;
  readonly text: string;
  readonly isRedelivered: boolean;
  ack(transaction?: number): Buffer;
  /** Sends the message to the dead-letter queue. */
  reject(): Buffer;
}

export interface JmsProtocol {
  readonly listen: Workload['listen'];
  /** Whether clients resend their unconfirmed messages after reconnecting. */
  readonly hasFailover: boolean;
  readonly frameLength: FrameLength;
  create(client: ModelClient, connection: ModelConnection): JmsSession;
}

export abstract class JmsSession {
  protected readonly client: ModelClient;
  protected readonly connection: ModelConnection;
  protected readonly inbox: Incoming[] = [];
  protected lastId = 0;
  readonly #unanswered = new Map<number, ((isDone: boolean) => void) | undefined>();
  #silentMs = 0;

  constructor(client: ModelClient, connection: ModelConnection) {
    this.client = client;
    this.connection = connection;
  }

  /** This and the following methods encode requests for `request`, and take their id from `lastId`. */
  abstract connect(clientId: string | undefined): Buffer;
  abstract subscribe(consumer: number, subscription: Subscription, prefetch: number): Buffer;
  abstract send(message: Outgoing, transaction?: number): Buffer;
  abstract transact(operation: 'Begin' | 'Commit' | 'Rollback', transaction: number): Buffer;
  abstract disconnect(): Buffer;
  protected abstract heartbeat(): Buffer;
  protected abstract onFrame(frame: Buffer): void;

  request(frame: Buffer, onAnswer?: (isDone: boolean) => void): this {
    this.#unanswered.set(this.lastId, onAnswer);
    this.connection.write(frame);
    return this;
  }

  /** @throws Outage */
  async sync(): Promise<void> {
    while (this.#unanswered.size > 0) await this.#read(1000);
  }

  /** @returns undefined if no message has come @throws Outage */
  async receive(): Promise<Incoming | undefined> {
    if (this.inbox.length === 0) await this.#read(1000);
    return this.inbox.shift();
  }

  /** @throws ErrorResponse */
  protected answered(id: number, error?: string): void {
    this.#unanswered.get(id)?.(error === undefined);
    this.#unanswered.delete(id);
    if (error !== undefined) throw new ErrorResponse(error);
  }

  async #read(timeoutMs: number): Promise<void> {
    const frame = await this.connection.poll(timeoutMs);
    this.#silentMs = frame === undefined ? this.#silentMs + timeoutMs : 0;
    if (frame !== undefined) this.onFrame(frame);
    else if (this.#silentMs >= ANSWER_MS) throw this.connection.close('the broker is silent');
    else this.connection.write(this.heartbeat());
  }
}
