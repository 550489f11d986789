import { expect, test } from 'vitest';
import { garbageAmong } from '../../src/tier/collection.js';

test("a leader collects the unrecorded objects of its own and earlier terms, but not its successor's", async () => {
  const keyOfTerm = (term: number) => `t/${'0'.repeat(20)}-10-${term}-ab.segment`;
  const reader = { remote: { since: 0, start: 0, objects: [] }, find: () => undefined };
  expect(await garbageAmong([4, 5, 6].map(keyOfTerm), reader, 5)).toEqual([4, 5].map(keyOfTerm));
});
