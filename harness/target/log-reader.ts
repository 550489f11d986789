/** Reads a target's log through one node: at the tail during the load, and from the start to see what is left. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Connection, NodeClients } from './node-clients.js';
import { CALL_MS } from './target-cluster.js';

const READ_AGAIN_MS = 100;

export interface Read {
  readonly consumer: string;
  readonly begin: number;
  readonly from: number;
  readonly next: number;
  readonly records: readonly (readonly [offset: number, value: string])[];
  readonly final?: boolean;
}

export class LogReader {
  /** The position of the consumer at the tail. */
  next = 0;
  readonly #node: NodeClients;
  #mark = 0;
  /**
   * Counts the rewinds, each of which gives the consumer a new name. The history's checker would report a consumer that reads backwards.
   */
  #rewinds = 0;
  /** Set from a rewind until the consumer has reached the end of the log again. */
  #onEnd: (() => void) | undefined;

  constructor(node: NodeClients) {
    this.#node = node;
  }

  async follow({ client, isWanted }: Connection, onRead: (read: Read) => void): Promise<void> {
    while (isWanted()) {
      const rewinds = this.#rewinds;
      const read = await this.#read(client, `tail${rewinds || ''}`, this.next);
      if (read.records.length > 0) onRead(read);
      if (rewinds !== this.#rewinds) continue;
      this.next = read.next;
      if (this.#onEnd !== undefined && read.next > read.from) continue;
      this.#onEnd?.();
      this.#onEnd = undefined;
      await delay(READ_AGAIN_MS);
    }
  }

  mark(): void {
    this.#mark = this.next;
  }

  /**
   * Moves the consumer back to where it was at the call of `mark`. Resolves once it has reached the end of the log again, which it never
   * does on a dead node.
   */
  rewind(): Promise<void> {
    this.#rewinds++;
    this.next = this.#mark;
    return new Promise((resolve) => {
      this.#onEnd = resolve;
    });
  }

  /**
   * Reads from the start until `isEnough`. An empty read does not end it, since the node may lag.
   * @param recordsMax the read is aborted as endless after this many records
   * @param onRead called for each read at the end; they are `final` unless the node stalled
   */
  async readAll(
    isEnough: (found: ReadonlySet<string>, read: Read) => boolean,
    recordsMax: number,
    onRead?: (read: Read) => void,
  ): Promise<Set<string>> {
    const reads: Read[] = [];
    const found = new Set<string>();
    let records = 0;
    let isOver = false;
    const work = async ({ client, isWanted }: Connection): Promise<void> => {
      while (isWanted()) {
        const read = await this.#read(client, 'final', reads.at(-1)?.next ?? 0);
        if (read.next > read.from) {
          reads.push(read);
          for (const [, value] of read.records) found.add(value);
          records += read.records.length;
        }
        isOver ||= records > recordsMax || isEnough(found, read);
        if (!isOver && read.next === read.from) await delay(READ_AGAIN_MS);
      }
    };
    void this.#node.keep('read', () => !isOver, work);
    try {
      while (!isOver) {
        const { length } = reads;
        await this.#node.until(
          'read',
          'the last acknowledged records from read()',
          () => isOver || reads.length > length,
        );
      }
    } finally {
      for (const read of reads) onRead?.({ ...read, final: isOver });
      isOver = true;
    }
    return found;
  }

  async #read(client: number, name: string, from: number): Promise<Read> {
    const begin = performance.now();
    const records = await this.#node.cluster.module.call(CALL_MS, 'read', client, from);
    this.#node.errors.read = undefined;
    const next = records.reduce((end, [offset]) => Math.max(end, offset + 1), from);
    return { consumer: `${name}-${this.#node.id}`, begin, from, next, records };
  }
}
