/** Compares the fast path of steady groups (src/raft/steady.ts) with the general path. */
import { afterEach, expect, test, vi } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { Raft } from '../../src/raft/raft.js';
import { SteadyFollower, SteadyLeader } from '../../src/raft/steady.js';
import type { LogProgress, Message, RaftOptions, Ready } from '../../src/raft/types.js';
import { sized } from '../size.js';
import { Simulation } from './simulation.js';
import { CALM, type Weather, weatherOf } from './weather.js';

const SEEDS = Number(process.env['RAFT_SEEDS'] ?? sized(3, 10));
/** A short run begins with seeds whose leaders often take the fast path. */
const FIRST = SEEDS < 10 ? 5 : 1;
const BUSY: Weather = { ...CALM, propose: 0.8, tick: 0.3 };
const NOBODY = 0;

/** A core that records its output. It skips no tick, and its timeouts do not depend on how often they were drawn. */
class Recorded extends Raft {
  readonly #said: string[];

  constructor(options: RaftOptions, said: string[]) {
    super({ ...options, speaksFor: () => true, random: () => ((options.self.id * 3) % 8) / 8 });
    this.#said = said;
  }

  override tick(): void {
    this.peerUnreachable(NOBODY);
    super.tick();
  }

  override ready(): Ready | undefined {
    const ready = super.ready();
    if (ready !== undefined) this.#said.push(JSON.stringify(ready));
    return ready;
  }
}

/** A core that always takes the general path. It relies on any other input ending the fast path. */
class General extends Recorded {
  override step(message: Message): void {
    this.peerUnreachable(NOBODY);
    super.step(message);
  }

  override accepted(): void {
    this.peerUnreachable(NOBODY);
    super.accepted();
  }

  override logProgress(progress: LogProgress): void {
    this.peerUnreachable(NOBODY);
    super.logProgress(progress);
  }
}

function play(seed: number, countBy: 'durable' | 'written', Core: typeof Recorded): string[] {
  const said: string[] = [];
  const prng = new Prng(seed);
  const create = (options: RaftOptions): Raft => new Core(options, said);
  const stormy = new Simulation(seed, prng.pick([2, 3, 3, 5]), prng.pick([0, 0, 1]), countBy, create);
  for (let phase = 0; phase < 4; phase++) {
    stormy.run(80, BUSY);
    stormy.run(60, { ...weatherOf(prng), tick: BUSY.tick });
  }
  // Replicas lose data between two ticks, while the fast path is active.
  const forgetting = new Simulation(seed, 3, 0, countBy, create);
  forgetting.run(120, BUSY);
  forgetting.run(20, { ...BUSY, tick: 0, forget: 0.03 });
  return said;
}

afterEach(() => vi.restoreAllMocks());

test.each(['durable', 'written'] as const)(
  'the fast path and the general path give the same output under faults, counting by %s',
  (countBy) => {
    const steps = [vi.spyOn(SteadyLeader.prototype, 'step'), vi.spyOn(SteadyFollower.prototype, 'step')];
    const taken = [0, 0];
    for (let seed = FIRST; seed < FIRST + SEEDS; seed++) {
      const general = play(seed, countBy, General);
      for (const step of steps) expect(step).not.toHaveBeenCalled();
      const short = play(seed, countBy, Recorded);
      const differs = short.findIndex((ready, i) => ready !== general[i]);
      expect(short[differs], `seed ${seed}`).toBe(general[differs]);
      expect(short.length).toBe(general.length);
      for (const [i, step] of steps.entries()) {
        taken[i]! += step.mock.results.filter(({ value }) => value !== undefined).length;
        step.mockClear();
      }
    }
    expect(Math.min(...taken)).toBeGreaterThan(20 * SEEDS);
  },
);

test('a busy leader skips ticks, but still steps down when it is cut off', () => {
  const skipped = vi.spyOn(SteadyLeader.prototype, 'skipTick');
  const cores: Raft[] = [];
  const simulation = new Simulation(1, 3, 0, 'durable', (options) => {
    cores.push(new Raft({ ...options, speaksFor: () => true }));
    return cores.at(-1)!;
  });
  simulation.run(200, BUSY);
  expect(skipped).toHaveBeenCalled();
  const leader = cores.find(({ role }) => role === 'leader')!;
  // Only the leader ticks. It skips a quarter of an election timeout, waits half of one for replies, and then checks the quorum
  // twice.
  let ticks = 0;
  for (; leader.role === 'leader' && ticks < 100; ticks++) {
    leader.tick();
    while (leader.ready() !== undefined);
  }
  expect(ticks).toBeLessThanOrEqual(3 * 8);
});

test('a leader defers the commit only if every follower has the whole log', () => {
  const peers = [2, 3].map((id) => ({
    member: { id, directory: `d${id}` },
    match: 0,
    next: 10,
    sentHighWatermark: 0,
    update({ written }) {
      this.match = written;
    },
  }));
  const parts = { log: { end: 10 }, cursors: { counted: 10 }, outbox: { term: 1 } };
  const leader = new SteadyLeader(parts, peers, { heartbeatTicks: 1, electionTicks: 10 });
  const acknowledge = ({ member }, written) =>
    leader.step({ type: 'append-reply', term: 1, from: member, written }, 10);
  acknowledge(peers[0], 10);
  acknowledge(peers[1], 5);
  expect([leader.isBusy, leader.untoldFollowers(10, 0)]).toEqual([true, undefined]);
  acknowledge(peers[1], 10);
  expect(leader.untoldFollowers(10, 0)).toHaveLength(2);
});
