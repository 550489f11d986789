/** The list of measurements for spreadsheets and scripts (RFC 4180): a line for each round, and one for all rounds together. */
import { stringify } from 'csv-stringify/sync';
import { environmentLabel } from '../plan/environments.js';
import { batchName } from '../plan/plan.js';
import type { Measurement } from '../result/measurement.js';
import { measurementsOf } from '../result/measurement-list.js';
import type { BenchResult } from '../result/result.js';

type Line = Readonly<Record<string, string | number | boolean | undefined>>;

/** Scripts rely on the positions of these columns. Those of other metrics follow. */
const COLUMNS = [
  ...['acks', 'flush', 'batch', 'compression', 'recordBytes', 'partitions', 'replicas', 'producers', 'lingerMs'],
  ...['round', 'recordsPerSecond', 'mbPerSecond', 'p50Ms', 'p99Ms', 'p999Ms', 'maxMs', 'syncsPerSecond'],
  ...['recordsPerSync', 'compressionRatio', 'ratioToFloor', 'errors', 'yardstickMs', 'othersCpuPercent'],
  ...['cpuUsPerRecord', 'syncP50Ms', 'syncP99Ms', 'journalBytesPerByte', 'marks', 'verified', 'lost', 'extra'],
  ...['limitedBy', 'clientCpuUsPerRecord', 'nodesCpuUsPerRecord', 'deviceBytesPerRecord', 'networkBytesPerRecord'],
  ...['fsyncsPerRecord', 'environment', 'load'],
];

export function resultCsv(result: BenchResult): string {
  const list = measurementsOf(result);
  const lines = [
    ...list.flatMap((one) =>
      one.rounds.map(
        ({ metrics, marks, ...round }): Line => ({ ...keyOf(one), ...round, marks: marks?.join(' and '), ...metrics }),
      ),
    ),
    ...list.flatMap((one): Line[] =>
      one.overall ? [{ ...keyOf(one), round: 'all', limitedBy: one.limitedBy, ...one.overall }] : [],
    ),
  ];
  const head = [...new Set([...COLUMNS, ...lines.flatMap((line) => Object.keys(line))])];
  return stringify(lines, {
    header: true,
    columns: head,
    record_delimiter: 'windows',
    quoted_match: /[\r\n]/,
    cast: { boolean: String },
  });
}

function keyOf({ settings, environment, load, writers }: Measurement): Line {
  return {
    ...settings,
    batch: settings.batch && batchName(settings.batch),
    environment: environmentLabel(environment),
    load,
    ...(writers !== undefined && { writers }),
  };
}
