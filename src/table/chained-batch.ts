/** A chained batch that copies each operation's bytes. Level's own keeps the caller's buffers, which programs for LevelDB reuse at once. */
import { AbstractChainedBatch, type AbstractChainedBatchPutOptions } from 'abstract-level';

export interface EncodedOperation {
  readonly type: string;
  readonly key: Buffer;
  readonly value?: Buffer | undefined;
  readonly ttlMs?: number | undefined;
}

interface BatchTarget {
  readonly hooks: { readonly prewrite: object };
  keyEncoding(): { readonly name: string };
  valueEncoding(): { readonly name: string };
  _batch(operations: readonly EncodedOperation[], options: object): Promise<void>;
}

/** Anything but bytes is left for the write to refuse. */
const copyOf = <T>(bytes: T): T | Buffer => (Buffer.isBuffer(bytes) ? Buffer.from(bytes) : bytes);

/** Level's own encodings that return a new buffer for every string. */
const COPYING_ENCODINGS: ReadonlySet<string> = new Set(['utf8+buffer', 'json+buffer']);

export class ChainedBatch extends AbstractChainedBatch<BatchTarget, Buffer, Buffer> {
  #operations: EncodedOperation[] = [];
  /** Whether the table's own encodings turn strings into new buffers, with no hook in between. */
  readonly #copiesStrings: boolean;
  /** Set during a put whose encoded bytes are fresh buffers, which need no copy since the caller cannot change them. */
  #ownsBytes = false;

  constructor(table: BatchTarget) {
    // @ts-expect-error: level's declarations lack the option that selects `_add`
    super(table, { add: true });
    const encodings = [table.keyEncoding(), table.valueEncoding()];
    this.#copiesStrings =
      Reflect.get(table.hooks.prewrite, 'noop') === true && encodings.every(({ name }) => COPYING_ENCODINGS.has(name));
  }

  override put<K, V>(key: K, value: V, options?: AbstractChainedBatchPutOptions<BatchTarget, K, V>): this {
    this.#ownsBytes =
      this.#copiesStrings && options === undefined && typeof key === 'string' && typeof value === 'string';
    try {
      return super.put(key, value, options!);
    } finally {
      this.#ownsBytes = false;
    }
  }

  _add(operation: EncodedOperation): void {
    const { type, key, value, ttlMs } = operation;
    this.#operations.push(this.#ownsBytes ? operation : { type, key: copyOf(key), value: copyOf(value), ttlMs });
  }

  _clear(): void {
    this.#operations = [];
  }

  _write(options: object): Promise<void> {
    return this.db._batch(this.#operations, options);
  }
}
