/** The options of an MQTT listener. */
import { VarveError } from '../../main.js';
import {
  type ListenerOptions,
  type WebSocketOptions,
  type WebSocketProtocol,
  webSocketProtocol,
} from '../../listener/kit.js';

const MIB = 2 ** 20;
/** MQTT 5's longest Session Expiry Interval, which means never. It is 136 years. */
export const NO_EXPIRY_MS = 0xffff_ffff * 1000;
/** Each limit's default and maximum. */
const LIMITS = {
  maxPacketBytes: [16 * MIB, 16 * MIB],
  maxRetainedBytes: [64 * MIB, 1024 * MIB],
  maxSessionExpiryMs: [NO_EXPIRY_MS, NO_EXPIRY_MS],
} as const;

/** Options of `listenMqtt`, which should be the same on every node. */
export interface MqttOptions extends ListenerOptions, WebSocketOptions {
  /** The listener's connection limit. Default: four times the node's `maxConnections`, since devices are many and mostly idle. */
  readonly maxConnections?: number;
  /** The largest packet. Default and maximum: 16 MiB. */
  readonly maxPacketBytes?: number;
  /** The memory limit for all retained messages, on each of their replicas. Default 64 MiB. */
  readonly maxRetainedBytes?: number;
  /**
   * How long a session may outlive its connection. Persistent MQTT 3 sessions last this long. It also ends the sessions that are already
   * offline. Default: no limit.
   */
  readonly maxSessionExpiryMs?: number;
}

export type MqttSettings = Readonly<Record<keyof typeof LIMITS, number>> & { readonly webSocket: WebSocketProtocol };

/** @throws VarveError INVALID_CONFIG */
export function resolveMqttSettings(options: MqttOptions): MqttSettings {
  const limit = (name: keyof typeof LIMITS): number => {
    const [byDefault, max] = LIMITS[name];
    const [value, min] = [options[name] ?? byDefault, name === 'maxPacketBytes' ? 128 : 0];
    if (Number.isInteger(value) && value >= min && value <= max) return value;
    throw new VarveError('INVALID_CONFIG', `mqtt listener: ${name} is ${value}; it must be from ${min} to ${max}`);
  };
  return {
    maxPacketBytes: limit('maxPacketBytes'),
    maxRetainedBytes: limit('maxRetainedBytes'),
    maxSessionExpiryMs: limit('maxSessionExpiryMs'),
    webSocket: webSocketProtocol('mqtt', options, { subprotocols: ['mqtt', 'mqttv3.1'], prefersText: false }),
  };
}
