/**
 * Finds the jobs of a job queue by their ids. An id belongs to the last job that was published with it, until that job leaves the queue.
 * `apply` never reads a message, so a digest tells a repeated job from another one with the same id.
 *
 * Invariant: each entry has the `seq` and `due` of a message in the queue.
 */
import { invariant } from '../../main.js';
import { textBytes } from '../contract/heap-bytes.js';
import type { MessageRef } from './message-ref.js';

/** The memory of an entry and its places in both maps, without the id's text. */
const ENTRY_BYTES = 220;
/** A Map holds 2^24 entries, and may keep as many deleted ones as live ones. */
const MAX_IDS = 2 ** 23;

export interface JobId {
  readonly id: string;
  readonly digest: number;
  seq: number;
  /** As in `MessageRef`. */
  due: number;
  isRunning: boolean;
}

export type StoredJobId = readonly [id: string, digest: number, seq: number, due: number];

export class JobIds {
  memoryBytes = 0;
  readonly #byId = new Map<string, JobId>();
  readonly #bySeq = new Map<number, JobId>();

  get isFull(): boolean {
    return this.#byId.size >= MAX_IDS;
  }

  /** The entry of an id whose job is ready or delayed. */
  waiting(id: string): JobId | undefined {
    const entry = this.#byId.get(id);
    return entry?.isRunning ? undefined : entry;
  }

  /** The entry of a message, if it has one. */
  of({ seq }: MessageRef): JobId | undefined {
    return this.#bySeq.size === 0 ? undefined : this.#bySeq.get(seq);
  }

  /** Gives an id to a job. An earlier job with that id stays in the queue without one. */
  add([given, digest, seq, due]: StoredJobId): void {
    invariant(!this.#bySeq.has(seq), 'a job has one id');
    // The text is copied, since a decoded string may be a slice that keeps a whole batch of commands alive.
    const id = Buffer.from(given).toString();
    this.delete(this.#byId.get(id));
    this.#set({ id, digest, seq, due, isRunning: false });
  }

  delete(entry: JobId | undefined): void {
    if (entry === undefined) return;
    invariant(this.#byId.delete(entry.id) && this.#bySeq.delete(entry.seq), 'an id is freed once');
    this.memoryBytes -= ENTRY_BYTES + textBytes(entry.id);
  }

  /** Gives a message another `seq`. */
  renumber(message: MessageRef, seq: number): void {
    const entry = this.of(message);
    message.seq = seq;
    if (entry === undefined) return;
    this.#bySeq.delete(entry.seq);
    entry.seq = seq;
    this.#bySeq.set(seq, entry);
  }

  deleteWaiting(): void {
    const running = [...this.#byId.values()].filter(({ isRunning }) => isRunning);
    this.#byId.clear();
    this.#bySeq.clear();
    this.memoryBytes = 0;
    for (const entry of running) this.#set(entry);
  }

  /** The restored deliveries tell which jobs are running. */
  *snapshot(): Iterable<StoredJobId> {
    for (const { id, digest, seq, due } of this.#byId.values()) yield [id, digest, seq, due];
  }

  #set(entry: JobId): void {
    this.#byId.set(entry.id, entry);
    this.#bySeq.set(entry.seq, entry);
    this.memoryBytes += ENTRY_BYTES + textBytes(entry.id);
  }
}
