/**
 * Where one partition's records are, on running and stopped nodes, and which of them were acknowledged. A record is identified by its
 * raw offset and leader epoch, so no log is read, and the nodes cannot notice that they are observed.
 */
import type { Log } from '../../src/log/log.js';

export interface RecordId {
  readonly offset: number;
  readonly epoch: number;
}

/** Offsets that a fault has made unreadable in one copy. */
export interface Damage {
  readonly from: number;
  readonly to: number;
  readonly at: number;
  isRepaired(): boolean;
}

/** A node's data directory, across its processes. */
export interface Volume {
  readonly nodeId: number;
  isMounted(): boolean;
  /** When the last process that used it ended. */
  usedUntil: number;
}

export interface Copy {
  readonly volume: Volume;
  /** The log as it was last opened. Its offsets stay as they are when its process ends. */
  log: Log;
  damage: Damage[];
}

/** Consecutive records of one epoch, whose acknowledgements promised this number of copies, on this number of disks. */
export interface AcknowledgedRun {
  readonly epoch: number;
  readonly from: number;
  to: number;
  readonly copies: number;
  readonly disks: number;
}

/** The end of what counts towards an acknowledgement under the log's flush setting. */
export function storedEnd(log: Log): number {
  return log.options.flush === 'sync' ? log.durable : log.written;
}

function holds(log: Log, { offset, epoch }: RecordId): boolean {
  return log.start <= offset && offset < storedEnd(log) && log.epochAt(offset) === epoch;
}

export class PartitionCopies {
  readonly copies: Copy[] = [];
  acknowledged: AcknowledgedRun[] = [];
  /** By epoch and node id: how far a log reached before it was reopened or cut. */
  readonly #formerEnds = new Map<number, Map<number, number>>();
  /** The unflushed tails that crashes have taken, each with its last epoch. */
  readonly #forgotten: { readonly from: number; readonly to: number; readonly epoch: number }[] = [];

  /** Retention or a request has deleted the records below this offset. */
  get start(): number {
    return Math.max(...this.copies.map(({ log }) => log.start));
  }

  opened(volume: Volume, log: Log): Copy {
    const copy = this.copies.find((each) => each.volume === volume);
    if (copy === undefined) {
      this.copies.push({ volume, log, damage: [] });
      return this.copies.at(-1)!;
    }
    this.remember(copy);
    if (log.end < copy.log.written)
      this.#forgotten.push({ from: log.end, to: copy.log.written, epoch: copy.log.lastEpoch });
    copy.log = log;
    return copy;
  }

  /** Call this before a copy may lose records: its reply that it has them may still be on the way to the leader. */
  remember({ volume: { nodeId }, log }: Copy): void {
    for (let last = log.endForEpoch(log.lastEpoch); last.epoch >= 0; last = log.endForEpoch(last.epoch - 1)) {
      const ends = this.#formerEnds.get(last.epoch) ?? new Map<number, number>();
      ends.set(nodeId, Math.max(ends.get(nodeId) ?? 0, Math.min(last.end, storedEnd(log))));
      this.#formerEnds.set(last.epoch, ends);
    }
  }

  /** An epoch begins a second time only after all disks were replaced or put back in time. Its offsets then name other records. */
  beginEpoch(epoch: number): void {
    this.acknowledged = this.acknowledged.filter((run) => run.epoch !== epoch);
    this.#formerEnds.delete(epoch);
  }

  acknowledge(run: AcknowledgedRun): void {
    const last = this.acknowledged.at(-1);
    const isSamePromise = last?.copies === run.copies && last.disks === run.disks;
    if (isSamePromise && last.epoch === run.epoch && last.to === run.from) last.to = run.to;
    else this.acknowledged.push(run);
  }

  /** Whether a replica has lost the record in a crash, before it was flushed. */
  wasForgotten({ offset, epoch }: RecordId): boolean {
    return this.#forgotten.some((tail) => tail.from <= offset && offset < tail.to && epoch <= tail.epoch);
  }

  /** The nodes that have stored the record at some time. */
  everStoredOn(record: RecordId): number[] {
    const nodes = new Set<number>();
    for (const { volume, log } of this.copies) if (holds(log, record)) nodes.add(volume.nodeId);
    for (const [nodeId, end] of this.#formerEnds.get(record.epoch) ?? []) if (record.offset < end) nodes.add(nodeId);
    return [...nodes];
  }

  /** @param faultsUntil disks that were lost or corrupted after this time still count */
  intactCopies(record: RecordId, faultsUntil = Number.POSITIVE_INFINITY): Copy[] {
    const destroys = ({ from, to, at, isRepaired }: Damage): boolean =>
      from <= record.offset && record.offset < to && at <= faultsUntil && !isRepaired();
    return this.copies.filter(
      ({ volume, log, damage }) =>
        (volume.isMounted() || volume.usedUntil > faultsUntil) && holds(log, record) && !damage.some(destroys),
    );
  }
}
