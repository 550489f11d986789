/** Plays a layout on simulated time, with or without what the cluster does by itself, and notes what its clients could do in each second. */
import { vi } from 'vitest';
import { Mover } from '../../../src/cluster/moves/mover.js';
import { Cluster } from '../../../src/cluster/partition/cluster.js';
import { Admin, Consumer, Producer } from '../../../src/main.js';
import type { SimNode } from '../../../torture/sim/sim-node.js';
import { NO_QUEUES, SimulatedCluster } from '../simulated-cluster.js';
import { type Fault, HEAL_AFTER_MS, type Layout, type MissingLink } from './layout.js';

export const TICK_MS = 1000;
/** A tick's requests count as served if they succeed within this time. */
const SERVED_MS = 2500;
const SETTLE_LIMIT_MS = 120_000;
/** This covers a node's wait before it takes replicas, and two surveys of self-healing. */
const QUIET_MS = 20_000;
const GIB = 2 ** 30;

export interface Tick {
  /** The partitions that took a record, and 'queues' if a new queue could be declared. */
  readonly served: Set<string>;
  /** The voters of each partition, as its last leader had them. */
  readonly voters: ReadonlyMap<string, readonly number[]>;
}

export interface Outcome {
  readonly ticks: Tick[];
  /** Records as "topic-0 at 17". */
  readonly acknowledged: Set<string>;
  readonly kept: Set<string>;
  /** What was still wrong long after the faults had ended; empty if nothing. Only a run with automation is expected to settle. */
  readonly unsettled: string;
  readonly events: SimulatedCluster['events'];
}

export async function playLayout(seed: number, layout: Layout, isAutomatic: boolean): Promise<Outcome> {
  // Growth, the trim of the internal logs and new shards have no setting that turns them off.
  const spies = isAutomatic
    ? []
    : [
        vi.spyOn(Mover.prototype, 'want').mockResolvedValue(false),
        vi.spyOn(Cluster.prototype, 'growShards').mockReturnValue(),
      ];
  try {
    return await new LayoutRun(seed, layout, isAutomatic).play();
  } finally {
    for (const spy of spies) spy.mockRestore();
  }
}

class LayoutRun {
  readonly #layout: Layout;
  readonly #isAutomatic: boolean;
  readonly #cluster: SimulatedCluster;
  readonly #admin: Admin;
  readonly #ticks: Tick[] = [];
  readonly #acknowledged = new Set<string>();
  readonly #voters = new Map<string, readonly number[]>();
  /** The partitions of the topics that have been created. */
  readonly #partitions: { topic: string; partition: number; bytes: number; producer: Producer }[] = [];
  /** The partitions that have lost every replica, and the internal logs that have lost their majority. These need a restore. */
  readonly #destroyed = new Set<string>();
  #areDisksFilled = false;

  constructor(seed: number, layout: Layout, isAutomatic: boolean) {
    this.#layout = layout;
    this.#isAutomatic = isAutomatic;
    const optionsOf = (id) => ({
      ...(layout.hasQueues ? {} : NO_QUEUES),
      ...{ topics: [], heartbeatMs: 200, electionMs: 1000, rack: layout.nodes[id - 1].rack },
      ...(isAutomatic && { healAfterMs: HEAL_AFTER_MS, balanceAfterMs: 5000 }),
    });
    const founders = layout.nodes.filter(({ isFounder }) => isFounder).length;
    this.#cluster = new SimulatedCluster(seed, optionsOf, founders, (id) => layout.nodes[id - 1]);
    while (this.#cluster.nodes.length < layout.nodes.length) this.#cluster.addMachine();
    this.#admin = new Admin(...this.#cluster.client({ requestTimeoutMs: 5000 }));
  }

  play(): Promise<Outcome> {
    return this.#cluster.play(this.#story(), this.#layout.endsAt + 4 * SETTLE_LIMIT_MS);
  }

  async #story(): Promise<Outcome> {
    const cluster = this.#cluster;
    const { nodes, topics, faults, fillsAt, endsAt } = this.#layout;
    for (const link of this.#layout.missingLinks) void this.#cut(link);
    const arrivals = nodes.map((node) => this.#at(node.startsAt, () => this.#arrive(node)));
    const creations = topics.map((topic) => this.#at(topic.at, () => this.#create(topic)));
    void this.#at(fillsAt, () => this.#fillDisks(true));
    // Faults strike between two ticks, so that no record is on its way.
    for (const fault of faults) void this.#at(fault.at + 0.9 * TICK_MS, () => this.#strike(fault));
    for (let at = 0; at < endsAt; at += TICK_MS) await this.#at(at, () => this.#tick());
    cluster.heal();
    this.#fillDisks(false);
    await Promise.all([...arrivals, ...creations]);
    await cluster.sleep(8000);
    // An operator does what only an operator may, in both runs: a partition that has lost its majority goes on from the longest log.
    await this.#admin.recoverPartitions({ allow: 'longest-log' }).catch(() => {});
    const hasController = !this.#destroyed.has('__controller-0');
    const unsettled = this.#isAutomatic && hasController ? await this.#settle() : '';
    const kept = await this.#readAll();
    return { ticks: this.#ticks, acknowledged: this.#acknowledged, kept, unsettled, events: cluster.events };
  }

  async #at(time: number, act: () => unknown): Promise<void> {
    await this.#cluster.sleep(Math.max(0, time - this.#cluster.now));
    await act();
  }

  /** Repeats an operator's command until it succeeds, or until long after the faults have ended. */
  async #insist(command: () => Promise<unknown>): Promise<boolean> {
    for (; this.#cluster.now < this.#layout.endsAt + 20_000; await this.#cluster.sleep(500)) {
      const error = await command().then(
        () => undefined,
        (cause) => cause,
      );
      if (error === undefined || error.code === 'TOPIC_EXISTS') return true;
    }
    return false;
  }

  async #arrive({ id, isFounder }): Promise<void> {
    this.#cluster.sim(id).start();
    if (!isFounder) await this.#insist(() => this.#admin.addNode(id, { host: `n${id}`, port: 1000 }));
  }

  async #create({ name: topic, options, bytes }): Promise<void> {
    if (!(await this.#insist(() => this.#admin.createTopic(topic, options)))) return;
    for (let partition = 0; partition < options.partitions; partition++) {
      // Without producer ids, a partition that has a leader takes records whatever happens to the controller.
      const limits = { idempotence: false, requestTimeoutMs: SERVED_MS, deliveryTimeoutMs: SERVED_MS };
      const producer = new Producer(...this.#cluster.client(limits));
      this.#partitions.push({ topic, partition, bytes, producer });
    }
  }

  /** A cluster is founded only once all founders have met, so a link between two of them fails just after they have registered. */
  async #cut({ from, to, how }: MissingLink): Promise<void> {
    const cluster = this.#cluster;
    const founders = this.#layout.nodes.filter(({ isFounder }) => isFounder);
    if (Math.max(from, to) <= founders.length)
      await cluster.until(() =>
        founders.every(({ id }) => cluster.sim(id).node?.cluster.view.nodes.every(({ rack }) => rack)),
      );
    const [there, back] = [cluster.link(from, to), cluster.link(to, from)];
    if (how === 'refused') there.isRefusing = back.isRefusing = true;
    else there.isCut = true;
    if (how === 'silent') back.isCut = true;
    cluster.disconnect(from, to);
  }

  #fillDisks(areFilled: boolean): void {
    this.#areDisksFilled = areFilled;
    for (const { id } of this.#layout.nodes) this.#fillDiskOf(id);
  }

  #fillDiskOf(id: number): void {
    const { nodes, rooms } = this.#layout;
    const { disk } = nodes[id - 1];
    const { fileSystem } = this.#cluster.sim(id).machine;
    const others = nodes.filter((node) => node.disk === disk && node.id !== id);
    fileSystem.neighbours = () => others.map((node) => this.#cluster.sim(node.id).machine.fileSystem);
    fileSystem.foreignBytes = 0;
    const { freeBytes, totalBytes } = fileSystem.freeSpace();
    const left = { ample: freeBytes, scarce: 0.18 * totalBytes, tight: 2 * GIB + 100_000 }[rooms.get(disk)];
    if (this.#areDisksFilled) fileSystem.foreignBytes = Math.floor(freeBytes - left);
  }

  async #strike(fault: Fault): Promise<void> {
    const victims = this.#layout.nodes
      .filter(({ host, disk }) => (fault.kind === 'host-down' ? host === fault.host : disk === fault.disk))
      .map(({ id }) => this.#cluster.sim(id));
    if (fault.kind === 'disk-lost') this.#loseDisk(victims);
    else for (const sim of victims) sim.cutPower(() => 0, false);
    await this.#cluster.sleep(fault.forMs);
    for (const sim of victims) {
      if (fault.kind === 'host-down') sim.powerOn();
      else this.#fillDiskOf(sim.id);
      sim.start();
    }
  }

  #loseDisk(victims: readonly SimNode[]): void {
    for (const [name, voters] of this.#voters) {
      const left = voters.filter((id) => !victims.some((sim) => sim.id === id)).length;
      if (left === 0 || (name.startsWith('__') && 2 * left <= voters.length)) this.#destroyed.add(name);
    }
    // An empty node that knew no peers would found a cluster of its own.
    const peers = this.#layout.nodes.map(({ id }) => ({ id, host: `n${id}`, port: 1000 }));
    for (const sim of victims) {
      sim.loseDisk();
      sim.changedOptions = { peers };
    }
  }

  get #leaders() {
    return this.#cluster.nodes
      .flatMap(({ node }) => node?.replicas ?? [])
      .filter(({ mayRead }) => mayRead)
      .sort((a, b) => a.term - b.term);
  }

  #tick(): void {
    const number = this.#ticks.length;
    for (const { name, membership } of this.#leaders)
      this.#voters.set(
        name,
        membership.configuration.voters.map(({ id }) => id),
      );
    const served = new Set<string>();
    this.#ticks.push({ served, voters: new Map(this.#voters) });
    for (const each of this.#partitions) {
      const { topic, partition, producer, bytes } = each;
      const name = `${topic}-${partition}`;
      const key = `${name} at ${number}`;
      producer.send({ topic, partition, key, value: Buffer.alloc(bytes) }).then(
        () => {
          each.bytes = 0;
          served.add(name);
          this.#acknowledged.add(key);
        },
        () => {},
      );
    }
    if (this.#layout.hasQueues) void this.#declareQueues(number, served);
  }

  /** A new name falls to any shard. The client's node misses no link, or chance would decide whether it hears a shard's leader. */
  async #declareQueues(number: number, served: Set<string>): Promise<void> {
    const { nodes, missingLinks } = this.#layout;
    const home = nodes.find(({ id }) => missingLinks.every(({ from, to }) => from !== id && to !== id));
    const engine = home && this.#cluster.engine(home.id);
    if (engine === undefined) return;
    const deadline = this.#cluster.now + SERVED_MS;
    const isDeclared = await engine.declare(`q${number}`).then(Boolean, () => false);
    if (isDeclared && this.#cluster.now <= deadline) served.add('queues');
  }

  /** @returns what has not settled in time */
  async #settle(): Promise<string> {
    const cluster = this.#cluster;
    const deadline = cluster.now + SETTLE_LIMIT_MS;
    let last = '';
    let since = cluster.now;
    for (;;) {
      await cluster.sleep(TICK_MS);
      const memberships = this.#leaders
        .map(({ name, membership }) => `${name} ${membership.offset}`)
        .sort()
        .join();
      if (memberships !== last) since = cluster.now;
      last = memberships;
      const wrong = this.#unspread() || (cluster.now - since < QUIET_MS ? 'replicas keep moving' : '');
      if (wrong === '' || cluster.now > deadline) return wrong;
    }
  }

  /** This counts hosts from the layout, and shares no code with the placement that it checks. */
  #unspread(): string {
    const { nodes, topics } = this.#layout;
    const hosts = new Set(nodes.map(({ host }) => host)).size;
    const leaders = this.#leaders;
    const expected = [
      '__controller-0',
      '__positions-0',
      ...this.#partitions.map((each) => `${each.topic}-${each.partition}`),
    ];
    const offline = expected.find(
      (name) => !this.#destroyed.has(name) && !leaders.some((leader) => leader.name === name),
    );
    if (offline !== undefined) return `${offline} has no leader`;
    // Five voters need five nodes that hold replicas, of which at most two are on a host.
    const holders = nodes.filter(({ id }) =>
      leaders.some(({ membership }) => membership.configuration.voters.some((voter) => voter.id === id)),
    );
    const canHaveFive =
      holders.filter((node, i) => holders.slice(0, i).filter(({ host }) => host === node.host).length < 2).length >= 5;
    for (const { name, log, membership, inSyncReplicas } of leaders) {
      const voters = membership.configuration.voters.map(({ id }) => id);
      const { options } = topics.find((topic) => topic.name === log.topic) ?? {};
      const isInternal = ['__controller', '__positions'].includes(log.topic);
      const counts = new Map();
      for (const id of voters) counts.set(nodes[id - 1].host, (counts.get(nodes[id - 1].host) ?? 0) + 1);
      const isSpread = counts.size === Math.min(hosts, voters.length) && Math.max(...counts.values()) <= 2;
      const isWhole = isInternal
        ? voters.length >= (canHaveFive ? 5 : 3) && voters.length <= 5
        : voters.length === (options?.replicas ?? 3);
      const isEverywhere = voters.length === nodes.length;
      if (!isWhole || !(isSpread || isEverywhere) || inSyncReplicas.length < voters.length)
        return `${name} has the voters ${voters}, and ${inSyncReplicas} are in sync`;
    }
    return '';
  }

  async #readAll(): Promise<Set<string>> {
    const kept = new Set<string>();
    await this.#cluster.sleep(5000);
    for (const { topic, partition } of this.#partitions) {
      const leader = this.#leaders.findLast(({ name }) => name === `${topic}-${partition}`);
      if (leader === undefined) continue;
      const consumer = new Consumer(...this.#cluster.client({ topic, partition, from: 'earliest', maxWaitMs: 100 }));
      for (let records = await consumer.poll(); records.length > 0; records = await consumer.poll())
        for (const { key } of records) kept.add(`${key}`);
      await consumer.close();
    }
    return kept;
  }
}
