/** The human-readable output of `varve inspect`. */
import Table from 'cli-table3';
import type {
  BatchInspection,
  CheckpointInspection,
  DirectoryInspection,
  Finding,
  JournalGroupInspection,
  JournalInspection,
  PartitionInspection,
  SegmentInspection,
} from '../../inspect/inspection.js';
import type { RecoveryReport } from '../../log/log.js';
import type { Record as StoredRecord } from '../../record/types.js';
import { plural } from './plural.js';

const MAX_SHOWN_BYTES = 60;

export function renderInspection(found: DirectoryInspection): string {
  const lines = [
    `${found.path}: node ${found.nodeId} of cluster ${found.clusterId}, directory ${found.directoryId}, format ${found.formatVersion}`,
    ...openLines(found),
    row('clean shutdown', cleanMark(found)),
    row('checkpoint', checkpointText(found.checkpoint)),
    row('previous', checkpointText(found.previousCheckpoint)),
    row('journal', journalText(found.journal)),
  ];
  if (found.reserveBytes > 0) lines.push(row('reserve', `${found.reserveBytes} bytes for a full disk`));
  for (const partition of found.partitions) lines.push('', ...partitionLines(partition));
  if (found.partitions.length === 0) lines.push('', 'no partitions');
  lines.push('', ...openingLines(found), ...skippedLines(found), '', ...findingLines(found.findings));
  return lines.join('\n');
}

function row(name: string, text: string): string {
  return `  ${name.padEnd(16)}${text}`;
}

function openLines({ openIn, changing }: DirectoryInspection): string[] {
  if (openIn === undefined) return [];
  const who = openIn === 0 ? 'another process' : `process ${openIn}`;
  const lines = [row('open', `in ${who}: this is the state that a crash would leave now`)];
  if (changing)
    lines.push(
      row('', 'it changed during the inspection, so findings may be false: inspect it again, or stop the process'),
    );
  return lines;
}

function cleanMark({ cleanMark: mark, openIn }: DirectoryInspection): string {
  if (mark !== undefined) return `yes, at checkpoint ${mark}`;
  return openIn === undefined ? 'no' : 'no, it is still open';
}

function checkpointText(checkpoint: CheckpointInspection | undefined): string {
  if (checkpoint === undefined) return 'missing or unreadable';
  const { sequence, bytes, logs, journalFile, sameBoot } = checkpoint;
  const boot = sameBoot === undefined ? '' : sameBoot ? ', written since this boot' : ', written before this boot';
  return `${sequence}: ${plural(logs, 'log')}, ${bytes} bytes, needs the journal from file ${journalFile}${boot}`;
}

function journalText({ files, groups, records, end }: JournalInspection): string {
  const uses = ['needed', 'covered', 'spare'] as const;
  const counts = uses.map((use) => [files.filter((file) => file.use === use).length, use] as const);
  const fileText = counts.filter(([count]) => count > 0).map(([count, use]) => `${count} ${use}`);
  const types = Object.entries(records).map(([type, count]) => `${count} ${type}`);
  const ends = end === undefined ? 'no end was found' : `ends in ${end.file}, position ${end.position}: ${end.why}`;
  return [
    `${plural(files.length, 'file')} (${fileText.join(', ') || 'none'})`,
    `${plural(groups, 'group')}${types.length > 0 ? ` with ${types.join(', ')}` : ''}`,
    ends,
  ].join('; ');
}

function partitionLines(partition: PartitionInspection): string[] {
  const { name, topicId, logStart, end, term, generation, durableMark, epochs, epochFile } = partition;
  const mark =
    durableMark === undefined
      ? 'nothing'
      : `offset ${durableMark.offset} (segment ${durableMark.segmentBaseOffset}, position ${durableMark.position})`;
  const lines = [
    `${name}  (${topicId})`,
    row('offsets', `${logStart} to ${end}, high watermark at least ${partition.highWatermarkFloor}`),
    row('durable', mark),
    row(
      'term',
      `${term}, vote ${partition.vote || 'none'}, generation ${generation}${partition.relaxed ? ', records may have been acknowledged before fsync' : ''}`,
    ),
    row(
      'epochs',
      `${epochs.map(([epoch, start]) => `${epoch} from ${start}`).join(', ') || 'none'}; its file is ${epochFile}${epochFile === 'right' ? '' : ' (harmless: only tools read it)'}`,
    ),
  ];
  if (partition.snapshots + partition.txnIndexes > 0) {
    lines.push(
      row('other files', `${plural(partition.snapshots, 'producer snapshot')}, ${partition.txnIndexes} .txnindex`),
    );
  }
  if (partition.segments.length > 0) lines.push(segmentTable(partition.segments));
  return lines;
}

function segmentTable(segments: readonly SegmentInspection[]): string {
  const table = new Table({
    head: [
      'segment',
      'to',
      'bytes',
      'state',
      'batches',
      'records',
      'epochs',
      'timestamps',
      'index',
      'timeindex',
      'seal',
      'checksums',
    ],
    style: { head: [], border: [], compact: true },
    colAligns: ['left', 'right', 'right', 'left', 'right', 'right', 'right', 'left', 'left', 'left', 'left', 'left'],
  });
  for (const s of segments) {
    const counts = s.verified ? [s.batches, s.records, epochsOf(s), timesOf(s)] : ['', '', '', ''];
    table.push([
      s.file.replace(/\.log$/, ''),
      s.end,
      s.length,
      s.state,
      ...counts,
      indexText(s.index),
      indexText(s.timeIndex),
      s.seal,
      s.damaged.length > 0 ? `CORRUPTED (${s.damaged.length})` : s.verified ? 'ok' : 'not read',
    ]);
  }
  return table
    .toString()
    .split('\n')
    .map((line) => `  ${line}`)
    .join('\n');
}

function epochsOf({ firstEpoch, lastEpoch }: SegmentInspection): string {
  if (firstEpoch < 0) return '';
  return firstEpoch === lastEpoch ? String(firstEpoch) : `${firstEpoch} to ${lastEpoch}`;
}

function timesOf({ minTimestamp, maxTimestamp }: SegmentInspection): string {
  if (maxTimestamp < 0) return '';
  return minTimestamp === maxTimestamp
    ? timeText(maxTimestamp)
    : `${timeText(minTimestamp)} to ${timeText(maxTimestamp)}`;
}

function timeText(timestamp: number): string {
  const date = new Date(timestamp);
  return timestamp < 0 || Number.isNaN(date.getTime()) ? String(timestamp) : date.toISOString();
}

function indexText({ state, entries }: SegmentInspection['index']): string {
  if (state === 'rebuilt') return `${entries}, rebuilt on open`;
  return state === 'missing' || state === 'unusable' ? state : `${entries}, ${state}`;
}

function openingLines({ clean, partitions }: DirectoryInspection): string[] {
  if (clean === undefined) return ['Opening it would fail; the partitions are shown as of the checkpoint.'];
  if (clean) return ['Opening it needs no recovery.'];
  const lines = ['Opening it would recover:'];
  for (const { name, recovery, relaxed } of partitions) {
    const done = recoveryText(recovery, relaxed);
    lines.push(`  ${name}: ${done.length > 0 ? done.join('; ') : 'nothing to do'}`);
  }
  return lines;
}

function recoveryText(report: RecoveryReport, relaxed: boolean): string[] {
  const { replayedRecords, replayedBytes, rewrittenBytes, cuts, setAside, rebuiltIndexes, damaged } = report;
  return [
    replayedRecords > 0 &&
      `${plural(replayedRecords, 'journal record')} replayed, ${replayedBytes} bytes written into segments`,
    rewrittenBytes > 0 && `${rewrittenBytes} bytes beyond the durable mark kept, rewritten and fsynced`,
    ...cuts.map(
      ({ segmentBaseOffset, position, bytes, reason }) =>
        `${bytes} bytes truncated from segment ${segmentBaseOffset} at position ${position} (${reason})`,
    ),
    setAside.length > 0 && `${setAside.join(', ')} set aside`,
    rebuiltIndexes > 0 && `indexes of ${plural(rebuiltIndexes, 'segment')} rebuilt`,
    damaged.length > 0 && `${plural(damaged.length, 'corrupted range')} kept and not served`,
    report.mayHaveForgotten && forgottenText(report, relaxed),
  ].filter((text) => text !== false);
}

/** Says whether records acknowledged before fsync may be lost. None are if the page cache survived and all batches are valid. */
function forgottenText({ pageCacheSurvived, cuts, damaged }: RecoveryReport, relaxed: boolean): string {
  return relaxed && pageCacheSurvived && cuts.length === 0 && damaged.length === 0
    ? 'records were acknowledged before fsync, but the machine has not rebooted since: none are lost'
    : 'records acknowledged before fsync may be lost';
}

function skippedLines({ skipped }: DirectoryInspection): string[] {
  if (skipped.segments === 0) return [];
  return [
    `Not read: the batches of ${plural(skipped.segments, 'segment')} (${skipped.bytes} bytes). Use --verify to read them.`,
  ];
}

function findingLines(findings: readonly Finding[]): string[] {
  const damage = findings.filter(({ severity }) => severity === 'damage');
  const notes = findings.filter(({ severity }) => severity === 'note');
  return [
    ...damage.map(({ where, what, advice }) => `CORRUPT ${where}: ${what}\n        ${advice}`),
    ...notes.map(({ where, what, advice }) => `note    ${where}: ${what}; ${advice}`),
    damage.length === 0 ? 'No corruption found.' : `Corruption found in ${plural(damage.length, 'place')}.`,
  ];
}

export function batchLine(batch: BatchInspection): string {
  const { partition, file, position, bytes, baseOffset, lastOffset, epoch, records } = batch;
  const remarks = [
    batch.compression !== 'none' && batch.compression,
    batch.isControl && 'control',
    batch.isTransactional && 'transactional',
    batch.producerId >= 0 && `producer ${batch.producerId}/${batch.producerEpoch} sequence ${batch.baseSequence}`,
  ].filter((text) => text !== false);
  return `${partition} ${file} position ${position}: offsets ${baseOffset} to ${lastOffset}, ${plural(records, 'record')}, ${bytes} bytes, epoch ${epoch}, ${timeText(batch.maxTimestamp)}${remarks.length > 0 ? `, ${remarks.join(', ')}` : ''}`;
}

export function recordLine({ offset, timestamp, key, value, headers }: StoredRecord): string {
  const extra = headers.length > 0 ? `, ${plural(headers.length, 'header')}` : '';
  return `  ${offset} ${timeText(timestamp)} ${bytesText(key)} = ${bytesText(value)}${extra}`;
}

export function groupLine({ file, position, lsn, records }: JournalGroupInspection): string {
  const lines = records.map(({ type, log, bytes, lastOffset, generation }) => {
    const upTo = type === 'batches' ? ` up to offset ${lastOffset}` : '';
    return `  ${type} of ${log}: ${bytes} bytes${upTo}, generation ${generation}`;
  });
  return [`journal file ${file} position ${position}, LSN ${lsn}: ${plural(records.length, 'record')}`, ...lines].join(
    '\n',
  );
}

/** Shows bytes as text: escaped, on one line, and truncated. */
function bytesText(bytes: Buffer | null): string {
  if (bytes === null) return 'null';
  const shown = JSON.stringify(bytes.toString('utf8', 0, MAX_SHOWN_BYTES));
  return bytes.length > MAX_SHOWN_BYTES ? `${shown}… (${bytes.length} bytes)` : shown;
}
