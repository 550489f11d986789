/**
 * Seeded random programs for any `abstract-level` database. A program's calls depend on its seed alone, and never on their results, so
 * two databases that agree produce the same transcript.
 *
 * LevelDB runs concurrent calls in any order, and a table in the order in which they were made. So the reference awaits every call,
 * while the table gets most of them without a pause, and must still answer the same.
 *
 * The empty key is written first and never deleted, which avoids two bugs of classic-level 3.0.0: a `clear` that matches only that key
 * leaves it, and a seek outside the range of an empty database aborts the process.
 */
import { createHash } from 'node:crypto';
import { Prng } from '../../harness/prng.js';

/** Few distinct bytes, so that keys collide and are prefixes of each other. `!` and `"` enclose the keys of sublevels. */
const KEY_BYTES = [0x00, 0x21, 0x22, 0x61, 0x62, 0x7f, 0x80, 0xff];
/** The last two sort differently in UTF-8 and in UTF-16. */
const KEY_TEXTS = ['', 'a', 'b', '!', '!a!', '\0', 'é', '\uffff', '😀'];
const ENCODINGS = ['utf8', 'utf8', 'buffer', 'view', 'hex', 'base64', 'json'];
/** More than two pages of a scan. */
const NUMBERED_KEYS = 10_000;
const MAX_OPEN = 6;
const MIB = 2 ** 20;
const RAW = { keyEncoding: 'buffer', valueEncoding: 'buffer' };

/** How often each method of `Program` is chosen. */
const WEIGHTS = {
  ...{ put: 50, del: 16, batch: 24, chainedBatch: 8, clear: 6, manyKeys: 2, largeValues: 2, invalidBatch: 2 },
  ...{ get: 30, getMany: 12, openIterator: 20, advance: 60, closeIterator: 4, openSnapshot: 6, closeSnapshot: 3 },
  reopen: 1,
};
const STEPS = Object.entries(WEIGHTS).flatMap(([name, weight]) => Array(weight).fill(name));

/** @returns one line for each call, with its result */
export async function runProgram(db, seed: number, { steps, awaitsEachCall }): Promise<string[]> {
  const program = new Program(db, seed);
  await program.open();
  await db.put('', '');
  for (let i = 0; i < steps; i++) {
    const reopening = program[program.random.pick(STEPS)]();
    if (reopening !== undefined) await reopening;
    const pause = program.random.below(12);
    if (awaitsEachCall || pause === 0) await program.settle();
    else if (pause === 1) await new Promise(setImmediate);
  }
  await program.reopen();
  await program.settle();
  await db.close();
  return program.transcript;
}

/** Each step makes at most one call that reads or writes. */
class Program {
  readonly transcript: string[] = [];
  readonly random: Prng;
  readonly #db;
  readonly #levels;
  #pending = [];
  #cursors = [];
  #snapshots = [];
  /** The closing of each snapshot's iterators. */
  readonly #uses = new Map();

  constructor(db, seed: number) {
    this.random = new Prng(seed);
    this.#db = db;
    const outer = db.sublevel('a');
    this.#levels = [db, db, db, outer, outer.sublevel('b'), db.sublevel('ab')];
  }

  async open() {
    for (const level of this.#levels) await level.open();
  }

  async settle() {
    await Promise.all(this.#pending.splice(0));
  }

  /** Leaves iterators and snapshots for the database to close. */
  async reopen() {
    await this.settle();
    await this.#db.close();
    this.#cursors = [];
    this.#snapshots = [];
    await this.open();
    this.#record('everything after reopening', this.#db.iterator(RAW).all());
  }

  put() {
    const options = this.#encodings();
    this.#call('put', this.#key(options), this.#value(options), options);
  }

  del() {
    const options = this.#encodings();
    const key = this.#key(options);
    if (key.length !== 0) this.#call('del', key, options);
  }

  batch() {
    const operations = this.#some(12, () => ({ ...this.#operation(), sublevel: this.random.pick(this.#levels) }));
    this.#record(`batch ${show(operations)}`, this.#db.batch(operations));
  }

  chainedBatch() {
    const level = this.random.pick(this.#levels);
    const batch = level.batch();
    for (const { type, key, value, ...options } of this.#some(12, () => this.#operation())) {
      if (this.random.chance(0.05)) batch.clear();
      if (type === 'put') batch.put(key, value, options);
      else batch.del(key, options);
      // A sublevel's batch keeps the buffers until it is written.
      if (level === this.#db) scribble([key, value]);
    }
    this.#record(`chained batch of ${batch.length}`, this.random.chance(0.9) ? batch.write() : batch.close());
  }

  invalidBatch() {
    this.#call('batch', [this.#operation(), { type: 'put', key: 'a', value: null }]);
  }

  manyKeys() {
    const value = `written by call ${this.transcript.length}`;
    const operation = (i) => ({ type: this.random.chance(0.9) ? 'put' : 'del', key: `a${i}`, value });
    this.#call('batch', this.#some(this.random.chance(0.05) ? 100_000 : NUMBERED_KEYS, operation));
  }

  /** Sizes lie around powers of two, where a table's requests and log entries end. */
  largeValues() {
    const size = () => this.random.pick([MIB / 4, MIB, MIB, 4 * MIB, 6 * MIB]) + this.random.below(200) - 100;
    const large = () => ({ type: 'put', key: this.#key(RAW), value: this.#bytes(size()) });
    this.#call(
      'batch',
      [large(), ...this.#some(4, () => (this.random.chance(0.3) ? large() : this.#operation()))],
      RAW,
    );
  }

  clear() {
    const range = this.#range(0.8);
    if (range.gte?.length === 0) delete range.gte;
    this.#call('clear', { gt: encoded(Buffer.alloc(0), range.keyEncoding), ...range });
  }

  get() {
    const options = this.#readOptions();
    this.#call(this.random.pick(['get', 'get', 'has']), this.#key(options), options);
  }

  getMany() {
    const options = this.#readOptions();
    const isLong = this.random.chance(0.1);
    if (isLong) options.keyEncoding = 'utf8';
    const keys = isLong ? this.#some(NUMBERED_KEYS, (i) => `a${i}`) : this.#some(10, () => this.#key(options));
    this.#call(this.random.pick(['getMany', 'getMany', 'hasMany']), keys, options);
  }

  openSnapshot() {
    if (this.#snapshots.length < MAX_OPEN) this.#snapshots.push(this.random.pick(this.#levels).snapshot());
  }

  /** A snapshot closes only after its iterators. Other reads of it may still be in flight. */
  closeSnapshot() {
    const snapshot = this.#snapshots.shift();
    if (snapshot === undefined) return;
    const users = this.#cursors.filter(({ options }) => options.snapshot === snapshot);
    for (const cursor of users) this.#close(cursor);
    this.#record(
      'close a snapshot',
      Promise.all(this.#uses.get(snapshot) ?? []).then(() => snapshot.close()),
    );
  }

  openIterator() {
    if (this.#cursors.length === MAX_OPEN) this.closeIterator();
    const level = this.random.pick(this.#levels);
    const method = this.random.pick(['iterator', 'iterator', 'keys', 'values']);
    const options = this.#range(0.4);
    const name = `${level.prefix ?? ''}${method} ${show(options)}, opened before call ${this.transcript.length}`;
    this.#cursors.push({ name, options, iterator: level[method](options), idle: Promise.resolve() });
  }

  closeIterator() {
    if (this.#cursors.length > 0) this.#close(this.random.pick(this.#cursors));
  }

  advance() {
    const cursor = this.random.pick(this.#cursors);
    if (cursor === undefined) return;
    // classic-level counts what it has read ahead towards the limit, even if a seek discards it.
    if (cursor.options.limit === undefined && this.random.chance(0.3)) {
      const target = this.#key(cursor.options);
      this.#use(cursor, `seek ${show(target)}`, (iterator) => iterator.seek(target));
    }
    const count = this.random.pick([1, 1, 1, 2, 5, 40, 5000, 'all', 'in a loop']);
    this.#use(cursor, `read ${count}`, (iterator) => read(iterator, count));
    if (typeof count === 'string') this.#close(cursor);
  }

  #close(cursor) {
    this.#cursors = this.#cursors.filter((each) => each !== cursor);
    this.#use(cursor, 'close', (iterator) => iterator.close());
    const { snapshot } = cursor.options;
    this.#uses.set(snapshot, [...(this.#uses.get(snapshot) ?? []), cursor.idle]);
  }

  /** An iterator takes one call at a time. */
  #use(cursor, what: string, action) {
    cursor.idle = this.#record(
      `${cursor.name}: ${what}`,
      cursor.idle.then(() => action(cursor.iterator)),
    );
  }

  /** Overwrites the buffers afterwards, as a caller does who reuses them. classic-level allows that except for `get`. */
  #call(method: string, ...args) {
    const level = this.random.pick(this.#levels);
    this.#record(`${level.prefix ?? ''}${method} ${show(args)}`, level[method](...args));
    if (method !== 'get') scribble(args);
  }

  #record(call: string, result: Promise<unknown>) {
    const line = this.transcript.push(`${this.transcript.length}: ${call}`) - 1;
    const recorded = result.then(
      (value) => {
        this.transcript[line] += ` -> ${show(value)}`;
        scribble(value);
      },
      (error) => {
        this.transcript[line] += ` -> ${error.code?.startsWith('LEVEL_') ? error.code : error.stack}`;
      },
    );
    this.#pending.push(recorded);
    return recorded;
  }

  #operation() {
    const options = this.#encodings();
    const key = this.#key(options);
    if (this.random.chance(0.25) && key.length !== 0) return { type: 'del', key, ...options };
    return { type: 'put', key, value: this.#value(options), ...options };
  }

  /** No range is read as JSON: how many entries a decoding error takes with it depends on the size of a page. */
  #range(boundChance: number) {
    const options = this.#readOptions(ENCODINGS.filter((name) => name !== 'json'));
    for (const bound of ['gt', 'gte', 'lt', 'lte'])
      if (this.random.chance(boundChance / 2)) options[bound] = this.#key(options);
    if (this.random.chance(0.4)) options.reverse = true;
    if (this.random.chance(0.3)) options.limit = this.random.pick([-1, 0, 1, 3, 33, 4097]);
    return options;
  }

  #readOptions(encodings = ENCODINGS) {
    const snapshot = this.random.chance(0.3) ? this.random.pick(this.#snapshots) : undefined;
    return { ...this.#encodings(encodings), ...(snapshot && { snapshot }) };
  }

  #encodings(names = ENCODINGS) {
    return { keyEncoding: this.random.pick(names), valueEncoding: this.random.pick(names) };
  }

  #key({ keyEncoding }) {
    const { random } = this;
    if (random.chance(0.2)) return encoded(Buffer.from(`a${random.below(NUMBERED_KEYS)}`), keyEncoding);
    if (keyEncoding === 'utf8') return random.pick(KEY_TEXTS) + random.pick(KEY_TEXTS);
    return encoded(Buffer.from(this.#some(3, () => random.pick(KEY_BYTES))), keyEncoding);
  }

  #value({ valueEncoding }) {
    return encoded(this.#bytes(this.random.below(this.random.pick([1, 10, 10, 300, 70_000]))), valueEncoding);
  }

  /** The pattern's length is a prime, so that pieces of a value cannot be swapped unnoticed. */
  #bytes(length: number) {
    return Buffer.alloc(length, Buffer.from(Array.from({ length: 13 }, () => this.random.below(256))));
  }

  #some(limit: number, make) {
    return Array.from({ length: this.random.below(limit) }, (_, i) => make(i));
  }
}

/** `nextv` may return fewer entries than it was asked for. */
async function read(iterator, count) {
  if (count === 1) return iterator.next();
  if (count === 'all') return iterator.all();
  const entries = [];
  if (count === 'in a loop') {
    for await (const entry of iterator) entries.push(entry);
    return entries;
  }
  while (entries.length < count) {
    const page = await iterator.nextv(count - entries.length);
    if (page.length === 0) break;
    entries.push(...page);
  }
  return entries;
}

function encoded(bytes: Buffer, encoding: string) {
  if (encoding === 'buffer') return bytes;
  if (encoding === 'view') return new Uint8Array(Buffer.concat([Buffer.of(1), bytes])).subarray(1);
  if (encoding === 'json') return { hex: bytes.toString('hex') };
  return bytes.toString(encoding === 'utf8' ? 'latin1' : encoding);
}

function scribble(value) {
  if (value instanceof Uint8Array) value.fill(0x3f);
  else if (Array.isArray(value) || value?.constructor === Object) Object.values(value).forEach(scribble);
}

/** Shows short values whole, and long ones by their start and a hash. */
function show(value): string {
  const hashed = (data) => `${data.length}#${createHash('sha1').update(data).digest('hex').slice(0, 12)}`;
  const cut = (text) => (text.length > 300 ? `${text.slice(0, 200)}… ${hashed(text)}` : text);
  if (value instanceof Uint8Array) return `<${value.length > 40 ? hashed(value) : Buffer.from(value).toString('hex')}>`;
  if (typeof value === 'string') return value.length > 80 ? hashed(value) : JSON.stringify(value);
  if (Array.isArray(value)) return cut(`${value.length}[${value.map(show)}]`);
  if (value?.constructor === Object) return `{${Object.entries(value).map(([name, each]) => `${name}:${show(each)}`)}}`;
  // Sublevels and snapshots.
  return value instanceof Object ? (value.prefix ?? '*') : String(value);
}
