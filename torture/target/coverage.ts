/** Decides whether a run that had to leave faults out has still tested every promise. */
import { lossWindowMs } from '../../harness/target/losses.js';
import { WINDOW_MS_MAX } from '../../harness/target/striker.js';
import type { TargetFault, TargetReport } from './options.js';
import type { TargetPlan } from './plan.js';

type Reasons = TargetReport['skipped'];

/** For each fault that needs root, the one that tests the same promise without it. */
const WITHOUT_ROOT: Partial<Record<TargetFault, TargetFault>> = {
  power: 'crash-states',
  'power-all': 'crash-states',
  'power-idle': 'crash-states',
  full: 'fail-write',
  split: 'kill-leader',
  'one-way': 'kill-leader',
  bridge: 'kill-leader',
  'deposed-leader': 'lone-leader',
};

/**
 * The faults that could break a promise, and that neither ran nor had a substitute.
 * @param untraceable the stages that cannot work on this program on any machine. Real power cuts are their substitute
 */
export function gapsOf(plan: TargetPlan, untraceable: Reasons, struck: readonly TargetFault[]): Reasons {
  const ran = [...struck, ...plan.stages.filter((stage) => !untraceable.some(({ fault }) => fault === stage))];
  const windows = [lossWindowMs(plan.promises, 'kill'), lossWindowMs(plan.promises, 'power-cut')];
  const hasRealCuts = ran.includes('power-all') && windows.every((ms) => ms <= WINDOW_MS_MAX || ms === Infinity);
  // In a cluster, a power cut of a minority may lose nothing, even where one of all nodes may.
  const substitutes = { ...WITHOUT_ROOT, ...(plan.nodes > 2 && plan.promises.acks !== 1 && { power: 'majorities' }) };
  return [
    ...plan.unavailable.filter(({ fault }) => !ran.some((other) => other === substitutes[fault])),
    ...(hasRealCuts ? [] : untraceable),
  ];
}
