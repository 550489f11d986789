/** Translates a workload file of the OpenMessaging Benchmark into the benchmark's flags, and lists the keys that it cannot honor. */
import { quoted } from '../../src/input/terminal-text.js';
import { named, parseBoolean, parseChoice, parseInteger, parseNumber } from '../../src/input/values.js';
import { isEmpty, isMap, isScalar, parseYaml, valueText } from '../../src/input/yaml-file.js';
import { didYouMean } from '../../src/errors/suggestion.js';
import { MAX_PRODUCERS, MAX_RECORD_BYTES, MIN_RECORD_BYTES } from './record-source.js';

export interface OpenMessagingWorkload {
  /** Values of the flags of `varve bench`, by name. */
  readonly flags: Readonly<Record<string, string>>;
  /** One sentence for each key that the run departs from. It starts with the key. */
  readonly unhonored: readonly string[];
}

const REQUIRED = ['partitionsPerTopic', 'producersPerTopic', 'messageSize', 'producerRate'];
const OPTIONAL = ['name', 'topics', 'keyDistributor', 'payloadFile', 'useRandomizedPayloads', 'randomBytesRatio'];
const NO_CONSUMERS = 'no consumer runs during a measurement';
/** Keys that are honored only if they are 0, with the reason. */
const IGNORED: Readonly<Record<string, string>> = {
  subscriptionsPerTopic: NO_CONSUMERS,
  consumerPerSubscription: NO_CONSUMERS,
  consumerBacklogSizeGB: NO_CONSUMERS,
  backlogDrainRatio: NO_CONSUMERS,
  randomizedPayloadPoolSize: 'the benchmark sizes its own pool of payloads',
  testDurationMinutes: 'the benchmark measures in short rounds',
  warmupDurationMinutes: 'the benchmark uses its own warm-up',
};
const KEYS = [...REQUIRED, ...OPTIONAL, ...Object.keys(IGNORED)];
const DISTRIBUTORS = ['NO_KEY', 'KEY_ROUND_ROBIN', 'RANDOM_NANO'] as const;
/** Both keyed distributors draw from this many keys. */
const DISTINCT_KEYS = 10_000;
const MAX_PARTITIONS = 1000;
/** A generated record compresses to no fewer bytes than this, because of its header. */
const COMPRESSED_BYTES_MIN = 8;
const MAX_RATIO = 100;

export function isOpenMessagingWorkload(text: string): boolean {
  return new RegExp(`^[^#\\n]*\\b(?:${REQUIRED.join('|')})["']?\\s*:`, 'm').test(text);
}

/** @throws VarveError INVALID_CONFIG with file and line */
export function parseOpenMessagingWorkload(text: string, path: string): OpenMessagingWorkload {
  const { contents, wrong } = parseYaml(text, path);
  if (!isMap(contents)) throw wrong(0, 'a workload is a mapping, such as "producerRate: 50000"');
  const entries = new Map<string, { text: string; at: number | undefined }>();
  const unhonored: string[] = [];
  for (const { key, value } of contents.items) {
    const [name, at] = isScalar(key) ? [String(key.value), key.range?.[0]] : ['', undefined];
    if (isEmpty(value)) continue;
    if (!KEYS.includes(name)) unhonored.push(`${quoted(name)}: unknown key${didYouMean(name, KEYS)}`);
    else if (isScalar(value)) entries.set(name, { text: valueText(value), at });
    else throw wrong(at, `${name}: expected one value`);
  }
  const read = <T>(name: string, parse: (text: string) => T, otherwise?: T): T => {
    const entry = entries.get(name);
    if (entry === undefined && otherwise !== undefined) return otherwise;
    if (entry === undefined) throw wrong(undefined, `${name} is missing from this OpenMessaging workload`);
    try {
      return named(name, () => parse(entry.text));
    } catch (error) {
      throw wrong(entry.at, (error as Error).message);
    }
  };
  const positive = (value: string): number => parseInteger(value, [1, Number.MAX_SAFE_INTEGER]);
  const within = (name: string, min: number, max: number): number => {
    const asked = read(name, positive);
    const given = Math.min(max, Math.max(min, asked));
    if (given !== asked) unhonored.push(`${name}: ${given} instead of ${asked}, which is beyond the benchmark's limit`);
    return given;
  };

  // Each producer writes to one topic, so one topic with its share of the rate has the same batches.
  const topics = read('topics', positive, 1);
  if (topics > 1) unhonored.push(`topics: one of the ${topics} topics is run, with its share of the rate`);
  const rate = read('producerRate', parseInteger) / topics;
  if (rate === 0)
    unhonored.push('producerRate: 0 asks for the highest sustainable rate, which "varve bench knee" finds');
  else if (rate < 1) unhonored.push("producerRate: one record a second instead of the topic's smaller share");
  const distributor = read('keyDistributor', (value) => parseChoice(value, DISTRIBUTORS), 'NO_KEY');
  if (distributor === 'KEY_ROUND_ROBIN') unhonored.push('keyDistributor: keys are drawn at random, not in turn');
  const size = within('messageSize', MIN_RECORD_BYTES, MAX_RECORD_BYTES / 2);
  const flags: Record<string, string> = {
    ...(rate > 0 && { rate: `${Math.max(1, Math.round(rate))}`, arrivals: 'constant' }),
    producers: `${within('producersPerTopic', 1, MAX_PRODUCERS)}`,
    partitions: `${within('partitionsPerTopic', 1, MAX_PARTITIONS)}`,
    keys: `${distributor === 'NO_KEY' ? 0 : DISTINCT_KEYS}`,
    size: `${size}`,
  };
  if (read('useRandomizedPayloads', parseBoolean, false)) {
    const asked = 1 / read('randomBytesRatio', (value) => parseNumber(value, [0, 1]), 0);
    const ratio = Math.min(asked, MAX_RATIO, size / COMPRESSED_BYTES_MIN);
    if (ratio < asked) unhonored.push(`randomBytesRatio: the records compress only ${ratio} to 1`);
    flags['compressible'] = `${Number(ratio.toFixed(2))}`;
  } else if (entries.has('payloadFile')) {
    unhonored.push(
      'payloadFile: one message sent over and over compresses to nothing, so real events of its size are sent',
    );
  }
  for (const [name, reason] of Object.entries(IGNORED)) {
    if (read(name, parseNumber, 0) !== 0) unhonored.push(`${name}: ${reason}`);
  }
  return { flags, unhonored };
}
