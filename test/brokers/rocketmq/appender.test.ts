import { expect, test } from 'vitest';
import { IdempotentAppender } from '../../../src/topic-access/appender.js';
import { BatchBuilder, decodeRead, type ErrorCode, VarveError } from '../../../src/main.js';
import { simulateCluster } from '../../cluster/harness.js';

/** Returns an appender whose nth call, from 0, fails with `faults[n]`. OUTCOME_UNKNOWN is thrown after the append. */
async function appenderWith(faults: Record<number, ErrorCode>) {
  const cluster = await simulateCluster(1, { topics: [{ name: 'events', offsets: 'dense' }] });
  const node = cluster.node(await cluster.leader());
  await node.cluster.newProducerId();
  const partition = node.partition('events', 0);
  let calls = 0;
  const append = async (bytes, options) => {
    const code = faults[calls++];
    const result = code === undefined || code === 'OUTCOME_UNKNOWN' ? await partition.append(bytes, options) : null;
    if (code !== undefined) throw new VarveError(code, 'injected');
    return result;
  };
  const appender = new IdempotentAppender({ append }, node, 2500);
  const send = (text: string) => {
    const builder = new BatchBuilder();
    builder.append(0, null, Buffer.from(text));
    return appender.appendBatch(builder, 'all', () => {}).catch(({ code }) => code);
  };
  const stored = async () => (await decodeRead(await partition.read(0))).map(({ value }) => value).join('');
  return { send, stored };
}

test('batches whose response was lost, or that were refused temporarily, are stored once and in order', async () => {
  const { send, stored } = await appenderWith({ 0: 'NOT_LEADER', 2: 'OUTCOME_UNKNOWN', 9: 'CONNECTION_LOST' });
  expect(await Promise.all([...'abcdefghij'].map(send))).toEqual([0, 1, 2, 3, 4, 5, 6, 7, 8, 9]);
  expect(await stored()).toBe('abcdefghij');
});

test('a batch that is refused permanently does not block later ones', async () => {
  const { send, stored } = await appenderWith({ 0: 'BATCH_TOO_LARGE' });
  expect(await Promise.all([...'abc'].map(send))).toEqual(['BATCH_TOO_LARGE', 0, 1]);
  expect(await stored()).toBe('bc');
});
