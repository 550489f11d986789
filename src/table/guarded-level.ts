/**
 * `abstract-level`'s classes, with the rules of docs/reference/calls.md that level itself does not keep:
 *
 * - Its encodings of text and bytes turn any object into a string, which is mostly "[object Object]".
 * - While a database opens, it keeps a call's arguments, and encodes them later.
 * - A `close` that follows the constructor at once rejects the calls in between.
 */
import { AbstractLevel, AbstractSublevel } from 'abstract-level';
import { PendingCalls } from '../concurrency/closing.js';
import { copyOfData } from '../concurrency/data-copy.js';
import { VarveError } from '../errors/errors.js';
import { shown } from '../errors/shown.js';

// biome-ignore lint/suspicious/noExplicitAny: level's methods are generic in every argument, and these classes only pass them on
type Any = any;
type Level = AbstractLevel<Any, Any, Any>;

interface Encoding {
  readonly commonName: string;
  encode(data: unknown): unknown;
}

/** A key, perhaps a value, and the options that say how to encode them. */
interface Entry {
  key: unknown;
  value?: unknown;
  keyEncoding?: unknown;
  valueEncoding?: unknown;
  readonly sublevel?: Level | undefined;
}

const STRINGIFYING: ReadonlySet<string> = new Set(['utf8', 'buffer', 'view', 'hex', 'base64']);
/** What `String` makes of an object without a `toString` of its own, also within an array. */
const WITHOUT_CONTENTS = /(^|,)\[object [\w ]+\](,|$)/;

/** Each of level's encodings, and each guarded one, with its guarded form. */
const guardedEncodings = new WeakMap<Encoding, Encoding>();
/** For each table, its own calls and those of its sublevels that wait for the opening. */
const deferredCalls = new WeakMap<Level, PendingCalls>();

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null;

function guardedEncoding(encoding: Encoding): Encoding {
  let guarded = guardedEncodings.get(encoding);
  if (guarded !== undefined) return guarded;
  const encode = (data: unknown): unknown => {
    if (!isObject(data) || ArrayBuffer.isView(data) || ('toString' in data && !WITHOUT_CONTENTS.test(String(data))))
      return encoding.encode(data);
    const problem = `the encoding "${encoding.commonName}" would not store the contents of ${shown(data)}`;
    throw new VarveError('INVALID_ARGUMENT', `${problem}: give a string or bytes, or set the encoding to "json"`);
  };
  guarded = STRINGIFYING.has(encoding.commonName)
    ? (Object.create(encoding, { encode: { value: encode } }) as Encoding)
    : encoding;
  guardedEncodings.set(encoding, guarded).set(guarded, guarded);
  return guarded;
}

/** Encodes the entry's objects now, which works for any class. Hooks and listeners expect the caller's own values, and so get copies. */
function entryAtCall(db: Level, given: Entry): Entry {
  const isObserved =
    !(db.hooks.prewrite as Any).noop || !(db.hooks.postopen as Any).noop || db.listenerCount('write') > 0;
  const owner = given.sublevel ?? db;
  const entry = { ...given };
  if (isObserved)
    return Object.assign(entry, { key: copyOfData(given.key) }, 'value' in given && { value: copyOfData(given.value) });
  if (isObject(given.key)) {
    entry.key = Buffer.from(owner.keyEncoding(given.keyEncoding as Any).encode(given.key));
    entry.keyEncoding = 'buffer';
  }
  if (isObject(given.value)) {
    entry.value = Buffer.from(owner.valueEncoding(given.valueEncoding as Any).encode(given.value));
    entry.valueEncoding = 'buffer';
  }
  return entry;
}

/** A batch's operations as they are now, for a table that is still opening. Anything invalid is left for level to refuse. */
export function operationsAtCall<Operations>(db: Level, operations: Operations, options?: object): Operations {
  if (db.status !== 'opening' || !Array.isArray(operations)) return operations;
  return operations.map((operation) => entryAtCall(db, { ...options, ...operation })) as Operations;
}

function guardedClass(Base: new (...given: Any[]) => Level): unknown {
  return class extends Base {
    /** A `close` that waits for the deferred calls. The calls after it wait for it. */
    #closing: Promise<unknown> | undefined;

    override keyEncoding(encoding?: Any): Any {
      return guardedEncoding(super.keyEncoding(encoding));
    }

    override valueEncoding(encoding?: Any): Any {
      return guardedEncoding(super.valueEncoding(encoding));
    }

    override put(key: unknown, value: unknown, options?: Any): Promise<void> {
      if (this.status !== 'opening') return super.put(key, value, options);
      return this.#whileOpening({ ...options, key, value }, (entry, rest) => super.put(entry.key, entry.value, rest));
    }

    override del(key: unknown, options?: Any): Promise<void> {
      if (this.status !== 'opening') return super.del(key, options);
      return this.#whileOpening({ ...options, key }, (entry, rest) => super.del(entry.key, rest));
    }

    override batch(...given: Any[]): Any {
      if (this.status !== 'opening' || given.length === 0) return super.batch(...(given as [Any]));
      const [operations, options] = given;
      return (async () => super.batch(operationsAtCall(this, operations, options), { ...options }))();
    }

    override clear(options?: Any): Promise<void> {
      return super.clear(this.#atCall(options));
    }

    override get(key: unknown, options?: Any): Promise<Any> {
      return super.get(this.#atCall(key), this.#atCall(options));
    }

    override getMany(keys: Any[], options?: Any): Promise<Any[]> {
      return super.getMany(this.#atCall(keys), this.#atCall(options));
    }

    override has(key: unknown, options?: Any): Promise<boolean> {
      return super.has(this.#atCall(key), this.#atCall(options));
    }

    override hasMany(keys: Any[], options?: Any): Promise<boolean[]> {
      return super.hasMany(this.#atCall(keys), this.#atCall(options));
    }

    override iterator(options?: Any): Any {
      return super.iterator(this.#atCall(options));
    }

    override keys(options?: Any): Any {
      return super.keys(this.#atCall(options));
    }

    override values(options?: Any): Any {
      return super.values(this.#atCall(options));
    }

    override deferAsync<T>(call: () => Promise<T>, options?: Any): Promise<T> {
      return this.#closing?.then(call) ?? this.#deferred.track(super.deferAsync(call, options));
    }

    override open(options?: Any): Promise<void> {
      if (this.#closing === undefined || options?.passive) return super.open(options);
      return this.#closing.then(() => this.open(options));
    }

    override close(): Promise<void> {
      if (this.#closing !== undefined) return this.#closing.then(() => this.close());
      if (this.#deferred.size === 0) return super.close();
      // The deferred calls need the opening, which level would begin only later, and then behind this call.
      if (this.status === 'opening') super.open().catch(() => {});
      const closed = this.#deferred.settled().then(() => super.close());
      const end = (): void => (this.#closing = undefined);
      this.#closing = closed.then(end, end);
      return closed;
    }

    _sublevel(name: string, options: object): Level {
      return new GuardedSublevel(this, name, options);
    }

    get #deferred(): PendingCalls {
      const table: Level = this instanceof AbstractSublevel ? this.db : this;
      if (!deferredCalls.has(table)) deferredCalls.set(table, new PendingCalls());
      return deferredCalls.get(table)!;
    }

    #atCall<T>(argument: T): T {
      return this.status === 'opening' ? copyOfData(argument) : argument;
    }

    async #whileOpening(given: Entry, write: (entry: Entry, options: Any) => Promise<void>): Promise<void> {
      const { key, value, ...options } = entryAtCall(this, given);
      return write({ key, value }, options);
    }
  };
}

const GuardedSublevel = guardedClass(AbstractSublevel) as typeof AbstractSublevel;
export const GuardedLevel = guardedClass(AbstractLevel) as typeof AbstractLevel;
