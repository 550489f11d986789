/** What each setting may lose in each fault: docs/reference/durability.md as a function. Measured losses are checked against it. */
import type { Acks } from '../../src/client/options.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { resolveStoreOptions } from '../../src/log/resolved-options.js';
import { FAULT_NAMES, type Fault } from './fault.js';
import type { CellSettings } from './plan.js';

/** What may be lost of what was acknowledged. */
export interface LossPromise {
  readonly mayLose: 'nothing' | 'unsynced' | 'unreplicated' | 'anything';
  /** Between the first and the last record that are lost, at most; null: it has no bound. */
  readonly windowMs: number | null;
  /** A majority may have forgotten what it acknowledged: then nobody leads until somebody says what may be lost. */
  readonly mayNeedOperator: boolean;
}

export function promiseOf(fault: Fault, acks: Acks, flush: FlushMode): LossPromise {
  // Only Linux tells a node whether the machine has rebooted: elsewhere it takes every crash for a power cut.
  const isPowerCut = fault === 'power-all' || (fault === 'kill-all' && process.platform !== 'linux');
  const mayNeedOperator = isPowerCut && flush !== 'sync';
  if (acks === 0) return { mayLose: 'anything', windowMs: null, mayNeedOperator };
  if (acks === 1) return { mayLose: 'unreplicated', windowMs: null, mayNeedOperator };
  if (!mayNeedOperator) return { mayLose: 'nothing', windowMs: 0, mayNeedOperator };
  return {
    mayLose: 'unsynced',
    windowMs: flush === 'async' ? resolveStoreOptions({}).asyncMaxMs : null,
    mayNeedOperator,
  };
}

/** The weakest guarantee over all faults, whichever of them a run injected. */
export function weakestPromise({ acks, flush }: Pick<CellSettings, 'acks' | 'flush'>): LossPromise {
  const promises = FAULT_NAMES.map((fault) => promiseOf(fault, acks, flush));
  return promises.find(({ mayLose }) => mayLose !== 'nothing') ?? (promises[0] as LossPromise);
}
