/**
 * Generated programs for a table's streams, on three simulated nodes whose leader is killed in every round. The segments are small, so
 * snapshots and reclaiming run all the time. STREAMS_SEEDS sets the number of programs.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { Table } from '../../../src/table/main.js';
import { TableState } from '../../../src/table-state/table-state.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';
import { seedsOf, sized } from '../../size.js';
import { keysOf, MIB } from '../tables.js';
import { StreamsProgram } from './streams.js';

const SEEDS = seedsOf(process.env['STREAMS_SEEDS'] ?? sized(1, 20));
const ROUNDS = 4;
const CALLS_PER_ROUND = 250;
const NAMES = keysOf(40, 's');

/** Follows a name through all streams that have it. A run is what one call of `follow` has yielded, and why it has ended. */
async function followAll(streams, name: string, signal: AbortSignal, pause) {
  const runs = [];
  while (!signal.aborted) {
    const run = { name, records: [], end: '' };
    runs.push(run);
    try {
      for await (const record of streams.follow(name, { signal })) {
        run.records.push(record);
        await pause();
      }
    } catch (error) {
      run.end = signal.aborted ? 'stopped' : error.code;
    }
  }
  return runs;
}

function checkRun(program: StreamsProgram, { name, records, end }) {
  expect(end).toBeOneOf(['stopped', 'STREAM_DELETED', 'OFFSET_OUT_OF_RANGE']);
  const current = program.model.get(name);
  if (records.length === 0) {
    if (end === 'stopped' && current !== undefined) expect(current.first).toBe(current.values.length + 1);
    return;
  }
  const [{ number: first, streamId }] = records;
  const [, stream] = program.everCreated.find(([each, model]) => each === name && model.streamId === streamId);
  const expected = stream.values.map((value, i) => ({ number: i + 1, value, streamId }));
  const last = first + records.length - 1;
  expect(records).toEqual(expected.slice(first - 1, last));
  if (end === 'stopped') expect([stream === current, last]).toEqual([true, stream.values.length]);
  if (end === 'STREAM_DELETED') expect(stream).not.toBe(current);
  if (end === 'OFFSET_OUT_OF_RANGE') expect(stream.first).toBeGreaterThan(last + 1);
}

test.each(SEEDS)('program %i agrees with arrays, through kills, snapshots and reclaiming', (seed) => {
  const apply = vi.spyOn(TableState.prototype, 'apply');
  onTestFinished(() => apply.mockRestore());
  const run = async (cluster: SimulatedCluster) => {
    const random = new Prng(seed);
    const [table, other] = [1, 2].map(
      () => new Table(...cluster.client({ name: 'kv', replicas: 3, segmentBytes: MIB })),
    );
    await table.open();
    const program = new StreamsProgram(table, random, NAMES);
    const stop = new AbortController();
    // A follower that pauses falls behind the history.
    const pause = () => random.chance(0.02) && !isEnding && cluster.sleep(5000);
    let isEnding = false;
    const followers = NAMES.slice(0, 8).map((name) => followAll(other.streams('events'), name, stop.signal, pause));
    for (let round = 0; round < ROUNDS; round++) {
      const leader = cluster.sim(await cluster.admin().waitForLeader('kv', 0));
      const killAt = random.below(CALLS_PER_ROUND);
      for (let i = 0; i < CALLS_PER_ROUND; i++) {
        if (i === killAt) leader.kill();
        program.call();
        if (random.chance(0.2)) await cluster.sleep(random.below(3));
      }
      for (const name of NAMES) program.read(name);
      expect(await program.differences()).toEqual([]);
      leader.start();
      await cluster.until(() => leader.node?.replicas.some(({ log }) => log.topic === 'kv'));
    }
    isEnding = true;
    await cluster.sleep(10_000);
    stop.abort();
    const runs = (await Promise.all(followers)).flat();
    for (const each of runs) checkRun(program, each);
    expect(runs.flatMap(({ records }) => records).length).toBeGreaterThan(100);
    const ids = program.everCreated.map(([name, { streamId }]) => `${name} ${streamId}`);
    expect(new Set(ids).size, 'each stream of a name has its own id').toBe(ids.length);
    const starts = cluster.nodes.map(({ node }) => node.replica('kv', 0).log.start);
    expect(Math.max(...starts), 'the log was trimmed').toBeGreaterThan(0);
    const copies = apply.mock.calls.filter(([[kind]]) => kind === 'copy');
    expect(copies.length, 'records were copied').toBeGreaterThan(0);
    await Promise.all([table.close(), other.close()]);
  };
  return SimulatedCluster.run(seed, run, { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000 });
});
