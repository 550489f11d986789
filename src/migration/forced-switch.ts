/** Opens copies as they are, without their source, and aborts the transactions whose outcome has not arrived. */
import { inParallel } from '../concurrency/in-parallel.js';
import { maxTimestampAt } from '../record/record-batch.js';
import { patiently } from './failures.js';
import { Handover, type SwitchResult } from './handover.js';
import { type Clusters, lastBatch, openWriter, PARALLEL_REQUESTS, STOPPED, SUSPECT } from './target.js';

export async function forceSwitch(
  clusters: Omit<Clusters, 'source'>,
  names: readonly string[],
): Promise<SwitchResult[]> {
  const { target, warn } = clusters;
  const handover = new Handover(clusters, names, 'forced');
  await handover.find(async ({ topic }, { properties }) => {
    if (STOPPED in properties)
      warn(`${topic}: the copy had stopped, and lacks all later records: ${properties[STOPPED]}`);
    if (SUSPECT in properties) warn(`${topic}: the copy may have records that its source had deleted or lost`);
  });
  await handover.takeOver();
  await handover.withEach(
    ({ partitions }, copy) =>
      inParallel(new Array(copy.partitions).keys(), PARALLEL_REQUESTS, (index) =>
        patiently(async () => {
          const { writer, open: transactions } = await openWriter(target, copy, index);
          const last = await lastBatch(target, copy, index, writer.next, false);
          partitions[index] ??= {
            end: writer.next,
            lastTimestamp: last ? maxTimestampAt(last, 0) : null,
            abortedTransactions: transactions.length,
          };
          await writer.abort(transactions, writer.next);
          await writer.flush();
        }),
      ),
    1,
  );
  await handover.open();
  return handover.finish();
}
