/**
 * Generated programs for what LevelDB cannot judge: revisions, conditions, expiry and watches, on three simulated nodes whose leader is
 * killed and runs low on memory. The segments are small, so reclaiming runs all the time, and in one round it races with several writers.
 *
 * The calls of one handle take effect in order, so a map predicts each answer when the call is made. TABLE_SEEDS=1..200 chooses the seeds.
 */
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { crc32c } from '../../src/disk/addon.js';
import { Table } from '../../src/table/main.js';
import { NO_QUEUES, SimulatedCluster } from '../cluster/simulated-cluster.js';
import { MIB } from './tables.js';

const [first, last = first] = (process.env['TABLE_SEEDS'] ?? '1..2').split('..').map(Number);
const KEYS = 200;
const CALLS_PER_ROUND = 400;
const RACE = { writers: 5, batches: 16, keysPerBatch: 8, valueBytes: 6000 };
/** `lag` writes are fewer bytes than the two segments that the history keeps. */
const CHURN = { writes: 360, keys: 3, valueBytes: 12_000, lag: 120, watchEvery: 60 };
/** A short expiry outlasts the calls of its round, which then waits for it. A long one outlasts the program. */
const TTL_MS = { short: 15_000, long: 3_600_000 };
/** Above this size, a value is stored in pieces. */
const LARGE_BYTES = 4 * MIB + 1000;
/** Every program has each of these rounds, in an order of its own. */
const ROUNDS = ['race', 'kill', 'kill', 'expiry', 'alarm', 'snapshot'];

interface Row {
  readonly value: Buffer;
  readonly revision: number;
  readonly ttlMs: number | undefined;
}

const keyOf = (number: number) => `k${String(number).padStart(3, '0')}`;
const digestOf = (value?: Buffer) => value && `${value.length}#${crc32c(value, 0, value.length)}`;
const entryOf = (value: Buffer, revision: number, expires: boolean) => `${digestOf(value)} at ${revision} ${expires}`;
const entriesOf = (entries: [string, Buffer][]) => entries.map(([key, value]) => `${key} ${digestOf(value)}`);

class Program {
  /** How many rounds' watches saw all changes. The others fell behind the table's history, which they may. */
  completeWatches = 0;
  readonly #cluster: SimulatedCluster;
  readonly #table: Table<string, Buffer>;
  readonly #random: Prng;
  readonly #rows = new Map<string, Row>();
  #revision = 0;
  /** This round's changes, and the comparisons of its answers. */
  #changes: { revision: number | 'any'; key: string; value?: Buffer }[] = [];
  #answers: Promise<{ call: string; seen: unknown; expected: unknown }>[] = [];
  #round = '';

  constructor(cluster: SimulatedCluster, seed: number) {
    this.#cluster = cluster;
    this.#random = new Prng(seed);
    this.#table = new Table(...cluster.client({ name: 'kv', replicas: 3, segmentBytes: MIB, valueEncoding: 'buffer' }));
  }

  async run(hasLargeValue: boolean) {
    this.#revision = await this.#table.revision();
    // A batch of this size is staged. Its condition holds only the first time.
    for (let i = 0; i < 2 && hasLargeValue; i++) {
      const key = 'a large one';
      this.#writeIf([{ key, revision: 0 }], [{ type: 'put', key, value: this.#value(LARGE_BYTES) }]);
    }
    const order = ROUNDS.map((round) => [this.#random.next(), round] as const).sort(([a], [b]) => a - b);
    for (const [, round] of order) await this.#runRound(round);
    await this.#churn();
    await this.#table.close();
  }

  /** Overwrites a few keys of an emptied table, so that only the history needs the old values. Watches begin in the past. */
  async #churn() {
    this.#round = 'churn';
    this.#clear({});
    this.#changes = [];
    for (let i = 1; i <= CHURN.writes; i++) {
      this.#write([{ type: 'put', key: keyOf(i % CHURN.keys), value: this.#value(CHURN.valueBytes) }]);
      await this.#compareAnswers();
      if (i < CHURN.lag || i % CHURN.watchEvery !== 0) continue;
      this.#changes = this.#changes.slice(-CHURN.lag);
      // The log is trimmed meanwhile.
      await this.#cluster.sleep(2000);
      expect(await this.#watch('k', this.#revision - CHURN.lag).compare(), 'a late watch is complete').toBe(true);
    }
  }

  async #runRound(round: string) {
    const cluster = this.#cluster;
    this.#round = round;
    await this.#compareAnswers();
    this.#changes = [];
    const watch = this.#watch(this.#random.pick(['k', 'k1', 'k07']));
    const leader = cluster.sim(await cluster.admin().waitForLeader('kv', 0));
    const endAlarm = round === 'alarm' && (await this.#raiseAlarm(leader.node.memory));
    const pinned = round === 'snapshot' && { snapshot: this.#table.snapshot(), expected: this.#range({}) };
    const killAt = round === 'kill' ? this.#random.below(CALLS_PER_ROUND) : -1;
    if (round === 'race') await this.#race();
    for (let i = 0; i < CALLS_PER_ROUND && round !== 'race'; i++) {
      if (i === killAt) leader.kill();
      this.#call();
      if (this.#random.chance(0.2)) await cluster.sleep(this.#random.below(3));
    }
    if (pinned) {
      const { snapshot, expected } = pinned;
      const read = this.#table.iterator({ snapshot }).all();
      this.#expect(
        'the snapshot',
        read.then(entriesOf).finally(() => snapshot.close()),
        expected,
      );
    }
    await this.#compareAnswers();
    if (endAlarm) await endAlarm();
    if (round === 'kill') {
      leader.start();
      await cluster.until(() => leader.node?.replicas.some(({ log }) => log.topic === 'kv'));
    }
    if (round === 'expiry') await this.#awaitExpiry();
    for (const key of this.#rows.keys()) this.#getEntry(key);
    this.#expect('all keys', this.#table.keys().all(), [...this.#rows.keys()].sort());
    await this.#compareAnswers();
    if (await watch.compare()) this.completeWatches++;
  }

  /**
   * One handle has a single request in flight, which seldom falls between the reading of a value and its copy. So several handles write,
   * each to keys of its own, and check a key before they replace it. The answers tell the order of their revisions.
   */
  async #race() {
    const write = async (_, writer: number) => {
      const table = new Table(...this.#cluster.client({ name: 'kv', valueEncoding: 'buffer' }));
      const ownKey = () => keyOf(writer + RACE.writers * this.#random.below(KEYS / RACE.writers));
      for (let i = 0; i < RACE.batches; i++) {
        const keys = [...new Set(Array.from({ length: RACE.keysPerBatch }, ownKey))];
        const expected = keys.map((key) => digestOf(this.#rows.get(key)?.value));
        this.#expect(
          `getMany ${keys}`,
          table.getMany(keys).then((values) => values.map(digestOf)),
          expected,
        );
        const puts = keys.map((key) => ({ type: 'put', key, value: this.#value(RACE.valueBytes) }));
        const revision = await table.batchIf([], puts);
        for (const { key, value } of puts) {
          this.#rows.set(key, { value, revision, ttlMs: undefined });
          this.#changes.push({ revision, key, value });
        }
        await this.#cluster.sleep(this.#random.below(4));
      }
      await Promise.all(this.#answers);
      await table.close();
    };
    await Promise.all(Array.from({ length: RACE.writers }, write));
    this.#changes.sort((a, b) => a.revision - b.revision);
    this.#revision += RACE.writers * RACE.batches;
  }

  #call() {
    const random = this.#random;
    const table = this.#table;
    const choice = random.below(100);
    if (choice < 55) return this.#write([this.#operation()]);
    if (choice < 65) return this.#write(this.#batch());
    if (choice < 77) return this.#writeIf(this.#conditions(), this.#batch());
    if (choice < 90) return this.#getEntry(this.#key());
    if (choice < 95) {
      const keys = Array.from({ length: 5 }, () => this.#key());
      const expected = keys.map((key) => digestOf(this.#rows.get(key)?.value));
      return this.#expect(
        `getMany ${keys}`,
        table.getMany(keys).then((values) => values.map(digestOf)),
        expected,
      );
    }
    if (choice < 97) return this.#expect('revision', table.revision(), this.#revision);
    const range = { gte: this.#key(), reverse: random.chance(0.5), limit: random.below(4) };
    if (choice === 99) return this.#clear(range);
    // A pin is lost with its leader.
    if (this.#round !== 'kill')
      this.#expect('a range', table.iterator(range).all().then(entriesOf), this.#range(range));
  }

  #write(operations) {
    const isRefused = this.#isRefused(operations);
    if (!isRefused) this.#apply(operations);
    const call = `batch ${operations.map(({ type, key }) => `${type} ${key}`)}`;
    this.#expect(call, this.#table.batch(operations), isRefused ? 'OVERLOADED' : undefined);
  }

  #revisionOf(key: string): number {
    return this.#rows.get(key)?.revision ?? 0;
  }

  #conditions() {
    const random = this.#random;
    return Array.from({ length: random.below(4) }, () => {
      const key = this.#key();
      const revision = this.#revisionOf(key);
      return {
        key,
        revision: random.chance(0.8) ? revision : random.pick([0, Math.max(0, revision - 1), revision + 1]),
      };
    });
  }

  #writeIf(conditions, operations) {
    const holds = conditions.every(({ key, revision }) => this.#revisionOf(key) === revision);
    const expected = holds && (this.#isRefused(operations) ? 'OVERLOADED' : this.#apply(operations));
    this.#expect(`batchIf ${JSON.stringify(conditions)}`, this.#table.batchIf(conditions, operations), expected);
  }

  #clear(range) {
    const keys = this.#keysIn(range);
    if (keys.length > 0) this.#apply(keys.map((key) => ({ type: 'del', key })));
    this.#expect(`clear ${JSON.stringify(range)}`, this.#table.clear(range), undefined);
  }

  #getEntry(key: string) {
    const row = this.#rows.get(key);
    const read = this.#table.getEntry(key);
    const seen = read.then((entry) => entry && entryOf(entry.value, entry.revision, entry.expiresAt !== undefined));
    this.#expect(`getEntry ${key}`, seen, row && entryOf(row.value, row.revision, row.ttlMs !== undefined));
  }

  /** @returns the new revision */
  #apply(operations): number {
    const revision = ++this.#revision;
    for (const { type, key, value, ttlMs } of operations) {
      if (type === 'put') this.#rows.set(key, { value, revision, ttlMs });
      if (type === 'put' || this.#rows.delete(key)) this.#changes.push({ revision, key, value });
    }
    return revision;
  }

  /** During the alarm, batches have one operation, and no expiry. */
  #isRefused([{ type, key }]): boolean {
    return this.#round === 'alarm' && type === 'put' && !this.#rows.has(key);
  }

  async #raiseAlarm(memory) {
    const isRaised = () => this.#cluster.nodes.map(({ node }) => node.memory.alarm !== undefined);
    const untrack = memory.track('ballast', () => memory.limitBytes);
    await this.#cluster.until(() => !isRaised().includes(false));
    return async () => {
      untrack();
      await this.#cluster.until(() => !isRaised().includes(true));
    };
  }

  async #awaitExpiry() {
    await this.#cluster.sleep(TTL_MS.short + 1000);
    const expired = [...this.#rows].filter(([, { ttlMs }]) => ttlMs === TTL_MS.short).map(([key]) => key);
    for (const key of expired) this.#rows.delete(key);
    const revision = await this.#table.revision();
    // Keys that expire together may share a revision.
    expect(revision - this.#revision).toBeGreaterThanOrEqual(Math.min(1, expired.length));
    expect(revision - this.#revision).toBeLessThanOrEqual(expired.length);
    this.#changes.push(...expired.sort().map((key) => ({ revision: 'any' as const, key })));
    this.#revision = revision;
  }

  #watch(prefix: string, after = this.#revision) {
    const stop = new AbortController();
    const seen: { revision: number; key: string; value?: Buffer }[] = [];
    const follow = async () => {
      for await (const { revision, changes } of this.#table.watch({ prefix, after, signal: stop.signal }))
        seen.push(...changes.map(({ key, value }) => ({ revision, key, value })));
    };
    const ended = follow().catch((error) => (stop.signal.aborted ? undefined : (error.code ?? error)));
    const compare = async () => {
      await this.#cluster.sleep(2000);
      stop.abort();
      const failure = await ended;
      expect(failure).toBeOneOf([undefined, 'OFFSET_OUT_OF_RANGE']);
      const all = this.#changes.filter(({ key }) => key.startsWith(prefix));
      const expected = failure === undefined ? all : all.slice(0, seen.length);
      const written = expected.filter(({ revision }) => revision !== 'any').length;
      const expiries = seen.slice(written).sort((a, b) => (a.key < b.key ? -1 : 1));
      const show = ({ revision, key, value }, i: number) => `${i < written && revision} ${key} ${digestOf(value)}`;
      expect([...seen.slice(0, written), ...expiries].map(show), `the watch of ${prefix}`).toEqual(expected.map(show));
      return failure === undefined;
    };
    return { compare };
  }

  #expect(call: string, answer: Promise<unknown>, expected: unknown) {
    this.#answers.push(answer.catch((error) => error.code ?? error).then((seen) => ({ call, seen, expected })));
  }

  async #compareAnswers() {
    for (const { call, seen, expected } of await Promise.all(this.#answers.splice(0)))
      if (seen !== expected) expect(seen, `${call}, in a round of kind ${this.#round}`).toEqual(expected);
  }

  #keysIn({ gte = '', reverse = false, limit = Infinity }): string[] {
    const keys = [...this.#rows.keys()].filter((key) => key >= gte).sort();
    return (reverse ? keys.reverse() : keys).slice(0, limit);
  }

  #range(range): string[] {
    return entriesOf(this.#keysIn(range).map((key) => [key, this.#rows.get(key).value]));
  }

  #batch() {
    return Array.from({ length: this.#round === 'alarm' ? 1 : 1 + this.#random.below(4) }, () => this.#operation());
  }

  #operation() {
    const random = this.#random;
    if (random.chance(0.15)) return { type: 'del', key: this.#key() };
    const ttls = { expiry: [TTL_MS.short, TTL_MS.long], alarm: [undefined] }[this.#round] ?? [TTL_MS.long];
    const ttlMs = random.chance(0.25) ? random.pick(ttls) : undefined;
    return { type: 'put', key: this.#key(), value: this.#value(random.pick([0, 30, 6000, 6000, 12_000])), ttlMs };
  }

  /** Low numbers are written more often, so that the others grow old enough to be copied. */
  #key(): string {
    return keyOf(Math.floor(KEYS * this.#random.next() ** 2));
  }

  #value(bytes: number): Buffer {
    return Buffer.alloc(bytes, `${this.#random.below(2 ** 32)} `);
  }
}

test.each(Array.from({ length: last - first + 1 }, (_, i) => first + i))(
  'program %i gets the answers of a map, through kills, alarms, expiry and reclaiming',
  (seed) => {
    const run = async (cluster: SimulatedCluster) => {
      const program = new Program(cluster, seed);
      await program.run(seed % 2 === 0);
      expect(program.completeWatches).toBeGreaterThan(1);
      const logs = cluster.nodes.map(({ node }) => node.replica('kv', 0).log);
      expect(
        logs.some(({ start }) => start > 0),
        'the log was trimmed',
      ).toBe(true);
    };
    return SimulatedCluster.run(seed, run, { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000 });
  },
);
