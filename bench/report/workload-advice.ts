/** Puts the advice for a workload into words, a table, and settings to paste. */
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { type Advice, batchingText } from '../advice/advise.js';
import { CODECS_BY_COST, type Objection } from '../advice/choice.js';
import { CLIENT_DEFAULTS, clientSettings, type SettingsBlock, topicSettings } from '../clients/client-settings.js';
import { environmentLabel } from '../plan/environments.js';
import { valuesOf } from '../result/measurement.js';
import type { Verdict } from '../result/result.js';
import type { Report } from './figures.js';
import { NOT_MEASURED, type TextTable } from './loss-tables.js';
import { spanText } from './ranges.js';

type Choice = Pick<Verdict, 'choice' | 'reason'>;

const NO_ADVICE = 'no advice';
const UNCONFIRMED = ' That misses the budget, but this machine is too slow to judge it: check the p99 on your cluster.';
const OBJECTIONS: Readonly<Record<Objection, string>> = {
  'over-budget': 'missed the p99 budget',
  'lower-peak': 'lowered the peak rate',
  'no-saving': 'saved too little',
};

export function batchingVerdict({ present, advised, rejected, keepsBudget, workload, codecStep }: Advice): Choice {
  // The batching is the second step, so it is compared with the first.
  const was = (codecStep ?? present).measured;
  if (!keepsBudget && !advised) {
    const how = was.isSustained ? `had a p99 of ${milliseconds(was.p99Ms)} ms` : 'fell behind the rate';
    return {
      choice: NO_ADVICE,
      reason: `The present settings ${how}, and no others won within the budget of ${workload.p99BudgetMs} ms. Use a faster or idle machine, or a higher --p99.`,
    };
  }
  if (advised === undefined) {
    const tried = rejected.map(({ settings, objection }) => `${batchingText(settings)} ${OBJECTIONS[objection]}`);
    const reason =
      tried.length > 0
        ? `When measured, ${tried.join('; ')}.`
        : 'Within the budget, no setting saves a tenth of the bytes or half of the batches (computed).';
    return { choice: 'change nothing', reason };
  }
  const { settings, measured, unsentRecords } = advised;
  // The present size is not named, since it may harm another client.
  const size =
    settings.batchBytes === present.settings.batchBytes ? 'same batch size' : `${bytes(settings.batchBytes)} batches`;
  const today = codecStep ? ` (${milliseconds(present.measured.p99Ms)} at present)` : '';
  const risk = ` A crash of all producers loses about ${count(unsentRecords)} unsent records (computed). Set the linger only if the application does not wait for its sends.`;
  return {
    choice: `${settings.lingerMs === 0 ? 'no' : `${settings.lingerMs} ms`} linger, ${size}`,
    reason:
      `${codecStep ? 'After the codec, records' : 'Records'} per batch go from ${count(was.recordsPerBatch)} to ${count(measured.recordsPerBatch)}, ` +
      `bytes per record from ${whole(was.bytesPerRecord)} to ${whole(measured.bytesPerRecord)}, and p99 from ` +
      `${milliseconds(was.p99Ms)} to ${milliseconds(measured.p99Ms)} ms${today}.${keepsBudget ? '' : UNCONFIRMED}${settings.lingerMs > 0 ? risk : ''}`,
  };
}

export function codecVerdict({ present, advised, rejected, keepsBudget, codecStep }: Advice): Choice {
  if (!keepsBudget && !advised) return { choice: NO_ADVICE, reason: 'No setting won within the p99 budget.' };
  const { compression } = (advised ?? present).settings;
  const choice = compression === 'none' ? 'no compression' : compression;
  const before = present.measured.bytesPerRecord;
  if (advised === undefined) {
    const lost = rejected.find(
      ({ settings, objection }) => settings.compression !== compression && objection !== 'no-saving',
    );
    const saving = lost
      ? ` With ${batchingText(lost.settings)}, it stored ${change(lost.measured.bytesPerRecord, before)}, but ${OBJECTIONS[lost.objection]} here.`
      : '';
    return { choice, reason: `This is the present setting, at ${whole(before)} bytes per record.${saving}` };
  }
  const { measured } = codecStep ?? advised;
  const lingers = advised.settings.lingerMs !== present.settings.lingerMs;
  const subject = codecStep ? 'With the codec alone, a' : lingers ? 'With the linger, a' : 'A';
  const sentences = [
    `${subject} record takes ${whole(measured.bytesPerRecord)} bytes instead of ${whole(before)}: ${change(measured.bytesPerRecord, before)}.`,
  ];
  if (measured.peakRates.length > 0)
    sentences.push(
      `The peak rate is ${rangeText(measured.peakRates)} records/s, against ${rangeText(present.measured.peakRates)}.`,
    );
  if (codecStep?.objection)
    sentences.push(`Alone it ${OBJECTIONS[codecStep.objection]}, so set it only with the batching below.`);
  for (const { settings, objection } of rejected)
    if (settings.compression !== compression) sentences.push(`${settings.compression} ${OBJECTIONS[objection]}.`);
  return { choice, reason: sentences.join(' ') };
}

function change(after: number, before: number): string {
  return `${Math.round(100 * Math.abs(1 - after / before))}\u00a0% ${after <= before ? 'less' : 'more'}`;
}

/** The lowest and the highest of some rates. */
export function rangeText(rates: readonly number[]): string {
  if (rates.length === 0) return NOT_MEASURED;
  return spanText(rates, count);
}

/** The measurements behind the advice for the workload, if there is one. */
export function trialTables({ measurements }: Report): TextTable[] {
  const trials = measurements.filter(({ load }) => load === 'workload');
  const peaks = measurements.filter(({ load }) => load === 'workload-peak');
  if (trials[0] === undefined) return [];
  const rows = trials.map(({ role, settings, overall = {} }, i) => [
    ...[role!, `${settings.lingerMs} ms`, bytes(settings.batch as number), settings.compression!],
    ...[overall.bytesPerRecord!, overall.computedBytesPerRecord!].map(whole),
    ...[overall.p50Ms!, overall.p99Ms!].map(milliseconds),
    overall.nodesCpuUsPerRecord === undefined ? '–' : whole(overall.nodesCpuUsPerRecord),
    rangeText(valuesOf(peaks[i], 'recordsPerSecond')),
  ]);
  const table = {
    title: `The workload, measured: ${environmentLabel(trials[0].environment)}`,
    head: [
      'settings',
      'linger',
      'batch',
      'codec',
      'bytes per\nrecord',
      'computed\nbytes',
      'p50\nms',
      'p99\nms',
      'node CPU,\nµs/record',
      'peak\nrecords/s',
    ],
    rows,
    leftColumns: 4,
    note: 'Three alternating rounds with acks=all. The peak is the headroom: the same records at full speed, in the slowest and the fastest round.',
  };
  return [table];
}

export function gridTable({ grid, client }: Advice): TextTable {
  const codecs = CODECS_BY_COST.filter((codec) => grid.some(({ settings }) => settings.compression === codec));
  const points = new Map(grid.map((point) => [batchingText(point.settings), point]));
  return {
    title: 'Every linger, batch size and codec, computed',
    head: [
      'linger',
      'batch',
      ...codecs.map((codec) => `bytes,\n${codec}`),
      'records\nper batch',
      'requests/s',
      'unsent\nrecords',
    ],
    rows: grid
      .filter(({ settings }) => settings.compression === codecs[0])
      .map(({ settings, recordsPerBatch, requestsPerSecond, unsentRecords }) => [
        ...[`${settings.lingerMs} ms`, bytes(settings.batchBytes)],
        ...codecs.map((compression) => whole(points.get(batchingText({ ...settings, compression }))!.bytesPerRecord)),
        ...[recordsPerBatch, requestsPerSecond, unsentRecords].map(count),
      ]),
    leftColumns: 2,
    note: `Bytes per record for the client "${client}", computed from the arrival times. Unsent records wait in the producers, on average.`,
  };
}

/** A block as the reports show it: its second step follows as a block of its own. */
export function inSteps(block: SettingsBlock): SettingsBlock[] {
  const title = 'Second step, only if the application does not wait for its sends';
  return block.secondStep ? [block, { name: block.name, title, ...block.secondStep }] : [block];
}

/** The lines that change each client's defaults, and the settings of the topic. Empty if there is no advice. */
export function settingsOf({ workload, clients, codecAlone, keepsBudget, advised }: Advice): SettingsBlock[] {
  if (!keepsBudget && !advised) return [];
  const load = { ...workload, isSticky: !workload.isKeyed };
  const blocks = (['java', 'librdkafka', 'kafkajs', 'varve'] as const).map((name) => {
    // KafkaJS has no linger, as Varve's producer has none by default.
    const model = name === 'kafkajs' ? 'varve' : name;
    const [defaults, point] = [CLIENT_DEFAULTS[model], clients[model]];
    const { lingerMs, batchBytes, compression } = point.settings;
    const waitsLonger = lingerMs > defaults.lingerMs || batchBytes > defaults.batchBytes;
    const first = lingerMs < defaults.lingerMs && !waitsLonger ? point : codecAlone?.[name];
    const second = waitsLonger ? { ...point, from: first ? { ...defaults, compression } : defaults } : undefined;
    return clientSettings(name, load, first && { ...first, from: defaults }, second);
  });
  return [...blocks, ...topicSettings(load)];
}
