/** The tables that come from `varve bench peers --table`. */
import { ratio } from '../../../harness/report/format.js';
import { median } from '../../../harness/statistics.js';
import { kafka } from '../../peers/kafka.js';
import type { Figures } from '../../peers/result.js';
import { entriesByWork, rowsNamed, SUSTAINED_DEFAULTS, type Work } from '../../peers/table-rows.js';
import type { TableResult } from '../../peers/table-run.js';
import { unsettledWarnings } from '../../peers/warm-up.js';
import { figure, LEAD_ROUNDS, ratioOfRounds, showsLead } from './cells.js';
import type { Findings, TableDefinition } from './definition.js';

/** If the measured rate differs from the offered rate by more than this fraction, a backlog is building up or being worked off. */
const RATE_TOLERANCE = 0.05;
const SUSTAINED_PARTITIONS = [12, 100];

type Rounds = readonly Figures[];

/** A workload, with the rounds of Varve, of Kafka without fsync, and of Kafka with fsync if that was measured. */
interface Compared {
  readonly work: Work;
  readonly varve: Rounds;
  readonly kafka: Rounds;
  readonly syncedKafka: Rounds | undefined;
}

const valuesOf = (rounds: Rounds, field: keyof Figures): number[] => rounds.map((round) => round[field] ?? Number.NaN);
const medianOf = (rounds: Rounds, field: keyof Figures): string => figure(median(valuesOf(rounds, field)));
const pairOf = ({ varve, kafka }: Compared, cell: (rounds: Rounds) => string): string =>
  `${cell(varve)} / ${cell(kafka)}`;
const rateRatio = (varve: Rounds, other: Rounds): string =>
  ratioOfRounds(valuesOf(varve, 'recordsPerSecond'), valuesOf(other, 'recordsPerSecond'));

function kafkaTable(
  table: Pick<TableDefinition, 'name' | 'heading' | 'minutes'> & { rows: string; seconds: number; flags: string },
  findings: (loads: readonly Compared[]) => Omit<Findings, 'peer' | 'method'> & Partial<Pick<Findings, 'method'>>,
): TableDefinition {
  const { rows, seconds, flags, ...rest } = table;
  const words = `bench peers --table ${rows} --rounds ${LEAD_ROUNDS} --seconds ${seconds} ${flags}`;
  return {
    ...rest,
    servers: [kafka.server!],
    runs: [{ program: 'varve', words, trial: '--rounds 1 --seconds 2 --warmup 0.02', output: '--json' }],
    findings([json]) {
      const { works, versions, warmUps = {} } = JSON.parse(json!) as TableResult;
      const planned = entriesByWork(
        rowsNamed(rows.split(','), { ...SUSTAINED_DEFAULTS, partitions: SUSTAINED_PARTITIONS }),
      );
      const loads = Array.from(planned, ([work, [varve]]): Compared => {
        const found = works[work.name]!;
        return { work, varve: found[varve!.name]!, kafka: found['Kafka']!, syncedKafka: found['Kafka, fsync'] };
      });
      const { method = '', ...shown } = findings(loads);
      const rounds = `The figures are medians of ${loads[0]!.varve.length} rounds of ${seconds} s.`;
      const unsettled = Object.entries(warmUps).flatMap(([name, found]) => unsettledWarnings(name, found));
      const sentences = [
        rounds,
        ...(unsettled.length > 0 ? unsettled : ['Each system was warmed up until it was stable.']),
        method,
      ];
      return { peer: `Kafka ${versions.kafka ?? versions.kafkaTls}`, method: sentences.join(' ').trim(), ...shown };
    },
  };
}

function pacedP99(rounds: Rounds): string {
  const hasBacklog = rounds.some(
    ({ recordsPerSecond, offeredPerSecond }) => Math.abs(recordsPerSecond / offeredPerSecond! - 1) > RATE_TOLERANCE,
  );
  return hasBacklog ? 'backlog' : medianOf(rounds, 'endToEndP99Ms');
}

function headlineOf({ varve, kafka }: Compared): string {
  const [ours, theirs] = [valuesOf(varve, 'recordsPerSecond'), valuesOf(kafka, 'recordsPerSecond')];
  const other = `${figure(median(theirs))} of a warm Kafka that does not fsync`;
  const comparison = showsLead(ours, theirs)
    ? `That is ${ratioOfRounds(ours, theirs)} times the ${other}.`
    : `These ${ours.length} rounds do not tell that apart from the ${other}.`;
  return `With TLS, lz4 and three consumers, three Varve nodes on one two-core machine take ${figure(median(ours))} records of 1 KiB a second from Kafka's Java client, each fsynced on a majority. ${comparison}`;
}

export const PRODUCTION: TableDefinition = kafkaTable(
  {
    name: 'production',
    heading: 'Production load',
    minutes: 40,
    rows: 'production-lz4,production-keyed',
    seconds: 10,
    flags: '--warmup 0.35',
  },
  (loads) => {
    const withCodec = (codec: string): Compared[] =>
      loads.filter(({ work }) => work.producer!['compression.type'] === codec);
    const line = (title: string, [full, paced]: readonly Compared[]): string[] => [
      title,
      pairOf(full!, (rounds) => medianOf(rounds, 'recordsPerSecond')),
      rateRatio(full!.varve, full!.kafka),
      pairOf(full!, (rounds) => medianOf(rounds, 'endToEndP99Ms')),
      pairOf(paced!, pacedP99),
      pairOf(full!, (rounds) => medianOf(rounds, 'serverCpuUs')),
    ];
    return {
      cells: [
        ['Load', 'Records/s', 'Ratio', 'End-to-end p99 ms', "p99 at 0.7 of Kafka's rate", 'CPU µs per record'],
        line('Large batches, lz4', withCodec('lz4')),
        line('Keyed, zstd', withCodec('zstd')),
      ],
      leftColumns: 1,
      headline: headlineOf(withCodec('lz4')[0]!),
    };
  },
);

export const REREADS: readonly TableDefinition[] = [
  { name: 'reread', heading: 'Rereading a backlog', head: 'Batch, in plain text' },
  { name: 'reread-tls', heading: 'Rereading a backlog', head: 'Batch, over TLS' },
].map(({ head, ...table }) =>
  kafkaTable({ ...table, minutes: 9, rows: table.name, seconds: 3, flags: '--warmup 0.6' }, (loads) => ({
    cells: [
      [head, 'Varve, CPU µs per record', 'Kafka', "Kafka's ÷ Varve's"],
      ...loads.map(({ work, varve, kafka }) => [
        `${Math.floor(Number(work.producer!['batch.size']) / 1024)} KiB`,
        ...[varve, kafka].map((rounds) => median(valuesOf(rounds, 'serverCpuUs')).toFixed(2)),
        ratioOfRounds(valuesOf(kafka, 'serverCpuUs'), valuesOf(varve, 'serverCpuUs')),
      ]),
    ],
    leftColumns: 1,
  })),
);

export const SUSTAINED: TableDefinition = kafkaTable(
  {
    name: 'sustained',
    heading: 'Sustained load',
    minutes: 28,
    rows: 'sustained-full',
    seconds: 20,
    flags: `--partitions ${SUSTAINED_PARTITIONS} --warmup 0.35`,
  },
  (loads) => {
    const mostMib = (rounds: Rounds): string => figure(Math.max(...valuesOf(rounds, 'nodeBytes')) / 2 ** 20);
    const [ours, theirs] = [loads.flatMap(({ varve }) => varve), loads.flatMap(({ kafka }) => kafka)].map(mostMib);
    const lines = loads.flatMap(({ work, varve, kafka, syncedKafka }) =>
      Object.entries({ 'Varve, with fsync': varve, 'Kafka, with fsync': syncedKafka!, 'Kafka, without': kafka }).map(
        ([system, rounds]) => [
          `${work.partitions}`,
          system,
          medianOf(rounds, 'recordsPerSecond'),
          rounds === varve ? '' : rateRatio(varve, rounds),
          medianOf(rounds, 'endToEndP99Ms'),
          medianOf(rounds, 'serverCpuUs'),
          ratio(median(valuesOf(rounds, 'deviceBytesPerByte'))),
        ],
      ),
    );
    const head = ['Partitions', 'System', 'Records/s', "Varve's rate ÷ this rate", 'End-to-end p99 ms'];
    return {
      method: `Besides mapped files, a Varve node held up to ${ours} MiB of memory, and a Kafka node up to ${theirs} MiB.`,
      cells: [[...head, 'CPU µs per record', 'Device bytes per byte'], ...lines],
      leftColumns: 2,
    };
  },
);
