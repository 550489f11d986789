/**
 * `varve/table`, unchanged, in plain clients and on the nodes. Handles make bursts of calls without awaiting them. Failpoints make
 * handles stage small batches, and the leader copy values, take snapshots and end sessions early.
 * Disks are also corrupted and lost. What is checked:
 *
 *   - The calls are linearizable, in order on their handle, and take effect once: table-history.ts.
 *   - An iterator or a snapshot that is read slowly gives the table as it was at its creation, or fails.
 *   - A watch of a prefix, resumed now and then, yields exactly that prefix's part of the updates.
 *   - Every value that is read is whole, and keys with an expiry are gone in the end.
 *   - The replicas have the same state, and keep the log that it needs: table-replicas.ts.
 *   - All damage is repaired without an operator. Each replica then leads in turn, and serves all values and its whole history.
 */
import assert from 'node:assert/strict';
import { isDeepStrictEqual } from 'node:util';
import type { Prng } from '../../harness/prng.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import type { Node, NodeOptions, RunningMachine, VarveError } from '../../src/main.js';
import type { TableMachine } from '../../src/table-leader/table-machine.js';
import { Table, type TableOptions, type TableUpdate } from '../../src/table/main.js';
import { FAULTS, type Fault } from '../sim/cluster-faults.js';
import { FAST_DISK, type SimMachine } from '../sim/sim-machine.js';
import { DamagedMachine } from './damaged-machine.js';
import { brokersOf, check, type ModelClient } from './model-client.js';
import {
  type Change,
  CLEARED,
  type Contents,
  checkTableHistory,
  holds,
  type SeenUpdate,
  type TableCall,
} from './table-history.js';
import { checkRestore, TableReplicas } from './table-replicas.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const NAME = 'table';
const WATCHED = 'a/';
/** These watches share one handle. The last is idle for long. */
const PREFIXES = [WATCHED, `${WATCHED}1`, 'b/'];
const KEYS = [WATCHED, CLEARED].flatMap((prefix) => [0, 1, 2, 3].map((i) => prefix + i));
/** Keys that are seldom written, so that their values have to be copied. */
const COLD_KEYS = ['b/0', 'b/1', 'b/2'];
const ALL_KEYS = [...KEYS, ...COLD_KEYS].sort();
const OUTAGES = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'SESSION_EXPIRED', 'DISK_FULL', 'NOT_ENOUGH_NODES', 'CLOSED'];
/** Writers pause while the watch of the whole table is this many revisions behind, so that it stays within the history. */
const MAX_LAG = 10;
const CLOCK_ERROR_MS = 1000;
/** All handles begin their bursts at about the multiples of this, so that their calls overlap. */
const BEAT_MS = 300;
const SHORT_TIMEOUT_MS = 700;
/** These faults often find nothing that they may destroy, so they are drawn more often. */
const DESTRUCTIVE: readonly Fault[] = ['disk-lost', 'bit-rot', 'file-lost', 'rot-under-reader'];
/** Large values fill whole segments. Little memory shortens the history, so that the log is trimmed closely. */
const SIZES = [
  { valueBytes: 32_000, memoryLimitBytes: 2 ** 30 },
  { valueBytes: 3000, memoryLimitBytes: 2 ** 19 },
];

/** Stores the value "id:size" as that many bytes, and checks them when it is read. */
const PADDED = {
  name: 'padded',
  format: 'buffer',
  encode: (value: string): Buffer => Buffer.alloc(Number(value.split(':')[1]), `${value} `),
  decode(bytes: Buffer): string {
    const value = bytes.toString('latin1', 0, bytes.indexOf(' '));
    check(bytes.equals(PADDED.encode(value)), `the value ${value.slice(0, 20)} is damaged`);
    return value;
  },
} as const;

interface Handle {
  readonly name: string;
  readonly table: Table;
  readonly environment: Environment;
}

export const tableWorkload: WorkloadFactory = (world) => new TableWorkload(world);

class TableWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions>;
  readonly faults = [...FAULTS, ...DESTRUCTIVE, ...DESTRUCTIVE];
  readonly damaged: DamagedMachine;
  readonly failpoints: Readonly<Record<string, number>>;
  readonly #valueBytes: number;
  readonly #world: World;
  readonly #random: Prng;
  readonly #calls: TableCall[] = [];
  readonly #updates: SeenUpdate[] = [];
  /** Each key's last revision that the watch has shown, from which conditions are made. */
  readonly #revisions = new Map<string, number>();
  /** Those of clients, which do not crash. */
  readonly #slowReads: Promise<unknown>[] = [];
  /** The node of each handle that was opened on one. */
  readonly #nodeOf = new Map<string, Node>();
  #acknowledged = 0;
  #handles = 0;
  #haveClocksJumped = false;
  #isHistoryLost = false;
  #waitsFor = 'the table';

  constructor(world: World) {
    this.#world = world;
    this.#random = world.random;
    const { valueBytes, memoryLimitBytes } = world.random.pick(SIZES);
    this.#valueBytes = valueBytes;
    this.nodeOptions = { memoryLimitBytes, healAfterMs: 5000, scrubIntervalMs: 10_000 };
    this.damaged = new DamagedMachine(world, NAME);
    this.failpoints = {
      'table-copy': world.random.pick([0, 0.03, 0.1]),
      'table-staging': world.random.pick([0, 0.1, 0.3]),
      'table-snapshot': 0.02,
      'table-session-expiry': 0.25,
    };
    for (const what of [
      'reads',
      'failed conditions',
      'unknown outcomes',
      'resumed watches',
      'trimmed logs',
      'slow reads',
      'lost pins',
      'staged batches seen',
    ])
      world.count(what, 0);
  }

  optionsOf(id: number): { rack: string } {
    return { rack: `n${id}` };
  }

  async listen(node: Node): Promise<void> {
    const isRunning = (): boolean => !node.cluster.closing.aborted;
    this.#open({ node }, node.environment, undefined, isRunning)
      .then((handle) => this.#work(handle, isRunning))
      .catch((error: unknown) => this.#world.fail(error));
  }

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const [recorder, watcher, ...writers] = await Promise.all([
      this.#client(),
      this.#client(),
      this.#client(),
      this.#client(),
    ]);
    this.#record(recorder).catch((error: unknown) => world.fail(error));
    const watched = Promise.all(PREFIXES.map((prefix) => this.#watchPrefix(watcher, prefix)));
    watched.catch((error: unknown) => world.fail(error));
    this.#waitsFor = 'the outcome of every call';
    this.#inspect(recorder).catch((error: unknown) => world.fail(error));
    await Promise.all([
      this.#stageAccidents(recorder, writers),
      this.#onlyRead(watcher),
      ...writers.map((handle) => this.#work(handle, () => true)),
    ]);
    await Promise.all(this.#slowReads);
    this.#waitsFor = 'the last updates and expiries';
    while (!(await this.#isChecked(recorder))) await sleep(recorder.environment, 500);
    await watcher.table.close();
    for (const watch of (await watched).flat()) this.#checkWatch(...watch);
    await this.#readEachReplica(recorder);
    const logs = world.nodeIds.flatMap((id) => world.node(id)?.replicas.map(({ log }) => log) ?? []);
    world.count('trimmed logs', logs.filter(({ topic, start }) => topic === NAME && start > 0).length);
    await Promise.all([recorder, ...writers].map(({ table }) => table.close()));
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const { table, environment } = await this.#client(healthyIds);
    const value = `probe${this.#handles}:20`;
    const attempt = (): Promise<unknown> => table.put('probe', value).then(() => table.get('probe'));
    while ((await attempt().catch(outageOf)) !== value) await sleep(environment, 100);
  }

  #runningOn(id: number): RunningMachine<TableMachine> | undefined {
    const node = this.#world.node(id);
    return node?.cluster.view.topic(NAME) && node.machine<TableMachine>(NAME, 0).local;
  }

  async #inspect({ table, environment }: Handle): Promise<void> {
    const replicas = new TableReplicas();
    const inspected = new WeakMap<object, number>();
    for (; table.status === 'open'; await sleep(environment, BEAT_MS)) {
      this.damaged.observe();
      for (const id of this.#world.nodeIds) {
        const running = this.#runningOn(id);
        if (running === undefined || inspected.get(running) === running.next) continue;
        inspected.set(running, running.next);
        const { log } = this.damaged.replicaOn(id)!;
        if (running.machine.staged.memoryBytes > 0) this.#world.count('staged batches seen');
        running
          .inspect(() => replicas.check(id, running, log.start))
          .catch((error: unknown) => error === running.ended || this.#world.fail(error));
      }
    }
  }

  /** Stages what random faults seldom do. */
  async #stageAccidents({ environment }: Handle, writers: readonly Handle[]): Promise<void> {
    const world = this.#world;
    const machines = world.nodeIds.map((id) => world.simNode(id).machine);
    const cut = async (links: readonly { isCut: boolean }[], ms: number): Promise<void> => {
      for (const link of links) link.isCut = true;
      await sleep(environment, ms);
      for (const link of links) link.isCut = false;
    };
    const accidents: Record<string, (leader: SimMachine) => Promise<void>> = {
      'commits after handles have given up': async () => {
        for (const machine of machines) machine.disk = { ...FAST_DISK, syncMinMs: 2 * SHORT_TIMEOUT_MS };
        await sleep(environment, BEAT_MS);
        for (const machine of machines) machine.disk = FAST_DISK;
      },
      'hands over, and does not hear of its successor': async (leader) => {
        const others = machines.filter((each) => each !== leader);
        this.damaged.transferTo(this.#random.pick(others).number);
        await cut(
          others.map((each) => world.network.link(each, leader)),
          3 * BEAT_MS,
        );
      },
      'loses its replies until sessions may have expired': async (leader) => {
        const streams = [...world.network.streams].filter(({ process }) =>
          writers.some((each) => each.environment === process.environment),
        );
        await cut(
          streams.map(({ process }) => world.network.link(leader, process.machine)),
          4000,
        );
        for (const stream of streams) stream.reset();
      },
    };
    for (; !world.isStopped && machines.length > 1; await sleep(environment, this.#random.below(4000))) {
      const { leader } = this.damaged;
      if (leader === undefined) continue;
      const [name, stage] = this.#random.pick(Object.entries(accidents));
      world.note(`node ${leader.id} ${name}`);
      await stage(leader.machine);
    }
  }

  async #readEachReplica(handle: Handle): Promise<void> {
    const { damaged } = this;
    const inSync = (): readonly number[] =>
      (damaged.leader && damaged.replicaOn(damaged.leader.id)?.inSyncReplicas) ?? [];
    this.#waitsFor = 'the repair of all replicas';
    while (!damaged.isRepaired || inSync().length < Math.min(3, this.#world.nodeIds.length))
      await sleep(handle.environment, 500);
    for (const id of inSync()) {
      this.#waitsFor = `the values and the history on node ${id}`;
      // Healing may still move this replica away.
      for (; this.#runningOn(id)?.isLeading === false; await sleep(handle.environment, BEAT_MS)) damaged.transferTo(id);
      while (!(await this.#isChecked(handle))) await sleep(handle.environment, 500);
      const state = this.#runningOn(id)?.machine;
      if (state !== undefined) await checkRestore(state);
      if (state === undefined || state.history.floor === state.revision || this.#haveClocksJumped) continue;
      const after = state.history.floor;
      const seen: TableUpdate[] = [];
      for await (const update of handle.table.watch({ after })) if (after + seen.push(update) >= state.revision) break;
      this.#checkWatch('', after, seen);
    }
  }

  #checkWatch(prefix: string, after: number, seen: readonly TableUpdate[]): void {
    const expected = this.#updates
      .slice(after, seen.at(-1)?.revision ?? after)
      .map(({ revision, changes }) => ({ revision, changes: changes.filter(({ key }) => key.startsWith(prefix)) }))
      .filter(({ changes }) => changes.length > 0);
    const known = seen.filter(({ revision }) => revision <= this.#updates.length);
    assert.deepEqual(known, expected, `the watch after revision ${after} differs from that of the whole table`);
  }

  /** Reads the whole table, and checks the history. @returns false if that failed, or keys have yet to expire */
  async #isChecked(handle: Handle): Promise<boolean> {
    const scan = await this.#scan(handle);
    const returned = this.#calls.map((call) => ({ ...call }));
    const revision = await handle.table.revision().catch(outageOf);
    if (scan.returnedAt === undefined || typeof revision === 'string') return false;
    while (this.#updates.length < revision && !this.#isHistoryLost) await sleep(handle.environment, 50);
    if (this.#isHistoryLost) return true;
    const contents = checkTableHistory(returned, this.#updates);
    return [...contents.values()].every(({ dueAt }) => dueAt === Infinity);
  }

  #client(ids = this.#world.nodeIds): Promise<Handle> {
    const client = this.#world.client(`client${this.#handles}`);
    return this.#open({ brokers: brokersOf(ids) }, client.environment, client, () => true);
  }

  async #open(
    place: TableOptions,
    environment: Environment,
    client: ModelClient | undefined,
    isRunning: () => boolean,
  ): Promise<Handle> {
    const name = `${client === undefined ? 'node' : 'client'}${this.#handles++}`;
    if (place.node !== undefined) this.#nodeOf.set(name, place.node);
    const settings = { name: NAME, replicas: Math.min(3, this.#world.nodeIds.length), segmentBytes: 2 ** 20 };
    const requestTimeoutMs = this.#random.pick([SHORT_TIMEOUT_MS, 30_000]);
    const table = new Table({ ...place, ...settings, requestTimeoutMs, valueEncoding: PADDED }, client);
    while (isRunning() && (await table.open().catch(({ cause }) => outageOf(cause)))) await sleep(environment, 200);
    return { name, table, environment };
  }

  async #work(handle: Handle, isRunning: () => boolean): Promise<void> {
    while (!this.#world.isStopped && isRunning()) {
      this.#haveClocksJumped ||= this.#world.haveClocksJumped;
      this.#world.sending();
      await Promise.all(Array.from({ length: 1 + this.#random.below(6) }, () => this.#anyCall(handle)));
      await sleep(handle.environment, BEAT_MS - (this.#world.now % BEAT_MS) + this.#random.below(8));
    }
  }

  /** A deposed leader blocks a handle that writes, so only one that does not can get a stale read from it. */
  async #onlyRead(handle: Handle): Promise<void> {
    for (; !this.#world.isStopped; await sleep(handle.environment, this.#random.below(BEAT_MS)))
      await this.#scan(handle);
  }

  #anyCall(handle: Handle): Promise<TableCall> {
    const { table } = handle;
    const dice = this.#random.below(20);
    if (this.#random.below(15) === 0) this.#readSlowly(handle);
    if (dice < 10 && this.#acknowledged - this.#updates.length < MAX_LAG) return this.#write(handle);
    if (dice === 10) {
      const fits = (contents: Contents): boolean => ![...contents.keys()].some((key) => key.startsWith(CLEARED));
      return this.#note({ handle: handle.name, what: 'clear', fits }, table.clear({ gte: CLEARED, lt: 'd' }));
    }
    if (dice < 13) return this.#scan(handle);
    const keys = [this.#random.pick(ALL_KEYS), this.#random.pick(ALL_KEYS)];
    return this.#read(handle, `get ${keys}`, table.getMany(keys), (contents) =>
      keys.map((key) => contents.get(key)?.value),
    );
  }

  /** Pins the table in the middle of a burst, and reads one key at a time while the handle goes on writing. */
  #readSlowly(handle: Handle): void {
    const { table, environment } = handle;
    const pauseMs = this.#random.pick([1, 50, 2 * BEAT_MS]);
    const snapshot = this.#random.chance(0.5) ? table.snapshot() : undefined;
    const iterator = table.iterator({ snapshot });
    const get = async (key: string): Promise<string | undefined> => {
      if (snapshot !== undefined && this.#random.chance(0.5)) return table.get(key, { snapshot });
      iterator.seek(key);
      const entry = await iterator.next();
      return entry?.[0] === key ? entry[1] : undefined;
    };
    const readAll = async (): Promise<unknown[]> => {
      const values = [];
      for (const key of ALL_KEYS) {
        values.push(await get(key));
        await sleep(environment, pauseMs);
      }
      return values;
    };
    const done = this.#read(handle, 'slow read', readAll(), (contents) =>
      ALL_KEYS.map((key) => contents.get(key)?.value),
    )
      .then(({ result }) => {
        if (Array.isArray(result)) this.#world.count('slow reads');
        if (result === 'SESSION_EXPIRED') this.#world.count('lost pins');
        return Promise.all([iterator.close(), snapshot?.close()]);
      })
      .catch((error: unknown) => this.#world.fail(error));
    if (handle.name.startsWith('client')) this.#slowReads.push(done);
  }

  #scan(handle: Handle): Promise<TableCall> {
    return this.#read(handle, 'scan', handle.table.iterator().all(), (contents) =>
      ALL_KEYS.filter((key) => contents.has(key)).map((key) => [key, contents.get(key)!.value]),
    );
  }

  #read(
    { name }: Handle,
    what: string,
    read: Promise<unknown>,
    model: (contents: Contents) => unknown,
  ): Promise<TableCall> {
    return this.#note(
      { handle: name, what, fits: (contents, result) => isDeepStrictEqual(result, model(contents)) },
      read,
    );
  }

  #write({ name, table }: Handle): Promise<TableCall> {
    const random = this.#random;
    const key = random.pick(this.#acknowledged < 3 || random.below(50) === 0 ? COLD_KEYS : KEYS);
    const changes: Change[] = [
      { type: 'put', key, value: `${this.#calls.length}:${random.pick([20, this.#valueBytes])}` },
    ];
    if (random.below(3) === 0) changes.push({ type: 'del', key: random.pick(KEYS) });
    if (random.below(3) === 0) changes.push({ type: 'put', key: random.pick(KEYS), value: `${this.#calls.length}:30` });
    const guard = random.pick(KEYS);
    const conditions = random.below(3) === 0 ? [{ key: guard, revision: this.#revisions.get(guard) ?? 0 }] : [];
    const ttlMs = random.below(6) === 0 ? random.pick([50, 2500]) : undefined;
    const write = { conditions, changes, dueAt: this.#world.now + (ttlMs ?? Infinity) - CLOCK_ERROR_MS };
    const fits = (contents: Contents, result: unknown): boolean => result === false && !holds(conditions, contents);
    const written = table.batchIf(
      conditions,
      changes.map((change) => ({ ...change, ttlMs })),
    );
    return this.#note({ handle: name, what: `write ${JSON.stringify(write)}`, write, fits }, written);
  }

  async #note(call: TableCall, outcome: Promise<unknown>): Promise<TableCall> {
    this.#calls.push(call);
    try {
      call.result = await outcome;
      call.returnedAt = this.#calls.length;
      if (call.write !== undefined) this.#acknowledged = Math.max(this.#acknowledged, Number(call.result));
      this.#world.count(call.write === undefined ? 'reads' : call.result ? 'acknowledged' : 'failed conditions');
    } catch (error) {
      // A handle on a node reports the failure of that node's disk. The history check still requires that such a call had no effect.
      const { code } = error as VarveError;
      const node = this.#nodeOf.get(call.handle);
      const isOwnDisk = code === 'DISK_FAILED' && node?.machine(NAME, 0).route.diskFailure !== undefined;
      call.result = isOwnDisk ? code : outageOf(error);
      if (call.result === 'OUTCOME_UNKNOWN') this.#world.count('unknown outcomes');
    }
    return call;
  }

  async #record({ table }: Handle): Promise<void> {
    try {
      for await (const update of table.watch({ after: 0 })) {
        this.#haveClocksJumped ||= this.#world.haveClocksJumped;
        this.#updates.push({ ...update, seenAt: this.#haveClocksJumped ? Infinity : this.#world.now });
        for (const { type, key } of update.changes) this.#revisions.set(key, type === 'put' ? update.revision : 0);
      }
    } catch (error) {
      // When most clocks jump ahead, the history ages at once.
      if (
        (error as VarveError).code !== 'OFFSET_OUT_OF_RANGE' ||
        !(this.#haveClocksJumped || this.#world.haveClocksJumped)
      )
        throw error;
      this.#isHistoryLost = true;
      this.#world.count('histories lost to a clock jump, and not checked');
    }
  }

  /** @returns each watch's start and what it yielded, once the table is closed */
  async #watchPrefix({ table }: Handle, prefix: string): Promise<[prefix: string, after: number, TableUpdate[]][]> {
    const watches: [string, number, TableUpdate[]][] = [];
    while (table.status === 'open') {
      const after = Math.max(0, this.#updates.length - this.#random.below(this.#random.pick([5, 200])));
      const seen: TableUpdate[] = [];
      watches.push([prefix, after, seen]);
      try {
        for await (const update of table.watch({ prefix, after })) if (seen.push(update) === 30) break;
        this.#world.count('resumed watches');
      } catch (error) {
        if ((error as VarveError).code !== 'OFFSET_OUT_OF_RANGE') throw error;
        if (this.#haveClocksJumped) break;
      }
    }
    return watches;
  }
}

/** @returns the code of an error that faults explain; throws any other */
function outageOf(error: unknown): string {
  const { code } = error as VarveError;
  if (OUTAGES.includes(code)) return code;
  throw error;
}
