/** The options of an AMQP listener. */
import { isLoopback } from '../../../access/open-port.js';
import { VarveError } from '../../../main.js';
import { BODY_BYTES_CEILING, MAX_BODY_BYTES } from '../../../queue/main.js';
import type { ListenerOptions } from '../../../listener/options.js';
import { DEFAULT_TOTAL_BYTES } from '../../../listener/resources.js';
import { SHORT_STRING_BYTES_MAX } from '../../../exchange/format/bytes.js';
import { DEFAULT_VHOST } from '../../../exchange/routing/names.js';

/** Settings of the AMQP protocol, which should be the same on every node. */
export interface AmqpSettings {
  /** The virtual hosts that clients may open. Default: `['/']`. */
  readonly vhosts?: readonly string[];
  /** The largest message body, up to 128 MiB. Above the default of 16 MiB, the listener's memory limits grow in proportion. */
  readonly maxMessageBytes?: number;
  /** A channel that leaves a delivery unacknowledged for this long is closed; 0: never. Default: 30 minutes. */
  readonly consumerTimeoutMs?: number;
  /** For development: admit the user `guest` with the password `guest`. Only on loopback. Default: false. */
  readonly guest?: boolean;
}

/** Options of `listenAmqp`. */
export interface AmqpOptions extends ListenerOptions, AmqpSettings {
  /** Admit clients whatever their name and password, if there are no users. Default: false, also on loopback. */
  readonly allowAnonymous?: boolean;
}

export type ResolvedAmqpSettings = Required<AmqpSettings>;

/** @throws VarveError INVALID_CONFIG */
export function resolveAmqpSettings(options: AmqpOptions): ResolvedAmqpSettings {
  const { vhosts = [DEFAULT_VHOST], maxMessageBytes = MAX_BODY_BYTES, consumerTimeoutMs = 1_800_000 } = options;
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `amqp listener: ${message}`);
  const isName = (name: unknown): boolean =>
    typeof name === 'string' && name !== '' && Buffer.byteLength(name) <= SHORT_STRING_BYTES_MAX;
  if (!Array.isArray(vhosts) || vhosts.length === 0 || !vhosts.every(isName)) {
    throw invalid(`vhosts must be a list of names of 1 to ${SHORT_STRING_BYTES_MAX} bytes, such as ['/', 'staging']`);
  }
  if (!Number.isInteger(maxMessageBytes) || maxMessageBytes < 1 || maxMessageBytes > BODY_BYTES_CEILING) {
    throw invalid(`maxMessageBytes is ${maxMessageBytes}; it must be from 1 to ${BODY_BYTES_CEILING}`);
  }
  if (!Number.isSafeInteger(consumerTimeoutMs) || consumerTimeoutMs < 0) {
    throw invalid(`consumerTimeoutMs is ${consumerTimeoutMs}; it must be 0 or a positive integer`);
  }
  const { guest = false, listen } = options;
  if (typeof guest !== 'boolean') throw invalid(`guest is ${guest}; it must be true or false`);
  if (guest && typeof listen?.host === 'string' && !isLoopback(listen.host)) {
    throw invalid(
      `guest has a password that everybody knows: listen on 127.0.0.1, not ${listen.host}, or configure users`,
    );
  }
  return { vhosts: [...vhosts], maxMessageBytes, consumerTimeoutMs, guest };
}

/** The factor by which to scale the listener's memory limits, which assume the default maximum body size. */
export function memoryFactorOf({ maxMessageBytes = MAX_BODY_BYTES }: AmqpSettings): number {
  return Math.ceil(maxMessageBytes / MAX_BODY_BYTES);
}

/** Extracts the shared listener options. AMQP clients always send a password, so `allowAnonymous` defaults to false. */
export function listenerOptionsOf(options: AmqpOptions): ListenerOptions {
  const { vhosts, maxMessageBytes, consumerTimeoutMs, guest, allowAnonymous = false, ...rest } = options;
  const factor = memoryFactorOf(options);
  return {
    ...(factor > 1 && { maxTotalBytes: factor * DEFAULT_TOTAL_BYTES }),
    ...rest,
    allowAnonymous,
    ...(Array.isArray(rest.listeners) && {
      listeners: rest.listeners.map((each) => ({ ...each, allowAnonymous: each?.allowAnonymous ?? false })),
    }),
    ...(guest && { users: { guest: 'guest', ...rest.users } }),
  };
}
