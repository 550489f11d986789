/** The load of `varve torture rocketmq`: RocketMQ's Java client in a child process, which reports to the checker. */
import { dirname } from 'node:path';
import { VarveError } from '../../../src/errors/errors.js';
import { hasJavaClass, JavaLoad } from '../load/java-clients.js';
import type { Load, LoadOptions } from '../load/load.js';
import type { Probes } from '../load/probes.js';
import { RocketmqChecker } from './rocketmq-checker.js';

/** The number of producer threads, each with one send in flight. */
const PRODUCERS = 24;

/** The broker's flags. Transaction checks are unlimited, since a rollback at the limit would count as a loss. */
export const ROCKETMQ_FLAGS = [
  '--rocketmq-transaction-timeout-ms=500ms',
  '--rocketmq-transaction-check-interval-ms=1s',
  '--rocketmq-transaction-check-max=1000000',
];

/** @throws VarveError UNSUPPORTED_PLATFORM */
export async function findJavaClient(): Promise<void> {
  if (hasJavaClass('org.apache.rocketmq.client.producer.DefaultMQProducer')) return;
  const advice = `install JDK 17 or later, and set CLASSPATH to the client's jars, such as "$ROCKETMQ_HOME/lib/*"`;
  throw new VarveError('UNSUPPORTED_PLATFORM', `varve torture rocketmq needs RocketMQ's Java client: ${advice}`);
}

export class RocketmqWorkload extends JavaLoad implements Load {
  readonly probes: Probes;
  readonly #checker = new RocketmqChecker();

  constructor(options: LoadOptions) {
    const { cluster, history, recordsPerSecond } = options;
    const args = [cluster.listeners.join(';'), `${recordsPerSecond}`, dirname(history.path), `${PRODUCERS}`];
    super(options, 'RocketmqTorture.java', args, PRODUCERS);
    this.probes = {
      ...this.javaProbes,
      beginBackup: async () => {
        const { contents } = this.#checker;
        return async () => contents;
      },
    };
  }

  /** Waits for all deliveries, then audits the stored messages. It audits after a timeout too, to tell a loss from a stuck consumer. */
  async readAll(): Promise<void> {
    const checker = this.#checker;
    const { cluster } = this.run;
    const delivery = cluster.until(
      () => `the delivery of ${checker.owed.slice(0, 10).join(', ')}`,
      async () => checker.owed.length === 0,
    );
    await delivery.catch(() => {});
    await this.command('audit');
    checker.checkStored();
    await delivery;
  }

  protected observe(words: readonly string[]): void {
    const [event = '', identity = '', earlyMs] = words;
    if (event === 'failed') {
      this.tally.unknown++;
      this.lastError = `; last ${words.join(' ').slice(0, 300)}`;
    } else if (['sending', 'acknowledged', 'rolled-back', 'checked', 'delivered', 'stored'].includes(event)) {
      if (event === 'acknowledged') this.acknowledged(identity);
      if (event === 'delivered') this.tally.read++;
      if (event === 'checked') this.run.count('half messages checked');
      if (event === 'rolled-back') this.run.count('half messages rolled back');
      try {
        this.#checker.observe(event, identity, Number(earlyMs ?? 0));
      } catch (error) {
        this.onBroken(error as Error);
      }
    }
  }
}
