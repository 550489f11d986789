/**
 * A table as an event store that is purged again and again. Clients create people, each with a key and a stream in an ordered set, append
 * to them, and delete some. Failpoints make the leader copy values and take snapshots meanwhile. Disks are also corrupted and lost. What is
 * checked:
 *
 *   - When a purge resolves, no file on any disk has the name of a person whose deletion was acknowledged before its call.
 *   - Every other person keeps the key and all records.
 *   - A follower of the order gets each of those records once, and in the order of their positions.
 *   - A purge succeeds once the faults are over.
 */
import assert from 'node:assert/strict';
import type { NodeOptions, VarveError } from '../../src/main.js';
import { type Environment, sleep } from '../../src/system/environment.js';
import { type OrderedRecord, Table, type TableStreams } from '../../src/table/main.js';
import { FAULTS, type Fault } from '../sim/cluster-faults.js';
import { DamagedMachine } from './damaged-machine.js';
import { brokersOf, check } from './model-client.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const NAME = 'people';
const WRITERS = 3;
const OUTAGES = ['TIMEOUT', 'OUTCOME_UNKNOWN', 'SESSION_EXPIRED', 'DISK_FULL', 'NOT_ENOUGH_NODES'];
const DESTRUCTIVE: readonly Fault[] = ['disk-lost', 'bit-rot', 'file-lost', 'rot-under-reader'];
/**
 * A name has its id before this mark, so that the prefix compression of keys leaves the rest whole, and twice after it, so that a flipped
 * bit does not make it another person's.
 */
const MARK = '~person~';
const PAUSE_MS = 200;

interface Person {
  readonly name: string;
  records: number;
}

interface Handle {
  readonly table: Table;
  readonly events: TableStreams;
  readonly environment: Environment;
}

export const purgesWorkload: WorkloadFactory = (world) => new PurgesWorkload(world);

class PurgesWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions> = { healAfterMs: 5000, scrubIntervalMs: 10_000 };
  readonly faults = [...FAULTS, ...DESTRUCTIVE];
  readonly damaged: DamagedMachine;
  readonly failpoints: Readonly<Record<string, number>>;
  readonly #world: World;
  readonly #valueBytes: number;
  readonly #kept = new Set<Person>();
  /** The ids of the people whose deletion was acknowledged. */
  readonly #deleted: number[] = [];
  readonly #followed: OrderedRecord[] = [];
  #people = 0;
  #handles = 0;
  #waitsFor = 'the table';

  constructor(world: World) {
    this.#world = world;
    this.#valueBytes = world.random.pick([100, 10_000]);
    this.damaged = new DamagedMachine(world, NAME);
    this.failpoints = { 'table-copy': world.random.pick([0, 0.03]), 'table-snapshot': world.random.pick([0, 0.05]) };
    for (const what of ['purges', 'refused purges']) world.count(what, 0);
  }

  optionsOf(id: number): { rack: string } {
    return { rack: `n${id}` };
  }

  async listen(): Promise<void> {}

  waitsFor(): string {
    return this.#waitsFor;
  }

  async run(): Promise<void> {
    const world = this.#world;
    const handles = await Promise.all(Array.from({ length: WRITERS + 1 }, () => this.#open()));
    const [reader, ...writers] = handles as [Handle, ...Handle[]];
    this.#follow(reader).catch((error: unknown) => world.fail(error));
    this.#observe(reader).catch((error: unknown) => world.fail(error));
    this.#waitsFor = 'the outcome of every call';
    const purgeAgain = async (handle: Handle): Promise<void> => {
      for (; !world.isStopped; await sleep(handle.environment, world.random.below(3000))) await this.#purge(handle);
    };
    await Promise.all([...writers.map((handle) => this.#write(handle)), ...writers.slice(1).map(purgeAgain)]);
    this.#waitsFor = 'the last purge';
    while (!(await this.#purge(reader))) await sleep(reader.environment, PAUSE_MS);
    await this.#checkKept(reader);
    await Promise.all(handles.map(({ table }) => table.close()));
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    const handle = await this.#open(healthyIds);
    await persist(handle, () => handle.events.append([{ stream: 'probe', values: ['probe'] }]));
  }

  async #open(ids = this.#world.nodeIds): Promise<Handle> {
    const world = this.#world;
    const client = world.client(`client${this.#handles++}`);
    const settings = { name: NAME, replicas: Math.min(3, world.nodeIds.length), segmentBytes: 2 ** 20 };
    const requestTimeoutMs = world.random.pick([2000, 30_000]);
    const table = new Table({ brokers: brokersOf(ids), ...settings, requestTimeoutMs }, client);
    const handle = { table, events: table.streams('events', { ordered: true }), environment: client.environment };
    await persist(handle, () => table.open().catch(({ cause }) => Promise.reject(cause)));
    return handle;
  }

  async #observe({ table, environment }: Handle): Promise<void> {
    for (; table.status === 'open'; await sleep(environment, PAUSE_MS)) this.damaged.observe();
  }

  async #follow({ events }: Handle): Promise<void> {
    for await (const record of events.followAll()) {
      const last = this.#followed.at(-1)?.position ?? 0;
      check(record.position > last, `the follower got position ${record.position} after ${last}`);
      this.#followed.push(record);
    }
  }

  /** Each person has one writer, who repeats a call until it knows the outcome. */
  async #write(handle: Handle): Promise<void> {
    const world = this.#world;
    const { random } = world;
    const { table, events } = handle;
    const mine: Person[] = [];
    for (; !world.isStopped; await sleep(handle.environment, random.below(PAUSE_MS))) {
      if (mine.length === 0 || random.chance(0.3)) {
        const id = this.#people++;
        mine.push({ name: `${id}${MARK}${id}=${id};`, records: 0 });
      }
      const person = random.pick(mine);
      const { name, records } = person;
      world.sending();
      if (records > 0 && random.chance(0.3)) {
        mine.splice(mine.indexOf(person), 1);
        this.#kept.delete(person);
        // The scan leaves keys in the session's last answer. The calls all end before any is repeated, or one could follow a purge.
        const calls = (): Promise<unknown>[] => [table.keys({ gte: '0' }).all(), events.delete(name), table.del(name)];
        await persist(handle, () => allEnded(calls()));
        this.#deleted.push(Number.parseInt(name, 10));
      } else {
        const append = { stream: name, values: [this.#valueOf(name, records + 1)], expectedLast: records };
        const operations = [{ type: 'put', key: name, value: name } as const];
        await persist(handle, () => events.append([append], { operations }));
        person.records++;
        this.#kept.add(person);
      }
      world.count('acknowledged');
    }
  }

  #valueOf(name: string, number: number): string {
    return `${name} ${number}`.padEnd(this.#valueBytes);
  }

  /** @returns whether the purge has succeeded */
  async #purge({ table }: Handle): Promise<boolean> {
    const world = this.#world;
    const gone = new Set(this.#deleted);
    try {
      await table.purge();
    } catch (error) {
      // The leader cannot copy a corrupted value until its replica is repaired.
      if ((error as VarveError).code !== 'CORRUPT_LOG') rethrowUnlessOutage(error);
      world.note(`a purge has failed: ${error}`);
      world.count('refused purges');
      return false;
    }
    for (const node of world.nodeIds) {
      for (const [path, bytes] of world.simNode(node).machine.fileSystem.files()) {
        for (let at = bytes.indexOf(MARK); at >= 0; at = bytes.indexOf(MARK, at + 1)) {
          const [, id, copy] =
            /^(\d+)=(\d+);/.exec(bytes.toString('latin1', at + MARK.length, at + MARK.length + 20)) ?? [];
          const isLeft = id === copy && gone.has(Number(id));
          check(!isLeft, `after a purge, ${path} on node ${node} has the deleted person ${id} at byte ${at}`);
        }
      }
    }
    world.count('purges');
    return true;
  }

  async #checkKept(handle: Handle): Promise<void> {
    const { table, events, environment } = handle;
    this.#waitsFor = 'the kept records';
    const all = await persist(handle, () => events.readAll());
    const names = [...this.#kept].map(({ name }) => name).sort();
    const entries = await persist(handle, () => table.iterator({ gte: '0' }).all());
    assert.deepEqual(
      entries,
      names.map((name) => [name, name]),
      'the keys differ from those of the kept people',
    );
    for (const { name, records } of this.#kept) {
      const values = all.filter(({ stream }) => stream === name).map(({ value }) => value);
      const expected = Array.from({ length: records }, (_, i) => this.#valueOf(name, i + 1));
      check(values.join() === expected.join(), `${name} has ${values.length} records, or others than its ${records}`);
    }
    const isKept = ({ stream }: OrderedRecord): boolean => names.includes(stream);
    check(all.every(isKept), 'the order has a record of a deleted person');
    this.#waitsFor = 'the follower';
    while ((this.#followed.at(-1)?.position ?? 0) < (all.at(-1)?.position ?? 0)) await sleep(environment, PAUSE_MS);
    assert.deepEqual(this.#followed.filter(isKept), all, 'the follower got other records than the order has');
  }
}

async function persist<T>({ environment }: Handle, call: () => Promise<T>): Promise<T> {
  for (; ; await sleep(environment, PAUSE_MS)) {
    try {
      return await call();
    } catch (error) {
      rethrowUnlessOutage(error);
    }
  }
}

async function allEnded(calls: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(calls);
  await Promise.all(calls);
}

function rethrowUnlessOutage(error: unknown): void {
  if (!OUTAGES.includes((error as VarveError).code)) throw error;
}
