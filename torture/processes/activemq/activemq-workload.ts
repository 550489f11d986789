/** The load of `varve torture activemq`: ActiveMQ's Java client with `failover:` URLs, judged by the queue checker. */
import { VarveError } from '../../../src/errors/errors.js';
import { RunError } from '../../outcome/outcome.js';
import { hasJavaClass, JavaLoad } from '../load/java-clients.js';
import type { Load, LoadOptions } from '../load/load.js';
import { QueueChecker } from '../load/queue-checker.js';
import { changesTo, LONG_MS, type Probes } from '../load/probes.js';

/** The number of producers. Each has one send in flight, which takes tens of milliseconds on a small machine. */
const PRODUCERS = 18;

/** @throws VarveError UNSUPPORTED_PLATFORM */
export async function findJmsClient(): Promise<void> {
  if (hasJavaClass('org.apache.activemq.ActiveMQConnectionFactory') && hasJavaClass('jakarta.jms.Session')) return;
  const advice = `install JDK 17 or later, and set CLASSPATH to the client's jars, such as "$ACTIVEMQ_HOME/lib/*"`;
  throw new VarveError('UNSUPPORTED_PLATFORM', `varve torture activemq needs the Java client of ActiveMQ 6: ${advice}`);
}

export class ActiveMqWorkload extends JavaLoad implements Load {
  readonly probes: Probes;
  readonly #checker = new QueueChecker(this.run.onBroken);
  /** Total messages in all queues; undefined until queried. */
  #depth: number | undefined;

  constructor(options: LoadOptions) {
    const args = [options.cluster.listeners.join(','), `${PRODUCERS}`, `${options.recordsPerSecond}`];
    super(options, 'ActivemqTorture.java', args, PRODUCERS);
    this.probes = {
      ...this.javaProbes,
      holding: { hold: (listener) => this.call('hold', listener), take: (listener) => this.call('take', listener) },
      plant: async (listener, queue) => {
        await this.call('plant', listener, queue, `${LONG_MS}`);
        return () => this.clients.call('browse', listener, queue).then(changesTo);
      },
      beginBackup: () => this.#checker.beginBackup((isPaused) => this.call('pause', `${isPaused}`)),
    };
  }

  readAll(): Promise<void> {
    return this.untilDelivered(this.#checker, () => this.command('depth').then(() => this.#depth));
  }

  protected observe([event, ...words]: string[]): void {
    const checker = this.#checker;
    const [queue = '', identity = '', consumer = '', flag] = words;
    switch (event) {
      case 'sending':
        checker.sending(identity);
        break;
      case 'confirmed':
        this.acknowledged(identity);
        checker.confirmed(queue, identity);
        break;
      case 'owed':
        checker.confirmed(queue, identity);
        break;
      case 'refused':
      case 'settling':
        checker[event](queue, identity);
        break;
      case 'delivered': {
        const isRedelivered = flag === 'again';
        this.tally.read++;
        if (isRedelivered) this.run.count('redeliveries');
        // A consumer keeps its name through a failover, after which it may get earlier messages again.
        const isOrdered = !isRedelivered && (queue === 'ordered' || queue === 'durable');
        checker.delivered({ queue, identity, consumer, isRedelivered, isOrdered });
        break;
      }
      case 'count':
        this.run.count(words.join(' '));
        break;
      case 'depth':
        this.#depth = Number(queue);
        break;
      default:
        this.onBroken(new RunError('correctness', `${event} ${words.join(' ')}`));
    }
  }
}
