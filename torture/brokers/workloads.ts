/** The workloads of `varve torture sim --workload`, and their interface to the simulation. */
import type { Prng } from '../../harness/prng.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import type { Node, NodeEvent, NodeOptions } from '../../src/main.js';
import type { Fault } from '../sim/cluster-faults.js';
import type { CopyReferee } from '../sim/copy-referee.js';
import type { SimNetwork } from '../sim/sim-network.js';
import type { SimNode } from '../sim/sim-node.js';
import type { DamagedMachine } from './damaged-machine.js';
import type { ModelClient } from './model-client.js';

export interface World {
  readonly random: Prng;
  readonly nodeIds: readonly number[];
  /** For a workload that stages faults of its own. */
  readonly network: SimNetwork;
  readonly referee: CopyReferee;
  /** The faults are over: stop producing, read what is left, and check it. */
  readonly isStopped: boolean;
  /** Simulated time in milliseconds, free of any node's clock skew. For checks only. */
  readonly now: number;
  /** The clocks of a majority of the nodes have jumped, and the cluster's time may have followed them. */
  readonly haveClocksJumped: boolean;
  /** The last outage of each client, for `waitsFor`. */
  readonly outages: string;
  /** A running node; undefined while it is down. Use it only for checks and waits, not to generate load. */
  node(id: number): Node | undefined;
  /** A node's process and machine, for a workload that stages accidents of its own. */
  simNode(id: number): SimNode;
  /** Creates a client process on a machine of its own, whose links can be cut. */
  client(name: string): ModelClient;
  /** Kills a client's process. */
  kill(client: ModelClient): void;
  /** Takes a snapshot of all disks. @returns a function that starts the copy on a network of its own, with these options */
  copyDisks(): (options: Partial<NodeOptions>) => readonly SimNode[];
  /** Call this just before a write: targeted faults strike at that moment. */
  sending(): void;
  /** Counts an event for the coverage table. A count of 0 declares the event; 'acknowledged' is the run's headline figure. */
  count(what: string, times?: number): void;
  note(line: string): void;
  fail(error: unknown): void;
}

export interface Workload {
  readonly nodeOptions: Partial<NodeOptions>;
  /** Further options that differ between the nodes. */
  optionsOf?(id: number): Partial<NodeOptions>;
  /** How far apart the rates of the nodes' clocks can be. Default 0.002. */
  readonly clockDrift?: number;
  /** The random faults, if the usual ones would get in the way of the workload's own. */
  readonly faults?: readonly Fault[];
  /**
   * Whether the workload ends its own faults, which may outlast `isStopped`. The simulation then does not heal them when the load stops.
   */
  readonly endsItsFaults?: boolean;
  /** Lengthens the run, for an accident that takes longer than a usual one. */
  readonly extraMs?: number;
  /** The log that `faults` may corrupt. Without one, no fault destroys flushed data. */
  readonly damaged?: DamagedMachine;
  /** The probability that each of these failpoints (`buggify`) happens. */
  readonly failpoints?: Readonly<Record<string, number>>;
  /** Called after each start of a node. */
  listen(node: Node, options: ListenerOptions): Promise<unknown>;
  /** Called for each event that a node logs. */
  onEvent?(event: NodeEvent): void;
  /** Runs the load and its checks until soon after `isStopped`. Throws on a violation. */
  run(): Promise<void>;
  /** Describes what `run` is waiting for, for the error message if it never finishes. */
  waitsFor(): string;
  /**
   * Makes a new client's round trip through every part of the broker, retried until it works. It runs after `run`, first on a healthy
   * cluster, and then just after a node outside `healthyIds` has frozen.
   */
  probe(healthyIds: readonly number[]): Promise<void>;
}

export type WorkloadFactory = (world: World) => Workload;

export const WORKLOADS: Readonly<Record<string, () => Promise<WorkloadFactory>>> = {
  amqp: async () => (await import('./amqp-workload.js')).amqpWorkload,
  clients: async () => (await import('./clients-workload.js')).clientsWorkload,
  clocks: async () => (await import('./clocks-workload.js')).clocksWorkload,
  deletion: async () => (await import('./deletion-workload.js')).deletionWorkload,
  devices: async () => (await import('./devices-workload.js')).devicesWorkload,
  healing: async () => (await import('./healing-workload.js')).healingWorkload,
  health: async () => (await import('./health-workload.js')).healthWorkload,
  kafka: async () => (await import('./kafka-workload.js')).kafkaWorkload,
  mqtt: async () => (await import('./mqtt-workload.js')).mqttWorkload,
  openwire: async () => (await import('./openwire-workload.js')).openWireWorkload,
  operators: async () => (await import('./operators-workload.js')).operatorsWorkload,
  outages: async () => (await import('./outages-workload.js')).outagesWorkload,
  purges: async () => (await import('./purges-workload.js')).purgesWorkload,
  queues: async () => (await import('./queues-workload.js')).queueWorkload,
  rocketmq: async () => (await import('./rocketmq-workload.js')).rocketmqWorkload,
  'rocketmq-grpc': async () => (await import('./rocketmq-grpc-workload.js')).rocketmqGrpcWorkload,
  rollback: async () => (await import('./rollback-workload.js')).rollbackWorkload,
  share: async () => (await import('./share-workload.js')).shareWorkload,
  stomp: async () => (await import('./stomp-workload.js')).stompWorkload,
  streams: async () => (await import('./streams-workload.js')).streamsWorkload,
  table: async () => (await import('./table-workload.js')).tableWorkload,
  tier: async () => (await import('./tier-workload.js')).tierWorkload,
};

/** The workloads that run with `nodesPerHost`. The others place replicas or stage accidents themselves, node by node. */
export const HOST_WORKLOADS: readonly string[] = [
  'amqp',
  'clients',
  'kafka',
  'mqtt',
  'openwire',
  'queues',
  'rocketmq',
  'rocketmq-grpc',
  'share',
  'stomp',
  'streams',
];
