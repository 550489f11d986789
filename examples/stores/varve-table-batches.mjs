// Batches that Varve's table stages over many log entries. After a crash, all keys must be those of one batch.
import assert from 'node:assert';
import { Table } from 'varve/table';

const store = { journalFileBytes: 2 ** 21, reserveBytes: 0, checkpointIntervalMs: 100 };
const open = (directory) => new Table({ directory, segmentBytes: 2 ** 21, store });

/** One value of 3 MiB, and a hundred of 12 KiB. */
const entriesOf = (round) =>
  Array.from({ length: 101 }, (_, i) => [
    `key${100 + i}`,
    `${round}:${i} `.padEnd(i === 50 ? 3 * 2 ** 20 : 12_288, `${round}${i}`),
  ]);

export default {
  async workload({ data, promise }) {
    const table = open(data);
    for (let round = 1; round <= 3; round++) {
      await table.batch(entriesOf(round).map(([key, value]) => ({ type: 'put', key, value })));
      promise(round);
    }
    await table.close();
  },
  async check({ data, promised }) {
    const table = open(data);
    const entries = await table.iterator().all();
    const round = await table.revision();
    assert(round >= promised.length, `batch ${promised.length} was acknowledged, but the table is at ${round}`);
    assert(`${entries}` === `${round === 0 ? [] : entriesOf(round)}`, `the keys are not those of batch ${round}`);
    await table.close();
  },
};
