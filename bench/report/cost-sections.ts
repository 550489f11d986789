/** Sections of the page about resources: CPU and memory of each process, fsyncs and bytes written. */
import { figures, type Section } from '../../harness/report/elements.js';
import { bytes, count, milliseconds, ratio } from '../../harness/report/format.js';
import { median } from '../../harness/statistics.js';
import type { BenchResult, CellResult, CellRound, ProcessFigures } from '../result/result.js';
import { barChart } from './charts.js';
import { gridCells, panels, settingLabel } from './speed-sections.js';
import { sizesOf } from './table.js';

/** The cells that are shown: acks × flush at the largest size, as far as it is known what their processes did. */
function measured(result: BenchResult): CellResult[] {
  return gridCells(result, sizesOf(result)[0] as number).filter((cell) => cell.rounds.some((round) => round.processes));
}

export function processSection(result: BenchResult): Section {
  const title = 'CPU and memory';
  const cells = measured(result);
  if (cells.length === 0) return { title, body: '' };
  const size = bytes(sizesOf(result)[0] as number);
  const processes = cells.map((cell) => ({ cell, of: processMedians(cell.rounds) }));
  const chart = (name: string, value: (one: ProcessFigures) => number, text: (sum: number) => string) =>
    barChart(
      name,
      processes.map(({ cell: { settings }, of }) => {
        const sum = of.reduce((total, one) => total + value(one), 0);
        return { label: settingLabel(settings), value: sum, text: text(sum), tone: settings.flush };
      }),
    );
  const cpu = chart(
    'CPU time per record',
    (one) => one.cpuUsPerRecord,
    (us) => `${us.toFixed(1)} µs`,
  );
  const memory = chart('memory', (one) => one.residentBytes, bytes);
  const rows = processes.flatMap(({ cell, of }) =>
    of.map((one) => [
      settingLabel(cell.settings),
      processName(one),
      `${Math.round(one.cpuPercent)} %`,
      one.cpuUsPerRecord.toFixed(2),
      bytes(one.residentBytes),
      milliseconds(one.loopDelayP99Ms),
      milliseconds(one.loopDelayMaxMs),
      `${one.gcPercent.toFixed(1)} %`,
    ]),
  );
  const head = ['setting', 'process', 'CPU', 'µs/record', 'memory', 'event loop delay p99 ms', 'max', 'GC'];
  return {
    title,
    note: `Sums over the client and the three nodes, which share this machine, with ${size} records.`,
    body:
      panels([
        ['CPU time per record', cpu],
        ['Resident memory', memory],
      ]) + figures('processes', head, rows, 2),
  };
}

function processName({ role, node }: ProcessFigures): string {
  return node === undefined ? role : `${role} (node ${node})`;
}

/** The leader may be another node in another round, so processes are told apart by what they were. */
function processMedians(rounds: readonly CellRound[]): ProcessFigures[] {
  const known = rounds.flatMap(({ processes }) => (processes === undefined ? [] : [byRole(processes)]));
  const [first] = known;
  if (first === undefined) return [];
  return first.map((process, i) => {
    const of = (pick: (one: ProcessFigures) => number) =>
      median(known.map((round) => pick(round[i] as ProcessFigures)));
    return {
      ...process,
      cpuPercent: of((one) => one.cpuPercent),
      cpuUsPerRecord: of((one) => one.cpuUsPerRecord),
      residentBytes: of((one) => one.residentBytes),
      loopDelayP99Ms: of((one) => one.loopDelayP99Ms),
      loopDelayMaxMs: of((one) => one.loopDelayMaxMs),
      gcPercent: of((one) => one.gcPercent),
    };
  });
}

const ROLES: readonly ProcessFigures['role'][] = ['client', 'leader', 'follower'];

function byRole(processes: readonly ProcessFigures[]): ProcessFigures[] {
  return [...processes].sort((a, b) => ROLES.indexOf(a.role) - ROLES.indexOf(b.role));
}

/** Of the journal's histogram: bucket i ends at 16 µs × 2^i. */
const BUCKET_MS = 0.016;

export function syncSection(result: BenchResult): Section {
  const title = 'fsync and write amplification';
  const cells = measured(result).filter(({ rounds }) => rounds.some(({ syncs }) => syncs !== undefined));
  const strictest = cells.find(({ settings }) => settings.acks === 'all' && settings.flush === 'sync') ?? cells[0];
  if (strictest === undefined) return { title, body: '' };
  const rows = cells.map((cell) => {
    const of = (pick: (round: CellRound) => number | undefined, show: (value: number) => string) => {
      const values = cell.rounds.flatMap((round) => pick(round) ?? []);
      return values.length === 0 ? '–' : show(median(values));
    };
    return [
      settingLabel(cell.settings),
      of((round) => round.syncsPerSecond, count),
      of((round) => round.syncs?.p50Ms, milliseconds),
      of((round) => round.syncs?.p99Ms, milliseconds),
      of((round) => round.recordsPerSync, count),
      of((round) => round.syncs?.bytesPerSync, bytes),
      of((round) => round.writtenPerByte?.log, ratio),
      of((round) => round.writtenPerByte?.journal, ratio),
      of((round) => round.writtenPerByte?.device, ratio),
    ];
  });
  const head = ['setting', 'fsyncs/s', 'p50 ms', 'p99 ms', 'records/fsync', 'bytes/fsync', 'log', 'journal', 'device'];
  return {
    title,
    note: 'Measured on the leader. In the table, log, journal and device are bytes written per byte of record value.',
    body:
      panels([[`fsync latency, ${settingLabel(strictest.settings)}`, syncHistogram(strictest)]]) +
      figures('fsyncs and bytes written', head, rows, 1),
  };
}

function syncHistogram(cell: CellResult): string {
  const counts: number[] = [];
  for (const { syncs } of cell.rounds) {
    for (const [i, syncsOfBucket] of (syncs?.counts ?? []).entries()) counts[i] = (counts[i] ?? 0) + syncsOfBucket;
  }
  const first = counts.findIndex((syncs) => syncs > 0);
  const end = counts.findLastIndex((syncs) => syncs > 0) + 1;
  if (first < 0) return '';
  const rows = counts.slice(first, end).map((syncs, i) => {
    const isLast = first + i === counts.length - 1;
    const label = isLast ? 'longer' : `under ${milliseconds(BUCKET_MS * 2 ** (first + i))} ms`;
    return { label, value: syncs, text: count(syncs), tone: 'sync' as const };
  });
  return barChart('fsync latency', rows);
}
