import { expect, test } from 'vitest';
import { systemEnvironment } from '../../src/system/environment.js';
import { FilterScans } from '../../src/queue/contract/filter-scans.js';

test('scan pages shrink while many scans are waiting', () => {
  const scans = new FilterScans(systemEnvironment);
  const pages = Array.from({ length: 1000 }, () => Array(1024).fill(0));
  for (const page of pages) void scans.page(page, () => new Promise(() => {}));
  expect([pages[0]!.length, pages[999]!.length]).toEqual([1024, 16]);
});
