/**
 * Serves the topology from its leader, under leases. Each node polls for changes, and an answer that brings it up to
 * date is a lease: it may route until LEASE_MS after it asked. A change is complete when every node has reported it or
 * its lease has expired.
 *
 * The leader confirms its leadership after a poll has arrived, so every lease began before the next leader did. A new
 * leader therefore assumes a lease for each node that it has not heard from, counted from its own start. Clocks need
 * not agree, but must run at about the same rate.
 *
 * A node that got a lease was heard afterwards by another node: by the leader that granted it or, if it led itself, by
 * a voter. So polls report how long each node has been silent, and once all others have reported, a frozen node's lease
 * counts from when it was last heard.
 */
import { type Channel, type MachineHandle, type Node, type RunningMachine, VarveError } from '../../main.js';
import { firstBySize } from '../contract/arguments.js';
import type { TopologyMachine } from './topology-machine.js';
import type { TopologyChange } from '../contract/types.js';
import { type Lifetime, Signal } from '../contract/waiting.js';

/** The lease duration, which also covers the 2,800 ms for which nodes at feature level 4 hold a lease. */
export const LEASE_MS = 2850;
const POLL_MS = 500;
const PAGE_BYTES = 1024 * 1024;

/** Identifies a topology change: by version number, or by the shard's notice that caused it. */
export type Milestone = number | readonly [shard: number, notice: number];

/** The leader epoch that the sender knows, and the time since the sender last heard from each node. */
type Silences = readonly [epoch: number, (readonly [node: number, ms: number])[]];

export type TopologyRequest =
  | readonly ['poll', version: number, mayWait: boolean, silences?: Silences]
  | readonly ['contents', version: number, from: number]
  | readonly ['complete', Milestone];

export interface TopologyPage {
  /** The leader's topology version. */
  readonly version: number;
  /** The changes after the polled version, or a page of the full topology. If undefined, the node must fetch the full topology. */
  readonly changes: TopologyChange[] | undefined;
}

interface Term {
  readonly machine: TopologyMachine;
  readonly number: number;
  readonly startedAt: number;
  readonly leases: Map<number, { readonly version: number; readonly until: number }>;
  /** For each node that has polled: when it last heard each of the others. */
  readonly heard: Map<number, Map<number, number>>;
  /** The snapshot of the full topology that each node is currently fetching. */
  readonly readers: Map<number, { readonly version: number; readonly contents: TopologyChange[] }>;
}

export class TopologyLeases {
  readonly #node: Node;
  readonly #handle: MachineHandle<TopologyMachine>;
  readonly #lifetime: Lifetime;
  readonly #polled = new Signal();
  readonly #channel: Pick<Channel, 'silentMs'>;
  /** When each node last polled, in any term. */
  readonly #polledAt = new Map<number, number>();
  #term: Term | undefined;

  constructor(
    node: Node,
    handle: MachineHandle<TopologyMachine>,
    channel: Pick<Channel, 'silentMs'>,
    lifetime: Lifetime,
  ) {
    this.#channel = channel;
    this.#node = node;
    this.#handle = handle;
    this.#lifetime = lifetime;
  }

  /** The time since this node last heard from each node, which it sends with its polls. */
  get silences(): Silences {
    const silentMs = (id: number): number =>
      Math.floor(Math.min(this.#channel.silentMs(id), this.#now - (this.#polledAt.get(id) ?? -Infinity)));
    return [this.#handle.epoch, this.#node.cluster.view.nodes.map(({ id }) => [id, silentMs(id)])];
  }

  /** @throws VarveError NOT_LEADER, TIMEOUT */
  async serve(request: TopologyRequest, from: number): Promise<TopologyPage> {
    if (request[0] === 'poll') {
      const [, version, mayWait, silences] = request;
      return this.#poll(from, version, mayWait, silences);
    }
    if (request[0] === 'contents') {
      const [, version, start] = request;
      return this.#contents(from, version, start);
    }
    const [, milestone] = request;
    return { version: await this.#complete(milestone), changes: [] };
  }

  async #poll(node: number, version: number, mayWait: boolean, silences?: Silences): Promise<TopologyPage> {
    const { machine, leases, heard, readers } = this.#leading();
    this.#polledAt.set(node, this.#now);
    if (silences?.[0] === this.#handle.epoch)
      heard.set(node, new Map(silences[1].map(([id, ms]) => [id, this.#now - ms])));
    // Treat a node that is ahead as version 0: it has seen a history that an unclean recovery has discarded.
    leases.set(node, { version: version > machine.changeCount ? 0 : version, until: this.#now + LEASE_MS });
    readers.delete(node);
    this.#polled.fire();
    await this.#running().query(() => {});
    if (mayWait && machine.changeCount === version) await this.#lifetime.wait(POLL_MS, machine.changed);
    this.#leading();
    const { changeCount, recent } = machine;
    const from = recent.length - (changeCount - version);
    return {
      version: changeCount,
      changes: from < 0 || from > recent.length ? undefined : firstBySize(recent, from, PAGE_BYTES),
    };
  }

  #contents(node: number, version: number, from: number): TopologyPage {
    const { machine, readers } = this.#leading();
    if (from === 0) readers.set(node, { version: machine.changeCount, contents: machine.catalog.contents });
    const read = readers.get(node);
    if (read === undefined || (from > 0 && read.version !== version)) return { version, changes: undefined };
    return { version: read.version, changes: firstBySize(read.contents, from, PAGE_BYTES) };
  }

  async #complete(milestone: Milestone): Promise<number> {
    const deadline = this.#now + 2 * LEASE_MS;
    let version: number | undefined;
    for (;;) {
      const term = this.#leading();
      const { machine, leases } = term;
      if (typeof milestone === 'number') version = machine.changeCount >= milestone ? milestone : undefined;
      else if ((machine.notices.get(milestone[0]) ?? 0) >= milestone[1]) version ??= machine.changeCount;
      const behind = this.#node.cluster.view.nodes
        .map(({ id }) => leases.get(id) ?? { version: -1, until: this.#lastGrantTo(id, term) + LEASE_MS })
        .concat([...leases.values()])
        .filter((lease) => lease.until > this.#now && lease.version < (version ?? 0));
      if (version !== undefined && behind.length === 0) return version;
      if (this.#now >= deadline) throw new VarveError('TIMEOUT', 'the change has not reached all nodes yet');
      const waitMs = Math.min(POLL_MS, ...behind.map(({ until }) => Math.ceil(until - this.#now)));
      await this.#lifetime.wait(waitMs, version === undefined ? machine.changed : this.#polled);
    }
  }

  /** The latest time at which a lease from an earlier leader can have begun. */
  #lastGrantTo(node: number, { startedAt, heard }: Term): number {
    const others = this.#node.cluster.view.nodes.filter(({ id }) => id !== node);
    const heardAt = others.map(({ id }) => heard.get(id)?.get(node) ?? startedAt);
    return others.length === 0 ? startedAt : Math.min(startedAt, Math.max(...heardAt));
  }

  get #now(): number {
    return this.#lifetime.environment.monotonic();
  }

  #running(): RunningMachine<TopologyMachine> {
    this.#lifetime.check();
    const running = this.#handle.local;
    if (running?.isLeading) return running;
    throw new VarveError('NOT_LEADER', `node ${this.#node.options.nodeId} does not lead the queue topology`);
  }

  #leading(): Term {
    const { machine } = this.#running();
    if (this.#term?.machine !== machine || this.#term.number !== machine.timesLed) {
      this.#term = {
        machine,
        number: machine.timesLed,
        startedAt: this.#now,
        leases: new Map(),
        heard: new Map(),
        readers: new Map(),
      };
    }
    return this.#term;
  }
}
