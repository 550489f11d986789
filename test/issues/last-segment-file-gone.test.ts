/**
 * sim 27669: a node was killed, and lost the file of its last segment. Batches that it had acknowledged were in that file alone; its log
 * ended before them, and it did not know that it had forgotten anything.
 */
import { readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { openStore } from '../../src/log/store.js';
import { BatchBuilder } from '../../src/record/batch-builder.js';
import { crashImage, temporaryDirectory } from '../log/crash-image.js';

const TERM = 3;

test.each([
  { flush: 'sync', directFlushBytes: 1024, isGone: true, forgot: TERM },
  { flush: 'async', directFlushBytes: 0, isGone: true, forgot: TERM },
  // The journal knows of all that was acknowledged.
  { flush: 'sync', directFlushBytes: 0, isGone: true, forgot: undefined },
  { flush: 'sync', directFlushBytes: 1024, isGone: false, forgot: undefined },
  { flush: 'async', directFlushBytes: 0, isGone: false, forgot: undefined },
] as const)('after kill -9: %j', async ({ flush, directFlushBytes, isGone, forgot }) => {
  const path = temporaryDirectory();
  const store = await openStore(path, { create: true, directFlushBytes, checkpointIntervalMs: 3_600_000 });
  const log = await store.openLog('t', 0, { replicated: true, flush });
  const vote = (): Promise<void> => new Promise((resolve) => log.saveHardState({ term: TERM, vote: 1 }, resolve));
  const append = (): Promise<void> => {
    const builder = new BatchBuilder();
    builder.append(1, null, Buffer.alloc(16 * 1024));
    const batch = builder.finish();
    log.appendProduced(batch, 0, batch.length, TERM);
    return log.flush();
  };
  await vote();
  await append();
  await store.checkpoint();
  await append();
  // Takes the durable mark along into the journal.
  await vote();
  const image = crashImage(path);
  await store.close();
  if (isGone) rmSync(join(image, readdirSync(image).find((name) => name.startsWith('t-0.'))!, `${'0'.repeat(20)}.log`));

  const again = await openStore(image);
  const { hardState } = await again.openLog('t', 0, { replicated: true, flush });
  await again.close();
  expect(hardState.forgot).toBe(forgot);
});
