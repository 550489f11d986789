/** The options of a RocketMQ listener. */
import { VarveError } from '../../../main.js';
import type { ListenerOptions } from '../../../listener/listener.js';

/** Settings of RocketMQ's protocol, which should be the same on every node. */
export interface RocketmqSettings {
  /** Create an unknown topic when a producer sends to it. Default false; true in `startRocketmq`. */
  readonly autoCreateTopics?: boolean;
  /** Also listen on the port that is two lower, where clients with `vipChannelEnabled` connect. Default false. */
  readonly vip?: boolean;
  /** Routes name only the node that was asked, for clients that reach no other. Sends then fail when that node does. Default false. */
  readonly singleBrokerRoutes?: boolean;
  /** The delay of each level, such as `['1s', '5m', '2h', '1d']`. Default: RocketMQ's 18 levels. */
  readonly delayLevels?: readonly string[];
  /** An undecided half message is first checked after this long. Default 6,000. */
  readonly transactionTimeoutMs?: number;
  /** The time between checks of an undecided half message. Default 30,000. */
  readonly transactionCheckIntervalMs?: number;
  /** A half message is set aside after this many checks without a decision. Default 15. */
  readonly transactionCheckMax?: number;
}

/** Options of `listenRocketmq`. */
export interface RocketmqOptions extends ListenerOptions, RocketmqSettings {}

export interface ResolvedRocketmqSettings extends Required<Omit<RocketmqSettings, 'delayLevels'>> {
  readonly delayLevelsMs: readonly number[];
}

const DELAY_LEVELS = '1s 5s 10s 30s 1m 2m 3m 4m 5m 6m 7m 8m 9m 10m 20m 30m 1h 2h'.split(' ');
const UNIT_MS: Readonly<Record<string, number>> = { s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** @throws VarveError INVALID_CONFIG */
export function resolveRocketmqOptions({
  autoCreateTopics = false,
  vip = false,
  singleBrokerRoutes = false,
  delayLevels = DELAY_LEVELS,
  transactionTimeoutMs = 6000,
  transactionCheckIntervalMs = 30_000,
  transactionCheckMax = 15,
  ...listener
}: RocketmqOptions): { readonly settings: ResolvedRocketmqSettings; readonly listener: ListenerOptions } {
  const invalid = (message: string): VarveError => new VarveError('INVALID_CONFIG', `rocketmq listener: ${message}`);
  const switches = { autoCreateTopics, vip, singleBrokerRoutes };
  for (const [name, value] of Object.entries(switches)) {
    if (typeof value !== 'boolean') throw invalid(`${name} must be true or false`);
  }
  const isLevel = (level: unknown): boolean => typeof level === 'string' && /^[1-9]\d{0,4}[smhd]$/.test(level);
  if (!Array.isArray(delayLevels) || delayLevels.length === 0 || !delayLevels.every(isLevel)) {
    throw invalid('delayLevels must be a list of whole seconds, minutes, hours or days, such as 1s, 5m, 2h, 1d');
  }
  const checks = { transactionTimeoutMs, transactionCheckIntervalMs, transactionCheckMax };
  for (const [name, value] of Object.entries(checks)) {
    if (!Number.isInteger(value) || value < 1 || value > 2 ** 30) {
      throw invalid(`${name} is ${value}; it must be an integer from 1 to ${2 ** 30}`);
    }
  }
  const delayLevelsMs = delayLevels.map((level: string) => Number.parseInt(level, 10) * UNIT_MS[level.at(-1)!]!);
  return { settings: { ...switches, delayLevelsMs, ...checks }, listener };
}
