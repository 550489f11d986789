/**
 * The feature that each request, call and command of a table needs. The records are total, so a new kind does not compile until it names
 * its feature. The leader consults them before it answers or appends anything (table-leader/feature-gate.ts).
 */
import { type Feature, FEATURES } from '../conventions/features.js';
import { VarveError } from '../errors/errors.js';
import { BULK_VERSION, type Call, ORDER_VERSION, PURGE_VERSION, type Request, STREAMS_VERSION } from './table-calls.js';

/** The machine version that puts each feature into effect. */
export const VERSIONS = {
  tables: 1,
  'large-table-batches': BULK_VERSION,
  'table-streams': STREAMS_VERSION,
  'ordered-streams': ORDER_VERSION,
  'table-purges': PURGE_VERSION,
} as const satisfies Partial<Record<Feature, number>>;

export type TableFeature = keyof typeof VERSIONS;

/** A request that stores nothing concerns only the leader, which refuses one that it does not know. So it needs no later feature. */
export const REQUEST_FEATURES: Readonly<Record<Request[0], TableFeature>> = {
  open: 'tables',
  end: 'tables',
  calls: 'tables',
  poll: 'tables',
  interrupt: 'tables',
  read: 'tables',
  unpin: 'tables',
  fetch: 'tables',
  purge: 'table-purges',
};

const CALL_FEATURES: Readonly<Record<Call[0], TableFeature>> = {
  get: 'tables',
  scan: 'tables',
  write: 'tables',
  clear: 'tables',
  stage: 'large-table-batches',
  piece: 'large-table-batches',
  commit: 'large-table-batches',
  append: 'table-streams',
  trim: 'table-streams',
};

export function featureOf([kind, , , , , , isOrdered]: Call): TableFeature {
  return isOrdered ? 'ordered-streams' : CALL_FEATURES[kind];
}

/** The feature of the highest level that one of the calls needs. */
export function newestFeatureOf(calls: readonly Call[]): TableFeature {
  let newest: TableFeature = 'tables';
  for (const call of calls) {
    const feature = featureOf(call);
    if (VERSIONS[feature] > VERSIONS[newest]) newest = feature;
  }
  return newest;
}

const SUBJECTS: Readonly<Record<TableFeature, string>> = {
  tables: 'tables',
  'large-table-batches': 'large batches',
  'table-streams': 'streams',
  'ordered-streams': 'ordered streams',
  'table-purges': 'purges',
};

export function needsLevel(table: string, feature: TableFeature): VarveError {
  const problem = `${SUBJECTS[feature]} need feature level ${FEATURES[feature]}`;
  const advice = 'upgrade all nodes, and start them without --feature-level';
  return new VarveError('UNSUPPORTED_VERSION', `table "${table}": ${problem}: ${advice}`);
}
