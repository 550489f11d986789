/** The slices that one topic has got since its records were last read back and deleted. Doing that after each slice would double its time. */
import { sum } from '../../harness/statistics.js';
import { type BatchSizes, findFault, Verifier } from '../load/verify.js';
import type { CellSettings } from '../plan/plan.js';
import { type SentSlice, untilStored } from './slice.js';
import { endsOf, type SliceTarget } from './slice-target.js';

export interface VerifiedSlice extends BatchSizes {
  /** Describes the violated guarantee, if any. */
  readonly fault: string | undefined;
}

export class SliceBlock {
  readonly #target: SliceTarget;
  readonly #starts: readonly number[];
  readonly #slices: { readonly sent: SentSlice; readonly acks: CellSettings['acks'] }[] = [];

  private constructor(target: SliceTarget, starts: readonly number[]) {
    this.#target = target;
    this.#starts = starts;
  }

  /** @param target any of those that write to the topic */
  static async begin(target: SliceTarget): Promise<SliceBlock> {
    return new SliceBlock(target, await endsOf(target.reader, target.topic, target.settings.partitions ?? 1));
  }

  add(sent: SentSlice, { acks }: CellSettings): void {
    this.#slices.push({ sent, acks: sent.hadElection && acks === 1 ? 0 : acks });
  }

  /** Compares every stored record with what was sent, and deletes them. */
  async end(): Promise<Map<SentSlice, VerifiedSlice>> {
    const { reader, topic } = this.#target;
    const starts = this.#starts;
    const sent = this.#slices.map((slice) => slice.sent);
    const observe = async () => {
      const ends = await endsOf(reader, topic, starts.length);
      return { ends, stored: sum(ends) };
    };
    const wanted = sum([...starts, ...sent.map(({ records }) => records)]);
    const { ends } = (await untilStored(observe, wanted, () => sent.some(({ hadElection }) => hadElection))).observed;
    const verifier = new Verifier(sent, starts[0]!);
    for (const [partition, start] of starts.entries()) {
      verifier.beginLog(partition, start);
      const take = (batches: readonly Buffer[]): void => verifier.addBatches(batches, partition);
      await reader.readBatches(topic, start, ends[partition]!, take, partition);
    }
    await Promise.all(ends.map((end, partition) => reader.deleteRecords(topic, end, partition)));
    const found = verifier.finish();
    return new Map(
      this.#slices.map(({ sent, acks }, i) => [sent, { ...verifier.sizesOf(i), fault: findFault(found[i]!, acks) }]),
    );
  }
}
