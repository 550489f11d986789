// Regression: a producer id of 2^53 or more in a corrupted .txnindex lost precision and was mistaken for another id.
import { expect, test } from 'vitest';
import { decodeTxnIndex, encodeTxnIndex } from '../../src/index/txn-index.js';

test('a transaction index with a producer id beyond 2^53 is rejected', () => {
  const bytes = encodeTxnIndex([{ producerId: 7, firstOffset: 3, lastOffset: 9, lastStableOffset: 10 }]);
  expect(decodeTxnIndex(bytes)).toHaveLength(1);
  bytes.writeBigInt64BE(2n ** 53n + 1n, 2);
  expect(decodeTxnIndex(bytes)).toBe(undefined);
});
