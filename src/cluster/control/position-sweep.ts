/** Removes the committed offsets of deleted topics, and the groups left without any. It runs on the offsets log's leader. */
import type { PositionState } from '../../controller/position-state.js';
import type { Environment, Timer } from '../../system/environment.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import { Pacer } from '../../concurrency/scheduler.js';
import type { Controller } from './controller.js';

const SWEEP_MS = 600_000;
const PAIRS_PER_COMMAND = 200;

export function sweepPositions(
  environment: Environment,
  positions: RunningMachine<PositionState>,
  controller: Controller,
): Timer {
  const sweep = async (): Promise<void> => {
    if (!positions.isLeading) return;
    const stale = await new Pacer(environment).filter(positions.machine.topicsByName(), ([, topicId]) =>
      controller.state.isDeleted(topicId),
    );
    while (stale.length > 0) await positions.submit({ prune: stale.splice(-PAIRS_PER_COMMAND) });
  };
  // After a failure, the next sweep tries again.
  const timer = environment.every(SWEEP_MS, () => sweep().catch(() => {}));
  timer.unref();
  return timer;
}
