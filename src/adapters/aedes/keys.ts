/**
 * The keys of Aedes' state in its table. A client's id is in JSON, so that none is a prefix of another.
 *
 *   r TOPIC                       a retained packet, with its place among the others
 *   s CLIENT FILTER               a subscription; the key `s` is written with each change of these
 *   p CLIENT BROKER/COUNTER       an outgoing packet, never rewritten
 *   q CLIENT BROKER/COUNTER       its place in the client's queue, and how far its delivery has come
 *   m BROKER/COUNTER              an outgoing packet that several clients share
 *   n BROKER/COUNTER              how many of them still hold it
 *   o CLIENT BROKER/COUNTER       as `q`, for a shared packet
 *   i CLIENT MESSAGE-ID           an incoming packet of QoS 2
 *   w CLIENT                      a will
 *   c CLIENT                      that a connection holds the session, or what the last one was sent: handover.ts
 *   b BROKER                      how far a broker with a fixed id has counted
 */
import { createHash } from 'node:crypto';

/** MQTT allows ids that would not fit into a key. A longer one is hashed, behind an escape that JSON does not have. */
const MAX_ID_LENGTH = 256;

export function keyOf(
  kind: 's' | 'p' | 'q' | 'o' | 'i' | 'w' | 'c',
  clientId: string,
  rest: string | number = '',
): string {
  if (clientId.length <= MAX_ID_LENGTH) return kind + JSON.stringify(clientId) + rest;
  return `${kind}"\\#${createHash('sha256').update(clientId).digest('hex')}"${rest}`;
}

/** The range of the keys with this prefix, which must end in an ASCII character. */
export function within(prefix: string): { gte: string; lt: string } {
  return { gte: prefix, lt: prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1) };
}
