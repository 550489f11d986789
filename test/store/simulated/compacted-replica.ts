/** A replica of a compacted log on a simulated disk, which tests append to, compact, corrupt, kill and repair. */
import { expect } from 'vitest';
import type { Prng } from '../../../harness/prng.js';
import { readLostBatches } from '../../../src/cluster/repair/lost-batches.js';
import { PeerBatches, type RepairPeer } from '../../../src/cluster/repair/peer-batches.js';
import { systemEnvironment } from '../../../src/system/environment.js';
import { VarveError } from '../../../src/errors/errors.js';
import { ByteRation } from '../../../src/log/compaction/byte-ration.js';
import type { Log } from '../../../src/log/log.js';
import { baseOffsetAt, batchSizeAt, lastOffsetAt } from '../../../src/record/record-batch.js';
import { Store } from '../../../src/store/partition-store.js';
import { TwinDisk } from '../../../torture/twin/twin-disk.js';
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { PromptScheduler } from '../../../torture/twin/twin-schedulers.js';
import { wallClock } from '../../wall-clock.js';

const MIB = 2 ** 20;
const STORE = { create: true, journalFileBytes: MIB, journalMaxBytes: 16 * MIB, checkpointIntervalMs: 3_600_000 };

export interface CompactedClock {
  readonly now: number;
  readonly deleteRetentionMs: number;
}

export const firstWord = (value: Buffer): string => value.toString('latin1', 0, value.indexOf(' '));

export interface LostOffsets {
  readonly from: number;
  readonly to: number;
}

export class CompactedReplica {
  readonly id: number;
  readonly #clock: CompactedClock;
  #fileSystem = new TwinFileSystem();
  #disk!: TwinDisk;
  #boots = 0;
  #store!: Store;
  log!: Log;
  rotten: LostOffsets[] = [];

  constructor(id: number, clock: CompactedClock) {
    this.id = id;
    this.#clock = clock;
  }

  async open(): Promise<void> {
    this.#disk = new TwinDisk(this.#fileSystem, { scheduler: new PromptScheduler() });
    const environment = wallClock(() => this.#clock.now);
    const runtime = { disk: this.#disk, path: '/twin', bootId: `boot ${this.#boots}`, environment };
    this.#store = await Store.open(runtime, STORE);
    this.log = await this.#store.openLog('t', 0, {
      topicId: 'a'.repeat(32),
      replicated: true,
      segmentBytes: MIB,
      cleanup: 'compact',
      minCleanableDirtyRatio: 1,
      deleteRetentionMs: this.#clock.deleteRetentionMs,
    });
  }

  async restart(random: Prng): Promise<void> {
    const how = random.below(3);
    if (how === 0) await this.#store.close();
    if (how === 2) this.#boots++;
    const choose = (count: number): number => random.below(count);
    this.#fileSystem = this.#disk.crash(how === 2 ? { kind: 'power', choose, torn: true } : { kind: 'process' });
    if (how !== 0) void this.#store.close().catch(() => {});
    await this.open();
  }

  async kill(): Promise<void> {
    this.#fileSystem = this.#disk.crash({ kind: 'process' });
    void this.#store.close().catch(() => {});
    await this.open();
  }

  /** Flips one bit of the batch that holds the offset. */
  damage(offset: number): void {
    const { path, position } = this.#batches().find(({ from, to }) => from <= offset && offset < to)!;
    this.#fileSystem.flipBits(path, position + 30, 1);
  }

  checkpoint(): Promise<void> {
    return this.#store.checkpoint();
  }

  async append(history: readonly Buffer[]): Promise<void> {
    for (const batch of history) {
      if (baseOffsetAt(batch, 0) >= this.log.end) this.log.appendReplicated(Buffer.from(batch), 0, batch.length, 9);
    }
    await this.log.flush();
    this.log.advanceHighWatermark(this.log.end);
  }

  /** Flips a bit of a batch or removes a whole file, at offsets where the other replicas are intact. */
  rot(random: Prng, others: readonly CompactedReplica[]): boolean {
    const isKept = ({ from, to }: LostOffsets): boolean =>
      others.every(({ rotten }) => rotten.every((other) => other.to <= from || to <= other.from));
    const all = this.#batches();
    const batches = all.filter(isKept);
    if (batches.length === 0) return false;
    const { path, position, size, from, to } = random.pick(batches);
    const inFile = all.filter((batch) => batch.path === path);
    const whole = { from: inFile[0]!.from, to: inFile.at(-1)!.to };
    if (random.chance(0.2) && isKept(whole)) {
      for (const batch of inFile) this.#fileSystem.flipBits(path, batch.position + 17, 4);
      this.rotten.push(whole);
      return true;
    }
    this.#fileSystem.flipBits(path, position + random.below(size), 1 << random.below(8));
    this.rotten.push({ from, to });
    return true;
  }

  /** Lists the intact batches of each file, up to its first damaged one. */
  #batches(): (LostOffsets & { readonly path: string; readonly position: number; readonly size: number })[] {
    const found = [];
    for (const [path, bytes] of this.#fileSystem.files()) {
      if (!path.endsWith('.log')) continue;
      let from = Number.parseInt(path.split('/').at(-1)!, 10);
      for (let position = 0; position + 61 < bytes.length && bytes[position + 16] === 2; ) {
        const size = batchSizeAt(bytes, position);
        if (bytes.readBigInt64BE(position) !== BigInt(from) || size < 61 || position + size > bytes.length) break;
        const to = lastOffsetAt(bytes, position) + 1;
        // The last batch may not be durable yet.
        if (to < this.log.end) found.push({ path, position, size, from, to });
        position += size;
        from = to;
      }
    }
    return found;
  }

  /** Repairs the log from the other replicas. @returns the reason if that fails */
  async mend(others: readonly CompactedReplica[]): Promise<string | undefined> {
    const { log } = this;
    await log.verify({ active: true });
    const peers = others.map(
      (other): RepairPeer => ({
        id: other.id,
        ask: async (_log, wanted) => {
          const { views, ...compaction } = await readLostBatches(other.log, wanted);
          return { highWatermark: other.log.highWatermark, bytes: Buffer.concat(views), ...compaction };
        },
        reportBad: () => {},
      }),
    );
    const unlimited = new ByteRation(0, new AbortController().signal, systemEnvironment);
    try {
      await log.repair(new PeerBatches(log, peers, unlimited));
    } catch (error) {
      if (!(error instanceof VarveError) || error.code !== 'CORRUPT_LOG') throw error;
      return error.message;
    }
    expect(log.health).toBe('sound');
    expect((await log.verify({ active: true })).damaged).toEqual([]);
    this.rotten = [];
    return undefined;
  }

  /** Reads the whole log, and returns the last value of each key. */
  async fold(): Promise<Map<string, string>> {
    const values = new Map<string, string>();
    for (let offset = this.log.start; offset < this.log.highWatermark; ) {
      const { records, nextOffset } = await this.log.read(offset, { maxBytes: 4 * MIB });
      for (const { key, value } of records) {
        if (value === null) values.delete(String(key));
        else values.set(String(key), firstWord(value));
      }
      offset = nextOffset;
    }
    return values;
  }
}
