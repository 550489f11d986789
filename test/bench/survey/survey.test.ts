import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { TopicLayout } from '../../../bench/remote/cluster-layout.js';
import { EARLIEST, LATEST } from '../../../src/kafka-client/kafka-cluster.js';
import type { KafkaConnection } from '../../../src/kafka-client/kafka-connection.js';
import { surveyPage, surveyText } from '../../../bench/survey/report.js';
import { type SurveyedClient, survey } from '../../../bench/survey/survey.js';
import { DescribeLogDirs } from '../../../src/brokers/kafka/protocol/apis/admin.js';
import { Errors } from '../../../src/brokers/kafka/protocol/errors.js';
import { BatchBuilder } from '../../../src/record/batch-builder.js';
import { RECORD_COUNT_AT, stampBatch } from '../../../src/record/record-batch.js';
import type { Compression } from '../../../src/record/types.js';

vi.mock('node:timers/promises', () => ({
  setTimeout: (ms: number) => new Promise((resolve) => setTimeout(resolve, Math.ceil(ms))),
}));
beforeEach(() => void vi.useFakeTimers({ loopLimit: 100_000 }));
afterEach(() => void vi.useRealTimers());

const HOUR_MS = 3_600_000;
const MIB = 2 ** 20;

async function batchOf(codec: Compression, valueBytes = 2000): Promise<Buffer> {
  const builder = new BatchBuilder();
  for (let i = 0; i < 10; i++) builder.append(0, null, Buffer.alloc(valueBytes, `value ${i}`));
  return Buffer.from(await builder.finishCompressed(codec));
}
const [PLAIN, ZSTD, GZIP, LARGE] = await Promise.all([
  batchOf('none'),
  batchOf('zstd'),
  batchOf('gzip'),
  batchOf('none', 60_000),
]);
const THINNED = Buffer.from(GZIP);
THINNED.writeInt32BE(1, RECORD_COUNT_AT);

/** A partition of equal batches of ten records, which arrived evenly over `hours`, until `idleHours` ago. */
const LOG = {
  batch: PLAIN,
  start: 0,
  end: 4800,
  hours: 48,
  idleHours: 0,
  growth: 0,
  leader: 1,
  errorCode: 0,
  cleanedTo: 0,
};
type Log = Partial<typeof LOG>;

interface Conditions {
  readonly configs?: TopicLayout['configs'];
  readonly hasUncappedMinimum?: boolean;
  readonly hidesSizes?: boolean;
  /** May answer in the broker's place, or throw. */
  readonly onRequest?: (api: string, broker: number) => unknown;
}

async function surveyOf(
  given: Record<string, Log[]>,
  { configs = {}, hasUncappedMinimum, hidesSizes, onRequest }: Conditions = {},
) {
  const logs = new Map(Object.entries(given).map(([name, all]) => [name, all.map((log) => ({ ...LOG, ...log }))]));
  const find = (log: typeof LOG, at: number) => {
    if (at === LATEST) log.end += log.growth;
    const { start, end, hours, idleHours } = log;
    if (at < 0) return { offset: at === EARLIEST ? start : end };
    const firstMs = Date.now() - (hours + idleHours) * HOUR_MS;
    const offset = start + Math.round((Math.max(0, at - firstMs) / hours / HOUR_MS) * (end - start));
    return { offset: offset < end ? offset : -1, timestamp: Math.max(at, firstMs) };
  };
  const answers = {
    ListOffsets: (topics: { name: string; partitions: { partitionIndex: number; timestamp: number }[] }[]) => ({
      topics: topics.map(({ name, partitions }) => ({
        name,
        partitions: partitions.map((one) => ({
          ...one,
          errorCode: 0,
          ...find(logs.get(name)![one.partitionIndex]!, one.timestamp),
        })),
      })),
    }),
    DescribeLogDirs(asked: { topic: string }[]) {
      const sizeOf = ({ batch, start, end }: typeof LOG, partitionIndex: number) => ({
        partitionIndex,
        partitionSize: (batch.length * (end - start)) / 10,
      });
      return {
        results: hidesSizes
          ? []
          : [{ topics: asked.map(({ topic }) => ({ name: topic, partitions: logs.get(topic)!.map(sizeOf) })) }],
      };
    },
    Fetch([{ topic, partitions }]: [{ topic: string; partitions: [{ partition: number; fetchOffset: number }] }]) {
      const [{ partition, fetchOffset }] = partitions;
      const { batch: sent, errorCode, cleanedTo } = logs.get(topic)![partition]!;
      const batch = fetchOffset < cleanedTo ? THINNED : sent;
      stampBatch(batch, 0, fetchOffset - (fetchOffset % 10), 0);
      return { throttleTimeMs: 0, responses: [{ partitions: [{ errorCode, records: errorCode ? null : batch }] }] };
    },
  };
  const client: SurveyedClient = {
    async layout(names) {
      await onRequest?.('Metadata', 0);
      const placed = ({ leader }: Log) => ({ leader: leader || undefined, replicas: [1], inSync: [1] });
      const topics = names.map((name) => ({
        name,
        isInternal: false,
        configs,
        partitions: logs.get(name)!.map(placed),
      }));
      return { system: 'kafka', hasUncappedMinimum, racks: new Map([1, 2].map((id) => [id, ''])), topics };
    },
    async broker(id) {
      const request = async ({ name }: { name: keyof typeof answers }, _: number, { topics }: { topics: never }) =>
        (await onRequest?.(name, id)) || answers[name](topics);
      return { apiKeys: [DescribeLogDirs.key], request } as unknown as KafkaConnection;
    },
  };
  const counts = new Map(Array.from(logs, ([name, { length }]) => [name, length]));
  return (await Promise.all([survey(client, counts, { kafka: 'k:1' }, () => {}), vi.runAllTimersAsync()]))[0];
}

const rowOf = async (logs: Log[], conditions?: Conditions) => (await surveyOf({ t: logs }, conditions)).topics[0]!;
const many = (topics: number, logs: Log[]) =>
  Object.fromEntries(Array.from({ length: topics }, (_, i) => [`t${i}`, logs]));

test('topics are ranked by the bytes that zstd saves in a day', async () => {
  const { topics } = await surveyOf({ packed: [{ batch: ZSTD, end: 1e9 }], idle: [{ idleHours: 30 }], plain: [{}] });
  expect(topics).toMatchObject([
    { topic: 'plain', stored: { bytes: 480 * PLAIN.length }, savedBytesPerDay: 240 * (PLAIN.length - ZSTD.length) },
    { topic: 'packed', sample: { codecs: { zstd: 1 }, recordsPerBatch: expect.closeTo(10) }, savedBytesPerDay: 0 },
    {
      topic: 'idle',
      sample: { codecs: { none: 1 } },
      perDay: { bytes: 0 },
      remarks: ['no timestamp in the last 24 hours'],
    },
  ]);
});

test.each<[string, Log, TopicLayout['configs'], number, string]>([
  ['is older than a day', {}, {}, 240, 'counted'],
  ['got one burst', { hours: 0.01 }, { 'retention.ms': `${HOUR_MS}` }, 480, 'counted'],
  ['keeps two hours', { start: 1e6, end: 1e6 + 100, hours: 2 }, { 'retention.ms': `${2 * HOUR_MS}` }, 120, 'estimated'],
  ['keeps few bytes', { start: 1e6, end: 1e6 + 100, hours: 2 }, { 'retention.bytes': '1000' }, 120, 'estimated'],
  [
    'is young and keeps few bytes',
    { start: 100, end: 200, hours: 0.01 },
    { 'retention.bytes': '1000' },
    20,
    'estimated',
  ],
  ['had records deleted', { start: 1e6, end: 1e6 + 100, hours: 0.01 }, { 'retention.ms': '-1' }, 10, 'at-least'],
  ['is compacted', {}, { 'cleanup.policy': 'compact' }, 240, 'at-least'],
])('bytes a day of a topic that %s', async (_, log, configs, batches, basis) => {
  expect((await rowOf([log], { configs })).perDay).toEqual({ bytes: batches * PLAIN.length, basis });
});

test.each([{ idleHours: 100, growth: 10 }, { idleHours: -100 }])(
  'event times (%j) leave the day unknown',
  async (log) => {
    expect(await rowOf([log])).toMatchObject({ perDay: undefined, remarks: ['its timestamps are not send times'] });
  },
);

test("a compacted topic's day is estimated from the batches that are still whole, or unknown", async () => {
  const cleaned = (cleanedTo: number) =>
    rowOf([{ batch: GZIP, cleanedTo }], { configs: { 'cleanup.policy': 'compact' } });
  expect(await cleaned(4500)).toMatchObject({
    perDay: { bytes: 240 * GZIP.length, basis: 'estimated' },
    sample: { recordsPerBatch: expect.closeTo(10) },
  });
  expect(await cleaned(4790)).toMatchObject({
    perDay: undefined,
    remarks: [expect.stringContaining('too few batches')],
  });
});

test('a minimum above the replicas refuses writes only on an older Kafka', async () => {
  const configs = { 'min.insync.replicas': '2' };
  expect((await rowOf([{}], { configs })).remarks).toEqual([]);
  expect((await rowOf([{}], { configs, hasUncappedMinimum: true })).remarks).toEqual([
    expect.stringContaining('exceeds its replicas'),
  ]);
});

test('a partition with few but large records counts by its bytes', async () => {
  const end = Math.round((4800 * PLAIN.length) / GZIP.length);
  const { sample, perDay } = await rowOf([{ batch: GZIP, end }, {}]);
  expect(sample!.codecs).toEqual({ none: expect.closeTo(0.5, 1), gzip: expect.closeTo(0.5, 1) });
  expect(perDay!.bytes / PLAIN.length / 480).toBeCloseTo(1, 1);
});

test('a partition of small records that no read meets does not count as large ones', async () => {
  const { perDay } = await rowOf([{ batch: LARGE }, { batch: ZSTD, end: 48_000 }]);
  expect(perDay!.bytes).toBe(240 * LARGE.length + 2400 * ZSTD.length);
});

test('without the sizes of logs, stored bytes are estimated, unless the topic is compacted', async () => {
  expect((await rowOf([{}], { hidesSizes: true })).stored).toEqual({ bytes: 480 * PLAIN.length, basis: 'estimated' });
  expect((await rowOf([{}], { hidesSizes: true, configs: { 'cleanup.policy': 'compact' } })).stored).toBeUndefined();
});

test.each<[string, Log[], string | undefined]>([
  ['empty', [{ end: 0 }], 'counted'],
  ['forbidden', [{ errorCode: Errors.TOPIC_AUTHORIZATION_FAILED }], 'counted'],
  ['offline: no leader for 1 of 1', [{ leader: 0 }], undefined],
  ['offline: no leader for 1 of 2', [{ leader: 0 }, {}], 'at-least'],
  ['unreadable: a gzip batch', [{ batch: Buffer.from(GZIP).fill(7, 70) }], 'counted'],
  ['older than Kafka 0.11', [{ batch: Buffer.from(PLAIN).fill(1, 16, 17) }], 'counted'],
])('a row says "%s", and still has its risks', async (reason, logs, basis) => {
  const row = await rowOf(logs);
  expect(row).toMatchObject({ remarks: [expect.stringContaining(reason)], risks: [{ kind: 'one-replica' }] });
  expect(row.stored?.basis).toBe(basis);
});

test('ten times the partitions need no more requests or bytes', async () => {
  const costOf = async (partitions: number) => {
    const { requests, fetchedBytes } = await surveyOf(many(400, Array(partitions).fill({ batch: ZSTD })));
    return [requests, fetchedBytes];
  };
  const expected = [400 * 16 + 4 * 5, 400 * 16 * ZSTD.length];
  expect([await costOf(1), await costOf(10)]).toEqual([expected, expected]);
});

test('large batches are read up to the bound of each topic, at the bounded rate', async () => {
  const { fetchedBytes, seconds } = await surveyOf(many(40, [{ batch: LARGE }]));
  expect(fetchedBytes).toBe(40 * 2 * LARGE.length);
  expect(fetchedBytes / seconds).toBeLessThan(8 * MIB);
});

test('a quota is waited for', async () => {
  const untilMs = Date.now() + 9000;
  const onRequest = (api: string) => api === 'Fetch' && Date.now() < untilMs && { throttleTimeMs: 9000, responses: [] };
  expect(await rowOf([{}], { onRequest })).toMatchObject({ sample: { batches: 16 }, remarks: [] });
});

test('a frozen broker is asked once, and the other topics are surveyed', async () => {
  const hang = vi.fn(() => new Promise((_, reject) => setTimeout(reject, 35_000, new Error('no response'))));
  const { topics } = await surveyOf(
    { ...many(250, [{ leader: 2 }]), ok: [{}] },
    { onRequest: (_, id) => id === 2 && hang() },
  );
  expect(hang).toHaveBeenCalledOnce();
  expect(topics.slice(0, 2)).toMatchObject([
    { topic: 'ok', remarks: [] },
    { remarks: ['unreachable: broker 2, no response'] },
  ]);
});

test.each(['Metadata', 'ListOffsets', 'Fetch'])('a topic is surveyed again after a failed %s', async (failing) => {
  let left = failing === 'ListOffsets' ? 4 : 1;
  const onRequest = (api: string) => api === failing && left-- > 0 && Promise.reject(new Error('closed'));
  expect(await rowOf([{}], { onRequest })).toMatchObject({ sample: { batches: 16 }, remarks: [] });
});

test('a cluster that stops answering leaves the rows so far', async () => {
  let left = 1;
  const onRequest = (api: string) => api === 'Metadata' && left-- <= 0 && Promise.reject(new Error('gone'));
  const { topics } = await surveyOf(many(101, [{ end: 0 }]), { onRequest });
  expect(topics.flatMap(({ remarks }) => remarks).sort()).toEqual([...Array(100).fill('empty'), 'unreachable: gone']);
});

test('names stay text in the terminal and on the page', async () => {
  const result = await surveyOf({ '<img src=x>\u001b[2J': [{}] });
  expect(surveyText(result)).toContain('<img src=x>\\u001b[2J  one-replica');
  expect(surveyText(result) + surveyPage(result)).not.toContain('\u001b');
  expect(surveyPage(result)).not.toContain('<img');
});
