/** Programs in processes of their own that use the queues as clients: one adds jobs, and workers run them until they stop or are killed. */
import assert from 'node:assert/strict';
import { VarveError } from '../../src/main.js';
import { openClient } from '../../src/queue/client/queue-client.js';
import type { Job, QueueSettings, Queues } from '../../src/queue/main.js';
import type { QueueLedger } from '../queue/queue-ledger.js';
import { brokersOf, type ModelClient } from './model-client.js';
import type { World } from './workloads.js';

const JOBS = 'jobs';
const WORKERS = ['a', 'b'];
const OUTAGES: ReadonlySet<string> = new Set(['TIMEOUT', 'OUTCOME_UNKNOWN', 'DISK_FULL']);

/** Each revision has a backoff of its own, and ids are remembered for longer than any run. */
function settingsOf(revision: number): QueueSettings {
  return { revision, backoffMs: [100 * (revision % 4)], deduplicationMs: 30 * 86_400_000 };
}

export class JobPrograms {
  /** No more jobs are added. */
  isDone = false;
  readonly #world: World;
  readonly #ledger: QueueLedger;

  constructor(world: World, ledger: QueueLedger) {
    this.#world = world;
    this.#ledger = ledger;
    for (const what of ['killed workers', 'stopped workers', 'duplicate jobs']) world.count(what, 0);
  }

  start(): void {
    for (const program of [this.#addJobs(), ...WORKERS.map((name) => this.#keepWorker(name))])
      program.catch((error: unknown) => this.#world.fail(error));
  }

  async #addJobs(): Promise<void> {
    const client = this.#world.client('jobs');
    const { random } = client;
    const queues = await this.#open(client);
    let [lastJob, revision] = [0, 0];
    while (!this.#world.isStopped) {
      if (random.chance(0.1)) await queues.declare(JOBS, settingsOf(++revision)).catch(unlessOutage);
      this.#world.sending();
      await Promise.all(
        Array.from({ length: 1 + random.below(4) }, () => this.#addJob(queues, `job ${++lastJob}`, client)),
      );
      await client.sleep(random.below(1500));
    }
    this.isDone = true;
  }

  /** Publishes a job, and sometimes does so again by its id. The ledger notices a job that was stored twice. */
  async #addJob(queues: Queues, text: string, { random }: ModelClient): Promise<void> {
    const hasId = random.chance(0.3);
    const message = { body: text.padEnd(random.chance(0.01) ? 600_000 : 20), ...(hasId && { id: text }) };
    const publish = async (): Promise<'stored' | 'duplicate'> => {
      let result: 'stored' | 'duplicate' = 'stored';
      assert(await queues.publish(JOBS, message, { onDuplicate: () => (result = 'duplicate') }));
      return result;
    };
    const first = await publish().catch(unlessOutage);
    if (first === undefined) return;
    // A node remembers a client's sequence numbers for ten minutes of the cluster's time.
    assert(first === 'stored' || this.#world.haveClocksJumped, `${text} was taken for a duplicate of itself`);
    this.#ledger.confirmed(JOBS, text);
    const second = hasId ? await publish().catch(unlessOutage) : undefined;
    assert(second !== 'stored', `${text} was not reported as a duplicate`);
    if (second !== undefined) this.#world.count('duplicate jobs');
  }

  /** Runs one worker process after another. The last one stays. */
  async #keepWorker(name: string): Promise<void> {
    const supervisor = this.#world.client(`supervisor ${name}`);
    const { random } = supervisor;
    for (;;) {
      const client = this.#world.client(`worker ${name}`);
      const started = this.#work(client);
      await supervisor.sleep(2000 + random.below(20_000));
      if (this.#world.isStopped) return void (await started);
      const isKilled = random.chance(0.6);
      if (!isKilled) await Promise.race([started.then((stop) => stop()), supervisor.sleep(10_000)]);
      this.#world.kill(client);
      this.#world.count(isKilled ? 'killed workers' : 'stopped workers');
    }
  }

  /** @returns the function that stops the worker as a deployment does */
  async #work(client: ModelClient): Promise<() => Promise<void>> {
    const { random } = client;
    const queues = await this.#open(client);
    const run = async (job: Job): Promise<void> => {
      const text = `${job.message.body}`.trimEnd();
      this.#ledger.delivered(JOBS, text, job.redeliveries);
      if (random.chance(0.4)) await client.sleep(random.chance(0.1) ? 5000 : 300);
      if (!this.#world.isStopped && random.chance(0.15)) throw new Error('the job has failed');
      this.#ledger.settling(JOBS, text);
      if (random.chance(0.5) && (await job.ack())) this.#ledger.acknowledged(JOBS, text, job.redeliveries);
    };
    const onError = (error: Error, { signal }: Job): void => {
      const hasTimedOut = error === signal.reason && signal.reason.code === 'TIMEOUT';
      if (error.message !== 'the job has failed' && !hasTimedOut) this.#world.fail(error);
    };
    const worker = await untilAnswered(
      () => queues.work(JOBS, run, { concurrency: random.pick([1, 3]), onError }),
      client,
    );
    return () => worker.stop({ timeoutMs: 1000 }).then(() => queues.close());
  }

  async #open(client: ModelClient): Promise<Queues> {
    const options = {
      brokers: brokersOf(this.#world.nodeIds),
      leaseMs: client.random.pick([1500, 6000]),
      requestTimeoutMs: client.random.pick([3000, 30_000]),
      onEvent: (): void => {},
    };
    const queues = await untilAnswered(() => openClient(options, client), client);
    await untilAnswered(() => queues.declare(JOBS, settingsOf(0)), client);
    return queues;
  }
}

function unlessOutage(error: unknown): undefined {
  if (!(error instanceof VarveError && OUTAGES.has(error.code))) throw error;
}

async function untilAnswered<T>(call: () => Promise<T>, client: ModelClient): Promise<T> {
  for (; ; await client.sleep(200)) {
    const answer = await call().catch(unlessOutage);
    if (answer !== undefined) return answer;
  }
}
