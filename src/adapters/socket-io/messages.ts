/**
 * What Socket.IO servers send each other. Types 1 to 13 are those of Socket.IO's `ClusterAdapter`, on which version 0.4.0 is built.
 * That version ignores the other types, and the fields that it does not know.
 */
import type { BroadcastFlags, BroadcastOptions } from 'socket.io-adapter';
import { encode, encodePlain, plain } from '../host-values.js';
import type { Trace } from './unstored.js';

export const Type = {
  Hello: 1,
  Heartbeat: 2,
  Broadcast: 3,
  Join: 4,
  Leave: 5,
  Disconnect: 6,
  FetchSockets: 7,
  Sockets: 8,
  ServerEvent: 9,
  ServerAck: 10,
  ClientCount: 11,
  ClientAck: 12,
  Goodbye: 13,
  /** A broadcast with the flag `local`. It is stored only for the sender's clients that will recover. */
  LocalBroadcast: 100,
  /** Asks every server to store its sessions. Its answer, `Present`, follows all that it has broadcast. */
  RollCall: 101,
  Present: 102,
  /** Some earlier broadcasts are not in the topic. */
  Loss: 103,
  /** The sender takes over a session. */
  Claim: 104,
  /** Clients have shown that a silent server did not store these broadcasts. */
  Unstored: 105,
} as const;
type Types = typeof Type;

export interface Packet {
  readonly type: number;
  readonly id?: number;
  readonly data: unknown[];
}

/** `BroadcastOptions`, with arrays for its sets. */
export interface Audience {
  readonly rooms: readonly string[];
  readonly except: readonly string[];
  readonly flags?: BroadcastFlags | undefined;
}

interface Of<Name extends keyof Types, Data> {
  readonly type: Types[Name];
  readonly data: Data & { readonly requestId?: string | undefined };
}

export type Broadcast = Of<'Broadcast' | 'LocalBroadcast', { packet: Packet; opts: Audience }>;

/** With a `requestId`, a call asks for an answer from every server. */
export type Call =
  | Broadcast
  | Of<'Join' | 'Leave', { opts: Audience; rooms: string[] }>
  | Of<'Disconnect', { opts: Audience; close: boolean }>
  | Of<'FetchSockets', { opts: Audience }>
  | Of<'ServerEvent', { packet: unknown[] }>
  | Of<'RollCall', object>;

/** The fields of all types of answer. */
export interface Answer {
  readonly sockets?: unknown[];
  readonly clientCount?: number;
  /** The argument of an acknowledgement. */
  readonly packet?: unknown;
  readonly lacksNamespace?: boolean;
  readonly hasUnstoredSessions?: boolean;
}
export type Response = Of<'Sockets' | 'ServerAck' | 'ClientCount' | 'ClientAck' | 'Present', Answer>;

export type Body =
  | Call
  | Response
  | { readonly type: Types['Hello' | 'Heartbeat' | 'Goodbye' | 'Loss'] }
  | { readonly type: Types['Claim']; readonly claims: string }
  | { readonly type: Types['Unstored']; readonly traces: readonly Trace[] };

export interface Envelope {
  /** The sending server. In 0.4.0, one of its namespaces, or 'emitter', or absent. */
  readonly uid: string;
  readonly nsp: string;
  /** The message's number among those of its server, from 1. Absent in 0.4.0. */
  readonly seq?: number;
}
export type Message = Envelope & Body;

const EVENT_PACKET = 2;

export function encodeMessage(uid: string, nsp: string, seq: number, body: Body): Buffer {
  if (body.type !== Type.Broadcast || body.data.requestId !== undefined) return encode({ uid, nsp, seq, ...body });
  // Nearly all messages are such broadcasts, in which only the arguments need to be converted.
  const { packet, opts } = body.data;
  return encodePlain({
    uid,
    nsp,
    seq,
    type: body.type,
    data: { packet: { type: packet.type, data: plain(packet.data) }, opts },
  });
}

export function audienceOf({ rooms, except, flags }: BroadcastOptions): Audience {
  return { rooms: [...rooms], except: [...(except ?? [])], flags };
}

export function optionsOf({ rooms, except, flags = {} }: Audience): BroadcastOptions {
  return { rooms: new Set(rooms), except: new Set(except), flags };
}

/** Socket.IO recovers events, unless they are volatile or expect an acknowledgement. */
export function isRecoverable(body: Body): boolean {
  if (body.type !== Type.Broadcast && body.type !== Type.LocalBroadcast) return false;
  const { packet, opts, requestId } = body.data;
  return packet.type === EVENT_PACKET && packet.id === undefined && requestId === undefined && !opts.flags?.volatile;
}

/** A channel is a room or a whole namespace. A broadcast can reach a socket only if the two have a channel in common. */
export function channelsOfBroadcast(nsp: string, { rooms }: Audience): string[] {
  return rooms.length === 0 ? [nsp] : rooms.map((room) => `${nsp},${room}`);
}

export function channelsOfSocket(nsp: string, rooms: readonly string[]): string[] {
  return [nsp, ...rooms.map((room) => `${nsp},${room}`)];
}
