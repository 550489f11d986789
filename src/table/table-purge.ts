/** A handle's side of a purge. It repeats its request until the leader (table-leader/purger.ts) says how the purge has ended. */
import { abortable, checkSignal } from '../concurrency/abort.js';
import { checkCallback, checkOptionNames } from '../errors/arguments.js';
import { VarveError } from '../errors/errors.js';
import type { PurgeProgress } from '../table-state/table-calls.js';
import type { CallQueue } from './call-queue.js';

/** Settings of `Table.purge`. */
export interface PurgeOptions {
  /** Called a few times a second, and when the purge is done. */
  readonly onProgress?: ((progress: PurgeProgress) => void) | undefined;
  /** Ends the wait, which then throws the signal's reason. The leader goes on. */
  readonly signal?: AbortSignal | undefined;
}

export async function purge(queue: CallQueue, options: PurgeOptions): Promise<void> {
  checkOptionNames(options, ['onProgress', 'signal']);
  const { onProgress, signal } = options as PurgeOptions;
  if (onProgress !== undefined) checkCallback('onProgress', onProgress);
  checkSignal(signal);
  const { link } = queue;
  await abortable(queue.settled(), signal);
  for (let ticket = 0; ; ) {
    const reply = await abortable(link.send(['purge', ticket]), signal);
    if ('code' in reply) throw new VarveError(reply.code, reply.message);
    const [given, progress] = reply;
    onProgress?.({ ...progress });
    if (progress.step === 'done') return;
    ticket = given;
  }
}
