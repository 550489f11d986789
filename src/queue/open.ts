/** Sets up the queue engine on a node: its state machines, its topics, and one engine for all brokers of the node. */
import { serveClients } from './service/serve-clients.js';
import {
  type CreateTopicOptions,
  ensureInternalTopic,
  type MachineKind,
  type Node,
  type TopicView,
  VarveError,
} from '../main.js';
import { queueActivity } from './operators/activity.js';
import { serveAdministration } from './operators/administration.js';
import { asError, callSafely } from '../diagnostics/callback-errors.js';
import { checkFields, FUNCTION, integer } from '../errors/arguments.js';
import { QUEUE_TOPICS, TOPOLOGY_TOPIC } from './sessions/disk-alarm.js';
import { Engine } from './engine/engine.js';
import { shardShareBytes } from './sessions/hold-quotas.js';
import { queueMetrics } from './operators/metrics.js';
import { queueReadiness } from './operators/readiness.js';
import { MAX_SHARDS } from './shard/shard-commands.js';
import { ShardMachine } from './shard/shard-machine.js';
import { SHARD_KIND, SHARD_TOPIC } from './sessions/shard-reader.js';
import { shardCounts } from './sessions/shards.js';
import { TopologyMachine } from './topology/topology-machine.js';
import type { QueueEngineOptions, QueueMachineOptions } from './contract/types.js';
import { Lifetime } from './contract/waiting.js';

const MIB = 1024 * 1024;
const TOPOLOGY_KIND = 'queue-topology';
const REPLICAS = 3;
const MIN_SHARDS = 4;
/** Each addition of shards gives a new queue's name one more shard to be looked up on, so they grow in large steps. */
const GROWTH_FACTOR = 1.5;
/** In a starting cluster, queue topics wait this long for all replicas. Then they start with fewer, and grow. */
const ALL_REPLICAS_MS = 10_000;
/** How long opening waits for the cluster's feature level to rise, and how often it looks. */
const LEVEL_WAIT = { totalMs: 5000, stepMs: 10 };
/** Segment size limits. Space is freed a segment at a time, so a small disk gets smaller segments. */
const SEGMENT = { maxBytes: 64 * MIB, minBytes: MIB, perDisk: 64 };

const engines = new WeakMap<Node, Promise<Engine>>();

/** The state machines of the engine, for `NodeOptions.machines`. A node that has them must also call `openQueues`. */
export function queueMachines(options: QueueMachineOptions = {}): Record<string, MachineKind> {
  checkFields('queue options', options, {
    sessionTimeoutMs: integer(1),
    reclaimBytes: integer(1),
    snapshotBytes: integer(1),
  });
  const { sessionTimeoutMs = 5000, reclaimBytes = 128 * MIB, snapshotBytes = 16 * MIB } = options;
  const shared = { sessionTimeoutMs, snapshotBytes };
  return {
    [SHARD_KIND]: {
      ...shared,
      create: ({ partition, node }) => new ShardMachine(partition, reclaimBytes, shardShareBytes(node)),
    },
    [TOPOLOGY_KIND]: { ...shared, create: () => new TopologyMachine() },
  };
}

/** The queue engine of a node: see `openQueues`. */
export function openEngine(node: Node, options: QueueEngineOptions = {}): Promise<Engine> {
  let engine = engines.get(node);
  if (engine === undefined) {
    engine = open(node, options);
    engines.set(node, engine);
    engine.catch(() => engines.delete(node));
  }
  return engine;
}

async function open(node: Node, options: QueueEngineOptions): Promise<Engine> {
  checkFields('queue options', options, { shards: integer(1, MAX_SHARDS), onError: FUNCTION });
  if (!(SHARD_KIND in node.options.machines && TOPOLOGY_KIND in node.options.machines)) {
    throw new VarveError('INVALID_CONFIG', 'this node cannot run queues: start it with { machines: queueMachines() }');
  }
  const clients = serveClients(node, () => openEngine(node));
  const { shards: configured = node.options.queueShards, onError: given } = options;
  const log = ({ message, stack }: Error): void =>
    node.options.onEvent({ level: 'warn', event: 'queue-work-failed', details: { message, stack } });
  const onError = (thrown: unknown): void => callSafely(() => (given ?? log)(asError(thrown)));
  const partitions = configured ?? grownShards(MIN_SHARDS, node.cluster.view.nodes.length) ?? MIN_SHARDS;
  const lifetime = new Lifetime(node.environment);
  void node.stopped.then(() => lifetime.close());
  const { totalBytes } = await node.keepHeadroom(QUEUE_TOPICS);
  const share = MIB * Math.floor(totalBytes / SEGMENT.perDisk / MIB);
  const segmentBytes = Math.max(SEGMENT.minBytes, Math.min(SEGMENT.maxBytes, share));
  const allReplicasUntil = node.environment.monotonic() + ALL_REPLICAS_MS;
  const replicas = (): CreateTopicOptions =>
    node.environment.monotonic() < allReplicasUntil
      ? { replicas: Math.min(REPLICAS, node.cluster.view.nodes.length) }
      : {};
  const ensure = (name: string, topic: CreateTopicOptions & { machine: string }): Promise<TopicView> =>
    lifetime.retry(
      name,
      () => ensureInternalTopic(node.cluster, name, { ...topic, offsets: 'sparse', segmentBytes, ...replicas() }),
      Infinity,
    );
  const [shards, topology] = await Promise.all([
    ensure(SHARD_TOPIC, { machine: SHARD_KIND, partitions, properties: { shards: String(partitions) } }),
    ensure(TOPOLOGY_TOPIC, { machine: TOPOLOGY_KIND }),
  ]);
  if (!shardCounts(shards).every(integer(1, shards.partitions.length).test)) {
    throw new VarveError(
      'INVALID_CONFIG',
      `topic "${SHARD_TOPIC}" has lost its property "shards": set it to its original value`,
    );
  }
  // A lone replica whose machine has stopped, as at corruption, never has a leader again. Any question brings out the reason.
  if (topology.partitions[0]!.replicas.length === 1) {
    const ask = (): Promise<unknown> => node.machine<TopologyMachine>(TOPOLOGY_TOPIC, 0).ask(['remove', '', false]);
    await lifetime.retry(TOPOLOGY_TOPIC, ask, Infinity);
  }
  if (configured === undefined)
    node.cluster.growShards(SHARD_TOPIC, (topic, nodes) => grownShards(shardCounts(topic).at(-1)!, nodes));
  const engine = new Engine(node, lifetime, onError);
  serveAdministration(node, engine);
  node.addMetrics(() => queueMetrics(engine, node.environment));
  node.addActivity(queueActivity(engine.shards, node.environment));
  node.addReadinessCheck(queueReadiness(node, engine, lifetime));
  await engine.topology.whenCurrent();
  await whenLevelHasRisen(node, lifetime);
  clients.engine = engine;
  return engine;
}

/**
 * Waits briefly until the cluster's feature level has reached the level that all nodes announce, so that a new cluster's first callers get
 * those features. The announced level alone does not make them safe to use, since a node may still go back to a release that cannot apply
 * their commands.
 */
async function whenLevelHasRisen({ cluster, environment }: Node, lifetime: Lifetime): Promise<void> {
  const deadline = environment.monotonic() + LEVEL_WAIT.totalMs;
  while (cluster.view.featureLevel < cluster.commonLevel && environment.monotonic() < deadline && !lifetime.isClosed)
    await lifetime.wait(LEVEL_WAIT.stepMs);
}

/** One shard for each node; undefined unless that is much more than `present`. */
function grownShards(present: number, nodes: number): number | undefined {
  const wanted = Math.min(nodes, MAX_SHARDS);
  // Fewer shards than the default were somebody's choice, even if this node's options no longer say so.
  return present >= MIN_SHARDS && wanted >= GROWTH_FACTOR * present ? wanted : undefined;
}
