/**
 * The configurations in this node's log that can still matter. A configuration takes effect when it is appended,
 * committed or not, and truncating it restores the previous one (Raft dissertation §4.1). Nothing is truncated below
 * the high watermark, so only the last committed configuration and the later ones are kept.
 *
 * Invariant: offsets grow strictly; the first entry is committed, and always present.
 */
import { invariant } from './invariant.js';
import { isVoter } from './membership.js';
import type { Configuration, LoggedConfiguration, Member } from './types.js';

export class Configurations {
  #entries: LoggedConfiguration[];

  constructor(entries: readonly LoggedConfiguration[]) {
    invariant(entries.length > 0, () => 'a core was given no configuration');
    this.#entries = [...entries];
  }

  get last(): LoggedConfiguration {
    return this.#entries[this.#entries.length - 1]!;
  }

  get current(): Configuration {
    return this.last.configuration;
  }

  /**
   * Whether this member may campaign. A voter that an uncommitted configuration removes still may: it can be the only
   * node with that configuration, and then no other could be elected (dissertation §4.2.2).
   */
  mayCampaign(member: Member): boolean {
    // Nobody is elected under a provisional configuration: its voter is given its term.
    if (this.current.isProvisional) return false;
    return this.#entries.some(({ configuration }) => isVoter(configuration, member));
  }

  get committed(): LoggedConfiguration {
    return this.#entries[0]!;
  }

  /** Replaces the history after the log was emptied. */
  reset(entry: LoggedConfiguration): void {
    this.#entries = [entry];
  }

  /** The first configuration at or after `offset`. */
  firstFrom(offset: number): LoggedConfiguration | undefined {
    return this.#entries.find((entry) => entry.offset >= offset);
  }

  /** @returns whether the entry is new */
  add(entry: LoggedConfiguration): boolean {
    if (entry.offset <= this.last.offset) return false;
    this.#entries.push(entry);
    return true;
  }

  /** Drops configurations at or after `end`. @returns whether the current one changed */
  truncateTo(end: number): boolean {
    if (this.last.offset < end) return false;
    const kept = this.#entries.filter(({ offset }, i) => i === 0 || offset < end);
    if (kept.length === this.#entries.length) return false;
    this.#entries = kept;
    return true;
  }

  /** Drops the configurations before the last committed one. */
  committedTo(highWatermark: number): void {
    while (this.#entries.length > 1 && this.#entries[1]!.offset < highWatermark) this.#entries.shift();
  }
}
