/** Formats a result for the terminal and as Markdown. Rows are grouped by what an acknowledgement guarantees. */
import { printable } from '../../src/input/terminal-text.js';
import { bytes, count, milliseconds, ratio, ratioSpread } from '../../harness/report/format.js';
import { markdownTable, plainTable } from '../../harness/report/table.js';
import { PAIRS_MIN, spread } from '../../harness/statistics.js';
import { ACK_CLASSES, type AckClass } from './peer.js';
import {
  besideVarve,
  type ContenderResult,
  isOneAtATime,
  type LoadShape,
  type Figures,
  type PeersResult,
} from './result.js';

export const NONE = '–';

const LEGEND = [
  'Rows are grouped by where a record is when it is acknowledged. * marks default settings.',
  'Figures are medians. Varve ×: how many times faster Varve was (min–max within one round).',
  'server µs, client µs: CPU time per record; the server figure is the sum over all nodes.',
  'MiB: the most resident memory of a server process after any measurement, without mapped files.',
  'fsync: nodes on which strace saw an fsync between each send and its acknowledgement.',
];

function groups(result: PeersResult): { title: string; contenders: ContenderResult[] }[] {
  return (Object.keys(ACK_CLASSES) as AckClass[])
    .map((ack) => ({ title: ACK_CLASSES[ack], contenders: result.contenders.filter((row) => row.ack === ack) }))
    .filter(({ contenders }) => contenders.length > 0);
}

function label({ name, isDefault }: ContenderResult): string {
  return isDefault ? `${name} *` : name;
}

function fsyncs({ syncs }: ContenderResult): string {
  return syncs === undefined ? '?' : `${syncs.nodes} of ${syncs.of}`;
}

function microseconds(value: number): string {
  return value.toFixed(value < 10 ? 1 : 0);
}

/** The medians of some rounds, formatted. */
export function medians(rounds: readonly Figures[]) {
  const median = (field: keyof Figures, format: (value: number) => string) => {
    const values = spread(rounds.flatMap((round) => round[field] ?? []));
    return values === undefined ? NONE : format(values.median);
  };
  return {
    rate: median('recordsPerSecond', count),
    p50: median('p50Ms', milliseconds),
    p99: median('p99Ms', milliseconds),
    endToEnd: (['endToEndP50Ms', 'endToEndP99Ms', 'endToEndP999Ms'] as const).map((field) =>
      median(field, milliseconds),
    ),
    device: median('deviceBytesPerByte', ratio),
    idle: median('idlePercent', (percent) => percent.toFixed(0)),
    server: median('serverCpuUs', microseconds),
    loop: median('mainThreadCpuUs', microseconds),
    client: median('clientCpuUs', microseconds),
  };
}

/** The formatted figures of one row under one load. */
function figures(result: PeersResult, contender: ContenderResult, load: number) {
  const times = besideVarve(result, contender, load)?.times;
  return { ...medians(contender.rounds[load] ?? []), times: times === undefined ? '' : ratioSpread(times) };
}

export function memory(rounds: readonly Figures[]): string {
  const most = Math.max(0, ...rounds.map(({ nodeBytes = 0 }) => nodeBytes));
  return most === 0 ? NONE : `${Math.round(most / 2 ** 20)}`;
}

function loadTitle(load: LoadShape): string {
  const size = `${bytes(load.recordBytes)} records`;
  if (isOneAtATime(load)) return `${size}, one at a time (Varve × compares p50)`;
  return `${size}, ${load.producers} ${load.producers === 1 ? 'producer' : 'producers'} × ${load.window} in flight`;
}

/** One line per peer that has its own server or client. */
function versions(result: PeersResult): string[] {
  const lines = result.contenders.flatMap(({ peer, version, client }) =>
    client === undefined ? [] : [printable(`${peer} ${version}, with ${client}`)],
  );
  return [...new Set(lines)];
}

/** One table for all groups, so that their columns line up, with each group's title above its rows. */
function groupedTable(
  result: PeersResult,
  head: readonly string[],
  align: 'left' | 'right',
  cells: (contender: ContenderResult) => string[],
): string {
  const all = groups(result);
  const rows = all.flatMap(({ contenders }) => contenders).map((row) => [`  ${label(row)}`, ...cells(row)]);
  const [header, ...lines] = plainTable([['', ...head], ...rows], align === 'left' ? Infinity : 1).split('\n');
  return [header, ...all.flatMap(({ title, contenders }) => [title, ...lines.splice(0, contenders.length)])].join('\n');
}

export function peersTables(result: PeersResult): string {
  const systems = groupedTable(result, ['settings', 'fsync', 'MiB'], 'left', (row) => [
    row.settings,
    fsyncs(row),
    memory(row.rounds.flat()),
  ]);
  const head = ['records/s', 'p50 ms', 'p99 ms', 'Varve ×', 'server µs', 'client µs'];
  const loads = result.plan.loads.map((load, i) => {
    const table = groupedTable(result, head, 'right', (row) => {
      const { rate, p50, p99, times, server, client } = figures(result, row, i);
      return [rate, p50, p99, times, server, client];
    });
    return `${loadTitle(load)}\n${table}`;
  });
  return [`\nSystems\n${systems}`, ...loads, [...LEGEND, ...versions(result)].join('\n')].join('\n\n');
}

/** One table per group, with the loads side by side. */
export function peersMarkdown(result: PeersResult): string {
  const { loads } = result.plan;
  const loadHead = (load: LoadShape) => [
    isOneAtATime(load) ? 'one at a time, p50 ms' : `${bytes(load.recordBytes)}, records/s`,
    'Varve ×',
    'CPU µs',
  ];
  const head = ['', 'settings', ...loads.flatMap(loadHead), 'fsync'];
  const row = (contender: ContenderResult) => {
    const cells = loads.flatMap((load, i) => {
      const { rate, p50, times, server, client } = figures(result, contender, i);
      return [isOneAtATime(load) ? p50 : rate, times, `${server} / ${client}`];
    });
    return [label(contender), contender.settings, ...cells, fsyncs(contender)];
  };
  const tables = groups(result).map(
    ({ title, contenders }) => `Acknowledged once ${title}:\n\n${markdownTable([head, ...contenders.map(row)], 2)}`,
  );
  return `${[...tables, ['- CPU µs is per record, server / client.', ...versions(result)].join('\n- ')].join('\n\n')}\n`;
}

function loadName(load: LoadShape): string {
  return isOneAtATime(load) ? 'one record at a time' : `${bytes(load.recordBytes)} records`;
}

/** Compares each of Varve's protocol listeners with the replicated configurations of the system whose client it was measured with. */
export function listenerSentences(result: PeersResult): string[] {
  const { contenders, plan } = result;
  return contenders
    .filter(({ role }) => role === 'listener')
    .flatMap((own) =>
      contenders
        .filter(({ role, client, ack }) => role === 'peer' && client === own.client && ack.startsWith('majority'))
        .map((peer) => {
          const ratios = plan.loads.flatMap((load, i) => {
            const times = besideVarve(result, peer, i, own)?.times;
            return times
              ? `${ratio(times.median)}× (${ratio(times.min)}–${ratio(times.max)}) with ${loadName(load)}`
              : [];
          });
          return `${own.name} ÷ ${peer.name}: ${ratios.join('; ')}.`;
        }),
    );
}

/** Lists where another system beat Varve at the same guarantee, and where the difference is not significant. */
export function peersSentences(result: PeersResult): string[] {
  if (result.plan.rounds < PAIRS_MIN) return [`At least ${PAIRS_MIN} rounds are needed to say which system is faster.`];
  const sentences: string[] = [];
  const unclear: string[] = [];
  let compared = 0;
  for (const contender of result.contenders) {
    if (contender.role !== 'peer') continue;
    for (const [i, load] of result.plan.loads.entries()) {
      const beside = besideVarve(result, contender, i);
      if (beside === undefined) continue;
      compared += 1;
      const { median, min, max } = beside.times;
      const what = loadName(load);
      // Five rounds give the significance test little power, so a system that won every round is not listed as a tie.
      if (beside.verdict === 'lower' || max < 1) {
        const doubt = beside.verdict === 'lower' ? '' : ', in every round but not statistically significant';
        sentences.push(
          `${contender.name} is faster than Varve with ${what}: ${ratio(1 / median)}× (${ratio(1 / max)}–${ratio(1 / min)})${doubt}.`,
        );
      } else if (beside.verdict === 'not distinguishable') {
        unclear.push(`${contender.name} with ${what}`);
      }
    }
  }
  if (unclear.length > 0) sentences.push(`Not statistically significant (try more --rounds): ${unclear.join('; ')}.`);
  if (sentences.length === 0 && compared > 0) {
    sentences.push('Varve was faster than every other system with the same durability.');
  }
  return sentences;
}
