/**
 * The rows and columns of `varve bench peers --table`, and what each of them needs measured.
 *
 * Every client runs in a process of its own, with the same loop, and every burst produces to a new topic. With many partitions,
 * the Java producer's `batch.size` is 12.8 MB ÷ partitions (at least 16 KiB). The Java consumer has `max.poll.records=10000`,
 * and both consumers wait at most 1 ms. Varve's producer has its default settings, and runs with 64 MiB semi-spaces.
 */
import { VarveError } from '../../src/errors/errors.js';
import type { Fields } from './driver-process.js';

export type SystemName = 'kafka' | 'varve' | 'listener' | 'kafkaTls' | 'listenerTls';

/** A system with the settings of its topics. */
export interface Setup {
  readonly name: string;
  readonly system: SystemName;
  readonly options: Fields;
  /** Further options for a topic of one partition. */
  readonly forOnePartition?: Fields;
}

const KAFKA_TOPIC = { replicas: 3, 'min.insync.replicas': 2 };
const KAFKA_SYNC: Setup = { name: 'Kafka, fsync', system: 'kafka', options: { ...KAFKA_TOPIC, 'flush.messages': 1 } };
export const KAFKA: Setup = { name: 'Kafka', system: 'kafka', options: KAFKA_TOPIC };
const VARVE_SYNC: Setup = { name: 'Varve, fsync', system: 'varve', options: { flush: 'sync' } };
const VARVE: Setup = { name: 'Varve', system: 'varve', options: { flush: 'none' } };
const LISTENER: Setup = {
  name: 'Varve, fsync, Java client',
  system: 'listener',
  options: KAFKA_TOPIC,
  // Five is the Java client's default. Kafka serves one request per connection at a time, and is no faster with five in flight than with
  // one.
  forOnePartition: { 'max.in.flight.requests.per.connection': 5 },
};

export interface Column {
  readonly title: string;
  readonly varve: Setup;
  readonly kafka: Setup;
}

export const COLUMNS: readonly Column[] = [
  { title: 'both fsync', varve: VARVE_SYNC, kafka: KAFKA_SYNC },
  { title: 'neither fsyncs', varve: VARVE, kafka: KAFKA },
  { title: 'Java: both fsync', varve: LISTENER, kafka: KAFKA_SYNC },
  { title: 'Java: only Varve fsyncs', varve: LISTENER, kafka: KAFKA },
];

export const TLS_COLUMN: Column = {
  title: 'Java, TLS: only Varve fsyncs',
  varve: { ...LISTENER, system: 'listenerTls' },
  kafka: { ...KAFKA, system: 'kafkaTls' },
};

export interface Work {
  readonly name: string;
  readonly consumes: boolean;
  readonly recordBytes: number;
  readonly partitions: number;
  readonly window: number;
  /**
   * Records per second, or 'half': half the slowest setup's rate (for sustained loads, half the rate of Kafka without
   * fsync). Default: a closed loop.
   */
  readonly rate?: number | 'half';
  /** The measurement that a ratio compares. */
  readonly figure: 'recordsPerSecond' | 'p50Ms' | 'p99Ms' | 'endToEndP50Ms' | 'endToEndP99Ms' | 'serverCpuUs';
  /** Makes the load sustained: one topic with retention across rounds, a tailing consumer, and the Java client only. */
  readonly sustained?: { readonly rounds: number; readonly seconds: number };
  /** Makes a sustained load keyed: this many producers with default batching share the records and the window. */
  readonly clients?: number;
  /** Settings of the Java producer, which is then the only client. */
  readonly producer?: Fields;
  /** Puts TLS on every connection. */
  readonly hasTls?: boolean;
  /** The number of consumers that read during a sustained load. Setting it puts the workload in the group 'production'. */
  readonly readers?: number;
  /** Sets the rate to a share of what Kafka took in an earlier workload. */
  readonly shareOf?: { readonly work: Work; readonly share: number };
}

export interface TableRow {
  /** The name used in `--table`. */
  readonly id: string;
  readonly title: string;
  /** The workload. Rows with the same workload share their measurements of Kafka. */
  readonly work: Work;
  /** The call that Varve's client uses instead of `enqueue` or `poll`. */
  readonly call?: 'send' | 'iterate';
  /** Overrides `work.figure`. */
  readonly figure?: Work['figure'];
}

function row(id: string, name: string, work: Partial<Work>): TableRow {
  const usual = {
    consumes: false,
    recordBytes: 1024,
    partitions: 1,
    window: 10_000,
    figure: 'recordsPerSecond',
  } as const;
  return { id, title: name, work: { name, ...usual, ...work } };
}

const SMALL = row('100b', 'produce 100 B', { recordBytes: 100 });
const POLL = row('poll', 'consume 100 B', { consumes: true, recordBytes: 100 });

const MAIN: readonly TableRow[] = [
  SMALL,
  { id: 'send', title: 'produce 100 B with await send()', work: SMALL.work, call: 'send' },
  row('1k', 'produce 1 KiB', {}),
  row('1k-100', 'produce 1 KiB, 100 partitions', { partitions: 100 }),
  POLL,
  { id: 'iterate', title: 'consume 100 B with for await', work: POLL.work, call: 'iterate' },
  row('poll-1k', 'consume 1 KiB', { consumes: true }),
  row('poll-1k-100', 'consume 1 KiB, 100 partitions', { consumes: true, partitions: 100 }),
];

const BURSTS: readonly TableRow[] = [
  ...MAIN,
  row('1k-1000', 'produce 1 KiB, 1,000 partitions', { partitions: 1000 }),
  row('one', 'produce 1 KiB, one at a time: p50', { window: 1, figure: 'p50Ms' }),
  row('half', 'produce 1 KiB at half load: p99', { rate: 'half', figure: 'p99Ms' }),
  row('steady', 'produce 1 KiB, 20,000 a second: p99', { rate: 20_000, figure: 'p99Ms' }),
];

/** The duration of a sustained load. A shorter one may end before deferred writes and deletions catch up with it. */
export const SUSTAINED_SECONDS = 60;
export const SUSTAINED_DEFAULTS = { partitions: [12], rates: [10_000], rounds: 3, seconds: SUSTAINED_SECONDS };
export type SustainedOptions = typeof SUSTAINED_DEFAULTS;

function sustainedRows({ partitions: counts, rates, ...sustained }: SustainedOptions): TableRow[] {
  return counts.flatMap((partitions) => {
    const to = `1 KiB to ${partitions} ${partitions === 1 ? 'partition' : 'partitions'}`;
    const paced = { partitions, sustained, figure: 'endToEndP99Ms' } as const;
    const full = row('sustained-full', `${to}, full rate`, { partitions, sustained });
    return [
      ...rates.map((rate) =>
        row('sustained-rate', `${to}, ${rate.toLocaleString('en-US')} a second`, { ...paced, rate }),
      ),
      full,
      { ...full, figure: paced.figure },
      row('sustained-half', `${to}, half of Kafka's rate`, { ...paced, rate: 'half' }),
    ].map((one) => ({ ...one, title: `${one.title}: ${one === full ? 'records/s' : 'end-to-end p99'}` }));
  });
}

const KEYED = { clients: 20, partitions: 100, window: 20_000 };
const KEYED_RATE = 4000;
const KEYED_FIGURES = [
  ['endToEndP50Ms', 'end-to-end p50'],
  ['endToEndP99Ms', 'end-to-end p99'],
  ['serverCpuUs', 'server CPU'],
] as const;

/** Each producer writes to every partition, as it does with keys, so a batch holds few records. */
function keyedRows({ rounds, seconds }: SustainedOptions): TableRow[] {
  const work = { ...KEYED, sustained: { rounds, seconds } };
  const full = row('keyed-full', 'keyed, full rate', work);
  const paced = row('keyed-rate', `keyed, ${KEYED_RATE.toLocaleString('en-US')} a second`, {
    ...work,
    rate: KEYED_RATE,
  });
  const costs = (one: TableRow): TableRow[] =>
    KEYED_FIGURES.map(([figure, name]) => ({ ...one, figure, title: `${one.title}: ${name}` }));
  return [...costs(paced), { ...full, title: `${full.title}: records/s` }, ...costs(full)];
}

const PRODUCTION_SHARE = 0.7;
const LARGE_BATCHES = { 'batch.size': 262_144, 'linger.ms': 5 };
const PRODUCTION_LOADS = [
  ['keyed', 'keyed, zstd', { ...KEYED, producer: { 'compression.type': 'zstd', 'linger.ms': 100 } }],
  ['lz4', 'large batches, lz4', { partitions: 12, producer: { ...LARGE_BATCHES, 'compression.type': 'lz4' } }],
  ['none', 'large batches, no codec', { partitions: 12, producer: LARGE_BATCHES }],
] as const;

/** The loads of a cluster that follows the production guide and the benchmark's advice. */
function productionRows({ rounds, seconds }: SustainedOptions): TableRow[] {
  return PRODUCTION_LOADS.flatMap(([id, name, load]): TableRow[] => {
    const work = { ...load, window: KEYED.window, hasTls: true, readers: 3, sustained: { rounds, seconds } };
    const full = row(`production-${id}`, `production, ${name}`, work);
    const shareOf = { work: full.work, share: PRODUCTION_SHARE };
    const paced = row(full.id, `${full.title}, ${PRODUCTION_SHARE} of Kafka's rate`, { ...work, shareOf });
    return [
      { ...full, title: `${full.title}: records/s` },
      { ...full, title: `${full.title}: server CPU`, figure: 'serverCpuUs' },
      { ...full, title: `${full.title}: end-to-end p99`, figure: 'endToEndP99Ms' },
      { ...paced, title: `${paced.title}: end-to-end p99`, figure: 'endToEndP99Ms' },
    ];
  });
}

/** What the servers pay to send a cached backlog. A batch has room for its header besides its records. */
const REREAD: readonly TableRow[] = [false, true].flatMap((hasTls) =>
  [256, 16, 1].map((kib) =>
    row(hasTls ? 'reread-tls' : 'reread', `reread batches of ${kib} KiB${hasTls ? ' over TLS' : ''}: server CPU`, {
      consumes: true,
      partitions: 48,
      window: KEYED.window,
      hasTls,
      producer: { 'batch.size': kib * 1024 + 176, 'linger.ms': 1000 },
      figure: 'serverCpuUs',
    }),
  ),
);

function allRows(options: SustainedOptions): TableRow[] {
  return [...productionRows(options), ...sustainedRows(options), ...keyedRows(options), ...BURSTS, ...REREAD];
}

export const ROW_NAMES = [
  'all',
  'main',
  ...new Set([...BURSTS, ...allRows(SUSTAINED_DEFAULTS)].map(({ id }) => id)),
  'sustained',
  'keyed',
  'production',
];

/** @param names row names from ROW_NAMES @throws VarveError INVALID_CONFIG */
export function rowsNamed(names: readonly string[], options = SUSTAINED_DEFAULTS): TableRow[] {
  const unknown = names.find((name) => !ROW_NAMES.includes(name));
  if (unknown !== undefined) {
    throw new VarveError('INVALID_CONFIG', `--table: there is no row "${unknown}"; there are ${ROW_NAMES.join(', ')}`);
  }
  const groupOf = ({ readers, clients, sustained }: Work) =>
    readers ? 'production' : clients ? 'keyed' : sustained && 'sustained';
  const namesOf = (one: TableRow) => ['all', one.id, MAIN.includes(one) && 'main', groupOf(one.work)];
  return allRows(options).filter((one) => names.some((name) => namesOf(one).includes(name)));
}

/**
 * The table columns that apply to a row. Consumer rows, keyed rows and sustained fixed-rate rows omit Kafka with fsync. Rows about one
 * client call use only Varve's client, and sustained rows only the Java client.
 */
export function columnsOf({ work, call }: TableRow): Column[] {
  if (work.hasTls) return [TLS_COLUMN];
  const hasKafkaSync = !work.consumes && !work.clients && !(work.sustained && work.rate);
  const only = (call && 'varve') ?? ((work.sustained || work.producer) && 'listener');
  return COLUMNS.filter(
    ({ varve, kafka }) => (hasKafkaSync || kafka !== KAFKA_SYNC) && varve.system === (only ?? varve.system),
  );
}

/** The default settings of Kafka's producer, which give the small requests that most applications send. */
const CLIENT_DEFAULTS = { 'batch.size': 16_384, 'linger.ms': 5, 'max.in.flight.requests.per.connection': 5 };

/** Options for the driver's `create`. */
export function optionsOf({ partitions, sustained, rate, clients, producer }: Work, setup: Setup): Fields {
  const hasDefaults = (clients ?? producer) !== undefined || (sustained !== undefined && typeof rate === 'number');
  return {
    ...setup.options,
    ...(partitions === 1 && setup.forOnePartition),
    ...(hasDefaults && CLIENT_DEFAULTS),
    ...producer,
    ...(clients && { clients }),
    partitions,
  };
}

/** One thing that is measured in every round: a system's setup, together with the client method that drives it. */
export interface Entry {
  readonly name: string;
  readonly setup: Setup;
  readonly call?: TableRow['call'];
}

/** The two measurements that a table cell compares: Varve's and Kafka's. */
export function entriesOf({ call }: TableRow, { varve, kafka }: Column): [varve: Entry, kafka: Entry] {
  const name = call === undefined ? varve.name : `${varve.name}, ${call === 'send' ? 'await send()' : 'for await'}`;
  return [
    { name, setup: varve, call },
    { name: kafka.name, setup: kafka },
  ];
}

/** The distinct measurements that the rows need. */
export function entriesByWork(rows: readonly TableRow[]): Map<Work, Entry[]> {
  const byWork = new Map<Work, Entry[]>();
  for (const one of rows) {
    const all = [...(byWork.get(one.work) ?? []), ...columnsOf(one).flatMap((column) => entriesOf(one, column))];
    byWork.set(one.work, [...new Map(all.map((entry) => [entry.name, entry])).values()]);
  }
  return byWork;
}
