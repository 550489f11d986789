/** The chart sections of the HTML report: latency by rate, and failover. */
import { escapeHtml, legend, type Section, type Tone, table } from '../../harness/report/elements.js';
import { count, milliseconds, whole } from '../../harness/report/format.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { type CellSettings, cellName, durabilityName } from '../plan/plan.js';
import { groupBy } from '../result/losses.js';
import type { MetricName, SettingMeasurement } from '../result/measurement.js';
import { barChart, curveChart } from './charts.js';
import { type Report, under } from './figures.js';
import { fellBehind, placeOf, someFellBehind } from './sustained-table.js';

const ACKS_TONES: Readonly<Record<CellSettings['acks'], Tone>> = { all: 'sync', 1: 'one', 0: 'none' };
const FLUSH_LINES: Readonly<Record<FlushMode, { readonly name: string; readonly dashes: string }>> = {
  sync: { name: 'solid', dashes: 'none' },
  async: { name: 'dashed', dashes: '6 3' },
  none: { name: 'dotted', dashes: '1 4' },
};

/** Draws p99 against the offered rate: until the acknowledgement, and until the consumer has a record. @returns an HTML figure */
export function curvesFigure(result: Report): string {
  const curves = under(result, 'curve');
  if (curves.length === 0) return '';
  const hasFlush = curves[0]!.settings.environment !== 'kafka';
  const chart = (title: string, some: readonly SettingMeasurement[], p99: MetricName): string => {
    const lines = some.map(({ settings, rounds }) => ({
      tone: ACKS_TONES[settings.acks],
      dashes: hasFlush ? FLUSH_LINES[settings.flush].dashes : 'none',
      points: rounds.flatMap(({ metrics }) => {
        const p99Ms = metrics[p99];
        return p99Ms === undefined
          ? []
          : { ratePerSecond: metrics.offeredPerSecond!, p99Ms, isBehind: fellBehind(metrics) };
      }),
    }));
    if (lines.every(({ points }) => points.length === 0)) return '';
    return `<div><h3>${escapeHtml(title)}</h3>${curveChart(title, lines)}</div>`;
  };
  const charts = groupBy(curves, ({ settings }) => placeOf(settings, curves)).flatMap((some) => {
    const place = placeOf(some[0]!.settings, curves).replace(/.+/, ': $&');
    const acknowledged = some.filter(({ settings }) => settings.acks !== 0);
    return [
      chart(`Until the acknowledgement${place}`, acknowledged, 'p99Ms'),
      chart(`Until a consumer has the record${place}`, some, 'consumerP99Ms'),
    ];
  });
  const acks = [...new Set(curves.map(({ settings }) => settings.acks))];
  const flushes = hasFlush ? [...new Set(curves.map(({ settings }) => settings.flush))] : [];
  const notes = [
    ...flushes.map((flush) => `flush=${flush} is ${FLUSH_LINES[flush].name}.`),
    ...(someFellBehind(curves) ? ['A cross is a rate that was not sustained.'] : []),
  ];
  const key = legend(acks.map((one) => [ACKS_TONES[one], `acks=${one}`]));
  return `<figure class="curves"><div class="columns">${charts.join('')}</div><figcaption class="note">${key}${notes.join(' ')}</figcaption></figure>`;
}

/** A sustained run has the charts at the top of its page. */
export function latencySection(result: Report): Section {
  const curves = under(result, 'curve');
  const title = 'Latency by rate';
  if (curves.length === 0) return { title, body: '' };
  const hasConsumer = result.plan.sustainedSeconds !== undefined;
  const rows = curves.flatMap(({ settings, rounds }) =>
    rounds.map(({ metrics: point }) => [
      cellName(settings),
      ...[point.offeredPerSecond!, point.recordsPerSecond!].map(count),
      ...[point.p50Ms!, point.p99Ms!, point.p999Ms!].map((ms) => (settings.acks === 0 ? '–' : milliseconds(ms))),
      ...(hasConsumer ? [point.consumerP50Ms!, point.consumerP99Ms!].map(milliseconds) : []),
    ]),
  );
  const ofConsumer = hasConsumer ? ['consumer p50 ms', 'consumer p99 ms'] : [];
  const head = ['setting', 'offered/s', 'reached/s', 'p50 ms', 'p99 ms', 'p99.9 ms', ...ofConsumer];
  return {
    title,
    note: `From when a record was due until its acknowledgement${hasConsumer ? ', and until the consumer had it' : ''}.`,
    body: (hasConsumer ? '' : curvesFigure(result)) + table(title, head, rows, 1),
  };
}

export function failoverSection(result: Report): Section {
  const kills = under(result, 'kill-leader').filter(
    ({ settings, overall }) => settings.acks !== 0 && overall?.unavailableMs !== undefined,
  );
  const rows = groupBy(kills, ({ settings }) => durabilityName(settings)).map((same) => {
    const value = Math.max(...same.map(({ overall }) => overall!.unavailableMs!));
    return { label: durabilityName(same[0]!.settings), value, text: `${whole(value)} ms` };
  });
  return {
    title: 'Failover',
    note: 'The outage: from kill -9 of the leader until a new record was acknowledged.',
    body: rows.length === 0 ? '' : barChart('outage', rows),
  };
}
