/**
 * Generated programs for a table's streams, on three simulated nodes whose leader is killed in every round. The segments are small, so
 * snapshots and reclaiming run all the time. STREAMS_SEEDS sets the number of programs.
 */
import { expect, onTestFinished, test, vi } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { Table } from '../../../src/table/main.js';
import { TableState } from '../../../src/table-state/table-state.js';
import { NO_QUEUES, SimulatedCluster } from '../../cluster/simulated-cluster.js';
import { simulatedFilesWith } from '../../files-with.js';
import { seedsOf, sized } from '../../size.js';
import { keysOf, MIB } from '../tables.js';
import { namesOf, StreamsProgram, withoutIds } from './streams.js';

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

test.each(SEEDS)('ordered program %i agrees with an array, through kills, deletions and purges', (seed) => {
  const run = async (cluster: SimulatedCluster) => {
    const random = new Prng(seed);
    const open = () => new Table(...cluster.client({ name: 'kv', replicas: 3, segmentBytes: MIB }));
    const [table, other] = [open(), open()];
    await table.open();
    const program = new StreamsProgram(table, random, NAMES, true);
    const events = other.streams('events', { ordered: true });
    const stop = new AbortController();
    const followed = [];
    const following = (async () => {
      // The follower often starts over from its last position, and sometimes falls behind the history and a purge.
      while (!stop.signal.aborted) {
        const { position: after, orderId } = followed.at(-1) ?? {};
        for await (const record of events.followAll({ after, orderId, signal: stop.signal })) {
          followed.push(record);
          if (random.chance(0.003)) await cluster.sleep(5000);
          if (random.chance(0.02)) break;
        }
      }
    })().catch((error) => stop.signal.aborted || cluster.fail(error));
    for (let round = 0; round < ROUNDS; round++) {
      const leader = cluster.sim(await cluster.admin().waitForLeader('kv', 0));
      const [killAt, purgeAt] = [random.below(CALLS_PER_ROUND), random.below(CALLS_PER_ROUND)];
      let purged: Promise<void>;
      let gone: string[];
      for (let i = 0; i < CALLS_PER_ROUND; i++) {
        if (i === killAt) leader.kill();
        if (i === purgeAt) {
          const kept = new Set(program.keptOrder.map(({ value }) => value));
          const values = program.order.map(({ stream, number }) => stream.values[number - 1]);
          // Shorter values could occur by chance.
          gone = values.filter((value) => value.length >= 100 && !kept.has(value)).map((value) => value.slice(0, 20));
          purged = table.purge();
        }
        program.call();
        if (random.chance(0.2)) await cluster.sleep(random.below(40));
      }
      expect(await program.differences()).toEqual([]);
      leader.start();
      await purged;
      expect(gone.slice(-20).flatMap((value) => simulatedFilesWith(cluster, value))).toEqual([]);
      expect(withoutIds(await events.readAll())).toEqual(program.keptOrder);
      const after = random.below(program.order.length + 1);
      const expected = program.keptOrder.filter(({ position }) => position > after).slice(0, 7);
      expect(withoutIds(await events.readAll({ after, limit: 7 }))).toEqual(expected);
      expect(await namesOf(events)).toEqual([...program.model.keys()].sort());
    }
    await cluster.sleep(60_000);
    stop.abort();
    await following;
    const positions = followed.map(({ position }) => position);
    expect(positions).toEqual([...new Set(positions)].sort((a, b) => a - b));
    expect(positions).toEqual(expect.arrayContaining(program.keptOrder.map(({ position }) => position)));
    const isWrong = ({ position, stream: name, number, value }) => {
      const model = program.order[position - 1];
      return model.name !== name || model.number !== number || model.stream.values[number - 1] !== value;
    };
    expect(followed.filter(isWrong)).toEqual([]);
    await Promise.all([table.close(), other.close()]);
  };
  return SimulatedCluster.run(seed, run, { ...NO_QUEUES, topics: [], heartbeatMs: 200, electionMs: 1000 });
});
