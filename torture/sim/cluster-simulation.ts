/**
 * Simulates a whole cluster from one seed: real nodes (src/cluster with the real Raft core and log) on simulated
 * machines, a workload, faults, and the referee, which checks every replica after each event.
 *
 *   safety      faults come and go; nothing that the referee asserts may ever break
 *   liveness    everything is healed; every batch must be acknowledged, all replicas converge, and every consumer reach the end
 *   idle        under a relaxed flush mode: nothing is produced for a while, and then all nodes lose power
 *   restart     no replica may report possible data loss, and the cluster must settle again without an operator
 *
 * The same seed gives the same run, event by event. `trace` is the hash of all events.
 */

import { Prng } from '../../harness/prng.js';
import type { NodeEvent } from '../../src/diagnostics/node-event.js';
import type { NodeOptions } from '../../src/cluster/node-options.js';
import type { FlushMode } from '../../src/disk/disk.js';
import { VarveError } from '../../src/errors/errors.js';
import { IDLE_CHECK_MS } from '../../src/log/partition/unsynced-tail.js';
import type { StateMachine } from '../../src/machine/state-machine.js';
import { isSimulatorBug } from '../outcome/blame.js';
import { RunError } from '../outcome/outcome.js';
import { ClusterFaults, FAULTS, type Fault, type FaultCounts } from './cluster-faults.js';
import { PartitionReferee } from './cluster-referee.js';
import { CommittedReader } from './committed-reader.js';
import { CopyReferee } from './copy-referee.js';
import { DiskRot } from './disk-rot.js';
import { EventLoop } from './event-loop.js';
import { KEYED_TOPIC, KeyedTopic } from './keyed-topic.js';
import { type MachineTrial, MachineUnderTrial, TRIAL_SETTINGS, TRIAL_TOPIC } from './machine-trial.js';
import { runToEnd } from './microtasks.js';
import { MOVED_TOPIC, MovedMachine } from './moved-machine.js';
import {
  type ClientContext,
  MEAN_IN_FLIGHT,
  type Place,
  type ProducerKind,
  SimClient,
  SimConsumer,
  SimProducer,
} from './sim-clients.js';
import { SimHistory } from './sim-history.js';
import { SimMachine } from './sim-machine.js';
import { SimNetwork } from './sim-network.js';
import { SimNode } from './sim-node.js';
import { SimOperator } from './sim-operator.js';
import { SimTopics } from './sim-topics.js';
import { ModelledPartition, ReplicaWatch } from './watched-core.js';
import { sampleOf, type Witness } from './witness.js';

const CLUSTER_ID = 'sim';
const PORT = 1000;
const TOPIC = 't';
const KIB = 1024;
/** Time allowed for the cluster to settle after healing. */
const LIVENESS_MS = 120_000;
/** Scrub interval in clusters with disk corruption. */
const SCRUB_MS = 5000;
const KEYED_DICE = 0x6b_65_79_73;
const LEFT_BEHIND_DICE = 0x6c_65_66_74;
const TRIAL_DICE = 0x74_72_69_61;
const OFFSETS_DICE = 0x64_65_6e_73;
const MOVED_DICE = 0x6d_6f_76_65;
const TRIAL_NUMBER = 10_000;
const MOVER_NUMBER = 9_999;
const KEYED = {
  name: KEYED_TOPIC,
  segmentBytes: 1024 * KIB,
  cleanup: 'compact',
  minCleanableDirtyRatio: 0.1,
} as const;
const LOG_LINES = 80;
const CLIENTS = 2;
/** The kinds of additional producers. Every partition also has an idempotent producer, and in some clusters a transactional one. */
const KINDS: readonly ProducerKind[] = ['idempotent', 'plain-all', 'plain-1', 'plain-0'];
const FLUSH_MODES: readonly FlushMode[] = ['sync', 'sync', 'sync', 'async', 'none'];
/** The heartbeat intervals to choose from. They are long, since frequent heartbeats would take half of a run's time and find little. */
const HEARTBEATS_MS = [200, 300, 400, 500] as const;
/** Heartbeat intervals per election timeout: the minimum that a node accepts. */
const HEARTBEATS_PER_ELECTION = 5;

/** The options of a simulated run. */
export interface SimulationOptions {
  /** The broker protocol whose clients make the load. Default: the log's own clients. */
  readonly workload?: string;
  /** Duration of the fault phase, after which everything is healed. Default 60,000. */
  readonly simulatedMs: number;
  /** Mean time between two faults; 0: none. Default 4,000. */
  readonly faultEveryMs: number;
  /** Batches per second over all producers, without faults; the seed may halve or double it. Default 16. */
  readonly appendsPerSecond: number;
  /** The number of nodes, 1 to 9. Default: 3 or 5, by seed. */
  readonly nodes?: number;
  /** With a `workload`, in place of `nodes`: three hosts with 1 to 8 nodes each, which share power, a clock and a disk. */
  readonly nodesPerHost?: number;
  /** The number of partitions, 1 to 100. Default: 1 to 3, by seed. */
  readonly partitions?: number;
  /** Client processes; each has one producer per partition. Default 2. */
  readonly clients?: number;
  /** The kinds that faults are drawn from; one that is named twice comes twice as often. Default: all of `faults`. */
  readonly faults?: readonly Fault[];
  /** Inject only the seed's faults with these numbers, counted from 1. */
  readonly onlyFaults?: readonly number[];
}

/** The report of a run that passed. */
export interface SimulationReport {
  readonly seed: number;
  readonly trace: string;
  readonly simulatedMs: number;
  readonly events: number;
  readonly nodes: number;
  readonly partitions: number;
  readonly acknowledged: number;
  readonly fetches: number;
  readonly flush: FlushMode;
  /** Lines of the history that the checker judged. */
  readonly operations: number;
  /** Event counts, by name. */
  readonly happened: Readonly<Record<string, number>>;
  readonly faults: FaultCounts;
  /** The injected faults in order, with number and kind. */
  readonly struck: readonly (readonly [number: number, fault: Fault])[];
}

export class ClusterSimulation {
  readonly seed: number;
  /** The most recent events, for debugging. */
  readonly log: string[] = [];
  readonly #loop = new EventLoop();
  readonly #random: Prng;
  readonly #network: SimNetwork;
  readonly #nodes: SimNode[];
  readonly #referees: PartitionReferee[];
  readonly #modelled: ModelledPartition[];
  readonly happened = { 'torn tails': 0, repairs: 0, 'repairs of compacted logs': 0 };
  readonly #clients: SimMachine[] = [];
  readonly #producers: SimProducer[] = [];
  readonly #consumers: SimConsumer[] = [];
  readonly #history: SimHistory;
  readonly #flush: FlushMode;
  #operator!: SimOperator;
  /** The read-committed consumer. Set only in clusters with transactions. */
  #reader: CommittedReader | undefined;
  #topics!: SimTopics;
  readonly #faults: ClusterFaults;
  readonly #rot: DiskRot;
  /** Some clusters with disk corruption have a compacted topic, too. */
  readonly #keyed: KeyedTopic | undefined;
  readonly #trial: MachineUnderTrial | undefined;
  /** Some clusters have a state machine whose replicas are moved. */
  readonly #moved: MovedMachine | undefined;
  readonly #options: SimulationOptions;
  readonly #witness: Witness | undefined;
  #failure: { readonly error: unknown } | undefined;
  #phase: 'safety' | 'liveness' | 'idle' | 'restart' = 'safety';
  #phaseBeganMs = 0;
  /** After this long without records, every replica can prove that it is fully synced. */
  readonly #idleMs: number;

  constructor(seed: number, options: SimulationOptions, trial?: MachineTrial<StateMachine>, witness?: Witness) {
    this.seed = seed;
    this.#witness = witness;
    this.#options = options;
    this.#random = new Prng(seed);
    const random = this.#random;
    this.#network = new SimNetwork(this.#loop, this.#fork());
    // The counts are drawn even if an option overrides them, so that later draws stay the same.
    const [nodes, topicPartitions] = [random.pick([3, 3, 3, 5]), random.pick([1, 2, 3])];
    const { nodes: count = nodes, partitions = topicPartitions } = options;
    this.#flush = random.pick(FLUSH_MODES);
    const names = Array.from({ length: partitions }, (_, i) => `${TOPIC}-${i}`);
    const ids = Array.from({ length: count }, (_, i) => i + 1);
    const rots = random.chance(0.3);
    // A separate PRNG leaves the seed's other draws unchanged.
    const hasKeyed = rots && new Prng(seed ^ KEYED_DICE).chance(0.5);
    const dice = new Prng(seed ^ OFFSETS_DICE);
    const offsets = dice.pick(['sparse', 'dense', 'dense', 'converted']);
    const settings = offsets === 'dense' ? ({ offsets } as const) : {};
    const retentionBytes = random.pick([-1, 1024 * KIB]);
    const hasRetention = retentionBytes > 0;
    const topic = { flush: this.#flush, replicas: ids, ...(hasRetention && { retentionBytes }) };
    this.#history = new SimHistory(() => this.#loop.now, names, topic, witness);
    this.#referees = names.map((name) => new PartitionReferee(name, count, this.#history, hasRetention));
    const countBy = this.#flush === 'sync' ? 'durable' : 'written';
    this.#modelled = this.#referees.map((referee) => new ModelledPartition(countBy, referee));
    const heartbeatMs = random.pick(HEARTBEATS_MS);
    const electionMs = HEARTBEATS_PER_ELECTION * heartbeatMs;
    const peers = ids.map((id) => ({ id, host: `n${id}`, port: PORT }));
    const store = {
      journalFileBytes: random.pick([64, 128, 256]) * KIB,
      journalMaxBytes: 1024 * KIB,
      reserveBytes: 64 * KIB,
      checkpointIntervalMs: random.pick([500, 5000, 10_000]),
      ...random.pick([
        { directFlushBytes: 0, relaxedDirectFlushBytes: 0 },
        { directFlushBytes: 0, relaxedDirectFlushBytes: 8 * KIB },
        { directFlushBytes: 8 * KIB, relaxedDirectFlushBytes: 8 * KIB },
      ]),
    };
    this.#idleMs = store.checkpointIntervalMs + 2 * IDLE_CHECK_MS + 1000;
    if (trial === undefined && count >= 3) this.#moved = this.#moveMachine(new Prng(seed ^ MOVED_DICE));
    const referee = new CopyReferee(this.#loop, (error) => this.#fail(error));
    this.#nodes = peers.map(({ id, host, port }): SimNode => {
      const machine = new SimMachine(this.#loop, host, id, this.#fork());
      machine.clockRate = 1 + (random.next() - 0.5) * 0.02;
      machine.wallOffsetMs = Math.floor((random.next() - 0.5) * 2000);
      this.#network.add(machine);
      const nodeOptions: NodeOptions = {
        nodeId: id,
        clusterId: CLUSTER_ID,
        dataDirectory: `/${host}`,
        listen: { host, port },
        peers,
        topics: [
          { name: TOPIC, partitions, flush: this.#flush, segmentBytes: 1024 * KIB, retentionBytes, ...settings },
          ...(hasKeyed ? [{ ...KEYED, ...settings }] : []),
          ...(trial === undefined ? [] : [{ name: TRIAL_TOPIC, machine: 'trial', segmentBytes: 1024 * KIB }]),
        ],
        machines: {
          ...(this.#moved && { sequence: this.#moved.kind }),
          ...(trial && { trial: { ...TRIAL_SETTINGS, create: () => this.#trial!.createShadowed() } }),
        },
        heartbeatMs,
        electionMs,
        scrubIntervalMs: rots ? SCRUB_MS : 0,
        balanceAfterMs: [0, 1000, 10_000][seed % 3]!,
        peerMaxInflightMessages: [2, 1024][seed % 2]!,
        formatIfMissing: true,
        allowPlaintext: true,
        store,
      };
      const watches = this.#modelled.map((partition) => new ReplicaWatch(partition));
      return new SimNode(machine, this.#network, nodeOptions, {
        referee,
        watchesOf: () => watches,
        onStart: (node, running) => this.#moved?.started(node, running),
        onEvent: (node, event) => this.#onNodeEvent(node, event),
        onEnd: (node, error) => this.#onNodeEnd(node, error),
      });
    });
    if (trial !== undefined) this.#trial = this.#tryMachine(trial, new Prng(seed ^ TRIAL_DICE));
    if (hasKeyed) this.#keyed = new KeyedTopic(this.#addClient(`ck`, 2 * count + CLIENTS, peers));
    const places = this.#keyed === undefined ? this.#referees : [...this.#referees, this.#keyed];
    this.#rot = new DiskRot(this.#nodes, places, this.#history, rots);
    this.#faults = new ClusterFaults({
      loop: this.#loop,
      random: this.#fork(),
      network: this.#network,
      nodes: this.#nodes,
      clients: this.#clients,
      electionMs,
      rot: this.#rot,
      partitions,
      leaderOf: (partition) => this.#nodes.find(({ node }) => node?.replica(TOPIC, partition).mayRead),
      rewind: (partition, offset) => this.#consumers[partition]!.rewind(offset),
      // No disk may be lost with a compacted topic or a state machine under test, since the operator does not replace their replicas.
      mayLoseDisk: () =>
        this.#keyed === undefined &&
        this.#trial === undefined &&
        this.#topics.mayLoseDisk &&
        (this.#moved?.mayLoseDisk ?? true),
      onDiskLost: (node) => {
        for (const referee of this.#referees) referee.lostDisk(node.id);
        this.#rot.replaced(node);
      },
      everyMs: options.faultEveryMs,
      kinds: options.faults ?? FAULTS,
      only: options.onlyFaults,
      simulatedMs: options.simulatedMs,
      leftBehind: this.#flush === 'sync' ? undefined : new Prng(seed ^ LEFT_BEHIND_DICE),
      knowsAlone: ({ id }) => this.#referees.some((referee) => referee.knowsAlone(id)),
      note: (line) => this.#note(line),
      history: this.#history,
    });
    const convertsAtMs = offsets === 'converted' ? (dice.next() * options.simulatedMs) / 2 : Number.POSITIVE_INFINITY;
    this.#addClients(peers, partitions, dice.chance(0.6), convertsAtMs);
  }

  /** Runs the simulation. Throws if a check or a node fails. */
  async run(): Promise<SimulationReport> {
    for (const node of this.#nodes) node.start();
    for (const client of [...this.#producers, ...this.#consumers, this.#operator, this.#topics]) {
      client.run().catch((error: unknown) => this.#fail(error));
    }
    for (const more of [this.#keyed, this.#trial, this.#moved, this.#reader])
      more?.run().catch((error: unknown) => this.#fail(error));
    this.#faults.begin();
    await runToEnd(() => this.#step());
    for (const [partition, referee] of this.#referees.entries()) {
      referee.checkEqual();
      const { committedEnd } = this.#modelled[partition]!.model;
      if (committedEnd !== referee.committedEnd) {
        throw new Error(`${referee.name}: the model has ${committedEnd} committed, the logs ${referee.committedEnd}`);
      }
    }
    this.#keyed?.check(this.#nodes.map(({ node }) => node!));
    this.#trial?.checkEnd();
    this.#moved?.checkEnd();
    for (const referee of this.#referees) referee.record();
    this.#history.judge();
    return this.#report();
  }

  #step(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    const { current } = this.#loop;
    if (current !== undefined && current.number <= this.#nodes.length) this.#observe(this.#nodes[current.number - 1]!);
    if (this.#phase === 'safety') {
      if (this.#loop.now >= this.#options.simulatedMs) this.#heal();
    } else if (this.#phase === 'idle') {
      if (this.#loop.now >= this.#phaseBeganMs + this.#idleMs) {
        this.#enter('restart');
        this.#faults.cutIdlePower();
      }
    } else if (this.#loop.count % 64 === 0 && this.#isQuiet()) {
      if (this.#phase === 'restart' || this.#flush === 'sync' || !this.#faults.cutsIdlePower) return false;
      this.#enter('idle');
    } else {
      const spentMs = this.#loop.now - this.#phaseBeganMs;
      if (spentMs > LIVENESS_MS) {
        const message = `stuck: ${spentMs.toFixed()} ms after all faults had ended\n${this.#describe()}`;
        throw new RunError('liveness', message);
      }
    }
    try {
      return this.#loop.step();
    } catch (cause) {
      throw new RunError(isSimulatorBug(cause) ? 'tool' : 'crash', `an event threw: ${(cause as Error).stack}`, {
        cause,
      });
    }
  }

  #observe(node: SimNode): void {
    const running = node.node;
    if (running === undefined) return;
    this.#witness?.replicas(
      this.#loop.now,
      node.id,
      this.#referees.map((_, partition) => sampleOf(running.replica(TOPIC, partition))),
    );
    for (const [partition, referee] of this.#referees.entries()) {
      const isRotten = this.#rot.isExpected(node, partition);
      const replica = running.replica(TOPIC, partition);
      referee.observe(node.id, replica, node.wasKilled, isRotten);
      if (replica.log.health === 'sound') this.#rot.sound(node, partition);
      if (this.#phase === 'restart' && replica.isAbstaining) {
        throw new RunError('liveness', `${referee.name} on node ${node.id} abstains, though it was idle and synced`);
      }
    }
    this.#keyed?.observe(node.id, running);
    this.#trial?.observe(node.id);
  }

  #enter(phase: 'liveness' | 'idle' | 'restart'): void {
    this.#phase = phase;
    this.#phaseBeganMs = this.#loop.now;
  }

  #heal(): void {
    this.#enter('liveness');
    this.#note('everything is healed');
    this.#faults.heal();
    for (const client of [...this.#producers, this.#operator, this.#topics]) client.stop();
    for (const more of [this.#keyed, this.#trial, this.#moved]) more?.stop();
  }

  #isQuiet(): boolean {
    return (
      this.#producers.every((producer) => producer.isIdle) &&
      this.#operator.isIdle &&
      this.#topics.isIdle &&
      this.#nodes.every((node) => node.node !== undefined) &&
      (this.#keyed?.isQuiet(this.#nodes.map(({ node }) => node!)) ?? true) &&
      (this.#trial?.isQuiet ?? true) &&
      !this.#moved?.waitsFor &&
      this.#referees.every((referee) => referee.areEqual) &&
      this.#areResting &&
      this.#areInSync &&
      this.#rot.isRepaired &&
      (this.#reader?.hasAll ?? true) &&
      this.#consumers.every((consumer) => consumer.hasAll)
    );
  }

  /** Whether all Raft groups are quiescent. */
  get #areResting(): boolean {
    const partitions = [...this.#referees.keys()];
    return this.#nodes.every(({ node }) => partitions.every((each) => !node!.replica(TOPIC, each).quiescence.isAwake));
  }

  /** Whether every node reports the actual leader and epoch, and all replicas as in sync. */
  get #areInSync(): boolean {
    return this.#nodes.every(({ node }) =>
      node!.cluster.view.topic(TOPIC)!.partitions.every(({ leader, epoch, inSyncReplicas }, partition) => {
        const replica = this.#nodes[leader - 1]?.node?.replica(TOPIC, partition);
        return replica?.isLeader && replica.term === epoch && inSyncReplicas.length === this.#nodes.length;
      }),
    );
  }

  #addClients(nodes: ClientContext['nodes'], partitions: number, hasTransactions: boolean, convertsAtMs: number): void {
    const random = this.#random;
    const { clients = CLIENTS } = this.#options;
    const producers = clients * partitions;
    const pauseMs = (1000 * producers * MEAN_IN_FLIGHT) / (this.#options.appendsPerSecond * random.pick([0.5, 1, 2]));
    for (let number = 0; number < clients; number++) {
      const client = this.#addClient(`c${number + 1}`, nodes.length + number + 1, nodes);
      const places = this.#referees.map((referee, partition): Place => ({ topic: TOPIC, partition, referee }));
      for (const [partition, place] of places.entries()) {
        const id = number * partitions + partition;
        const kind = number === 0 ? 'idempotent' : random.pick(KINDS);
        this.#producers.push(new SimProducer(client, place, { id, kind, pauseMs }));
        if (number > 0) continue;
        this.#consumers.push(new SimConsumer(client, place, `c${id}`));
        if (!hasTransactions) continue;
        // Two producers, so that transactions overlap; together they write as much as one other producer.
        for (const each of [1, 2]) {
          const options = { id: each * producers + partition, kind: 'transactional', pauseMs: 2 * pauseMs } as const;
          this.#producers.push(new SimProducer(client, place, options));
        }
      }
      if (number === 0 && hasTransactions) this.#reader = new CommittedReader(client, places);
      this.#operator = new SimOperator(client, places, this.#nodes, {
        everyMs: 3000,
        convertsAtMs,
        note: (line) => this.#note(line),
        isForgotten: (partition) => this.#modelled[partition]!.model.isForgotten,
      });
      this.#topics = new SimTopics({
        client,
        nodes: this.#nodes,
        random: this.#fork(),
        others: [TOPIC, KEYED_TOPIC, TRIAL_TOPIC, MOVED_TOPIC],
        note: (line) => this.#note(line),
      });
    }
  }

  #tryMachine(trial: MachineTrial<StateMachine>, random: Prng): MachineUnderTrial {
    const newRandom = (): Prng => new Prng(random.below(2 ** 32));
    let clients = 0;
    const newEnvironment = (name: string) =>
      new SimMachine(this.#loop, name, TRIAL_NUMBER + clients++, newRandom()).startProcess().environment;
    return new MachineUnderTrial(trial, {
      nodes: this.#nodes,
      newEnvironment,
      newRandom,
      fail: (error) => this.#fail(error),
      note: (line) => this.#note(line),
    });
  }

  #moveMachine(random: Prng): MovedMachine | undefined {
    if (!random.chance(0.3)) return undefined;
    return new MovedMachine({
      nodes: () => this.#nodes,
      environment: new SimMachine(this.#loop, 'mover', MOVER_NUMBER, random).startProcess().environment,
      random,
      fail: (error) => this.#fail(error),
      note: (line) => this.#note(line),
    });
  }

  #addClient(name: string, number: number, nodes: ClientContext['nodes']): SimClient {
    const machine = new SimMachine(this.#loop, name, number, this.#fork());
    this.#network.add(machine);
    this.#clients.push(machine);
    const process = machine.startProcess();
    return new SimClient({
      leadsDamaged: (id, partition) => {
        const node = this.#nodes[id - 1]!;
        const isAlone = node.node?.replica(TOPIC, partition).membership.configuration.voters.length === 1;
        return this.#rot.isExpected(node, partition) && (isAlone || this.#referees[partition]!.isLedByWord);
      },
      environment: process.environment,
      transport: this.#network.transportOf(process),
      random: this.#fork(),
      clusterId: CLUSTER_ID,
      nodes,
      simNodes: this.#nodes,
      history: this.#history,
      onSending: () => this.#faults.sending(),
    });
  }

  #onNodeEvent(node: SimNode, { level, event, details }: NodeEvent): void {
    const { stack: _, ...said } = details;
    this.#note(`node ${node.id} ${event} ${JSON.stringify(said)}`);
    if (event === 'fatal') {
      const message = `node ${node.id} stopped itself: ${details['message']}\n${details['stack']}`;
      this.#fail(this.#contradiction ?? new RunError('crash', message));
    }
    // A trial compares the replicas of its own machine, and says where they differ.
    const differs = event === 'machine-replicas-differ' && details['partition'] !== `${TRIAL_TOPIC}-0`;
    if (differs || event === 'machine-callback-failed')
      this.#fail(new RunError('crash', `node ${node.id}: ${details['message']}`));
    if (event === 'fenced') this.#onFenced(node, String(details['message']));
    if (event === 'recovered' && (details['truncatedBytes'] as number) > 0) this.happened['torn tails']++;
    if (event === 'log-given-up') node.uncleanRecovery = 'never';
    if (event === 'disk-failed') this.#faults.onDiskFailed(node);
    const [topic, index] = String(details['partition']).split('-');
    // Ignore other topics, such as the cluster's internal log, which no referee checks.
    if (topic !== TOPIC && topic !== KEYED_TOPIC) return;
    const partition = topic === TOPIC ? Number(index) : this.#referees.length;
    if (event === 'damaged' && level === 'warn' && !this.#rot.isExpected(node, partition)) {
      this.#fail(new Error(`node ${node.id}: ${details['partition']} is damaged: ${details['message']}`));
    }
    if (event === 'reset' && topic === TOPIC) this.#referees[partition]!.begunBehindDeleted();
    if (event === 'moved-away' && topic === TOPIC) {
      this.#referees[partition]!.movedAway(node.id);
    }
    if (event === 'repaired') {
      this.happened[topic === TOPIC ? 'repairs' : 'repairs of compacted logs']++;
      this.#rot.repaired(node, partition);
    }
    if (event !== 'leadership' || details['role'] !== 'leader' || topic !== TOPIC) return;
    const incarnation = `${node.machine.boots}.${node.machine.starts}`;
    this.#referees[partition]!.elected(node.id, incarnation, details['term'] as number);
  }

  /** A node that missed an unclean recovery has fenced itself. Restart it as an operator would, accepting the loss. */
  #onFenced(node: SimNode, message: string): void {
    if (!this.#referees.some(({ losses }) => losses > 0)) this.#fail(new Error(`node ${node.id}: ${message}`));
    node.uncleanRecovery = 'longest-log';
    this.#faults.restartSoon(node);
  }

  /** The first violation that the reference model found. It is polled, since a node catches the model's exception as its own error. */
  get #contradiction(): Error | undefined {
    return this.#modelled.find(({ contradiction }) => contradiction !== undefined)?.contradiction;
  }

  #onNodeEnd(node: SimNode, error: Error): void {
    this.#note(`node ${node.id} ended: ${error.message}`);
    const code = error instanceof VarveError ? error.code : '';
    if (code !== 'DISK_FULL' && code !== 'DISK_FAILED') {
      const message = `node ${node.id} exited: ${error.message}`;
      this.#fail(this.#contradiction ?? new RunError('crash', message, { cause: error }));
    }
    this.#faults.onEnded(node);
  }

  /** The run's progress: events, simulated time and faults so far. */
  get position(): Pick<SimulationReport, 'simulatedMs' | 'struck' | 'acknowledged'> & { readonly step: number } {
    return {
      step: this.#loop.count,
      simulatedMs: this.#loop.now,
      struck: this.#faults.struck,
      acknowledged: this.#acknowledged,
    };
  }

  get #acknowledged(): number {
    return this.#producers.reduce((sum, producer) => sum + producer.acknowledged, 0);
  }

  #fail(error: unknown): void {
    this.#failure ??= { error };
  }

  #note(line: string): void {
    this.log.push(`${this.#loop.now.toFixed(2)} ${line}`);
    if (this.log.length > LOG_LINES) this.log.shift();
  }

  #fork(): Prng {
    return new Prng(Math.floor(this.#random.next() * 2 ** 32));
  }

  #describe(): string {
    const lines = this.#nodes.map((node) => {
      if (node.node === undefined) return `node ${node.id}: ${node.isRunning ? 'opening' : 'down'}`;
      const { partitions, diskFailure, peers } = node.node.status();
      const states = partitions.map(
        ({ topic, partition, role, leader, term, logEnd, durable, highWatermark, stopped }) => {
          return `${topic}-${partition} ${role} of ${leader} term ${term} end ${logEnd} durable ${durable} hw ${highWatermark} ${stopped}`;
        },
      );
      const awake = partitions.filter(
        ({ topic, partition }) => node.node!.replica(topic, partition).quiescence.isAwake,
      ).length;
      const links = peers.map((peer) => `${peer.nodeId}:${peer.control ? 'c' : '-'}${peer.data ? 'd' : '-'}`);
      return `node ${node.id}: ${diskFailure} ${links.join(' ')} ${awake} awake | ${states.join(' | ')}`;
    });
    const busy = this.#producers.filter((producer) => !producer.isIdle).length;
    const offsets = this.#consumers.map((consumer) => consumer.offset).join(' ');
    const ends = this.#referees.map((referee) => referee.committedEnd).join(' ');
    const clients = `${busy} producers busy, consumers at ${offsets}, committed ${ends}, read-committed ${this.#reader?.hasAll === false ? 'behind' : 'done'}, ${this.#nodes.every(({ node }) => node) && this.#areInSync ? '' : 'not '}in sync`;
    const trial = this.#trial === undefined ? [] : [this.#trial.waitsFor];
    const moved = this.#moved?.waitsFor ? [`the moved machine waits for ${this.#moved.waitsFor}`] : [];
    return [...trial, ...moved, ...lines, clients, `topics: ${this.#topics.waitsFor}`].join('\n');
  }

  #report(): SimulationReport {
    const happened: Record<string, number> = {};
    const keyed = this.#keyed ?? { happened: { 'compacted logs': 0 } };
    const always = [this, ...this.#referees, ...this.#modelled, ...this.#nodes, this.#operator, this.#topics, keyed];
    for (const part of [...always, this.#trial, this.#moved, this.#reader]) {
      for (const [what, count] of Object.entries(part?.happened ?? {})) happened[what] = (happened[what] ?? 0) + count;
    }
    return {
      seed: this.seed,
      trace: this.#loop.trace.toString(),
      simulatedMs: this.#loop.now,
      events: this.#loop.count,
      nodes: this.#nodes.length,
      partitions: this.#referees.length,
      acknowledged: this.#acknowledged,
      fetches: this.#consumers.reduce((sum, consumer) => sum + consumer.fetches, 0),
      flush: this.#flush,
      operations: this.#history.length,
      happened,
      faults: this.#faults.counts,
      struck: this.#faults.struck,
    };
  }
}
