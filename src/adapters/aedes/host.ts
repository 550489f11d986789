/** The parts of Aedes that the adapter relies on. Aedes' own types leave most of them out. */
import type { EventEmitter } from 'node:events';

export type Done = (error?: Error | null) => void;

export interface Packet {
  readonly qos?: number;
  readonly cmd?: string;
  readonly topic?: string;
  readonly payload?: Buffer | string;
  readonly retain?: boolean;
  messageId?: number | undefined;
  readonly length?: number;
  /** The client that has published the packet. */
  readonly clientId?: string;
  /** Present, if only as undefined, on a packet that has come through a subscription. An application may set it on any other. */
  readonly nl?: boolean | undefined;
  /** Together these name a message. A client skips one whose counter is not above the last that it got from that broker. */
  brokerId?: string;
  brokerCounter?: number;
  /** Tells the emitter that a subscriber is done with the packet. */
  writeCallback?: () => void;
}

/** Aedes passes either a connection, or an object that only names a client. */
export interface Client {
  readonly id: string;
  readonly brokerId?: string;
}

export interface Connection extends Client, EventEmitter {
  readonly conn: unknown;
  readonly clean: boolean;
  readonly closed: boolean;
  /** True until the session's stored messages are sent. */
  readonly connecting: boolean;
  readonly will: Packet | null;
  /** The last `brokerCounter` of each broker. */
  readonly duplicates: Readonly<Record<string, number>>;
  /** The message id of the next packet that has none. It starts at random on each connection. */
  _nextId: number;
}

export interface Broker extends EventEmitter {
  readonly id: string;
  /** Absent if a test suite or a tool stands in for Aedes. */
  readonly opts?: { readonly id?: string; readonly mq?: object; readonly heartbeatInterval: number };
  readonly clients?: Readonly<Record<string, Connection>>;
  readonly mq: { emit(packet: Packet, done: Done): unknown; close(done: Done): unknown };
  counter: number;
  publish(...args: unknown[]): void;
  published(...args: unknown[]): void;
}

/**
 * Whether Aedes has made this message. An application may give its own messages any field, so this asks for the class. If a minifier has
 * renamed that, the message is treated as the application's, which is safe.
 */
export const isAedesPacket = (message: object): boolean =>
  Object.getPrototypeOf(message)?.constructor?.name === 'Packet' && 'brokerId' in message && 'brokerCounter' in message;
export const isConnection = (client: Client): client is Connection => 'conn' in client;
export const idOf = ({ brokerId, brokerCounter }: Packet): string => `${brokerId}/${brokerCounter}`;
export const storedForm = ({ length: _, nl: __, ...packet }: Packet): Packet =>
  ({ retain: false, dup: false, ...packet }) as Packet;
