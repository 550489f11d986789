/**
 * Runs an idempotent producer's accumulator against partitions that check sequence numbers as a leader does. Requests are
 * refused, lost before or after taking effect, or delivered long after they timed out, and the topic's batch size limit changes.
 * Every record that is not permanently refused must be stored once, in send order, and its callback must get its offset.
 *
 * A failure prints the seed and the path: `fc.assert(property, { seed, path })` replays it.
 */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { Accumulator, type PartResult } from '../../../src/client/producer/accumulator.js';
import { resolveBatchingOptions } from '../../../src/client/resolved-options.js';
import { VarveError } from '../../../src/errors/errors.js';
import { ProducerState } from '../../../src/log/producers/producer-state.js';
import { decodeBatch } from '../../../src/record/decode.js';
import { stampBatch } from '../../../src/record/record-batch.js';
import { sized } from '../../size.js';
import { appended, refused, ScriptedTransport, turns } from '../scripted-transport.js';

const PARTITIONS = 2;

class ModelPartition {
  readonly values: string[] = [];
  maxBatchBytes = Number.POSITIVE_INFINITY;
  tooLarge = 0;
  readonly #producers = new ProducerState(0);

  take(batch: Buffer): PartResult {
    try {
      const known = this.#producers.check(batch, 0, batch.length, 'model');
      if (known !== undefined) return appended(known.baseOffset);
    } catch (error) {
      return refused((error as VarveError).code);
    }
    if (batch.length > this.maxBatchBytes) {
      this.tooLarge++;
      return refused('BATCH_TOO_LARGE');
    }
    const base = this.values.length;
    stampBatch(batch, 0, base, 0);
    this.#producers.apply(batch, 0);
    this.values.push(...decodeBatch(batch, 0, batch.length, { checkCrc: true }).map(({ value }) => String(value)));
    return appended(base);
  }
}

const step = fc.record({
  send: fc.nat({ max: 6 }),
  /** The outcome of the oldest undecided request. */
  decide: fc.constantFrom('take', 'take', 'take', 'refuse', 'unsent', 'lost', 'unanswered', 'late', 'corrupt', 'none'),
  /** Which of the decided requests is answered, if any: answers may overtake each other. */
  deliver: fc.option(fc.nat({ max: 4 })),
  /** Whether a request that the producer has given up on arrives now. */
  arrive: fc.boolean(),
  recover: fc.boolean(),
  /** A new batch size limit, which fits one record, a few, or any number. `isTold` says whether the producer learns of it. */
  alter: fc.option(fc.constantFrom(75, 125, Number.POSITIVE_INFINITY), { freq: 6 }),
  isTold: fc.boolean(),
});

interface Sent {
  readonly partition: number;
  readonly value: string;
  code: string | undefined;
  offset: number;
}

it('an idempotent producer stores every record once and in order, whatever happens to its requests', async () => {
  let sentAgain = 0;
  let renumbered = 0;
  let tooLarge = 0;
  await fc.assert(
    fc.asyncProperty(
      fc.array(step, { minLength: 1, maxLength: 60 }),
      fc.integer({ min: 1, max: 5 }),
      fc.integer({ min: 1, max: 8 }),
      fc.boolean(),
      async (steps, maxInFlight, batchRecords, isAltered) => {
        let knownMaxBytes: number | undefined;
        const transport = Object.assign(new ScriptedTransport(), {
          initProducerId: async () => 7,
          maxBatchBytesOf: () => knownMaxBytes,
        });
        const options = { ...resolveBatchingOptions({ maxInFlight, batchRecords }), requestTimeoutMs: 600_000 };
        const accumulator = new Accumulator(options, transport);
        const logs = Array.from({ length: PARTITIONS }, () => new ModelPartition());
        const sent: Sent[] = [];
        const answers: (() => void)[] = [];
        const late: (() => void)[] = [];
        const numbers = new Set<string>();

        const decide = (how: string): void => {
          const request = transport.requests.shift();
          if (request === undefined) return;
          const { parts, bytes, resolve, reject } = request;
          for (const batch of bytes) {
            const number = `${batch.readInt16BE(51)}:${batch.readInt32BE(53)}`;
            if (batch.readInt16BE(51) > 0) renumbered++;
            if (numbers.has(number)) sentAgain++;
            numbers.add(number);
          }
          const take = (): PartResult[] => parts.map(({ partition }, i) => logs[partition]!.take(bytes[i]!));
          const lost = (): void => reject(new VarveError('OUTCOME_UNKNOWN', 'lost'));
          if (how === 'refuse') answers.push(() => resolve(parts.map(() => refused('NOT_LEADER'))));
          else if (how === 'unsent') answers.push(() => reject(new VarveError('CONNECTION_LOST', 'never left')));
          else if (how === 'lost') answers.push(lost);
          else if (how === 'late') {
            late.push(take);
            answers.push(lost);
          } else if (how === 'unanswered') {
            take();
            answers.push(lost);
          } else if (how === 'corrupt') {
            const results = parts.map(({ partition }, i) =>
              i === 0 ? refused('CORRUPT_BATCH') : logs[partition]!.take(bytes[i]!),
            );
            answers.push(() => resolve(results));
          } else {
            const results = take();
            answers.push(() => resolve(results));
          }
        };
        const deliver = async (index: number): Promise<void> => {
          answers.splice(index % Math.max(1, answers.length), 1)[0]?.();
          await turns();
        };

        for (const { send, decide: how, deliver: index, arrive, recover, alter, isTold } of steps) {
          if (isAltered && alter !== null) for (const log of logs) log.maxBatchBytes = alter;
          if (isTold) knownMaxBytes = logs[0]!.maxBatchBytes;
          for (let i = 0; i < send; i++) {
            const entry: Sent = {
              partition: sent.length % PARTITIONS,
              value: String(sent.length),
              code: undefined,
              offset: -2,
            };
            sent.push(entry);
            accumulator.append(accumulator.queue('t', entry.partition), { value: entry.value }, (error, offset) => {
              expect(entry.code).toBeUndefined();
              entry.code = error === null ? 'ok' : (error as VarveError).code;
              entry.offset = offset;
            });
          }
          await turns();
          if (how !== 'none') decide(how);
          if (arrive) late.shift()?.();
          if (index !== null) await deliver(index);
          if (recover) for (const recovery of transport.recoveries.splice(0)) recovery.resolve();
          await turns();
        }
        let done = false;
        void accumulator.flush().then(() => {
          done = true;
        });
        while (!done) {
          for (const recovery of transport.recoveries.splice(0)) recovery.resolve();
          decide('take');
          await deliver(0);
          await turns();
        }
        for (const arrive of late) arrive();

        const unknown = new Set(sent.filter(({ code }) => code === 'OUTCOME_UNKNOWN').map(({ value }) => value));
        for (const { values } of logs) {
          expect(new Set(values).size).toBe(values.length);
          const numbered = values.filter((value) => !unknown.has(value)).map(Number);
          expect(numbered).toEqual([...numbered].sort((a, b) => a - b));
        }
        for (const { partition, value, code, offset } of sent) {
          if (code === 'ok') expect(logs[partition]!.values[offset]).toBe(value);
          else if (code === 'CORRUPT_BATCH') expect(logs[partition]!.values).not.toContain(value);
          else expect(code).toBe('OUTCOME_UNKNOWN');
        }
        for (const log of logs) tooLarge += log.tooLarge;
        // An outcome is unknown only if an unanswered request was followed by a permanent or size refusal.
        if (!isAltered && !steps.some(({ decide: how }) => how === 'corrupt')) expect(unknown.size).toBe(0);
        expect(accumulator.bufferedBytes).toBe(0);
      },
    ),
    { numRuns: Number(process.env['IDEMPOTENCE_RUNS'] ?? sized(80, 200)) },
  );
  // The runs must have covered resending, renumbering and oversized batches.
  expect(Math.min(sentAgain, renumbered, tooLarge)).toBeGreaterThan(0);
});
