/**
 * Iterates over a consumer's records. A generator fetches responses and cleans up. Within a response, `next` bypasses
 * the generator, since each `yield` costs several promises.
 */
import type { ConsumerRecord } from '../options.js';
import type { Fetched, PartitionReader } from './partition-reader.js';

export interface DecodedAnswer {
  readonly reader: PartitionReader;
  readonly fetched: Fetched;
  readonly records: ConsumerRecord[];
}

type Records = AsyncGenerator<ConsumerRecord, void, undefined>;
type Step = IteratorResult<ConsumerRecord, void>;

/** The undelivered records of one response. */
class Cursor {
  #answer: DecodedAnswer | undefined;
  #next = 0;

  get hasMore(): boolean {
    const answer = this.#answer;
    return answer !== undefined && this.#next < answer.records.length && answer.reader.isCurrent(answer.fetched);
  }

  open(answer: DecodedAnswer): void {
    this.#answer = answer;
    this.#next = 0;
  }

  take(): ConsumerRecord {
    const { reader, fetched, records } = this.#answer!;
    const record = records[this.#next++]!;
    if (this.#next === records.length) reader.giveAll(fetched, records);
    else reader.give(record.offset + 1, record.epoch);
    return record;
  }

  /** Rewinds the reader, so that the undelivered records are fetched again. */
  close(): void {
    if (this.hasMore) this.#answer!.reader.rewind();
    this.#answer = undefined;
  }
}

/** @param nextAnswer gives the next fetch response, or undefined if there is none for now */
export function iterateRecords(isOpen: () => boolean, nextAnswer: () => Promise<DecodedAnswer | undefined>): Records {
  const cursor = new Cursor();
  // This is a separate function, so that the generator does not hold one response while it waits for the next.
  const advance = async (): Promise<void> => {
    const answer = await nextAnswer();
    if (answer !== undefined) cursor.open(answer);
  };
  const generator = (async function* (): Records {
    while (isOpen()) {
      await advance();
      try {
        while (cursor.hasMore) yield cursor.take();
      } finally {
        cursor.close();
      }
    }
  })();

  // The number of calls that the generator has not answered yet. Later calls must not overtake them.
  let pending = 0;
  const counted =
    <Args extends unknown[]>(method: (...args: Args) => Promise<Step>) =>
    (...args: Args): Promise<Step> => {
      pending++;
      return method.apply(generator, args).finally(() => pending--);
    };
  const resume = counted<[]>(generator.next);
  generator.next = () =>
    pending === 0 && cursor.hasMore ? Promise.resolve({ value: cursor.take(), done: false }) : resume();
  generator.return = counted(generator.return);
  generator.throw = counted(generator.throw);
  return generator;
}
