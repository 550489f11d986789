/**
 * The devices workload. One node after another is frozen or isolated, for less or more than each time-out of the clients and the cluster.
 * In each *scene*, a client of that node times out, repeats its request on another node, and goes on with a conflicting change. When the
 * node is back, the later change must stand. The scenes are in mqtt-scenes.ts and amqp-scenes.ts.
 */
import { listenAmqp } from '../../src/brokers/amqp/listener.js';
import { listenMqtt, mqttMachines } from '../../src/brokers/mqtt/listener.js';
import type { ListenerOptions } from '../../src/listener/kit.js';
import type { Node, NodeOptions } from '../../src/main.js';
import { AMQP_SCENES, roundTrip } from './amqp-scenes.js';
import type { ModelClient } from './model-client.js';
import { MQTT_PORT, MQTT_SCENES } from './mqtt-scenes.js';
import type { Stall } from './stall.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const SCENES = Object.entries({ ...MQTT_SCENES, ...AMQP_SCENES });
/**
 * The lengths of stalls, chosen to fall on both sides of each time-out. An election begins after 1 s, a peer is disconnected after 2 s,
 * and a lease lasts 2.85 s. Clients wait for 3 to 4 s, sessions end after 7 s, an MQTT node gives up a CONNECT after 10 s, and any other
 * request after 30 s.
 */
const STALLS_MS = [300, 1500, 2500, 3500, 4500, 4500, 5500, 6500, 7500, 9000, 9000, 12_000, 32_000];
/** How long the scenes wait after a stall before they check its effects. It exceeds a peer's reconnection backoff plus a lease. */
const SETTLE_MS = 4000;
/** A stall may begin this long after the requests were sent, so that it catches them on their way through the cluster. */
const UNDER_WAY_MS = 3;

export const devicesWorkload: WorkloadFactory = (world) => new DevicesWorkload(world);

class DevicesWorkload implements Workload {
  readonly nodeOptions: Partial<NodeOptions> = { machines: mqttMachines, queueShards: 2 };
  /** No random faults are injected, since the checks need to know which node stalls, and that the others do not. */
  readonly faults = [];
  readonly #world: World;
  readonly #playing = new Set<string>();
  #probes = 0;

  constructor(world: World) {
    this.#world = world;
    for (const name of ['frozen', 'isolated', 'requests given up', 'owners disconnected']) world.count(name, 0);
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    return Promise.all([
      listenAmqp(node, options),
      listenMqtt(node, { ...options, listen: { host: options.listen!.host, port: MQTT_PORT } }),
    ]);
  }

  async run(): Promise<void> {
    const world = this.#world;
    const director = world.client('director');
    const hasFormed = (id: number): boolean => {
      const topics = world.node(id)?.cluster.view.topics ?? [];
      const logs = topics.flatMap(({ partitions }) => partitions);
      return (
        topics.some(({ name }) => name === '__mqtt') && logs.every(({ inSyncReplicas }) => inSyncReplicas.length >= 3)
      );
    };
    while (!world.nodeIds.every(hasFormed)) await director.sleep(200);
    for (let round = 1; !world.isStopped; round++) await this.#play(director, round);
  }

  waitsFor(): string {
    return `the end of ${[...this.#playing].join(', ')} (${this.#world.outages})`;
  }

  probe(healthyIds: readonly number[]): Promise<void> {
    return roundTrip(this.#world.client(`probe${++this.#probes}`), healthyIds);
  }

  async #play(director: ModelClient, round: number): Promise<void> {
    const world = this.#world;
    const { random } = director;
    const scenes = SCENES.filter(() => random.chance(0.6));
    const node = random.pick(world.nodeIds);
    const plan = { kind: random.pick(['frozen', 'isolated'] as const), ms: random.pick(STALLS_MS), node };
    let unready = scenes.length;
    const ready = director.sleep(0).then(async () => {
      while (unready > 0) await director.sleep(50);
    });
    const struck = ready.then(() => (random.chance(0.3) ? director.sleep(UNDER_WAY_MS * random.next()) : undefined));
    const ended = struck.then(() => this.#stall(director, plan));
    const stall: Stall = {
      ...plan,
      world,
      others: world.nodeIds.filter((id) => id !== node),
      begin() {
        unready--;
        return ready;
      },
      ended,
      settled: ended.then(() => director.sleep(SETTLE_MS)),
    };
    const played = scenes.map(async ([name, scene]) => {
      const client = world.client(`${name}-${round}`);
      this.#playing.add(client.name);
      await scene(client, stall);
      this.#playing.delete(client.name);
      world.count('acknowledged');
    });
    await Promise.all([...played, stall.settled]);
  }

  async #stall(director: ModelClient, { kind, ms, node }: Pick<Stall, 'kind' | 'ms' | 'node'>): Promise<void> {
    const world = this.#world;
    const { machine } = world.simNode(node);
    const peers = world.nodeIds.filter((id) => id !== node).map((id) => world.simNode(id).machine);
    world.note(`node ${node} is ${kind} for ${ms} ms`);
    world.count(kind);
    if (kind === 'frozen') machine.process!.pause();
    for (const peer of kind === 'isolated' ? peers : []) {
      world.network.link(machine, peer).isCut = true;
      world.network.link(peer, machine).isCut = true;
    }
    await director.sleep(ms);
    world.note(`node ${node} is back`);
    machine.process!.resume();
    world.network.heal();
  }
}
