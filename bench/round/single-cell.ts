/** Shared code of the commands that measure a single setting. */
import type { Command } from 'commander';
import { checkDistinct, outputPath } from '../../harness/output-paths.js';
import { VarveError } from '../../src/errors/errors.js';
import type { BenchCluster } from '../cluster/cluster.js';
import { RecordSource, runIdentity } from '../payload/record-source.js';
import { templatesOf } from '../payload/templates.js';
import { type BenchFlags, planFrom } from '../plan/options.js';
import { type BenchPlan, type CellSettings, cellsOf } from '../plan/plan.js';
import { type MeasuredCell, measureCell } from './round.js';

export interface CellFlags extends BenchFlags {
  readonly dir?: string;
  readonly json?: string;
}

export interface SingleCell {
  readonly plan: BenchPlan;
  readonly cell: CellSettings;
  /** The checked path of `--json`. */
  readonly json: string | undefined;
  /**
   * @param changes overrides for fields of the plan
   * @param library the entry point of the build whose Producer sends the load. Default: this build
   * @throws VarveError INVARIANT_BROKEN if a guarantee was violated
   */
  measure(cluster: BenchCluster, changes?: Partial<BenchPlan>, library?: string): Promise<MeasuredCell>;
}

export function withCellOptions(command: Command): Command {
  return command
    .option('--acks <which>', '0, 1 or all', 'all')
    .option('--flush <mode>', 'sync, async or none', 'sync')
    .option('--batch <bytes>', 'batch size, or 1 for one record per batch', '256k')
    .option('--compression <codec>', 'none, gzip, snappy, lz4 or zstd', 'none')
    .option('--size <bytes>', 'record size', '1k')
    .option('--partitions <n>', 'number of partitions')
    .option('--producers <n>', 'number of producers, one connection each')
    .option('--window <n>', 'records in flight per producer')
    .option('--dir <folder>', 'data folder of the nodes (default: the temporary folder)');
}

/** @throws VarveError INVALID_CONFIG */
export async function singleCell(command: string, flags: CellFlags): Promise<SingleCell> {
  const plan = planFrom({ ...flags, preset: 'headline' });
  const [cell, ...others] = cellsOf(plan);
  if (cell === undefined || others.length > 0) {
    throw new VarveError('INVALID_CONFIG', `${command} measures one setting: give one value per flag`);
  }
  const json = flags.json === undefined ? undefined : outputPath('--json', flags.json);
  checkDistinct({ '--json': json, '--payload': plan.payloadFile });
  const templates = await templatesOf(plan, cell.recordBytes);
  let loads = 0;
  const measure: SingleCell['measure'] = async (cluster, changes, library) => {
    const source = new RecordSource(templates, runIdentity(plan.seed, ++loads));
    const measured = await measureCell(cluster, { ...plan, ...changes }, cell, source, library);
    if (measured.fault === undefined) return measured;
    throw new VarveError('INVARIANT_BROKEN', `a guarantee was violated: ${measured.fault}`);
  };
  return { plan, cell, json, measure };
}
