/** The options of an AMQP listener. */
import { VarveError } from '../../../main.js';
import type { ListenerOptions } from '../../shared/listener.js';
import { SHORT_STRING_BYTES_MAX } from '../protocol/bytes.js';
import { DEFAULT_VHOST } from '../routing/names.js';

const MESSAGE_BYTES_MAX = 16 * 2 ** 20;

/** Settings of the AMQP protocol. Give every node the same. */
export interface AmqpSettings {
  /** The virtual hosts that clients may open. Default: `['/']`. */
  readonly vhosts?: readonly string[];
  /** The largest message body. Default and maximum: 16 MiB. */
  readonly maxMessageBytes?: number;
  /** A channel that leaves a delivery unacknowledged for this long is closed; 0: never. Default: 30 minutes. */
  readonly consumerTimeoutMs?: number;
}

/** Options of `listenAmqp`. */
export interface AmqpOptions extends ListenerOptions, AmqpSettings {}

export type ResolvedAmqpSettings = Required<AmqpSettings>;

/** @throws VarveError INVALID_CONFIG */
export function resolveAmqpSettings(options: AmqpSettings): ResolvedAmqpSettings {
  const { vhosts = [DEFAULT_VHOST], maxMessageBytes = MESSAGE_BYTES_MAX, consumerTimeoutMs = 1_800_000 } = options;
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `amqp listener: ${message}`);
  const isName = (name: unknown): boolean =>
    typeof name === 'string' && name !== '' && Buffer.byteLength(name) <= SHORT_STRING_BYTES_MAX;
  if (!Array.isArray(vhosts) || vhosts.length === 0 || !vhosts.every(isName)) {
    throw invalid(`vhosts must be a list of names of 1 to ${SHORT_STRING_BYTES_MAX} bytes, such as ['/', 'staging']`);
  }
  if (!Number.isInteger(maxMessageBytes) || maxMessageBytes < 1 || maxMessageBytes > MESSAGE_BYTES_MAX) {
    throw invalid(`maxMessageBytes is ${maxMessageBytes}; it must be from 1 to ${MESSAGE_BYTES_MAX}`);
  }
  if (!Number.isSafeInteger(consumerTimeoutMs) || consumerTimeoutMs < 0) {
    throw invalid(`consumerTimeoutMs is ${consumerTimeoutMs}; it must be 0 or a positive integer`);
  }
  return { vhosts: [...vhosts], maxMessageBytes, consumerTimeoutMs };
}
