/** Briefly caches decoded pages. A consumer takes a few records, and a batch of thousands is decoded only once. */
import type { DecodedPage, Environment, Isolation, Partition } from '../main.js';

const MAX_BYTES = 32 * 1024 * 1024;
/** The least memory that a cached page is counted as, since it may keep a whole read alive. */
const PAGE_BYTES_MIN = 256 * 1024;
const KEEP_MS = 2000;

interface Kept {
  readonly page: DecodedPage;
  readonly isolation: Isolation;
  readonly from: number;
  readonly bytes: number;
  readonly at: number;
}

export class PageCache {
  /** One page per partition, oldest first. */
  readonly #pages = new Map<Partition, Kept>();
  readonly #environment: Environment;
  #bytes = 0;

  constructor(environment: Environment) {
    this.#environment = environment;
  }

  /** A page that begins at or before the offset, and has at least this many records from there on. */
  find(partition: Partition, isolation: Isolation, offset: number, records: number): DecodedPage | undefined {
    const kept = this.#pages.get(partition);
    if (kept?.isolation !== isolation || offset < kept.from || offset < partition.start) return undefined;
    if (this.#environment.monotonic() - kept.at >= KEEP_MS) return undefined;
    const { page, from } = kept;
    // Restart a large page's cache lifetime on every hit, so that all its consumers share one copy.
    if (isLarge(page) && page.records.at(-1)!.offset >= offset) return this.keep(partition, isolation, from, page);
    return (page.records.at(-records)?.offset ?? -1) >= offset ? page : undefined;
  }

  keep(partition: Partition, isolation: Isolation, from: number, page: DecodedPage): DecodedPage {
    if (page.records.length < 2 && !isLarge(page)) return page;
    this.#drop(partition);
    const bytes = Math.max(page.bytes, PAGE_BYTES_MIN);
    this.#pages.set(partition, { page, isolation, from, bytes, at: this.#environment.monotonic() });
    this.#bytes += bytes;
    this.trim();
    return page;
  }

  trim(): void {
    const now = this.#environment.monotonic();
    for (const [partition, { at }] of this.#pages) {
      if (this.#bytes <= MAX_BYTES && now - at < KEEP_MS) return;
      this.#drop(partition);
    }
  }

  #drop(partition: Partition): void {
    this.#bytes -= this.#pages.get(partition)?.bytes ?? 0;
    this.#pages.delete(partition);
  }
}

/** Whether a page ends with a large record, in which case a new read would return no further records. */
function isLarge({ records }: DecodedPage): boolean {
  return (records.at(-1)?.value?.length ?? 0) >= PAGE_BYTES_MIN;
}
