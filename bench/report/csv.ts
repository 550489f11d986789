/** One line per round of each cell, for spreadsheets and scripts (RFC 4180). Times in milliseconds. */
import { environmentLabel } from '../plan/environments.js';
import { batchName } from '../plan/plan.js';
import type { BenchResult, CellRound } from '../result/result.js';
import type { Variant } from '../plan/variants.js';

const FIGURES = [
  'round',
  'recordsPerSecond',
  'mbPerSecond',
  'p50Ms',
  'p99Ms',
  'p999Ms',
  'maxMs',
  'syncsPerSecond',
  'recordsPerSync',
  'compressionRatio',
  'ratioToFloor',
  'errors',
  'yardstickMs',
  'othersCpuPercent',
] as const satisfies readonly (keyof CellRound)[];

/** CSV columns for variant settings. They are empty where the run uses one value for all its cells. */
const VARIED = ['partitions', 'replicas', 'producers', 'lingerMs'] as const satisfies readonly (keyof Variant)[];

/** CSV columns for costs: CPU time of all processes per record in microseconds, sync latency, and journal bytes written per byte accepted. */
const COSTS = ['cpuUsPerRecord', 'syncP50Ms', 'syncP99Ms', 'journalBytesPerByte'];

const PER_RECORD = ['clientCpuUs', 'nodesCpuUs', 'deviceBytes', 'networkBytes', 'fsyncs'] as const;

function costsOf({ processes, syncs, writtenPerByte }: CellRound): (number | '')[] {
  const cpuUs = processes?.reduce((sum, { cpuUsPerRecord }) => sum + cpuUsPerRecord, 0);
  return [cpuUs ?? '', syncs?.p50Ms ?? '', syncs?.p99Ms ?? '', writtenPerByte?.journal ?? ''];
}

export function resultCsv(result: BenchResult): string {
  const head = [
    'acks',
    'flush',
    'batch',
    'compression',
    'recordBytes',
    ...VARIED,
    ...FIGURES,
    ...COSTS,
    'marks',
    'verified',
    'lost',
    ...['extra', 'limitedBy', ...PER_RECORD.map((name) => `${name}PerRecord`)],
    'environment',
  ];
  const lines = result.cells.flatMap(({ settings, rounds }) =>
    rounds.map((round) => [
      settings.acks,
      settings.flush,
      batchName(settings.batch),
      settings.compression,
      settings.recordBytes,
      ...VARIED.map((name) => settings[name] ?? ''),
      ...FIGURES.map((figure) => round[figure] ?? ''),
      ...costsOf(round),
      (round.marks ?? []).join(' and '),
      round.verified.verified,
      round.verified.lost,
      ...[round.extra ?? '', round.limitedBy ?? '', ...PER_RECORD.map((name) => round.perRecord?.[name] ?? '')],
      environmentLabel(settings.environment),
    ]),
  );
  return [head, ...lines].map((line) => `${line.join(',')}\r\n`).join('');
}
