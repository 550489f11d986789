/** Tells whether the process's heap is nearly full of live objects. Only a full collection shows that: until then they may be garbage. */
import { getHeapSpaceStatistics } from 'node:v8';
import { optionalAddon } from '../../disk/addon.js';
import { startCollection } from '../../disk/external-memory.js';
import { oldSpaceLimitBytes } from '../../system/memory-limit.js';

/** V8 collects next at halfway to its limit, so a heap just below this share is measured again at seven eighths. */
const FULL_SHARE = 0.75;
/** A process that refuses work allocates too little for V8 to collect what was freed, so a full heap is collected this often. */
const COLLECT_MS = 10_000;

export class HeapGauge {
  readonly #limitBytes = oldSpaceLimitBytes();
  #liveBytes = 0;
  #collectAt: number | undefined;

  /** Call this just after each full collection. */
  collected(): void {
    const old = getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith('new_'));
    this.#liveBytes = old.reduce((sum, space) => sum + space.space_used_size, 0);
    this.#collectAt = undefined;
  }

  /** @param now the monotonic time @returns how full the heap is, in words; undefined while it has room */
  shortage(now: number): string | undefined {
    if (this.#liveBytes < FULL_SHARE * this.#limitBytes) return undefined;
    this.#collectAt ??= now + COLLECT_MS;
    if (now >= this.#collectAt && optionalAddon() !== null) {
      this.#collectAt = undefined;
      startCollection('incrementally');
    }
    return `${Math.round(this.#liveBytes / 2 ** 20)} of ${Math.round(this.#limitBytes / 2 ** 20)} MiB`;
  }
}
