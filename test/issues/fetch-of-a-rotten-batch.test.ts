// sim 20350: a leader sent a batch that had rotted a moment before. A real consumer refuses it; the simulated one had believed its header.
import { expect, test, vi } from 'vitest';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { Prng } from '../../torture/prng.js';
import { type Place, type SimClient, SimConsumer } from '../../torture/sim/sim-clients.js';

const LAST_OFFSET_DELTA_AT = 23;
const ASKED_AGAIN = new Error('asked again');

function consumerOfRot(isRotten: boolean): SimConsumer {
  const builder = new BatchBuilder();
  builder.append(0, null, 'a record');
  const body = builder.finish();
  body.writeInt32BE(2 ** 17, LAST_OFFSET_DELTA_AT);
  const environment = { after: (_ms: number, then: () => void) => then() };
  const client = {
    ground: { environment, random: new Prng(1), history: { now: 0 }, isRotten: () => isRotten },
    leaderOf: async () => 1,
    request: vi
      .fn()
      .mockResolvedValueOnce({ header: [1, 0, 2 ** 17 + 1], body })
      .mockRejectedValue(ASKED_AGAIN),
  };
  const place = { topic: 't', partition: 0, referee: { name: 't-0', losses: 0, read: () => 1 } };
  return new SimConsumer(client as unknown as SimClient, place as unknown as Place, 'consumer');
}

test('a batch that has rotted is not taken, and is asked for again', async () => {
  const consumer = consumerOfRot(true);
  await expect(consumer.run()).rejects.toBe(ASKED_AGAIN);
  expect(consumer.offset).toBe(0);
});

test('from a node on which nothing has rotted, it fails the run', async () => {
  await expect(consumerOfRot(false).run()).rejects.toMatchObject({ code: 'CORRUPT_BATCH' });
});
