/** The load of `varve torture amqp`: amqplib clients (clients.ts) on the nodes' AMQP listeners, judged by the queue checker. */
import { BrokerLoad, type Load, type LoadOptions } from '../load/load.js';
import { QueueChecker } from '../load/queue-checker.js';
import { AmqpProbes } from './amqp-probes.js';
import { type Amqplib, Client, consuming, publishing, QUEUES, type Run, transacting } from './clients.js';

const PUBLISHERS = 3;
const CONSUMED = ['ordered', 'ordered', 'work', 'work', 'poison', 'dead', 'output'] as const;

export class AmqpWorkload extends BrokerLoad implements Load {
  readonly probes: AmqpProbes;
  readonly #run: Run;
  readonly #publishers: readonly Client[];
  readonly #consumers: readonly Client[];

  constructor(amqplib: Amqplib, options: LoadOptions) {
    super(options);
    const checker = new QueueChecker(this.run.onBroken);
    const run: Run = { ...this.run, amqplib, checker, consumers: { arePaused: false } };
    const rate = options.recordsPerSecond / PUBLISHERS;
    this.#run = run;
    this.probes = new AmqpProbes(run);
    this.#publishers = Array.from({ length: PUBLISHERS }, (_, i) => new Client(run, `p${i + 1}`, publishing(rate)));
    this.#consumers = [
      ...CONSUMED.map((queue, i) => new Client(run, `${queue}-${i + 1}`, consuming(queue))),
      ...[1, 2].map((i) => new Client(run, `mover-${i}`, transacting)),
    ];
  }

  async reachesAll(): Promise<void> {
    for (const publisher of this.#publishers) publisher.hasProgressed = false;
    await this.until('a confirm for every publisher', () => this.#publishers.every((each) => each.hasProgressed));
  }

  async stop(): Promise<void> {
    await Promise.all(this.#publishers.map(({ sessions }) => sessions.stop()));
  }

  readAll(): Promise<void> {
    return this.untilDelivered(this.#run.checker, () => this.#depth());
  }

  async close(): Promise<void> {
    await Promise.all(this.#clients.map(({ sessions }) => sessions.stop()));
  }

  get #clients(): readonly Client[] {
    return [...this.#publishers, ...this.#consumers];
  }

  /** Counts the ready messages of all queues. */
  async #depth(): Promise<number> {
    let depth: number | undefined;
    const { sessions }: Client = new Client(this.#run, 'inspector', async ({ connection, open }) => {
      const channel = await open(connection.createChannel());
      let sum = 0;
      for (const queue of Object.keys(QUEUES)) sum += (await channel.checkQueue(queue)).messageCount;
      depth = sum;
    });
    await this.until('the depth of the queues', () => depth !== undefined).finally(() => void sessions.stop());
    return depth!;
  }

  protected lastErrors(): string {
    return this.#clients.map(({ sessions }) => sessions.lastError).join('');
  }
}
