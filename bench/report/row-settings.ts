/**
 * The settings of the main table's rows. One list says what a row's settings are. The table's left columns, the sentence about what is
 * equal in all rows, and the pairs of rows that may be compared are all derived from it.
 */
import { bytes } from '../../harness/report/format.js';
import { NODES } from '../cluster/cluster.js';
import { quorumOf } from '../plan/guarantee.js';
import { type BenchPlan, type CellSettings, hasDefaultFlush, isIdempotent } from '../plan/plan.js';

/** `client` belongs to a column, and is the same in all of its rows. */
type SettingName = Exclude<keyof CellSettings, 'client'>;

export interface RowSetting {
  readonly name: SettingName;
  /** The heading of its column. */
  readonly head: string;
  /** Its value in a column. */
  value(row: CellSettings): string;
  /** Its name and value in a sentence. */
  phrase(row: CellSettings): string;
}

const counted = (number: number, what: string): string => `${number} ${what}${number === 1 ? '' : 's'}`;

export function batchSizeText({ batch }: Pick<CellSettings, 'batch'>): string {
  return batch === 'record' ? '1 record' : bytes(batch);
}

function flushValue(row: CellSettings): string {
  if (row.environment !== 'kafka') return row.flush;
  return hasDefaultFlush(row) ? 'default' : 'flush.messages=1';
}

/** A setting of `CellSettings` that is missing here does not compile. */
const SETTINGS: Readonly<Record<SettingName, Omit<RowSetting, 'name'>>> = {
  acks: { head: 'acks', value: ({ acks }) => `${acks}`, phrase: ({ acks }) => `acks=${acks}` },
  flush: {
    head: 'flush',
    value: flushValue,
    phrase(row) {
      if (row.environment !== 'kafka') return `flush=${row.flush}`;
      return hasDefaultFlush(row) ? "the cluster's default flush" : flushValue(row);
    },
  },
  batch: { head: 'batch', value: batchSizeText, phrase: (row) => `batches of ${batchSizeText(row)}` },
  compression: {
    head: 'codec',
    value: ({ compression }) => compression,
    phrase: ({ compression }) => (compression === 'none' ? 'no compression' : compression),
  },
  recordBytes: {
    head: 'record',
    value: ({ recordBytes }) => bytes(recordBytes),
    phrase: ({ recordBytes }) => `records of ${bytes(recordBytes)}`,
  },
  partitions: {
    head: 'partitions',
    value: ({ partitions = 1 }) => `${partitions}`,
    phrase: ({ partitions = 1 }) => counted(partitions, 'partition'),
  },
  replicas: {
    head: 'replicas',
    value: ({ replicas = NODES }) => `${replicas}`,
    phrase: ({ replicas = NODES }) => `replication factor ${replicas}`,
  },
  producers: {
    head: 'producers',
    value: ({ producers = 1 }) => `${producers}`,
    phrase: ({ producers = 1 }) => counted(producers, 'producer'),
  },
  lingerMs: {
    head: 'linger',
    value: ({ lingerMs = 0 }) => `${lingerMs} ms`,
    phrase: ({ lingerMs = 0 }) => (lingerMs === 0 ? 'no linger' : `a linger of ${lingerMs} ms`),
  },
  farReplicaMs: {
    head: 'far\nreplica',
    value: ({ farReplicaMs }) => (farReplicaMs ? `${farReplicaMs} ms` : 'none'),
    phrase: ({ farReplicaMs }) => (farReplicaMs ? `one replica ${farReplicaMs} ms away` : 'no far replica'),
  },
  minInSyncReplicas: {
    head: 'min.\ninsync',
    value: ({ minInSyncReplicas }) => `${minInSyncReplicas ?? 'default'}`,
    phrase: ({ minInSyncReplicas }) => `min.insync.replicas=${minInSyncReplicas}`,
  },
  idempotence: {
    head: 'idem-\npotence',
    value: (row) => (isIdempotent(row) ? 'on' : 'off'),
    phrase: (row) => `idempotence ${isIdempotent(row) ? 'on' : 'off'}`,
  },
  environment: {
    head: 'environment',
    value: ({ environment = 'local' }) => environment,
    phrase: ({ environment = 'local' }) => `the environment "${environment}"`,
  },
};

const ALL = Object.entries(SETTINGS).map(([name, setting]) => ({ name, ...setting }) as RowSetting);

/** The settings in which two rows differ. A difference in idempotence does not count if acks forces it. */
export function differences(one: CellSettings, other: CellSettings): RowSetting[] {
  const isForced = one.acks !== other.acks && ![one, other].some((row) => row.acks === 'all' && !isIdempotent(row));
  return ALL.filter(({ name, value }) => value(one) !== value(other) && !(name === 'idempotence' && isForced));
}

/** The settings that name the rows of a table. Acks and flush do so together, and also if nothing varies. */
export function listedSettings(rows: readonly CellSettings[]): RowSetting[] {
  const varied = new Set(rows.flatMap((one) => rows.flatMap((other) => differences(one, other))));
  const namesDurability = varied.size === 0 || [...varied].some(({ name }) => name === 'acks' || name === 'flush');
  return ALL.filter((one) => varied.has(one) || (namesDurability && (one.name === 'acks' || one.name === 'flush')));
}

/** A row's name, such as `acks=all, sync`. */
export function rowLabel(listed: readonly RowSetting[], row: CellSettings): string {
  return listed.map(({ name, value, phrase }) => (name === 'flush' ? value(row) : phrase(row))).join(', ');
}

/** What all rows have in common, and what their settings force. Each column's producer adds the partitions, the batches and the linger. */
export function equalSettingsText({ nodes = NODES }: BenchPlan, rows: readonly CellSettings[]): string {
  const listed = listedSettings(rows);
  const first = { replicas: Math.min(NODES, nodes), ...rows[0]! };
  const isForced = rows.some(isIdempotent) && rows.some(({ acks }) => acks !== 'all');
  const isStated = ({ name }: RowSetting): boolean => {
    if (name === 'farReplicaMs' || name === 'minInSyncReplicas') return first[name] !== undefined;
    if (name === 'idempotence') return !isForced;
    return name !== 'partitions' && name !== 'batch' && name !== 'lingerMs' && name !== 'environment';
  };
  const equal = ALL.filter((one) => !listed.includes(one) && isStated(one)).map(({ phrase }) => phrase(first));
  const sentences = [
    `All rows: ${[...equal, counted(nodes, 'broker')].join(', ')}.`,
    isForced &&
      (listed.some(({ name }) => name === 'idempotence')
        ? 'Idempotence needs acks=all.'
        : 'Idempotence needs acks=all, and is on there.'),
    quorumText(rows.map((row) => ({ replicas: first.replicas, ...row }))),
  ];
  return sentences.filter(Boolean).join(' ');
}

/** The rules of a cluster that speaks Kafka's protocol are its own. */
function quorumText(rows: readonly (CellSettings & { readonly replicas: number })[]): string {
  const waiting = rows.filter(({ acks, environment }) => acks === 'all' && environment !== 'kafka');
  if (waiting.length === 0) return '';
  if (waiting.some(({ minInSyncReplicas }) => minInSyncReplicas !== undefined))
    return 'acks=all waits for a majority of the replicas, or for min.insync.replicas if that is more.';
  const quorums = new Set(waiting.map((row) => `${quorumOf(row)} of ${row.replicas}`));
  return `acks=all waits for a majority of the replicas (${[...quorums].join(', ')}).`;
}
