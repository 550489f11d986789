import { expect, it } from 'vitest';
import { RequestWindow } from '../../../src/client/producer/request-window.js';

/** Returns how many requests of `batches` batches the window admits, after responses with these latencies. */
function admitted(batches: number, latenciesMs: number[]): number {
  const window = new RequestWindow(5);
  for (const ms of latenciesMs) {
    window.add(batches);
    window.noteLatency(ms);
    window.remove(batches);
  }
  let requests = 0;
  for (; window.hasRoom; requests++) window.add(batches);
  return requests;
}

it.each([
  ['a new node', 100, [], 5],
  ['a node where requests of many batches queue up', 100, [2, 40], 1],
  ['such a node once it has recovered', 100, [2, 40, 3], 5],
  ['a distant node', 100, [80, 100], 5],
  ['a slow node, if requests have few batches', 4, [2, 40], 5],
])('the request window for %s admits the expected number of requests', (_, batches, latenciesMs, requests) => {
  expect(admitted(batches, latenciesMs)).toBe(requests);
});
