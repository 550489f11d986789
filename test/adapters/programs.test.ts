/** A few generated programs for each host. `npm run test:long -- adapters` runs a thousand, and compares with Redis too. */
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import * as aedesAdapters from '../../src/exports/aedes.js';
import * as socketIoAdapters from '../../src/exports/socket-io.js';
import { TestCluster } from '../cluster/harness.js';
import { sized } from '../size.js';
import * as aedes from './programs/aedes.mjs';
import { compare } from './programs/comparison.mjs';
import * as socketIo from './programs/socket-io.mjs';

let cluster: TestCluster;
beforeAll(async () => {
  cluster = await TestCluster.start(1, { topics: [] });
});
afterAll(() => cluster.close());

describe.each([
  ['aedes', aedes, aedesAdapters],
  ['socket-io', socketIo, socketIoAdapters],
])('%s', (name, host, adapters) => {
  const seeds = Array.from({ length: sized(6, 50) }, (_, i) => i + 1);
  test.each(seeds)('delivers what the in-memory adapter delivers in program %d', async (seed) => {
    const varve = host.onVarve(adapters, { brokers: cluster.brokers }, name, cluster.node(1).memory);
    const { difference, observations } = await compare(host, { seed, layout: seed % 2 ? 'spread' : 'single', varve });
    expect(difference).toBeUndefined();
    expect(observations).toBeGreaterThan(10);
  });
});
