/** The MQTT leader's jobs: publishing wills, ending sessions for the operator's limit, and deleting the queues of ended ones. All may be repeated. */
import { supports } from '../../conventions/features.js';
import { isTransient, Pacer, qualifyName, type VarveError } from '../../main.js';
import type { Broker } from './broker.js';
import { type MqttMachine, offlineMsOf, type PendingWill, type Session } from './machine.js';
import { MACHINE_KIND } from './machine-topic.js';
import { unpack } from './messages.js';
import { NO_EXPIRY_MS } from './options.js';
import { MqttError } from './packets.js';
import { directNodeOf } from './session-queues.js';
import { EXCHANGE } from './topics.js';

const IDLE_MS = 500;
/** The interval for deleting queues that a former leader left behind, or that were declared just after their session had ended. */
const SWEEP_MS = 10_000;
const AT_ONCE = 256;

export function runDuties(broker: Broker): void {
  const { environment } = broker.node;
  const { topology } = broker.engine;
  const pacer = new Pacer(environment);
  /** The names of queues whose sessions may have ended. */
  const ended = new Set<string>();
  let sweptAt = -Infinity;

  const onWork = (client?: string): void => {
    if (client === undefined) {
      wakeWills();
      return;
    }
    ended.add(client);
    // A queue that ends with its connection is usually being deleted by that, so it waits for the next regular round.
    const queue = topology.queue(client);
    if (queue === undefined || directNodeOf(queue) === undefined) wakeDeletions();
  };
  const wakeWills = whileLeading(broker, async (machine) => {
    machine.onWork = onWork;
    const wills = broker.mayRelease && broker.node.access.isCurrent ? first(machine.dueWills(), AT_ONCE) : [];
    return wills.map((will) => publishWill(broker, will, pacer));
  });
  const wakeDeletions = whileLeading(broker, async (machine) => {
    const isOrphan = (name: string): boolean => {
      const queue = topology.queue(name);
      const session = queue && broker.queues.sessionOf(queue);
      return session !== undefined && machine.hasEnded(name, session);
    };
    if (environment.monotonic() - sweptAt > SWEEP_MS) {
      await pacer.each(topology.queues(), ({ name }) => isOrphan(name) && ended.add(name));
      sweptAt = environment.monotonic();
    }
    await pacer.pace(Math.min(ended.size, AT_ONCE));
    return first(ended, AT_ONCE).map(async (name) => {
      ended.delete(name);
      if (isOrphan(name)) await broker.queues.delete(topology.queue(name)!);
    });
  });
  enforceSessionLimit(broker, pacer);
}

/** A session stores the limit that held when its client connected, so the leader ends those that a later, shorter limit does not allow. */
function enforceSessionLimit(broker: Broker, pacer: Pacer): void {
  const { environment, cluster } = broker.node;
  let sweptAt = environment.monotonic();
  const overdue: Session[] = [];
  whileLeading(broker, async (machine) => {
    const limitMs = broker.maxSessionExpiryMs;
    const isOn = limitMs < NO_EXPIRY_MS && supports(cluster.view.featureLevel, 'mqtt-session-limit');
    if (isOn && overdue.length === 0 && environment.monotonic() - sweptAt > SWEEP_MS) {
      const now = machine.now();
      await pacer.each(machine.sessions.values(), (each) => offlineMsOf(each, now) > limitMs && overdue.push(each));
      sweptAt = environment.monotonic();
    }
    return overdue.splice(-AT_ONCE).map(async ({ client, connection }) => {
      await broker.submit(['expire', client, connection]);
    });
  });
}

/**
 * Runs rounds of jobs on the leader, and pauses after a round without success.
 * @returns a function that ends the pause
 */
function whileLeading(broker: Broker, round: (machine: MqttMachine) => Promise<Promise<void>[]>): () => void {
  let [wake, hasWork] = [(): void => {}, false];
  const onDone = (): boolean => (hasWork = true);
  const run = async (): Promise<void> => {
    while (!broker.signal.aborted) {
      const running = broker.handle.local;
      hasWork = false;
      const jobs = running?.isLeading && broker.engine.topology.isCurrent ? await round(running.machine) : [];
      await Promise.all(jobs.map((job) => job.then(onDone, (error) => report(broker, error))));
      if (hasWork) continue;
      await new Promise<void>((resolve) => {
        wake = resolve;
        void broker.pause(IDLE_MS).then(resolve);
      });
    }
  };
  void run();
  return () => {
    hasWork = true;
    wake();
  };
}

async function publishWill(broker: Broker, will: PendingWill, pacer: Pacer): Promise<void> {
  const { client, connection, vhost, clientId, packet, principal } = will;
  const access = principal === undefined ? undefined : broker.node.security.accessOfPrincipal(principal, 'mqtt');
  const exchange = { type: 'exchange', name: qualifyName(vhost, EXCHANGE) } as const;
  if (access?.allows('produce', exchange) === false) access.denied('produce', exchange);
  else {
    const message = unpack(packet);
    try {
      if (message.retain && !(await broker.retain(vhost, message, [client, connection], true))) broker.counts.dropped++;
    } catch (error) {
      if (error instanceof MqttError) return;
      throw error;
    }
    await broker.engine.topology.whenCurrent();
    // If this node has stalled and lost the leadership, the next leader may have published the will already. A second copy could then
    // arrive after the client's next message.
    if (!broker.handle.local?.isLeading) return;
    try {
      const found = await broker.route(vhost, clientId, message, (steps) => pacer.pace(steps), access);
      await pacer.pace(8 * found.queues.length);
      const { routed, nodes } = broker.direct.divert(found, message, clientId);
      // The client's next message may come through another node, and must not overtake its will.
      const relayed = nodes.flatMap((node) => broker.direct.relay.whenAnswered(node) ?? []);
      await broker.store(routed);
      // A receiving node that is silent for longer loses its clients.
      const silenceMs = broker.node.options.machines[MACHINE_KIND]!.sessionTimeoutMs!;
      if (relayed.length > 0) await Promise.race([Promise.all(relayed), broker.pause(silenceMs)]);
    } catch (error) {
      // An invalid or denied will is dropped: it would be refused forever, and keep the wills of other clients waiting.
      if (!['INVALID_ARGUMENT', 'NOT_AUTHORIZED'].includes((error as VarveError).code)) throw error;
      broker.counts.dropped++;
      report(broker, error as Error);
    }
  }
  await broker.submit(['published', client, connection]);
}

function report({ node }: Broker, error: Error): void {
  if (!isTransient(error))
    node.options.onEvent({ level: 'warn', event: 'mqtt-work-failed', details: { message: error.message } });
}

function first<Item>(items: Iterable<Item>, count: number): Item[] {
  const taken: Item[] = [];
  for (const item of items) if (taken.push(item) === count) break;
  return taken;
}
