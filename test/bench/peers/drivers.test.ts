/**
 * Each load driver against real servers: `npm run test:long -- peers`. It runs only on request, because it needs Java and Go.
 * Systems that are not installed are skipped.
 */
import { beforeEach, expect, test } from 'vitest';
import { brokerPeer, startSessions } from '../../../bench/peers/broker.js';
import { BROKERS, PEERS } from '../../../bench/peers/list.js';
import type { EmptyLog, PeerContext } from '../../../bench/peers/peer.js';
import { checkSyncs, nodesThatSync } from '../../../bench/peers/sync-check.js';
import { varve } from '../../../bench/peers/varve.js';
import { isRunning, SOURCE, workspace } from '../support.js';

const IS_WANTED = process.env['PEERS'] === '1';
const TIMEOUT_MS = 600_000;

let context: PeerContext;

beforeEach(() => {
  context = { ...workspace(), address: undefined, say: () => {} };
});

/** Runs a short load and returns the number of acknowledged records. */
async function fill(log: EmptyLog): Promise<number> {
  const load = await log.start({ producers: 2, window: 50 }, SOURCE);
  const { records, seconds } = await load.measure(1000);
  const { acknowledged, latency } = await load.stop();
  expect(seconds).toBeGreaterThan(0.99);
  expect(acknowledged).toBeGreaterThan(records);
  expect(latency.p50Ms).toBeGreaterThan(0);
  expect(latency.maxMs).toBeGreaterThanOrEqual(latency.p99Ms);
  return acknowledged;
}

test.runIf(IS_WANTED).for([varve, ...PEERS])(
  '$name stores what it acknowledges, fsyncs on as many nodes as each setting claims, and leaves no process behind',
  { timeout: TIMEOUT_MS },
  async (peer, { skip }) => {
    const missing = peer.missing(false);
    if (missing !== undefined) skip(`${missing.reason}: ${missing.install}`);
    const started = await peer.start(context);
    const pids = started.contenders
      .flatMap((contender) => [...contender.processes().flat(), contender.clientPid ?? process.pid])
      .filter((pid) => pid !== process.pid);
    for (const contender of started.contenders) {
      const log = await contender.open();
      const acknowledged = await fill(log);
      await expect.poll(() => log.stored(), { message: contender.name, timeout: 60_000 }).toBe(acknowledged);
      const seen = await checkSyncs(contender, log, SOURCE, context.folder, context.cleanup);
      if (seen !== undefined) {
        const expected = nodesThatSync(contender.ack);
        if (expected === 0) expect(seen.nodes, contender.name).toBe(0);
        else expect(seen.nodes, contender.name).toBeGreaterThanOrEqual(expected);
      }
      await log.remove();
    }
    await started.close?.();
    await context.cleanup.finish();
    await expect.poll(() => pids.filter(isRunning)).toEqual([]);
  },
);

test.runIf(IS_WANTED).for(BROKERS)(
  '$name restarts on its folders with the records that it fsynced',
  { timeout: TIMEOUT_MS },
  async (broker, { skip }) => {
    const missing = brokerPeer(broker).missing(false);
    if (missing !== undefined) skip(`${missing.reason}: ${missing.install}`);
    expect.hasAssertions();
    for (const session of await startSessions(broker, context)) {
      const { rows, servers } = session.deployment;
      const row = rows(await session.connect()).find(({ ack }) => nodesThatSync(ack) > 0);
      if (row === undefined) continue;
      const log = await session.open(row);
      const acknowledged = await fill(log);
      await Promise.all(servers.map((server) => server.kill()));
      for (const server of servers) server.start();
      await session.connect();
      await expect.poll(() => log.stored(), { message: row.name, timeout: 60_000 }).toBe(acknowledged);
    }
  },
);
