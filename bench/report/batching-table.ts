/** A preset's rates by batch size and codec, which are no rows of its main table. */
import { count } from '../../harness/report/format.js';
import { columnsOf, SLOW_LINK_MBPS } from '../plan/main-table.js';
import { type Report, slicedIn } from './figures.js';
import { NOT_MEASURED, type TextTable } from './loss-tables.js';
import { rowChangesOf, comparisonText, isOfBatching, loadOf } from './row-comparisons.js';
import { batchSizeText, differences } from './row-settings.js';
import { rateText, safetyCosts } from './safety-cost.js';

export function batchingTables(result: Report): TextTable[] {
  const { plan } = result;
  if (plan.mainTableOnly || safetyCosts(result) === undefined) return [];
  const [pipelined, slowLink] = ['pipelined', 'slow-link'].map((kind) =>
    columnsOf(plan).find((one) => one.kind === kind),
  );
  const reference = pipelined!.loads[0]!.row;
  const rows = pipelined!.loads
    .map(({ row }) => row)
    .filter((row) => differences(reference, row).every(({ name }) => name === 'batch' || name === 'compression'));
  if (rows.length === 1) return [];
  const cells = rows.map((row) => {
    const measured = slicedIn(result, row, undefined);
    const { recordsPerBatch, compressionRatio, clientCpuUsPerRecord } = measured?.overall ?? {};
    const figures = [recordsPerBatch, compressionRatio, clientCpuUsPerRecord].map((one) =>
      one === undefined ? NOT_MEASURED : count(one),
    );
    const slow = slowLink && loadOf(slowLink, row);
    const atSlowLink = slowLink ? [slow ? rateText(slicedIn(result, slow.settings, undefined)) : NOT_MEASURED] : [];
    return [batchSizeText(row), row.compression, rateText(measured), ...atSlowLink, ...figures];
  });
  const head = [
    ...['batch', 'codec', 'records/s'],
    ...(slowLink ? [`at ${SLOW_LINK_MBPS}\nMbit/s`] : []),
    ...['records\nper batch', 'compression\nratio', "producer's\nCPU, µs"],
  ];
  const changes = rowChangesOf(result).filter(isOfBatching).map(comparisonText);
  const note = ['One producer with the safest acks and flush, which does not wait.', ...changes].join('\n');
  return [{ title: 'Throughput by batch size and codec', head, rows: cells, leftColumns: 2, note }];
}
