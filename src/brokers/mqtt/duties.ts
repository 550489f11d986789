/** What the leader of the machine does: it publishes wills, and deletes the queues of ended sessions. Both may be repeated. */
import { isTransient, type VarveError } from '../../main.js';
import { type Broker, sessionOf } from './broker.js';
import type { MqttMachine, PendingWill } from './machine.js';
import { unpack } from './messages.js';

const IDLE_MS = 500;
/** For queues that a former leader left, or that were declared just after their session had ended. */
const SWEEP_MS = 10_000;
const WILLS_AT_ONCE = 256;

export async function runDuties(broker: Broker): Promise<void> {
  const { environment, options } = broker.node;
  const { topology } = broker.engine;
  let [wake, hasWork, sweptAt] = [(): void => {}, false, -Infinity];
  const report = (error: Error): void => {
    if (!isTransient(error))
      options.onEvent({ level: 'warn', event: 'mqtt-work-failed', details: { message: error.message } });
  };
  const deleteIfEnded = (machine: MqttMachine, name: string): void => {
    const queue = topology.queue(name);
    const session = queue && sessionOf(queue);
    if (session !== undefined && machine.hasEnded(name, session)) broker.delete(queue!).catch(report);
  };

  while (!broker.signal.aborted) {
    const running = broker.handle.local;
    hasWork = false;
    if (running?.isLeading && topology.isCurrent) {
      const { machine } = running;
      machine.onWork = (client) => {
        if (client !== undefined) return deleteIfEnded(machine, client);
        hasWork = true;
        wake();
      };
      if (environment.monotonic() - sweptAt > SWEEP_MS) {
        sweptAt = environment.monotonic();
        for (const { name } of topology.queues()) deleteIfEnded(machine, name);
      }
      const wills = broker.engine.blocked === undefined ? [...machine.dueWills()].slice(0, WILLS_AT_ONCE) : [];
      await Promise.all(wills.map((will) => publishWill(broker, will, report).then(() => (hasWork = true), report)));
    } else sweptAt = -Infinity;
    if (hasWork) continue;
    await new Promise<void>((resolve) => {
      wake = resolve;
      void broker.pause(IDLE_MS).then(resolve);
    });
  }
}

async function publishWill(
  broker: Broker,
  { client, connection, vhost, clientId, packet }: PendingWill,
  report: (error: Error) => void,
): Promise<void> {
  const message = unpack(packet);
  if (message.retain && !(await broker.retain(vhost, message, client))) broker.counts.dropped++;
  await broker.engine.topology.whenCurrent();
  try {
    await broker.store(await broker.route(vhost, clientId, message, () => undefined));
  } catch (error) {
    // It would be refused for ever, and keep the wills of other clients waiting.
    if ((error as VarveError).code !== 'INVALID_ARGUMENT') throw error;
    broker.counts.dropped++;
    report(error as Error);
  }
  await broker.submit(['published', client, connection]);
}
