/**
 * Stops a node at a named crash point (src/diagnostics/crash-points.ts), so that it can be killed or lose power there.
 *
 *   the torture tool                  the node (trap-preload.ts)
 *   writes node-1.trap         ──▶    reads it at each point; at the one that it names, deletes the file
 *   sees that the file is gone ◀──    and stops all of its threads by SIGSTOP
 *
 * The trap is a file so that it can be set before the process starts, since recovery has crash points too.
 */
import { existsSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { compiled } from '../../../harness/package-root.js';
import { type CrashPoint, RECOVERY_POINTS } from '../../../src/diagnostics/crash-points.js';
import type { Prng } from '../../../harness/prng.js';

export interface Moment {
  readonly point: CrashPoint;
  /** Stop at the nth pass of the point, counting from 1. */
  readonly nth: number;
  /** Delay between the point and the stop, so that only some of the step's writes and syncs complete. */
  readonly afterMs: number;
}

const AFTER_MS = [0, 0, 1, 2, 5, 10] as const;
/** How often one operation passes a crash point. Removing a voter takes two configurations, re-adding it three. */
const PASSINGS: Partial<Record<CrashPoint, number>> = { recovery: RECOVERY_POINTS, membership: 5 };

export function momentAt(point: CrashPoint, random: Prng): Moment {
  return { point, nth: 1 + random.below(PASSINGS[point] ?? 1), afterMs: random.pick(AFTER_MS) };
}

export class Trap {
  readonly #file: string;
  readonly #preload: string;

  constructor(file: string) {
    this.#file = file;
    const preload = pathToFileURL(compiled('torture/processes/injection/trap-preload.js'));
    preload.searchParams.set('file', file);
    this.#preload = preload.href;
  }

  /** Adds the trap's preload script to a Node.js command. */
  command(node: string, args: readonly string[]): [program: string, args: string[]] {
    return [node, ['--import', this.#preload, ...args]];
  }

  set(moment: Moment): void {
    writeFileSync(`${this.#file}.new`, JSON.stringify(moment));
    renameSync(`${this.#file}.new`, this.#file);
  }

  /** Whether the process has stopped at the crash point. Valid only after the trap was set. */
  get isSprung(): boolean {
    return !existsSync(this.#file);
  }

  /** Clears the trap. Call this after the process has exited, so that its successor is not trapped. */
  clear(): void {
    rmSync(this.#file, { force: true });
  }
}
