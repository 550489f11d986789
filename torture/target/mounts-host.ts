/** The process in which own-mounts.ts has one call made. It ends with its parent, and cleans up as it does. */
import { Cleanup } from '../../harness/cleanup.js';
import { whyNoLoopDevices } from '../../harness/power/power-supply.js';
import { VarveError } from '../../src/errors/errors.js';
import { runLiveHere } from './live-run.js';
import type { TargetStrike } from './faults.js';
import type { TargetPlan } from './plan.js';

export type MountingCalls = typeof calls;
export type MountingMessage =
  | { readonly progress: string }
  | { readonly result: unknown }
  | { readonly error: Error; readonly code: VarveError['code'] | undefined };

const send = (message: MountingMessage): Promise<unknown> => new Promise((resolve) => process.send!(message, resolve));

const calls = {
  async whyNoDisks(): Promise<string | undefined> {
    const cleanup = new Cleanup();
    return whyNoLoopDevices(cleanup.folder(), cleanup).finally(() => cleanup.finish());
  },

  runLive: (plan: TargetPlan, seed: number, strikes: readonly TargetStrike[], savedIn: string) =>
    runLiveHere(plan, seed, strikes, savedIn, (progress) => void send({ progress })),
};

process.on('disconnect', () => process.kill(process.pid, 'SIGTERM'));
process.once('message', async ({ name, args }: { name: keyof MountingCalls; args: unknown[] }) => {
  try {
    await send({ result: await Reflect.apply(calls[name], undefined, args) });
  } catch (error) {
    await send({ error: error as Error, code: error instanceof VarveError ? error.code : undefined });
  }
  process.exit();
});
