/** A chained batch that copies each operation's bytes. Level's own keeps the caller's buffers, which programs for LevelDB reuse at once. */
import { AbstractChainedBatch } from 'abstract-level';

export interface EncodedOperation {
  readonly type: string;
  readonly key: Buffer;
  readonly value?: Buffer | undefined;
  readonly ttlMs?: number | undefined;
}

interface BatchTarget {
  _batch(operations: readonly EncodedOperation[], options: object): Promise<void>;
}

/** Anything but bytes is left for the write to refuse. */
const copyOf = <T>(bytes: T): T | Buffer => (Buffer.isBuffer(bytes) ? Buffer.from(bytes) : bytes);

export class ChainedBatch extends AbstractChainedBatch<BatchTarget, Buffer, Buffer> {
  #operations: EncodedOperation[] = [];

  constructor(table: BatchTarget) {
    // @ts-expect-error: level's declarations lack the option that selects `_add`
    super(table, { add: true });
  }

  _add({ type, key, value, ttlMs }: EncodedOperation): void {
    this.#operations.push({ type, key: copyOf(key), value: copyOf(value), ttlMs });
  }

  _clear(): void {
    this.#operations = [];
  }

  _write(options: object): Promise<void> {
    return this.db._batch(this.#operations, options);
  }
}
