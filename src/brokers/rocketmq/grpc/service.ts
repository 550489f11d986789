/** What the gRPC connections of a listener share. */
import { NO_CLIENT, type Origin } from '../../../concurrency/change-origin.js';
import { type Channel, type MemberActivity, type Metric, sleep, VarveError } from '../../../main.js';
import { Shares } from '../../../share/main.js';
import type { BrokerConnection } from '../../../listener/connection.js';
import type { Broker } from '../server/broker.js';
import type { GroupSettings } from '../storage/group-machine.js';
import { LargeBodies } from './large-bodies.js';
import { Leases } from './leases.js';
import type { Peer } from './telemetry.js';

/** The protocol name under which operators see gRPC consumer groups. */
const PROTOCOL = 'rocketmq-grpc';
/** How long a group's settings are cached, since every receive needs them. A change takes this long to reach a node. */
const SETTINGS_MS = 1000;
const FAREWELL_MS = 1000;

export class Service {
  readonly broker: Broker;
  readonly shares: Shares;
  readonly leases: Leases;
  readonly bodies = new LargeBodies();
  readonly peers = new Set<Peer>();
  /** One callback per connection, which ends it gracefully and resolves when it has closed. */
  readonly farewells = new Set<() => Promise<void>>();
  /** Call counts by method. */
  readonly calls = new Map<string, number>();
  /** Asks a node whether it has a member of a group. */
  readonly #members: Channel<string, boolean>;
  readonly #settings = new Map<string, Promise<GroupSettings>>();
  readonly #cleanups: (() => void)[];

  constructor(broker: Broker) {
    const { node } = broker;
    this.broker = broker;
    this.shares = new Shares(node, PROTOCOL);
    this.leases = new Leases(node.environment);
    this.#members = node.channel('rocketmq-grpc-members');
    const store = this.shares.store((group) => this.#isInUse(group));
    broker.grpcGroups = {
      ...store,
      commit: (group, offsets, origin: Origin = NO_CLIENT) => this.shares.reset(group, offsets, origin),
    };
    this.#cleanups = [
      this.#members.serve((group) => [...this.peers].some((peer) => peer.group === group)),
      node.addGroupStore(store),
      node.memory.track('rocketmq-leases', () => this.leases.bytes),
      node.addActivity({ members: () => this.#localMembers() }),
      node.addMetrics(() => this.#metrics()),
    ];
  }

  settingsOf(group: string): Promise<GroupSettings> {
    let settings = this.#settings.get(group);
    if (settings === undefined) {
      settings = this.broker.groups.settings(group);
      this.#settings.set(group, settings);
      const forget = (): void => void this.#settings.delete(group);
      settings.then(() => this.broker.node.environment.after(SETTINGS_MS, forget).unref(), forget);
    }
    return settings;
  }

  /** Closes the connection if this node is cut off from the majority, since only that makes a client try another. */
  dropIfCutOff(transport: BrokerConnection): void {
    const { nodes } = this.broker.node.cluster.view;
    if (2 * nodes.filter(({ isUp }) => isUp).length <= nodes.length)
      transport.close(new VarveError('NOT_ENOUGH_NODES', 'this node is cut off from the majority'));
  }

  /**
   * Ends all connections gracefully before the listener closes. The Node.js client crashes if a telemetry stream that
   * it has just abandoned is closed abruptly.
   */
  async endConnections(): Promise<void> {
    const timer = new AbortController();
    const ended = Promise.all([...this.farewells].map((farewell) => farewell()));
    await Promise.race([ended, sleep(this.broker.node.environment, FAREWELL_MS, timer.signal)]);
    timer.abort();
  }

  close(): Promise<void> {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
    return this.shares.close();
  }

  async #isInUse(group: string): Promise<boolean> {
    const nodes = this.broker.node.cluster.view.nodes.filter(({ isUp }) => isUp);
    const answers = await Promise.all(nodes.map(({ id }) => this.#members.request(id, group).catch(() => false)));
    return answers.includes(true);
  }

  *#localMembers(): Iterable<MemberActivity> {
    for (const { group, context } of this.peers) {
      if (group === undefined) continue;
      const { clientId, caller } = context;
      yield { group, protocol: PROTOCOL, id: clientId, clientId, host: caller.transport.remote.host, assignment: [] };
    }
  }

  #metrics(): Metric[] {
    return [
      {
        name: 'varve_rocketmq_grpc_calls_total',
        type: 'counter',
        help: "Calls of this node's RocketMQ gRPC clients",
        samples: [...this.calls].map(([method, count]) => [count, { method }]),
      },
    ];
  }
}
