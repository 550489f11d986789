/** The faults that need no knowledge of the broker, and the order in which a seed injects them. */
import { setTimeout as delay } from 'node:timers/promises';
import { Prng } from '../../harness/prng.js';
import type { LossFault } from '../../harness/target/losses.js';
import type { Striker } from '../../harness/target/striker.js';
import type { TargetCluster } from '../../harness/target/target-cluster.js';
import type { TargetLoad } from '../../harness/target/target-load.js';
import { ALONE_MS, type Played } from '../failover/player.js';
import type { Round } from '../failover/schedule.js';
import type { Yielding } from '../outcome/concessions.js';
import { type BasicArena, faulted, type Nemesis } from '../processes/arena.js';
import { DISK_NEMESES } from '../processes/disk-nemeses.js';
import { bothWays, NETWORK_NEMESES, others } from '../processes/network-nemeses.js';
import { type Strike, strikeOf } from '../processes/plan.js';
import { POWER_NEMESES } from '../processes/power-nemeses.js';
import { BLINK_MS, PROCESS_NEMESES } from '../processes/process-nemeses.js';
import { failover, kill } from './failovers.js';
import type { TargetFault, TargetStage } from './options.js';
import { STAGES } from '../states/stages.js';

/** Long enough for a node to handle what is in its sockets, and too short for the others to start an election. */
const TURN_MS = 100;

/** A fault that strikes running nodes under load. */
export type LiveFault = Exclude<TargetFault, TargetStage>;

export interface TargetArena extends BasicArena {
  readonly target: TargetCluster;
  readonly load: TargetLoad;
  readonly striker: Striker;
  readonly round: TargetStrike['round'];
  readonly giveWay: (name: Yielding, detail: string) => void;
  /** The rounds of a failover; none for any other fault. */
  readonly schedule: readonly Round[];
  /** Keeps what a failover plays for the report. */
  readonly watch: (played: Played) => void;
  /** Whether the history has an anomaly already, so that a failover should end. */
  readonly hasFailed: () => Promise<boolean>;
}

interface TargetNemesis extends Nemesis<TargetArena> {
  /** How the nodes lose their memory, if they do. */
  readonly crash?: LossFault['kind'];
}

const SPLIT = partition('split');

export const TARGET_NEMESES: Readonly<Record<LiveFault, TargetNemesis>> = {
  kill: { ...PROCESS_NEMESES.kill, crash: 'kill', strike: killForAWhile },
  'kill-all': { ...PROCESS_NEMESES['kill-all'], crash: 'kill', strike: killForAWhile },
  'kill-leader': {
    ...PROCESS_NEMESES['kill-leader'],
    about: 'kill -9 of each node in turn while the others are paused, so that a leader has unreplicated records',
    needsOthers: true,
    strike: async (arena, { nodes, forMs }) => {
      const { cluster, target } = arena;
      for (const id of nodes) {
        for (const other of others(nodes, [id])) target.node(other).pause();
        await delay(BLINK_MS);
        await kill(arena, [id]);
        for (const other of others(nodes, [id])) target.node(other).resume();
        await delay(forMs);
        target.start([id]);
        await cluster.answers(id);
      }
    },
  },
  'deposed-leader': {
    ...PROCESS_NEMESES['kill-all'],
    about: 'a generated schedule in which leaders are partitioned, so that their messages arrive after an election',
    crash: 'kill',
    cutsLinks: true,
    strike: async (arena, strike) => {
      if (!(await dropsPackets(arena, () => failover(arena, strike))))
        arena.giveWay('weaker-fault', 'a deposed leader: no packet was dropped');
    },
  },
  'lone-leader': {
    ...PROCESS_NEMESES['kill-all'],
    about: 'a generated schedule in which leaders leave unreplicated records, and are replaced or return',
    crash: 'kill',
    strike: failover,
  },
  'stale-node': {
    ...PROCESS_NEMESES['kill-all'],
    about: 'a generated schedule in which nodes miss records, and are then needed or start first',
    crash: 'kill',
    strike: failover,
  },
  'stop-all': {
    ...PROCESS_NEMESES['kill-all'],
    about: 'a generated schedule in which all nodes stop gracefully, and only some start again',
    strike: failover,
  },
  pause: {
    ...PROCESS_NEMESES.pause,
    about: "SIGSTOP of a minority, and then of a cluster's leader, with messages unread in its sockets",
    strike: async (arena, { nodes, forMs }) => {
      const { history, target, striker, load } = arena;
      await faulted(history, 'pause', nodes, async () => {
        await freeze(arena, nodes);
        arena.count('pauses', nodes.length);
        await striker.stayDown(nodes, forMs);
        for (const id of nodes) target.node(id).resume();
      });
      if (target.nodeIds.length < 3) return;
      for (const id of target.nodeIds) {
        await load.answers();
        await faulted(history, 'pause', [id], () => pauseIfLeader(arena, id, Math.max(forMs, ALONE_MS)));
      }
    },
  },
  'rolling-restart': PROCESS_NEMESES['rolling-restart'],
  split: {
    ...SPLIT,
    about: `${SPLIT.about}, and then each node in the middle of an election`,
    strike: async (arena, strike) => {
      await SPLIT.strike(arena, strike);
      const { nodeIds } = arena.target;
      if (nodeIds.length < 3) return;
      // A leader does not campaign, and each node may lead when its turn comes. But the first one has been deposed before its second turn.
      for (const id of [nodeIds[0]!, ...nodeIds]) await cutOffCandidate(arena, id, Math.max(strike.forMs, ALONE_MS));
    },
  },
  'one-way': partition('one-way'),
  bridge: partition('bridge'),
  power: { ...POWER_NEMESES.power, crash: 'power-cut', strike: cutPower },
  'power-all': {
    ...POWER_NEMESES['power-all'],
    crash: 'power-cut',
    strike: async (arena, strike) => {
      await cutPower(arena, strike);
      if (arena.round > 0 || arena.load.losses.windowMs({ kind: 'power-cut', nodes: strike.nodes.length }) > 0) return;
      // A stall blocks direct writes too, so only a cut without one shows that their fsync is missing or late.
      await arena.load.answers();
      await cutPower(arena, strike, 1);
    },
  },
  'power-idle': {
    ...POWER_NEMESES['power-all'],
    about: 'power cut of all nodes when they are idle, so that no later write syncs the last one',
    crash: 'power-cut',
    strike: (arena, strike) => cutPower(arena, strike, 'idle'),
  },
  full: {
    ...DISK_NEMESES.full,
    about: "a node's disk is full for a while; the node may exit, and is restarted afterwards",
    needsOthers: false,
    crash: 'kill',
    strike: async (arena, strike) => {
      await arena.target.allowingExit(strike.nodes[0]!, async () => {
        const { failedSends } = arena.load;
        await DISK_NEMESES.full.strike(arena, strike);
        if (arena.load.failedSends === failedSends)
          arena.giveWay('weaker-fault', 'a send that fails for lack of space: none did on the full disk');
        await kill(arena, strike.nodes);
      });
      arena.target.start(strike.nodes);
    },
  },
};

const KINDS: Readonly<Record<TargetFault, { readonly about: string }>> = { ...STAGES, ...TARGET_NEMESES };

export const TARGET_FAULTS = Object.keys(KINDS) as TargetFault[];

export const aboutFault = (fault: TargetFault): string => KINDS[fault].about;

export const isLive = (fault: TargetFault): fault is LiveFault => fault in TARGET_NEMESES;

export const isFailover = (fault: TargetFault) =>
  fault === 'deposed-leader' || fault === 'lone-leader' || fault === 'stale-node' || fault === 'stop-all';

function partition(name: 'split' | 'one-way' | 'bridge'): TargetNemesis {
  return {
    ...NETWORK_NEMESES[name],
    strike: async (arena, strike) => {
      if (await dropsPackets(arena, () => NETWORK_NEMESES[name].strike(arena, strike))) return;
      // A bridge may cut only the link between two followers, which many protocols do not use.
      if (name === 'bridge') arena.giveWay('weaker-fault', 'a bridge that cuts a link in use: no packet was dropped');
      else arena.notApplied('no packet was dropped: the nodes must reach each other at node.host, within the outage');
    },
  };
}

async function dropsPackets({ target }: TargetArena, strike: () => Promise<unknown>): Promise<boolean> {
  const { dropped } = target.network!;
  await strike();
  return target.network!.dropped > dropped;
}

async function freeze({ target, notApplied }: TargetArena, ids: readonly number[]): Promise<void> {
  await Promise.all(ids.map((id) => target.node(id).freeze())).catch(({ message }: Error) => notApplied(message));
}

/**
 * Pauses a leader in the middle of its requests. It and the other nodes run by turns, so that each message waits in a socket. It wakes
 * after an election, and answers for a term that is over while the others have new requests.
 * A node without which the others keep working does not lead, and is resumed before its timers could start an election.
 */
async function pauseIfLeader(arena: TargetArena, id: number, forMs: number): Promise<void> {
  const { target, load } = arena;
  const rest = others(target.nodeIds, [id]);
  /** @returns whether a record that was sent to one of the other nodes in this turn has been acknowledged */
  const runOnly = async (ids: readonly number[], ms = TURN_MS): Promise<boolean> => {
    await freeze(arena, others(target.nodeIds, ids));
    for (const one of ids) target.node(one).resume();
    let isAnswered = false;
    for (const one of rest) void load.send(one)?.isAcknowledged.then((isOk) => (isAnswered ||= isOk));
    await delay(ms);
    return isAnswered;
  };
  // The followers forward requests, which wait for the leader.
  const isLeader = !(await runOnly(rest));
  if (isLeader) {
    // The leader runs alone, and sends new records to the frozen followers.
    await runOnly([id]);
    // The followers confirm those records to the frozen leader, and then elect another one.
    await runOnly(rest, forMs);
    // The clients send new requests, and the old leader reads the confirmations.
    await runOnly([]);
    await runOnly([id]);
    arena.count('pauses');
  }
  await runOnly(target.nodeIds);
}

/**
 * Partitions a node in the middle of an election. It campaigns while the others are frozen, and is cut off before they read its requests.
 * Their votes reach it several terms later, when they have elected another leader and stored records that it lacks.
 */
async function cutOffCandidate(arena: TargetArena, id: number, forMs: number): Promise<void> {
  const { target, cluster, load, history } = arena;
  const rest = others(target.nodeIds, [id]);
  // A candidate gets votes only if its log is complete, so the load rests until they are cast.
  await load.idle();
  await faulted(history, 'pause', rest, async () => {
    await freeze(arena, rest);
    await delay(forMs);
  });
  await faulted(history, 'network', [id], async () => {
    const heal = cluster.network.impose(bothWays([id], rest), { isCut: true });
    for (const one of rest) target.node(one).resume();
    await delay(TURN_MS);
    load.resume();
    await delay(forMs);
    heal();
  });
  // The votes come with TCP's next retransmission, which has backed off for as long as the cut lasted.
  await delay(forMs);
  arena.count('partitions');
}

async function killForAWhile(arena: TargetArena, strike: Strike): Promise<void> {
  await arena.load.surge();
  await kill(arena, strike.nodes);
  await arena.striker.stayDown(strike.nodes, strike.forMs);
  arena.target.start(strike.nodes);
}

async function cutPower(
  arena: TargetArena,
  { nodes, forMs }: Strike,
  round: number | 'idle' = arena.round,
): Promise<void> {
  const { target, striker, history, count } = arena;
  history.add({ op: 'fault', fault: 'power-cut', nodes, begin: await striker.cutPower(nodes, round) });
  await striker.proveDead(nodes);
  count('power cuts');
  await striker.stayDown(nodes, forMs);
  target.start(nodes);
}

export interface TargetStrike extends Strike {
  readonly fault: LiveFault;
  /** Time under undisturbed load before the fault. */
  readonly restMs: number;
  /** How many faults of this kind came before. */
  readonly round: number;
  /** The rounds of a failover, in place of those that its seed gives. */
  readonly schedule?: readonly Round[];
}

/** Plans the faults. Each occurs once before any repeats, and a smaller `count` gives a prefix of the same plan. */
export function strikesOf(seed: number, faults: readonly LiveFault[], nodes: number, count: number): TargetStrike[] {
  const random = new Prng(seed);
  const due: LiveFault[] = [];
  return Array.from({ length: count }, (_, i) => {
    if (due.length === 0) due.push(...faults);
    const fault = due.splice(random.below(due.length), 1)[0]!;
    return {
      ...(isFailover(fault)
        ? { ...strikeOf(random, 'kill-all', nodes), forMs: ALONE_MS }
        : strikeOf(random, fault === 'power-idle' ? 'power-all' : fault, nodes)),
      fault,
      restMs: 200 + random.below(800),
      round: Math.floor(i / faults.length),
    };
  });
}
