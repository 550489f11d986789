/** This node's copy of the topology, kept current under a lease (topology-leases.ts). It also submits changes. */
import { isDeepStrictEqual } from 'node:util';
import {
  type AbortOptions,
  type Channel,
  invariant,
  type MachineHandle,
  type MemoryAccount,
  type Node,
  Pacer,
  unlessAborted,
  VarveError,
} from '../../main.js';
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import { check, FUNCTION } from '../../errors/arguments.js';
import { checkEntry } from '../contract/arguments.js';
import { OrderedCommands } from '../contract/ordered-commands.js';
import { type Fence, type RequestGuard, UNGUARDED } from '../contract/connections.js';
import { RenewableSession } from '../contract/renewable-session.js';
import {
  LEASE_MS,
  type Milestone,
  TopologyLeases,
  type TopologyPage,
  type TopologyRequest,
} from './topology-leases.js';
import { Catalog, type TopologyAnswer, type TopologyCommand, type TopologyMachine } from './topology-machine.js';
import type { Queue, Topology, TopologyChange, TopologyEntry } from '../contract/types.js';
import { isRecoverable, type Lifetime, Signal } from '../contract/waiting.js';

/** A margin for clock drift. */
const LEASE_MARGIN_MS = 100;
/** How many entries of a deleted queue are removed at a time. */
const DELETION_ENTRIES = 1000;
const NO_OP: TopologyCommand = ['notices', 0, []];

export class TopologyCopy implements Topology {
  readonly handle: MachineHandle<TopologyMachine>;
  leaseCount = 0;
  /** Called just before `isCurrent` becomes true. */
  onLeaseRegained: () => void = () => {};
  readonly #channel: Channel<TopologyRequest, TopologyPage>;
  readonly #leases: TopologyLeases;
  readonly #lifetime: Lifetime;
  readonly #onError: (error: Error) => void;
  readonly #whenUsable: (queue: number) => Promise<void>;
  readonly #memory: MemoryAccount;
  readonly #pacer: Pacer;
  readonly #catalog = new Catalog();
  /** The number of entries that refer to each queue. */
  readonly #entryCounts = new Map<number, number>();
  readonly #watchers = new Set<(change: TopologyChange) => void>();
  readonly #advanced = new Signal();
  #version = 0;
  #leaseEnd = -Infinity;
  #session: RenewableSession<TopologyCommand> | undefined;
  #commands: OrderedCommands<TopologyCommand> | undefined;

  /** @param whenUsable resolves when this node knows the shard of the queue with that id */
  constructor(
    node: Node,
    handle: MachineHandle<TopologyMachine>,
    lifetime: Lifetime,
    onError: (error: Error) => void,
    whenUsable: (queue: number) => Promise<void>,
  ) {
    this.#whenUsable = whenUsable;
    this.handle = handle;
    this.#lifetime = lifetime;
    this.#onError = onError;
    this.#memory = node.memory;
    this.#pacer = new Pacer(node.environment);
    node.memory.track('queue-topology', () => this.#catalog.memoryBytes);
    this.#channel = node.channel('queue-topology');
    this.#leases = new TopologyLeases(node, handle, this.#channel, lifetime);
    this.#channel.serve((request, from) => this.#leases.serve(request, from));
    void this.#follow();
  }

  get exclusiveCount(): number {
    return this.#catalog.exclusiveCount;
  }

  get version(): number {
    return this.#version;
  }

  get isCurrent(): boolean {
    return this.#lifetime.environment.monotonic() < this.#leaseEnd;
  }

  /** @throws VarveError TIMEOUT, CLOSED */
  async whenCurrent(options?: AbortOptions, timeoutMs = Infinity): Promise<void> {
    const { environment } = this.#lifetime;
    const deadline = environment.monotonic() + timeoutMs;
    options?.signal?.throwIfAborted();
    for (this.#lifetime.check(); !this.isCurrent; this.#lifetime.check()) {
      const leftMs = Math.ceil(deadline - environment.monotonic());
      if (leftMs <= 0) throw new VarveError('TIMEOUT', 'this node has no current list of queues');
      await unlessAborted(options, () => this.#lifetime.wait(Math.min(LEASE_MS, leftMs), this.#advanced));
    }
  }

  queue(name: string): Queue | undefined {
    return this.#catalog.queuesByName.get(name);
  }

  queueById(id: number): Queue | undefined {
    return this.#catalog.queues.get(id);
  }

  queues(): Iterable<Queue> {
    return this.#catalog.queues.values();
  }

  entry(key: string): TopologyEntry | undefined {
    return this.#catalog.entries.get(key);
  }

  entries(): Iterable<TopologyEntry> {
    return this.#catalog.entries.values();
  }

  watch(onChange: (change: TopologyChange) => void): () => void {
    check('onChange', onChange, FUNCTION);
    const watcher = (change: TopologyChange): void => onChange(change);
    this.#watchers.add(watcher);
    return () => void this.#watchers.delete(watcher);
  }

  async add(entry: TopologyEntry, guard = UNGUARDED): Promise<TopologyEntry | undefined> {
    checkEntry(entry);
    if (this.#memory.isFull && this.entry(entry.key) === undefined) {
      throw new VarveError(
        'OVERLOADED',
        `no exchange, binding or subscription can be added, because ${this.#memory.alarm}`,
      );
    }
    return (await this.#change(['add', entry], guard)) as TopologyEntry | undefined;
  }

  async remove(key: string, { ifUnused = false } = {}, guard = UNGUARDED): Promise<'removed' | 'missing' | 'in-use'> {
    return (await this.#change(['remove', key, ifUnused], guard)) as 'removed' | 'missing' | 'in-use';
  }

  /**
   * Unlike other changes, a fence waits only for this node's copy. The earlier connection's node may be frozen, and waiting for its copy
   * would take until its lease ends.
   */
  async fence(fence: Fence): Promise<void> {
    const { version } = await this.#submit(['fence', fence], NO_CLIENT);
    await this.#lifetime.retry('the queue topology', () => this.#catchUp(version));
  }

  /**
   * Holds new commands back until the session is known to be alive or ended. Call it after a freeze or an outage: see
   * renewable-session.ts.
   */
  renewSession(): void {
    this.#commands?.flush();
    this.#session?.renew();
  }

  /** Removes most entries of a deleted queue in steps, since the topology removes those that are left with the queue, in one turn. */
  async removeEntriesOf(queue: number): Promise<void> {
    if ((this.#entryCounts.get(queue) ?? 0) <= DELETION_ENTRIES) return;
    const entries = await this.#pacer.filter(this.entries(), (entry) => entry.queue === queue);
    while (entries.length > DELETION_ENTRIES)
      await Promise.all(
        entries.splice(-DELETION_ENTRIES).map(({ key }) => this.#change(['remove', key, false, queue], UNGUARDED)),
      );
  }

  /** Resolves when this node and all lease holders have the change. @throws VarveError OUTCOME_UNKNOWN, CLOSED */
  complete(milestone: Milestone): Promise<void> {
    return this.#lifetime
      .retry('the queue topology', async () => {
        const { version } = await this.#request(['complete', milestone]);
        await this.#catchUp(version);
      })
      .catch((cause: VarveError) => {
        if (cause.code !== 'TIMEOUT') throw cause;
        throw new VarveError(
          'OUTCOME_UNKNOWN',
          `the change is stored, but some nodes may not show it: ${cause.message}`,
          { cause },
        );
      });
  }

  async close(): Promise<void> {
    this.#commands?.flush();
    await this.#session?.close();
  }

  /** @throws VarveError TIMEOUT */
  async #catchUp(version: number): Promise<void> {
    if (this.#version < version) await this.#lifetime.wait(LEASE_MS, this.#advanced);
    if (this.#version < version) throw new VarveError('TIMEOUT', 'this node has not caught up');
  }

  async #change(change: TopologyCommand, guard: RequestGuard): Promise<TopologyAnswer['result']> {
    const { origin, fence, ifId } = { origin: NO_CLIENT, fence: undefined, ifId: undefined, ...guard };
    const isGuarded = fence !== undefined || ifId !== undefined;
    const command: TopologyCommand = isGuarded ? ['guarded', change, fence, ifId] : change;
    const { version, result } = await this.#submit(command, origin);
    await this.complete(version);
    return result;
  }

  /** @throws VarveError SESSION_EXPIRED if the command is fenced */
  async #submit(command: TopologyCommand, origin: Origin): Promise<TopologyAnswer> {
    const commands = this.#openCommands();
    const mayBeRead = this.#session!.renewal === undefined && this.#catalog.resultIfUnchanged(command) !== undefined;
    const answer = (await (mayBeRead
      ? commands.submitIfNeeded(command, () => this.handle.ask(command), origin)
      : commands.submit(command, undefined, origin))) as TopologyAnswer;
    if (answer.result === 'fenced') throw new VarveError('SESSION_EXPIRED', 'a later connection has replaced this one');
    return answer;
  }

  #openCommands(): OrderedCommands<TopologyCommand> {
    this.#lifetime.check();
    if (this.#session === undefined || this.#session.isEnded) {
      const { environment } = this.#lifetime;
      this.#session = new RenewableSession(this.handle.session(), environment, NO_OP, async (...submission) =>
        this.#openCommands().submit(...submission),
      );
      this.#commands = new OrderedCommands(this.#session, environment);
    }
    return this.#commands!;
  }

  async #request(request: TopologyRequest): Promise<TopologyPage> {
    const { leader } = this.handle;
    if (leader === 0) throw new VarveError('NOT_LEADER', 'the queue topology has no leader');
    return this.#channel.request(leader, request);
  }

  async #follow(): Promise<void> {
    for (let failures = 0; !this.#lifetime.isClosed; ) {
      try {
        await this.#poll(failures === 0 && this.isCurrent);
        failures = 0;
      } catch (error) {
        if (!isRecoverable(error)) this.#onError(error as Error);
        await this.#lifetime.pause(failures++);
      }
    }
  }

  async #poll(mayWait: boolean): Promise<void> {
    const askedAt = this.#lifetime.environment.monotonic();
    const { version, changes } = await this.#request(['poll', this.#version, mayWait, this.#leases.silences]);
    if (changes === undefined) return this.#readContents();
    invariant(this.#version + changes.length <= version, "a copy of the topology is not ahead of its leader's");
    for (const change of changes) if (change.type === 'queue-added') await this.#whenUsable(change.queue.id);
    await this.#pacer.each(changes, (change) => {
      this.#version++;
      this.#apply(change);
    });
    if (this.#version === version) this.#extendLease(askedAt + LEASE_MS - LEASE_MARGIN_MS);
    this.#advanced.fire();
  }

  #extendLease(until: number): void {
    if (!this.isCurrent && until > this.#lifetime.environment.monotonic()) {
      this.leaseCount++;
      this.onLeaseRegained();
    }
    this.#leaseEnd = until;
  }

  /** Reloads the whole topology, and tells watchers the difference. */
  async #readContents(): Promise<void> {
    const fresh = new Catalog();
    let version = 0;
    for (let from = 0; ; ) {
      const page = await this.#request(['contents', version, from]);
      if (page.changes === undefined) return;
      version = page.version;
      if (page.changes.length === 0) break;
      await this.#pacer.each(page.changes, (change) => fresh.apply(change));
      from += page.changes.length;
    }
    for (const id of fresh.queues.keys()) await this.#whenUsable(id);
    const { queues, entries } = this.#catalog;
    const replaced = new Set<string | undefined>();
    const pacer = this.#pacer;
    await pacer.each(entries.values(), (entry) => {
      const isSame = isDeepStrictEqual(entry, fresh.entries.get(entry.key));
      if (!isSame || replaced.has(entry.parent) || replaced.has(entry.target)) replaced.add(entry.key);
    });
    // Suspend routing: while the difference is applied, the copy passes through states that the topology never had.
    this.#leaseEnd = -Infinity;
    await pacer.each([...replaced].reverse(), (key) =>
      this.#apply({ type: 'entry-removed', entry: entries.get(key!)! }),
    );
    await pacer.each(queues.values(), (queue) => {
      if (fresh.queues.get(queue.id)?.name !== queue.name) this.#apply({ type: 'queue-removed', queue });
    });
    await pacer.each(fresh.contents, (change) => {
      if (!('entry' in change ? entries.has(change.entry.key) : queues.has(change.queue.id))) this.#apply(change);
    });
    this.#version = version;
  }

  /** Applies a change and notifies watchers. A removal passes them the same object as the addition did. */
  #apply(given: TopologyChange): void {
    let change = given;
    if (given.type === 'entry-removed')
      change = { type: given.type, entry: this.entry(given.entry.key) ?? given.entry };
    if (given.type === 'queue-removed')
      change = { type: given.type, queue: this.queueById(given.queue.id) ?? given.queue };
    this.#catalog.apply(change);
    if (change.type === 'queue-removed') this.#entryCounts.delete(change.queue.id);
    const queue = 'entry' in change ? change.entry.queue : undefined;
    if (queue !== undefined)
      this.#entryCounts.set(queue, (this.#entryCounts.get(queue) ?? 0) + (change.type === 'entry-added' ? 1 : -1));
    for (const watcher of this.#watchers) {
      try {
        watcher(change);
      } catch (error) {
        this.#onError(error as Error);
      }
    }
  }
}
