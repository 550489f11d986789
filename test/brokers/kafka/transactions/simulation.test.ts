/**
 * The transaction coordinator in a simulated cluster under faults. Producers of both transaction versions share transactional
 * ids, abandon transactions and send late writes. The partitions are a model, behind a network that delays and loses markers.
 */
import assert from 'node:assert/strict';
import { expect, test } from 'vitest';
import {
  type Accepted,
  type MarkerRound,
  type Outcome,
  TransactionMachine,
} from '../../../../src/brokers/kafka/transactions/transaction-machine.js';
import type { ProducerIdentity } from '../../../../src/brokers/kafka/transactions/types.js';
import { type EndTransactionOptions, type TransactionResult, VarveError } from '../../../../src/main.js';
import { type MachineTrial, simulateMachine, type TrialClient } from '../../../../torture/main.js';

const SEEDS = Number(process.env['TRANSACTION_SEEDS'] ?? 1);
const PRODUCERS = 4;
const IDS = ['a', 'b', 'c'];
const participants = [0, 1, 2].map((partition) => ({ topic: 't', topicId: 'id', partition }));

type Client = TrialClient<TransactionMachine>;

/** A transaction as its producer meant it. */
interface Intent {
  asked?: TransactionResult;
  acknowledged?: TransactionResult;
  /** What became of each stored write. */
  readonly writes: { result?: TransactionResult }[];
}

/** The rules that a partition and the Produce handler apply together. */
class ModelPartition {
  readonly producers = new Map<number, { epoch: number; coordinatorEpoch: number; open: Intent['writes'] }>();

  write({ producerId, producerEpoch, coordinatorEpoch }: Accepted, intent: Intent): boolean {
    const known = this.#producer(producerId);
    if (known.epoch > producerEpoch || known.coordinatorEpoch > coordinatorEpoch) return false;
    const write = {};
    known.epoch = producerEpoch;
    known.open.push(write);
    intent.writes.push(write);
    return true;
  }

  mark({ producerId, producerEpoch, coordinatorEpoch, result }: EndTransactionOptions): boolean {
    const known = this.#producer(producerId);
    if (known.epoch > producerEpoch) return true;
    if (known.coordinatorEpoch > coordinatorEpoch) return false;
    for (const write of known.open) write.result = result;
    this.producers.set(producerId, { epoch: producerEpoch, coordinatorEpoch, open: [] });
    return true;
  }

  #producer(id: number) {
    if (!this.producers.has(id)) this.producers.set(id, { epoch: -1, coordinatorEpoch: -1, open: [] });
    return this.producers.get(id)!;
  }
}

class World implements MachineTrial<TransactionMachine> {
  readonly clients = PRODUCERS + 1;
  readonly intents: Intent[] = [];
  readonly #partitions = participants.map(() => new ModelPartition());
  readonly #rounds: MarkerRound[] = [];
  readonly #inFlight = new Set<Promise<unknown>>();
  readonly #issued = new Set<string>();
  #producers = PRODUCERS;
  #nextProducerId = 0;

  create(): TransactionMachine {
    return new TransactionMachine({ writeMarkers: (round) => this.#rounds.push(round), completed: () => {} }, 5000);
  }

  async client(client: Client): Promise<void> {
    if (client.number > PRODUCERS) return this.#carryMarkers(client);
    while (!client.isStopped()) await this.#runInstance(client);
    this.#producers--;
  }

  check(machine: TransactionMachine): void {
    for (const { state, participants } of machine.snapshot().transactions) {
      if (state === 'Empty' || state.startsWith('Complete')) assert.deepEqual(participants, []);
    }
  }

  checkEnd(): void {
    for (const { asked, acknowledged, writes } of this.intents) {
      const results = new Set(writes.map(({ result }) => result));
      assert.ok(!results.has(undefined), 'a transaction hangs');
      assert.ok(results.size <= 1, 'a transaction is partly committed');
      if (asked !== 'commit') assert.ok(!results.has('commit'), 'a transaction was committed unasked');
      if (acknowledged === 'commit') assert.ok(!results.has('abort'), 'an acknowledged commit was aborted');
    }
  }

  /** One producer instance, until it is fenced or crashes. */
  async #runInstance(client: Client): Promise<void> {
    const { random } = client;
    const transactionalId = IDS[(client.number - 1) % IDS.length]!;
    const bumpsEpoch = random.chance(0.5);
    let producer = await this.#init(client, transactionalId, null);
    if (producer !== undefined) {
      const name = `${producer.producerId}/${producer.producerEpoch}`;
      assert.ok(!this.#issued.has(name), `two instances are ${name}`);
      this.#issued.add(name);
    }
    while (producer !== undefined && !client.isStopped()) {
      const current = { transactionalId, producerId: producer.producerId, producerEpoch: producer.producerEpoch };
      const intent: Intent = { writes: [] };
      this.intents.push(intent);
      let isWhole = true;
      await client.sleep(random.below(200));
      for (const participant of participants.filter((_, i) => i === 0 || random.chance(0.7))) {
        let verified = await retry(client, () =>
          client.submit({ type: 'add', ...current, participants: [participant] }),
        );
        if (!bumpsEpoch)
          verified = await retry(client, () => client.query((m) => m.answer({ ...current, participant })));
        const write = () => verified !== undefined && this.#partitions[participant.partition]!.write(verified, intent);
        const isLate = random.chance(0.1);
        if (isLate) this.#inBackground(client.sleep(random.below(400)).then(write));
        if (isLate || !write()) isWhole = false;
      }
      if (random.chance(0.02)) break;
      const result = isWhole && random.chance(0.7) ? 'commit' : 'abort';
      intent.asked = result;
      const unusedProducerId = this.#nextProducerId++;
      producer = await retry(client, () =>
        client.submit({ type: 'end', ...current, result, bumpsEpoch, unusedProducerId }),
      );
      if (producer !== undefined) intent.acknowledged = result;
      if (producer === undefined || random.chance(0.05))
        producer = await this.#init(client, transactionalId, producer ?? current);
    }
    await client.sleep(random.below(3000));
  }

  #init(client: Client, transactionalId: string, producer: ProducerIdentity | null): Promise<Accepted | undefined> {
    const current = producer && { producerId: producer.producerId, producerEpoch: producer.producerEpoch };
    return retry(client, () =>
      client.submit({
        type: 'init',
        transactionalId,
        timeoutMs: 1500,
        current,
        unusedProducerId: this.#nextProducerId++,
      }),
    );
  }

  async #carryMarkers(client: Client): Promise<void> {
    const isOpen = (machine: TransactionMachine) => machine.list().some(({ state }) => /Ongoing|Prepare/.test(state));
    while (this.#producers > 0 || this.#inFlight.size > 0 || (await client.query(isOpen).catch(() => true))) {
      for (const round of this.#rounds.splice(0)) this.#inBackground(this.#carry(client, round));
      await client.sleep(20);
    }
  }

  /** A marker that times out may still arrive, and a report may be overtaken by the next round. */
  async #carry(client: Client, { transactionalId, marker, participants }: MarkerRound): Promise<void> {
    const { random, sleep } = client;
    const written = participants.filter(({ partition }) => {
      const mark = () => this.#partitions[partition]!.mark(marker);
      if (random.chance(0.85)) return mark();
      if (random.chance(0.7)) this.#inBackground(sleep(random.below(500)).then(mark));
      return false;
    });
    const { producerId, coordinatorEpoch } = marker;
    const report = (participants: MarkerRound['participants']) =>
      client.submit({ type: 'marked', transactionalId, producerId, coordinatorEpoch, participants }).catch(expected);
    // As a new leader does.
    if (random.chance(0.2)) await report([]).then(() => sleep(random.below(60)));
    await report(written);
  }

  #inBackground(work: Promise<unknown>): void {
    this.#inFlight.add(work);
    void work.then(() => this.#inFlight.delete(work));
  }
}

function expected(error: unknown): undefined {
  if (!(error instanceof VarveError)) throw error;
}

/** As clients do. @returns undefined for a final error */
async function retry(client: Client, call: () => Promise<Outcome>): Promise<Accepted | undefined> {
  for (;;) {
    const outcome = await call().catch(expected);
    if (outcome !== undefined && !('error' in outcome)) return outcome;
    if (outcome !== undefined && outcome.error !== 'CONCURRENT_TRANSACTIONS') return undefined;
    await client.sleep(30);
  }
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  'transactions are atomic, keep their outcome and never hang (seed %i)',
  async (seed) => {
    const world = new World();
    await simulateMachine(seed, world, { simulatedMs: 10_000, faultEveryMs: 2500, nodes: 3 });
    const outcomes = new Set(world.intents.map(({ acknowledged }) => acknowledged));
    expect([...outcomes]).toEqual(expect.arrayContaining(['commit', 'abort']));
  },
);
