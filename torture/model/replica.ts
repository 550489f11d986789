/**
 * The reference model's state of one replica: its accepted log, its pending writes, and its disk.
 *
 *   accepted  `image`, `term`, `vote`: everything issued
 *   pending   log snapshots and hard states not yet known to be on disk; a crash keeps any one of each, or the durable one
 *   on disk   what is known to be durable
 *
 * Each batch links to its predecessor, so a log is represented by its last batch. Logs with the same last batch are
 * equal, and keeping an older image of a log costs nothing.
 */
/** Identifies a node and its disk: a new disk means a new id. Starts with the node number used in votes. */
export type NodeId = number | string;

export interface Configuration {
  readonly voters: readonly NodeId[];
  /** The old voters during joint consensus, a majority of which is needed as well. Otherwise empty. */
  readonly outgoing: readonly NodeId[];
}

export interface Batch {
  readonly start: number;
  readonly end: number;
  readonly epoch: number;
  /** An opaque value that represents the batch's records. */
  readonly value: unknown;
  readonly configuration?: Configuration;
  /** The batch covers its offsets but has no records: they were corrupted, and deleted before the repair. */
  readonly isEmptied?: boolean;
}

/** A batch, linked to its predecessor in the log of the leader that created it. */
export interface Stored extends Batch {
  readonly previous: Stored | undefined;
  /** The latest configuration batch up to this one. */
  readonly configured: Stored | undefined;
}

/** The offset at which a replica's log restarts because its peers have deleted everything before. It may lie inside a batch. */
export interface Reset {
  readonly to: number;
  /** The epoch of the record before `to`. */
  readonly lastEpoch: number;
  readonly configuration?: Configuration;
}

/** A snapshot of a log: the batches from the last reset up to `last`. */
interface Image {
  readonly last: Stored | undefined;
  readonly reset: Reset;
  /** Whether this snapshot results from a truncation or reset, whose durability is not reported. */
  readonly isCut: boolean;
}

/** The state recovered at start-up. */
export interface Found {
  readonly term: number;
  /** The number of the node voted for; 0 if there is none. */
  readonly vote: number;
  readonly start: number;
  readonly end: number;
  readonly lastEpoch: number;
  readonly highWatermark: number;
  readonly abstaining?: boolean;
  /** Set by unclean recovery: the replica votes by comparing logs, even if it may have lost data. */
  readonly byLogs?: boolean;
}

type State = { readonly term: number; readonly vote: number };

const NO_RESET: Reset = { to: 0, lastEpoch: -1 };
const endOf = ({ last, reset }: Image): number => Math.max(last?.end ?? 0, reset.to);
const epochOf = ({ last, reset }: Image): number =>
  last !== undefined && last.end > reset.to ? last.epoch : reset.lastEpoch;

export class Replica {
  up = false;
  incarnation = 0;
  #image: Image = { last: undefined, reset: NO_RESET, isCut: false };
  #issued: Image[] = [];
  #disk = this.#image;
  /** The number of oldest log snapshots that a restart cannot return to unless power is lost. */
  #kept = 0;
  /** A fault has destroyed the log's bytes from this offset on since the replica last ran. */
  #destroyedFrom = Number.POSITIVE_INFINITY;
  /** The first record that is not deleted; it may lie inside a batch. */
  start = 0;
  term = 0;
  vote = 0;
  #states: State[] = [];
  diskState: State = { term: 0, vote: 0 };
  highWatermark = 0;
  leads = false;
  /** The highest term in which the replica was leader since it last started. */
  led = 0;
  /** The latest known incarnation of each peer. */
  readonly met = new Map<NodeId, number>();
  /** For each peer, this replica's log end when it learned of the peer's latest incarnation. */
  readonly metEnd = new Map<NodeId, number>();
  /** The durable term since which the replica abstains from quorums after a possible data loss, if it does. */
  forgot: number | undefined;
  /**
   * Set after the replica discarded its log, until its abstention from quorums is durable. A crash may bring the old
   * log back, ending at this offset or later.
   */
  givenUpEnd: number | undefined;
  /** The replica abstains from quorums only because of `lacksEpoch`, and has not persisted that yet, so a crash may end the abstention. */
  isMarkPending = false;
  isLost = false;
  byLogs = false;
  /** The replica may lead despite possible data loss, as the only voter or by unclean recovery. */
  goesOn = false;
  /** Power failed while the replica had acknowledged unflushed data, so it must abstain from quorums. */
  mustForget = false;
  /** The highest offset possibly acknowledged before a crash. The replica must recover it, or abstain from quorums. */
  acknowledged = 0;
  /** While the replica abstains from quorums: the log end that it must reach, as the leader of `term` reported it to this incarnation. */
  told: { readonly term: number; readonly end: number } | undefined;

  get end(): number {
    return endOf(this.#image);
  }

  /** The log is empty at a non-zero offset, and the preceding epoch is unknown. */
  get lacksEpoch(): boolean {
    return this.lastEpoch < 0 && this.end > 0;
  }

  get lastEpoch(): number {
    return epochOf(this.#image);
  }

  get last(): Stored | undefined {
    return this.#image.last;
  }

  /** The end of the current log's durable prefix. */
  get durable(): number {
    let [ours, disk] = [this.#image.last, this.#disk.last];
    while (ours !== disk) {
      const [here, there] = [ours?.end ?? 0, disk?.end ?? 0];
      if (here >= there) ours = ours?.previous;
      if (there >= here) disk = disk?.previous;
    }
    return Math.max(this.start, ours?.end ?? 0);
  }

  /** The lowest log end that a power cut could leave now. */
  get lowestEnd(): number {
    return this.#issued.reduce((lowest, image) => Math.min(lowest, endOf(image)), endOf(this.#disk));
  }

  /** Whether the batch is in the log or below its start. */
  holds(batch: Stored): boolean {
    if (batch.end <= this.start || batch.end <= this.#image.reset.to) return true;
    let { last } = this.#image;
    while (last !== undefined && last.start > batch.start) last = last.previous;
    return last === batch;
  }

  configuration(initialVoters: Configuration): Configuration {
    const { last, reset } = this.#image;
    const logged = last?.configured;
    const isOlder = reset.configuration !== undefined && (logged === undefined || logged.start < reset.to);
    return (isOlder ? reset.configuration : logged?.configuration) ?? initialVoters;
  }

  /** The configuration in effect, and those that a truncation may bring back. */
  configurations(initialVoters: Configuration): readonly Configuration[] {
    const found = [this.configuration(initialVoters)];
    for (let at = this.last?.configured; at !== undefined; at = at.previous?.configured) {
      found.push(at.configuration!);
      if (at.end <= this.highWatermark) return found;
    }
    return found;
  }

  get remembers(): boolean {
    return !this.isLost && !this.mustForget && this.forgot === undefined;
  }

  /** The stored batches that overlap [from, to). */
  slice(from: number, to: number): readonly Stored[] {
    const found: Stored[] = [];
    const first = Math.max(from, this.#image.reset.to);
    for (let batch = this.#image.last; batch !== undefined && batch.end > first; batch = batch.previous) {
      if (batch.start < to) found.push(batch);
    }
    return found.reverse();
  }

  append(last: Stored): void {
    this.#issue({ ...this.#image, last, isCut: false });
  }

  truncate(to: number): void {
    let { last } = this.#image;
    while (last !== undefined && last.end > to) last = last.previous;
    this.#issue({ ...this.#image, last, isCut: true });
    this.#cutAt(to);
  }

  /** Restarts the log at the peers' log start. @param last the last committed batch that ends at or before it */
  reset(reset: Reset, last: Stored | undefined): void {
    this.#issue({ last, reset, isCut: true });
    this.#cutAt(reset.to);
    this.start = reset.to;
  }

  deleteBefore(to: number): void {
    this.start = Math.max(this.start, to);
  }

  decide(state: State): void {
    this.term = state.term;
    this.vote = state.vote;
    this.#states.push(state);
  }

  /** Lowers each peer's entry in `metEnd` to the new log end, after the log was shortened. */
  #cutAt(end: number): void {
    for (const [peer, seen] of this.metEnd) this.metEnd.set(peer, Math.min(seen, end));
  }

  #issue(image: Image): void {
    this.#image = image;
    this.#issued.push(image);
  }

  durableTo(end: number): void {
    const at = this.#issued.findLastIndex((image) => this.#isReached(image, end));
    if (at < 0) return;
    this.#disk = this.#issued[at]!;
    this.#issued.splice(0, at + 1);
  }

  #isReached({ last, isCut }: Image, end: number): boolean {
    return !isCut && last !== undefined && last.end <= end && this.holds(last);
  }

  stateDurable({ term, vote }: State): void {
    const at = this.#states.findLastIndex((state) => state.term === term && state.vote === vote);
    if (at < 0) return;
    this.diskState = this.#states[at]!;
    this.#states.splice(0, at + 1);
  }

  /** @param kept the offset up to which the page cache still has the log, if the power does not fail before the next start */
  crash(kept: number): void {
    this.up = false;
    this.leads = false;
    this.#kept = this.#issued.findLastIndex((image) => this.#isReached(image, kept)) + 1;
  }

  /** Records that the page cache is lost. @param destroyedFrom durable bytes from this offset on are lost too */
  loseTail(destroyedFrom = Number.POSITIVE_INFINITY): void {
    this.#kept = 0;
    this.#destroyedFrom = Math.min(this.#destroyedFrom, destroyedFrom);
  }

  #imageUpTo(end: number, lastEpoch: number): Image | undefined {
    const last = this.slice(end - 1, end)[0];
    return last?.end === end && last.epoch === lastEpoch ? { ...this.#image, last, isCut: false } : undefined;
  }

  /**
   * Starts a new incarnation from the recovered state.
   * @param before the last committed batch that ends at or before the log start
   * @returns false if no durable or pending state matches
   */
  restart(found: Found, before: Stored | undefined): boolean {
    const { term, vote, start, end, lastEpoch } = found;
    const images = [this.#disk, ...this.#issued].slice(this.#kept);
    let image = images.find((each) => endOf(each) === end && epochOf(each) === lastEpoch);
    // A log may restart empty at its start offset, since the records that it lost were already deleted.
    if (start === end && start <= this.start && images.some((each) => endOf(each) <= start)) {
      image ??= { last: before, reset: { to: start, lastEpoch }, isCut: false };
    }
    if (end >= this.#destroyedFrom) image ??= this.#imageUpTo(end, lastEpoch);
    const state = [this.diskState, ...this.#states].find((each) => each.term === term && each.vote === vote);
    if (image === undefined || state === undefined) return false;
    this.up = true;
    this.incarnation++;
    this.#disk = image;
    this.#image = image;
    this.#issued = [];
    this.#kept = 0;
    this.diskState = state;
    this.#states = [];
    this.term = term;
    this.vote = vote;
    this.start = start;
    this.highWatermark = found.highWatermark;
    this.led = 0;
    this.met.clear();
    this.metEnd.clear();
    this.mustForget = false;
    this.acknowledged = 0;
    this.#destroyedFrom = Number.POSITIVE_INFINITY;
    this.byLogs = found.byLogs ?? false;
    this.goesOn = false;
    this.told = undefined;
    return true;
  }
}
