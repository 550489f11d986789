/**
 * The operators workload. Operators change settings while a node is stalled (frozen, or cut off from its peers), for periods shorter and
 * longer than each time-out. Each operator sends a change to that node, gives up, and then makes conflicting changes through other nodes.
 * The history of every setting must be linearizable. In two cases, an abandoned change must also not take effect after its operator's next
 * change:
 *
 *   - both changes came from the same instance of Varve's own client, whenever the stall began;
 *   - the abandoned change went only to a node that was already stalled, and its connection was closed before the stall ended.
 *
 * In any other case the node may already have forwarded the abandoned change, and the cluster then cannot tell that it is stale.
 */
import { kafkaMachines, listenKafka } from '../../src/brokers/kafka/listener.js';
import { decodeResponse, encodeRequest } from '../../src/brokers/kafka/protocol/frames.js';
import { changeQueue } from '../../src/client/admin/queues.js';
import { createTopic, listTopics } from '../../src/client/admin/topics.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import { FEATURE_LEVEL } from '../../src/conventions/features.js';
import type { ListenerOptions } from '../../src/listener/listener.js';
import { type Node, VarveError } from '../../src/main.js';
import { openQueues, queueMachines } from '../../src/queue/main.js';
import { errorNameOf, frameLength } from './kafka-client.js';
import { brokersOf, type ModelClient, type ModelConnection, Outage, unlessOutage } from './model-client.js';
import { type Change, KEPT, SETTINGS, type Setting } from './operator-changes.js';
import { checkRegister, type RegisterCall } from './register-history.js';
import type { Workload, WorkloadFactory, World } from './workloads.js';

const OPERATORS = 14;
/** The workload begins new rounds for at least this long, even in a shorter run, which one long stall could otherwise take up entirely. */
const LEAST_MS = 30_000;
/**
 * The lengths of stalls, chosen to fall on both sides of the time-outs of an election, a session, a client's attempt and a node's retries.
 */
const STALLS_MS = [300, 800, 2000, 2000, 4000, 7000, 7000, 12_000, 40_000];
const PATIENCE_MS = [200, 600, 2000, 8000];
/** A stall may begin up to this long after the requests were sent, so that it interrupts changes at every stage. */
const LATE_STALL_MS = 6;
/** The time within which a node learns that a client has closed its connection. */
const CLOSE_MS = 5;
/** The wait after a stall, in which the node carries out any requests that it still holds. */
const SETTLE_MS = 3000;
/** Error codes that a stall cannot cause, so that they fail the run. */
const MISTAKES = ['PROTOCOL_ERROR', 'INVALID_ARGUMENT', 'NOT_AUTHORIZED', 'UNSUPPORTED_VERSION'];

interface Operator {
  readonly process: ModelClient;
  /** A client that lives as long as the operator. The operator's other clients run one command each, as the CLI does. */
  readonly lasting: ClusterClient;
  readonly patienceMs: number;
  /** A Kafka connection that was opened before the stall, as an admin client's is. */
  idle?: ModelConnection | undefined;
  /** The changes that this operator has given up on. They must not take effect after its next change of the same setting. */
  unsettled: { readonly setting: Setting; readonly call: RegisterCall; readonly needsLasting: boolean }[];
}

export const operatorsWorkload: WorkloadFactory = (world) => new OperatorsWorkload(world);

class OperatorsWorkload implements Workload {
  readonly nodeOptions = { machines: { ...kafkaMachines, ...queueMachines() }, enforceAcls: 'off' } as const;
  readonly faults = [];
  readonly endsItsFaults = true;
  readonly #world: World;
  readonly #histories = new Map<Setting, RegisterCall[]>(SETTINGS.map((setting) => [setting, []]));
  #watcher!: ModelClient;
  #lastNumber = 0;

  constructor(world: World) {
    this.#world = world;
    for (const what of ['changes given up', 'freezes', 'cuts']) world.count(what, 0);
    for (const { via, command } of SETTINGS.flatMap(({ changes }) => changes)) world.count(`${via} ${command}`, 0);
  }

  listen(node: Node, options: ListenerOptions): Promise<unknown> {
    return Promise.all([listenKafka(node, options), openQueues(node, { shards: 2 })]);
  }

  waitsFor(): string {
    return `the operators' last reads (${this.#world.outages})`;
  }

  async run(): Promise<void> {
    const world = this.#world;
    this.#watcher = world.client('watcher');
    while (!world.nodeIds.every((id) => world.node(id)?.cluster.view.featureLevel === FEATURE_LEVEL))
      await this.#watcher.sleep(100);
    await this.#persist(world.nodeIds, async (cluster) => {
      if ((await listTopics(cluster, [KEPT])).length === 0) await createTopic(cluster, KEPT, { offsets: 'dense' });
      await changeQueue(cluster, ['create', KEPT, {}]);
    });
    const operators = Array.from({ length: OPERATORS }, (_, i): Operator => {
      const process = world.client(`operator ${i + 1}`);
      const patienceMs = world.random.pick(PATIENCE_MS);
      return { process, patienceMs, lasting: clientOf(process, world.nodeIds, patienceMs), unsettled: [] };
    });
    while (world.now < LEAST_MS || !world.isStopped) await this.#round(operators);
    for (const { lasting } of operators) lasting.close();
  }

  async probe(healthyIds: readonly number[]): Promise<void> {
    await this.#persist(healthyIds, (cluster) => listTopics(cluster));
  }

  async #round(operators: readonly Operator[]): Promise<void> {
    const world = this.#world;
    const settings = operators.map(() => world.random.pick(SETTINGS));
    const victim = world.random.pick(world.nodeIds);
    // These changes before the stall also connect each `Operator.lasting` client, and create the internal topics for consumer groups.
    await Promise.all(operators.map((operator, i) => this.#change(operator, settings[i]!, victim)));
    for (const operator of operators) {
      operator.idle?.close();
      operator.idle = await operator.process.connect(victim, frameLength).catch(unlessOutage);
    }
    await this.#watcher.sleep(CLOSE_MS);
    const stall = this.#stall(victim, world.random.chance(0.5) ? 0 : world.random.next() * LATE_STALL_MS);
    const others = world.nodeIds.filter((id) => id !== victim);
    const work = operators.map(async (operator, i) => {
      await this.#change(operator, settings[i]!, victim);
      for (let tries = 0, made = 0; tries < 12 && made < 2 && this.#isStalled(victim); tries++) {
        if (await this.#change(operator, settings[i]!, world.random.pick(others))) made++;
        else await operator.process.sleep(200);
      }
    });
    await Promise.all([stall, ...work]);
    await this.#watcher.sleep(SETTLE_MS);
    for (const setting of new Set(settings)) {
      const beganAt = world.now;
      const value = await this.#persist(world.nodeIds, setting.read);
      this.#record(setting, { what: `read ${value}`, beganAt, step: (now) => (now === value ? now : undefined) });
      checkRegister(setting.name, this.#histories.get(setting)!);
    }
  }

  async #stall(victim: number, afterMs: number): Promise<void> {
    const world = this.#world;
    if (afterMs > 0) await this.#watcher.sleep(afterMs);
    const { process } = world.simNode(victim).machine;
    const isFreeze = world.random.chance(0.5);
    const stallMs = world.random.pick(STALLS_MS);
    world.count(isFreeze ? 'freezes' : 'cuts');
    world.note(`node ${victim} is ${isFreeze ? 'frozen' : 'cut off'} for ${stallMs} ms`);
    if (isFreeze) process!.pause();
    else for (const link of this.#linksOf(victim)) link.isCut = true;
    await this.#watcher.sleep(stallMs);
    process!.resume();
    for (const link of this.#linksOf(victim)) link.isCut = false;
  }

  #linksOf(id: number): { isCut: boolean }[] {
    const { network, nodeIds } = this.#world;
    const { machine } = this.#world.simNode(id);
    const peers = nodeIds.filter((peer) => peer !== id).map((peer) => this.#world.simNode(peer).machine);
    return peers.flatMap((peer) => [network.link(machine, peer), network.link(peer, machine)]);
  }

  #isStalled(id: number): boolean {
    return this.#world.simNode(id).machine.process!.isPaused || this.#linksOf(id).every(({ isCut }) => isCut);
  }

  /** Makes a random change of the setting, beginning at this node if the client lets it choose. @returns whether it was acknowledged */
  async #change(operator: Operator, setting: Setting, nodeId: number): Promise<boolean> {
    const change = this.#world.random.pick(setting.changes);
    let error = await this.#attempt(operator, setting, change, nodeId);
    for (const next of this.#world.nodeIds) {
      if (error === 'NOT_COORDINATOR' && next !== nodeId) error = await this.#attempt(operator, setting, change, next);
    }
    return error === undefined;
  }

  /** Makes one call, and adds it to the history. @returns the name of its error, if there is one */
  async #attempt(operator: Operator, setting: Setting, change: Change, nodeId: number): Promise<string | undefined> {
    const world = this.#world;
    const isLasting = change.via === 'native' && world.random.chance(0.6);
    const number = ++this.#lastNumber;
    const beganAt = world.now;
    const wasStalled = this.#isStalled(nodeId);
    const error = await this.#send(operator, change, number, nodeId, isLasting);
    const via = isLasting ? 'its lasting client' : `node ${nodeId}`;
    const what = `${operator.process.name}, through ${via}: ${change.command} to ${change.to(number, 0)}: ${error ?? 'done'}`;
    const step = (value: number): number => change.to(number, value);
    world.note(what);
    const shown = error === undefined ? undefined : change.shows?.[error];
    if (shown !== undefined) {
      this.#record(setting, { what, beganAt, step: (value) => (value === shown ? value : undefined) });
    } else if (error === undefined) {
      world.count('acknowledged');
      world.count(`${change.via} ${change.command}`);
      const ended = operator.unsettled.filter((each) => each.setting === setting && (isLasting || !each.needsLasting));
      this.#record(setting, { what, beganAt, step, outdates: ended.map(({ call }) => call) });
      operator.unsettled = operator.unsettled.filter((each) => !ended.includes(each));
    } else {
      world.count('changes given up');
      const call = { what, beganAt, endedAt: Number.POSITIVE_INFINITY, step };
      this.#histories.get(setting)!.push(call);
      await operator.process.sleep(CLOSE_MS);
      const wasLeft = change.via === 'kafka' && wasStalled && this.#isStalled(nodeId);
      if (isLasting || wasLeft) operator.unsettled.push({ setting, call, needsLasting: isLasting });
    }
    return error;
  }

  /** @returns the name of the error, if there is one */
  async #send(
    operator: Operator,
    change: Change,
    number: number,
    nodeId: number,
    isLasting: boolean,
  ): Promise<string | undefined> {
    const { process, patienceMs, lasting } = operator;
    try {
      if (change.via === 'kafka') {
        const { api, version } = change;
        const { idle } = operator;
        const connection = idle?.nodeId === nodeId && !idle.ended ? idle : await process.connect(nodeId, frameLength);
        const header = { version, correlationId: 0, clientId: process.name };
        connection.write(Buffer.concat(encodeRequest(api, header, change.request(number))));
        const response = decodeResponse(api, version, await connection.next(patienceMs));
        connection.close();
        const name = errorNameOf(response);
        return name === 'NONE' ? undefined : name;
      }
      const order = [nodeId, ...this.#world.nodeIds.filter((id) => id !== nodeId)];
      const cluster = isLasting ? lasting : clientOf(process, order, patienceMs);
      await change.send(cluster, number).finally(() => isLasting || cluster.close());
      return undefined;
    } catch (error) {
      if (error instanceof Outage) return error.message;
      if (error instanceof VarveError && !MISTAKES.includes(error.code)) return error.code;
      throw error;
    }
  }

  #record(setting: Setting, call: Omit<RegisterCall, 'endedAt'>): void {
    this.#histories.get(setting)!.push({ ...call, endedAt: this.#world.now });
  }

  /** Repeats a call with a new client until it succeeds. */
  #persist<T>(ids: readonly number[], call: (cluster: ClusterClient) => Promise<T>): Promise<T> {
    return this.#watcher.retry(() => {
      const cluster = clientOf(this.#watcher, ids, 2000);
      return call(cluster)
        .catch((error: unknown) => {
          throw error instanceof VarveError ? new Outage(error.message) : error;
        })
        .finally(() => cluster.close());
    });
  }
}

function clientOf(process: ModelClient, ids: readonly number[], requestTimeoutMs: number): ClusterClient {
  return new ClusterClient(resolveClientOptions({ brokers: brokersOf(ids), requestTimeoutMs }), process);
}
