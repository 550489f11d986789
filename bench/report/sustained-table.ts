/** The summary of a sustained run: each setting's p99 at each offered rate. */
import { limitsText } from '../../harness/emulation/limits.js';
import { bytes, count, milliseconds, whole } from '../../harness/report/format.js';
import { sum } from '../../harness/statistics.js';
import { CURVE_LOADS, SUSTAINED_RETENTION_MS } from '../knee/curve.js';
import { isSustained } from '../load/arrivals.js';
import { environmentLabel } from '../plan/environments.js';
import { type CellSettings, durabilityName } from '../plan/plan.js';
import { variantText } from '../plan/variants.js';
import { type Metrics, type SettingMeasurement, valuesOf } from '../result/measurement.js';
import { type Report, under } from './figures.js';
import type { TextTable } from './loss-tables.js';

/** Whether the cluster took less than was offered. The latency is then that of a growing queue, and says how long the point lasted. */
export function fellBehind({ recordsPerSecond, offeredPerSecond }: Metrics): boolean {
  return !isSustained(recordsPerSecond!, offeredPerSecond!);
}

export function someFellBehind(curves: readonly SettingMeasurement[]): boolean {
  return curves.some(({ rounds }) => rounds.some(({ metrics }) => fellBehind(metrics)));
}

/** What sets a curve apart besides acks and flush; empty if nothing does. */
export function placeOf(settings: CellSettings, curves: readonly SettingMeasurement[]): string {
  const text = (one: CellSettings): string => environmentLabel(one.environment) + variantText(one);
  return curves.every((curve) => text(curve.settings) === text(settings)) ? '' : text(settings);
}

/** Undefined unless the run was sustained. */
export function sustainedTable(result: Report): TextTable | undefined {
  const { plan } = result;
  const curves = under(result, 'curve');
  if (plan.sustainedSeconds === undefined || curves.length === 0) return undefined;
  const deleted = sum(curves.flatMap((curve) => valuesOf(curve, 'deletedRecords')));
  const retention = `Retention of ${SUSTAINED_RETENTION_MS / 1000} s`;
  const sentences = [
    'Each cell is the offered records/s: p99 until the ack / until a consumer has the record, in ms from when it was due.',
    `Records of ${bytes(curves[0]!.settings.recordBytes)}, once for ${plan.sustainedSeconds} s at each rate.`,
    deleted > 0
      ? `${retention} deleted ${whole(deleted)} records meanwhile.`
      : `${retention} deleted nothing meanwhile: raise --seconds to include its cost.`,
    someFellBehind(curves) && '"behind": the rate was not sustained.',
    ...(plan.environments ?? []).map(
      ({ name, emulated }) => emulated && `${environmentLabel(name)}: ${limitsText(emulated)}.`,
    ),
  ];
  return {
    title: 'p99 by offered rate, with a consumer and retention',
    head: ['setting', ...CURVE_LOADS.map((load) => `${Math.round(100 * load)} % of\nits peak`)],
    rows: curves.map(({ settings, rounds }) => [
      [durabilityName(settings).replace(', flush=', ' '), placeOf(settings, curves)].filter(Boolean).join(', '),
      ...CURVE_LOADS.map((_, i) => (rounds[i] ? pointText(settings, rounds[i].metrics) : '–')),
    ]),
    leftColumns: 1,
    note: sentences.filter(Boolean).join(' '),
  };
}

function pointText({ acks }: CellSettings, point: Metrics): string {
  const tails = `${acks === 0 ? '–' : milliseconds(point.p99Ms!)}/${milliseconds(point.consumerP99Ms!)}`;
  return `${count(point.offeredPerSecond!)}: ${fellBehind(point) ? 'behind' : tails}`;
}
