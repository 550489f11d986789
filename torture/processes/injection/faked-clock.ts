/** Shifts one process's wall clock with libfaketime. Monotonic clocks are unaffected, as when a machine's time is set. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdtempSync, readdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

/** How often the process rereads the file that holds its clock offset. */
export const CLOCK_NOTICED_MS = 1000;
const LIBRARY = 'faketime/libfaketimeMT.so.1';

export class FakedClock {
  readonly #file: string;
  readonly #library: string;

  constructor(folder: string, name: string) {
    const library = findLibrary();
    if (library === undefined) throw new RangeError('libfaketime is not installed');
    this.#library = library;
    this.#file = join(folder, `${name}.clock`);
    this.shift(0);
  }

  /** Wraps a command so that it uses this clock. */
  readonly command = (program: string, args: readonly string[]): [program: string, args: string[]] => {
    const settings = [
      `LD_PRELOAD=${this.#library}`,
      `FAKETIME_TIMESTAMP_FILE=${this.#file}`,
      `FAKETIME_CACHE_DURATION=${CLOCK_NOTICED_MS / 1000}`,
      'FAKETIME_DONT_FAKE_MONOTONIC=1',
    ];
    return ['env', [...settings, program, ...args]];
  };

  /** Removes libfaketime's semaphore and shared memory, which a killed process leaks. */
  readonly onEnd = (pid: number): void => {
    for (const name of ['sem.faketime_sem', 'faketime_shm']) rmSync(`/dev/shm/${name}_${pid}`, { force: true });
  };

  /** Sets the offset from the true time. */
  shift(seconds: number): void {
    // Replace the file atomically: libfaketime must never read a partly written one.
    writeFileSync(`${this.#file}.new`, `${seconds < 0 ? '-' : '+'}${Math.abs(seconds)}`);
    renameSync(`${this.#file}.new`, this.#file);
  }
}

function findLibrary(): string | undefined {
  const places = ['/usr/lib', '/usr/lib64', '/usr/local/lib'].filter((place) => existsSync(place));
  const folders = places.flatMap((place) => [place, ...readdirSync(place).map((name) => join(place, name))]);
  return folders.map((folder) => join(folder, LIBRARY)).find((file) => existsSync(file));
}

export function whyNoClock(): string | undefined {
  if (findLibrary() === undefined) return 'libfaketime is not installed';
  const folder = mkdtempSync(join(tmpdir(), 'varve-clock-'));
  try {
    const clock = new FakedClock(folder, 'probe');
    clock.shift(-86_400);
    const { stdout } = spawnSync(...clock.command(process.execPath, ['-p', 'Date.now()']), { encoding: 'utf8' });
    return Date.now() - Number(stdout) > 80_000_000 ? undefined : 'libfaketime is installed but has no effect';
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
