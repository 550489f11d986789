/**
 * One simulated machine: power, clocks, the speed of its disk, and the processes that run on it one after the other. Its files
 * outlive a process; the simulated disk (torture/twin) decides what survives a power cut.
 */
import { Prng } from '../../harness/prng.js';
import type { EventLoop } from './event-loop.js';
import { SimProcess } from './sim-process.js';
import { TwinFileSystem } from '../twin/twin-file-system.js';

/** Milliseconds since 1970 when every simulation begins. */
const EPOCH_MS = 1_700_000_000_000;

export interface DiskSpeed {
  readonly syncMinMs: number;
  readonly syncSpreadMs: number;
  readonly bytesPerMs: number;
  /** Probability that a sync takes `stallMs` longer. */
  readonly stall: number;
  readonly stallMs: number;
}

export const FAST_DISK: DiskSpeed = { syncMinMs: 0.2, syncSpreadMs: 1, bytesPerMs: 200_000, stall: 0.005, stallMs: 30 };
export const SLOW_DISK: DiskSpeed = { syncMinMs: 5, syncSpreadMs: 60, bytesPerMs: 10_000, stall: 0.1, stallMs: 400 };

export class SimMachine {
  readonly host: string;
  readonly number: number;
  readonly #loop: EventLoop;
  readonly #random: Prng;
  disk = FAST_DISK;
  fileSystem = new TwinFileSystem();
  /** The host and the disk that this machine's node shares with others, each of which is simulated on a machine of its own. */
  site: { readonly host: string; readonly disk: string } | undefined;
  isPowered = true;
  /** Clock speed relative to true time. */
  clockRate = 1;
  wallOffsetMs = 0;
  boots = 1;
  starts = 0;
  #process: SimProcess | undefined;

  constructor(loop: EventLoop, host: string, number: number, random: Prng) {
    this.#loop = loop;
    this.host = host;
    this.number = number;
    this.#random = random;
  }

  get process(): SimProcess | undefined {
    return this.#process;
  }

  startProcess(): SimProcess {
    this.starts++;
    const random = new Prng(Math.floor(this.#random.next() * 2 ** 32));
    this.#process = new SimProcess(this.#loop, this, this.number, random);
    return this.#process;
  }

  /** Kills the process. The kernel closes its connections, so its peers are notified. */
  killProcess(): void {
    const process = this.#process;
    this.#process = undefined;
    process?.die();
  }

  wallClock(): number {
    return EPOCH_MS + this.wallOffsetMs + this.#loop.now * this.clockRate;
  }
}
