/**
 * Generates the schedule of a failover from a seed. A schedule is a list of rounds. In each, some nodes return until a majority runs, that
 * majority stores records, and then its leader and its followers may leave.
 *
 * Random rounds seldom matter, since a healthy node repairs a loss before anyone sees it. So the generator follows what each node's log
 * holds in a cluster that keeps the rules of Raft, names the situations that a schedule brings about, and searches for one that has many
 * different ones. The broker decides who leads, so a schedule has roles, which the player (player.ts) gives to nodes as it goes.
 *
 * A step that every schedule takes hides the bugs that need its absence. So the seed decides each step, except for those without which a
 * schedule cannot go on. docs/guides/replication-faults.md lists both kinds.
 */
import { Prng } from '../../harness/prng.js';

/** A node that is cut off keeps running and keeps its clients. What it sends to the other nodes arrives when it returns. */
export type Exit = 'stay' | 'kill' | 'pause' | 'stop' | 'cut off';

export interface Ending {
  /**
   * When the followers leave: in the instant of an acknowledgement, with sends in flight, or before the leader gets its last sends, which
   * then remain its unreplicated tail. If they stay, the leader is cut off before that tail.
   */
  readonly moment: 'acknowledged' | 'in-flight' | 'tail';
  /** Followers that vanish are paused, and killed after the tail. As in a partition, their connections stay open but deliver nothing. */
  readonly followers: Exit | 'vanish';
  /** Whether the leader is left alone for long enough to give up on its followers. */
  readonly isLong?: boolean;
}

export interface Round {
  /** The roles that run in this round. The first gets the head start. */
  readonly members: readonly number[];
  /** How the nodes leave that still run but are not members. */
  readonly outsidersExit: 'kill' | 'pause' | 'cut off';
  /**
   * Whether the outsiders leave only after the returning members have caught up. No client connects or writes in between, so all logs
   * then end at the same record.
   */
  readonly isHandover: boolean;
  /**
   * How the first member is helped to win an election. One that runs alone for a while campaigns in ever higher terms. One that is paused
   * until its timer is overdue campaigns first, in the very next term.
   */
  readonly headStart: 'none' | 'alone' | 'overdue';
  /** The role that goes to whichever member turns out to lead. */
  readonly leader: number;
  /** Whether the round goes on after one acknowledgement, although a returning node may still be recovering or catching up. */
  readonly isHurried: boolean;
  /** Whether the consumers of the members read the schedule's records again. A later catch-up may repair what they would miss now. */
  readonly rereads: boolean;
  /** Whether the round's records, and its sends in flight, go through a follower. */
  readonly isForwarded: boolean;
  /** How many records the majority stores. With none, the leader commits nothing in its own term. */
  readonly records: number;
  readonly ending: Ending;
  /** How many sends the round does not wait for. */
  readonly unanswered: number;
  readonly leaderExit: Exit;
  /** How many records are sent, as the round ends, to each node that is paused. It finds them in its sockets when it wakes. */
  readonly frozenSends: number;
}

/** What a schedule is made of. */
interface Aim {
  /** The fewest rounds. More are added until the schedule has all that it needs. */
  readonly rounds: number;
  /** The situations that every seed brings about. */
  readonly needs: readonly string[];
  readonly endings: readonly Ending[];
  readonly leaderExits: readonly Exit[];
  readonly records: readonly number[];
  /** Whether a round now and then stores `FAR_RECORDS`. */
  readonly hasLags?: boolean;
  /** Whether every round waits for all its members. A kill while strace attaches would leave a gap in the trace. */
  readonly isPatient?: boolean;
}

/** A node that has missed this many records needs several batches to catch up, or a snapshot. */
export const FAR_RECORDS = 1000;
const TAILS = [2, 60];
const IN_FLIGHT = 8;
const FROZEN_SENDS = [0, 3];
/** The records with which the player waits for a majority and finds its leader. */
const PROBES = 6;
const MUTATIONS = 600;
const EXTENSIONS_MAX = 100_000;
/** What a needed situation is worth, which is more than all others together. */
const NEEDED_WEIGHT = 1000;

const QUIET: Ending = { moment: 'acknowledged', followers: 'stay' };
const VANISHING: Ending = { moment: 'tail', followers: 'vanish' };
const CUT_OFF: Ending = { moment: 'tail', followers: 'stay' };
const KILLS: readonly Ending[] = [
  { moment: 'acknowledged', followers: 'kill' },
  { moment: 'in-flight', followers: 'kill' },
];
const STOPS: readonly Ending[] = [
  { moment: 'acknowledged', followers: 'stop' },
  { moment: 'in-flight', followers: 'stop' },
];

export const AIMS = {
  'deposed-leader': {
    rounds: 7,
    needs: [
      'a tail arrives late, and the next leader is away',
      'a tail arrives late, and the next leader is present',
      'a node that has caught up updates one that a kill took right after that',
    ],
    endings: [QUIET, CUT_OFF],
    leaderExits: ['stay', 'kill', 'cut off'],
    records: [1, 20],
  },
  'lone-leader': {
    rounds: 13,
    needs: [
      'tail, followers vanish for long, leader is replaced',
      'tail, followers kill for long, leader is replaced',
      'longer but older campaigns first',
      'diverged wakes while its clients wait',
      'ahead restarts while its clients wait',
      '3 leaders in a row leave tails',
      '2 tails meet',
      'a rival replaces the leader',
    ],
    endings: [
      QUIET,
      VANISHING,
      { moment: 'tail', followers: 'vanish', isLong: true },
      { moment: 'tail', followers: 'kill', isLong: true },
      { moment: 'tail', followers: 'pause' },
    ],
    leaderExits: ['stay', 'kill', 'pause'],
    records: [0, 1, 20],
  },
  'stale-node': {
    rounds: 7,
    needs: [
      'behind campaigns first',
      'acknowledged, followers kill, leader is replaced',
      'several nodes campaign at once',
      'the leader needs a node that is far behind',
      'a node that has caught up updates one that a kill took before that',
      'a node that has caught up updates one that a kill took right after that',
      'a replaced leader wakes with old requests',
      'a follower wakes with old requests',
      'a round does not wait for a return from a kill',
    ],
    endings: [QUIET, ...KILLS, { moment: 'acknowledged', followers: 'pause', isLong: true }],
    leaderExits: ['stay', 'kill', 'pause'],
    records: [1, 20],
    hasLags: true,
  },
  'stop-all': {
    rounds: 4,
    needs: ['acknowledged, followers stop, leader is replaced', 'in-flight, followers stop, leader is replaced'],
    endings: STOPS,
    leaderExits: ['stop'],
    records: [1, 20],
  },
  /** The schedule that runs under strace. */
  majorities: {
    rounds: 9,
    needs: [
      'a current node misses an election',
      'current returns from a stop',
      'in-flight, followers kill, leader is replaced',
      'in-flight waits for a node that is current',
      'tail waits for a node that is diverged',
      'tail waits for a node that is far behind',
    ],
    endings: [QUIET, ...KILLS, STOPS[0]!, VANISHING],
    leaderExits: ['stay', 'kill'],
    records: [1],
    hasLags: true,
    isPatient: true,
  },
} satisfies Record<string, Aim>;

export type AimName = keyof typeof AIMS;

/** What the generator expects of a node. */
interface Replica {
  exit: Exit;
  roundsAway: number;
  /** The waits since its last sends. Its clients give up after a few. */
  waits: number;
  /** The sends that its last round did not wait for. */
  unanswered: number;
  /** The committed records that it lacks. */
  missed: number;
  /** The records that only it has. */
  tail: number;
  /** Whether the others have adopted an older tail than its own, and have committed nothing since. It can still win (Raft, figure 8). */
  isRival: boolean;
  /** How many records had been committed when its process last fetched those that it had missed. A snapshot does not count. */
  caughtUpAt: number | undefined;
  /** Whether it left in a handover. */
  hasHandedOver: boolean;
  /** Whether it led its last round. */
  hasLed: boolean;
  /** Whether it was sent records while it was paused. */
  hasOldRequests: boolean;
}

function standingOf({ missed, tail, isRival }: Replica): string {
  if (missed === 0) return isRival ? 'rival' : tail > 0 ? 'ahead' : 'current';
  if (tail === 0) return missed >= FAR_RECORDS ? 'far behind' : 'behind';
  return tail > missed ? 'longer but older' : 'diverged';
}

const waitsOf = ({ headStart, isHandover, ending, records }: Round): number =>
  [headStart !== 'none', isHandover, ending.isLong, records === 0].filter(Boolean).length;

/** How the leader must leave, if the rest of its round decides that. */
function forcedExitOf(ending: Ending, records: number): Exit | undefined {
  // A node that stops gracefully may wait for the others, so all stop at once.
  if (ending.followers === 'stop') return 'stop';
  if (ending === CUT_OFF) return 'cut off';
  return records === 0 ? 'kill' : undefined;
}

type Situation = readonly [name: string, weight: number];

/** The expected state of a cluster between two rounds. */
class Forecast {
  #replicas: Replica[];
  #last: Round | undefined;
  #committed = 0;
  #tailsInARow = 0;
  /** Whether the last round replicated nothing. The clients of a node that has left sends unanswered would repeat them. */
  #wasIdle = false;

  constructor(nodes: number) {
    this.#replicas = Array.from({ length: nodes }, () => ({
      exit: 'stay',
      roundsAway: 0,
      waits: 0,
      unanswered: 0,
      missed: 0,
      tail: 0,
      isRival: false,
      caughtUpAt: undefined,
      hasHandedOver: false,
      hasLed: false,
      hasOldRequests: false,
    }));
  }

  copy(): Forecast {
    const copy = new Forecast(0);
    copy.#replicas = this.#replicas.map((replica) => ({ ...replica }));
    copy.#last = this.#last;
    copy.#committed = this.#committed;
    copy.#tailsInARow = this.#tailsInARow;
    copy.#wasIdle = this.#wasIdle;
    return copy;
  }

  get #hasLeader(): boolean {
    return (this.#last?.leaderExit ?? 'stay') === 'stay';
  }

  /** Draws a round that can follow. */
  draw(aim: Aim, random: Prng): Round {
    const replicas = this.#replicas;
    const roles = replicas.map((_, role) => role);
    // The first round may leave out nodes that run.
    const running = roles.filter((role) => replicas[role]!.exit === 'stay' && (this.#last !== undefined || role === 0));
    const outsider = this.#last && running.length > 0 && random.chance(0.35) ? random.pick(running) : undefined;
    const members = running.filter((role) => role !== outsider);
    const isAnyRunning = running.length > 0;
    const size = outsider === undefined && random.chance(0.3) ? roles.length : (roles.length >> 1) + 1;
    // More often than not, the last leader is the last to return, and a node with a tail is the first.
    const [shunsLeader, favorsTails] = [random.chance(0.6), random.chance(0.6)];
    const turnOf = (role: number): number =>
      shunsLeader && role === this.#last?.leader ? 2 : favorsTails && replicas[role]!.tail > 0 ? -1 : random.next();
    const away = roles.filter((role) => !running.includes(role)).map((role) => ({ role, turn: turnOf(role) }));
    for (const { role } of away.sort((a, b) => a.turn - b.turn)) if (members.length < size) members.push(role);
    const isLag = aim.hasLags && random.chance(0.1);
    // A round without records must know who wins, since a record that finds the leader by way of a follower would be committed.
    // A paused node may be fitter than expected: when it wakes, it reads all that has reached its sockets meanwhile.
    const isAnyPaused = members.some((role) => replicas[role]!.exit === 'pause');
    const isWinnerKnown = !isAnyRunning && !isAnyPaused && this.#fittestOf(members) === members[0];
    const records = isLag ? FAR_RECORDS : random.pick(aim.records) || Number(!isWinnerKnown);
    const helps = records === 0 || (random.chance(0.6) && !isAnyRunning);
    const headStart = !helps ? 'none' : replicas[members[0]!]!.roundsAway > 0 ? 'alone' : 'overdue';
    const keepsLeader = this.#hasLeader && members.includes(this.#last?.leader ?? 0);
    const leader = keepsLeader ? (this.#last?.leader ?? 0) : this.#fittestOf(members);
    const ending = records === 0 ? VANISHING : random.pick(aim.endings);
    const unanswered = { acknowledged: 0, 'in-flight': IN_FLIGHT, tail: random.pick(TAILS) }[ending.moment];
    const leaderExit = forcedExitOf(ending, records) ?? random.pick(aim.leaderExits);
    const isAnyReturning = members.some((role) => replicas[role]!.exit !== 'stay');
    const isHandover = outsider !== undefined && isAnyReturning && this.#hasLeader && random.chance(0.6);
    // A program need not handle a signal to stop while it starts.
    const mayHurry = isAnyReturning && 2 * running.length > roles.length && leaderExit !== 'stop' && !aim.isPatient;
    const outsidersExits = aim.leaderExits.filter((exit) => exit !== 'stay' && exit !== 'stop');
    return {
      members,
      outsidersExit: outsidersExits.length > 0 ? random.pick(outsidersExits) : 'kill',
      isHandover,
      headStart,
      leader,
      isHurried: mayHurry && !isHandover && random.chance(0.3),
      rereads: records > 0 && random.chance(0.6),
      isForwarded: records > 0 && random.chance(0.2),
      records,
      ending,
      unanswered,
      leaderExit,
      frozenSends: random.pick(FROZEN_SENDS),
    };
  }

  /** Whether more members can win a round's election than any majority must have. The roles may then go to other nodes than expected. */
  #isOpen({ members, leader }: Round): boolean {
    if (this.#hasLeader && leader === this.#last?.leader) return false;
    const { length } = this.#replicas;
    return members.filter((role) => this.#replicas[role]!.missed === 0).length > 2 - (length % 2);
  }

  #fittestOf(members: readonly number[]): number {
    const fitness = (role: number): number => {
      const { missed, tail, isRival } = this.#replicas[role]!;
      return missed > 0 ? 0 : 1 + Number(tail > 0) + Number(isRival);
    };
    return members.toSorted((a, b) => fitness(b) - fitness(a))[0]!;
  }

  /** What a round's beginning puts to the test. The heavier a situation, the more rules of Raft depend on it. */
  situationsOf(round: Round): Situation[] {
    if (this.#last === undefined) return [];
    const { members, outsidersExit, isHandover, isHurried } = round;
    const outsider = this.#replicas.find(({ exit }, role) => exit === 'stay' && !members.includes(role));
    const returning = members.map((role) => this.#replicas[role]!).filter(({ exit }) => exit !== 'stay');
    // A hurried round may end before a returning node has done anything.
    if (isHurried) return returning.map(({ exit }) => [`a round does not wait for a return from a ${exit}`, 3]);
    if (outsider === undefined)
      return [...this.#successionsOf(round, this.#last), ...this.#returnsOf(round, returning)];
    const leaves = `a ${outsider.hasLed ? 'leader' : 'follower'} leaves alone by a ${outsidersExit}`;
    return [[isHandover ? `${leaves}, after a handover` : leaves, 3], ...this.#returnsOf(round, returning)];
  }

  /** What the returning nodes bring along, and who updates them. */
  #returnsOf(round: Round, returning: readonly Replica[]): Situation[] {
    // What a node has fetched takes another path into its log than what it has followed, and must be passed on all the same.
    const { caughtUpAt } = this.#replicas[round.leader]!;
    const passesOn = caughtUpAt !== undefined && round.rereads && !this.#isOpen(round);
    return returning.flatMap(({ exit, missed, tail, hasHandedOver, hasLed, hasOldRequests }): Situation[] => {
      const found: Situation[] = [];
      if (hasOldRequests) {
        const who = !hasLed ? 'a follower' : missed > 0 ? 'a replaced leader' : 'a leader';
        found.push([`${who} wakes with old requests`, 4]);
      }
      if (passesOn && missed > 0 && missed < FAR_RECORDS && tail === 0) {
        const leftAt = this.#committed - missed;
        const when =
          leftAt > caughtUpAt ? 'long after' : leftAt === caughtUpAt && hasHandedOver ? 'right after' : 'before';
        found.push([`a node that has caught up updates one that a ${exit} took ${when} that`, 5]);
      }
      return found;
    });
  }

  /** How a round follows upon the ending of the last one. */
  #successionsOf({ members, headStart }: Round, last: Round): Situation[] {
    const { ending, leader } = last;
    const present = members.map((role) => this.#replicas[role]!);
    const absent = this.#replicas.filter((replica) => !present.includes(replica));
    const returning = present.filter(({ exit }) => exit !== 'stay');
    const manner = `${last.isHurried ? 'hurried, ' : ''}${last.isForwarded ? 'forwarded, ' : ''}`;
    const ended = `${manner}${ending.moment}, followers ${ending.followers}${ending.isLong ? ' for long' : ''}`;
    const fate = this.#hasLeader ? 'stays' : members.includes(leader) ? 'returns' : 'is replaced';
    const first = standingOf(present[0]!);
    const found: Situation[] = [
      [`${ended}, leader ${fate}`, fate === 'is replaced' ? 8 : 2],
      [`${this.#tailsInARow} leaders in a row leave tails`, 2 * this.#tailsInARow],
      [`${present.filter(({ tail }) => tail > 0).length} tails meet`, 4],
      [`${ended}, ${fate}, ${headStart}, ${present.map((one) => `${standingOf(one)} ${one.exit}`)}`, 1],
    ];
    for (const replica of returning) {
      const standing = standingOf(replica);
      found.push([`${standing} returns from a ${replica.exit}`, 3]);
      if (replica.exit === 'pause' && replica.roundsAway <= 1 && replica.waits === 0 && headStart === 'none')
        found.push([`${standing} wakes while its clients wait`, 3]);
      if (replica.exit === 'kill' && replica.waits === 0 && headStart === 'none' && absent.length > 0)
        found.push([`${standing} restarts while its clients wait`, 3]);
      if (replica.exit === 'cut off' && replica.tail > 0 && replica.roundsAway === 1)
        found.push([`a tail arrives late, and the next leader is ${fate === 'is replaced' ? 'away' : 'present'}`, 8]);
      if (!this.#hasLeader || absent.length === 0) continue;
      found.push([`the leader needs a node that is ${standing}`, 4]);
      if (ending.moment !== 'acknowledged') found.push([`${ending.moment} waits for a node that is ${standing}`, 4]);
    }
    // A leader that wakes from a pause does not campaign, but still gives orders.
    if (headStart !== 'none' && absent.length > 0)
      found.push(present[0]!.exit === 'pause' ? [`${first} wakes first`, 4] : [`${first} campaigns first`, 7]);
    if (first === 'rival' && fate === 'is replaced') found.push(['a rival replaces the leader', 4]);
    if (
      headStart === 'overdue' &&
      present.every(({ tail }) => tail === 0) &&
      absent.some((one) => one.roundsAway === 0 && standingOf(one) === 'current')
    )
      found.push(['a current node misses an election', 8]);
    const overdue = returning.filter(({ exit }) => exit === 'pause' && ending.isLong && ending.followers === 'pause');
    if (overdue.length > 1 && headStart === 'none' && last.leaderExit === 'kill')
      found.push(['several nodes campaign at once', 8]);
    return found;
  }

  apply(round: Round): void {
    const { members, leader, records, ending, unanswered, leaderExit, frozenSends } = round;
    const adoptsTail = members.some((role) => standingOf(this.#replicas[role]!) === 'ahead');
    const isIdle = records === 0 && members.every((role) => this.#replicas[role]!.unanswered === 0);
    const followersExit = ending.followers === 'vanish' ? 'kill' : ending.followers;
    const isOpen = this.#isOpen(round);
    const committed = records > 0 ? records + PROBES : 0;
    for (const [role, replica] of this.#replicas.entries()) {
      if (members.includes(role)) {
        const exit = role === leader ? leaderExit : followersExit;
        // A paused follower gets the tail when it wakes.
        const tail = role === leader && ending.moment === 'tail' && followersExit !== 'pause' ? unanswered : 0;
        const fetchedAt = standingOf(replica) === 'behind' ? this.#committed : undefined;
        const caughtUpAt = replica.missed > 0 ? fetchedAt : replica.caughtUpAt;
        this.#replicas[role] = {
          exit,
          roundsAway: 0,
          waits: ending.isLong ? 1 : 0,
          unanswered: role === leader ? unanswered : 0,
          missed: 0,
          tail,
          isRival: false,
          caughtUpAt: isOpen || exit === 'kill' || exit === 'stop' ? undefined : caughtUpAt,
          hasHandedOver: false,
          hasLed: role === leader,
          hasOldRequests: exit === 'pause' && frozenSends > 0,
        };
        continue;
      }
      if (replica.exit === 'stay') {
        replica.exit = round.outsidersExit;
        replica.hasHandedOver = round.isHandover;
        if (round.isHandover) replica.tail = 0;
      }
      if (replica.exit === 'kill') replica.caughtUpAt = undefined;
      replica.hasOldRequests ||= replica.exit === 'pause' && frozenSends > 0;
      replica.isRival = records === 0 && adoptsTail && replica.roundsAway === 0 && this.#wasIdle;
      replica.isRival &&= replica.tail > 0;
      replica.missed += committed;
      replica.roundsAway++;
      replica.waits += waitsOf(round);
    }
    this.#tailsInARow =
      this.#replicas[leader]!.tail > 0 && leaderExit !== 'stay' ? Math.min(3, this.#tailsInARow + 1) : 0;
    this.#committed += committed;
    this.#wasIdle = isIdle;
    this.#last = round;
  }
}

export interface Schedule {
  readonly rounds: readonly Round[];
  /** The situations that it is expected to bring about. */
  readonly situations: readonly string[];
}

/** @param seeds one for each round */
function scheduleFrom(aim: Aim, nodes: number, seeds: readonly number[]): Schedule & { readonly score: number } {
  const forecast = new Forecast(nodes);
  const times = new Map<string, number>();
  const rounds: Round[] = [];
  let score = 0;
  for (const seed of seeds) {
    const round = forecast.draw(aim, new Prng(seed));
    for (const [name, weight] of forecast.situationsOf(round)) {
      times.set(name, (times.get(name) ?? 0) + 1);
      // Timing decides whether a situation exposes a bug, so a repetition is still worth a little.
      score += weight / times.get(name)! ** 2;
    }
    forecast.apply(round);
    rounds.push(round);
    // Waits and further rounds take time, and a long log slows every later round.
    score -= 1.5 * waitsOf(round) + (rounds.length > aim.rounds ? 20 : 0);
    if (round.records === FAR_RECORDS) score -= 20 + seeds.length - rounds.length;
  }
  score += NEEDED_WEIGHT * aim.needs.filter((name) => times.has(name)).length;
  return { rounds, situations: [...times.keys()], score };
}

/** Whether rounds that follow upon a forecast bring about one of these situations. */
function bringsAbout(wanted: readonly string[], aim: Aim, before: Forecast, seeds: readonly number[]): boolean {
  const forecast = before.copy();
  return seeds.some((seed) => {
    const round = forecast.draw(aim, new Prng(seed));
    const situations = forecast.situationsOf(round);
    forecast.apply(round);
    return situations.some(([name]) => wanted.includes(name));
  });
}

/** Climbs from a random schedule to a good one by drawing a few neighboring rounds anew, appends what it still needs, and climbs on. */
export function generateSchedule(name: AimName, nodes: number, seed: number): Schedule {
  const aim: Aim = AIMS[name];
  const random = new Prng(seed);
  const draw = (length: number): number[] => Array.from({ length }, () => random.below(2 ** 32));
  let seeds = draw(aim.rounds);
  let best = scheduleFrom(aim, nodes, seeds);
  const adopt = (others: number[], gainMin: number): void => {
    const candidate = scheduleFrom(aim, nodes, others);
    if (candidate.score < best.score + gainMin) return;
    seeds = others;
    best = candidate;
  };
  const climb = (): void => {
    for (let i = 0; i < MUTATIONS; i++) {
      const from = random.below(seeds.length);
      const count = Math.min(1 + random.below(3), seeds.length - from);
      const isShorter = seeds.length > aim.rounds && random.chance(0.5);
      adopt(seeds.toSpliced(from, count, ...draw(count - Number(isShorter))), 0);
    }
  };
  climb();
  for (let tries = 0; tries < EXTENSIONS_MAX; ) {
    const missing = aim.needs.filter((need) => !best.situations.includes(need));
    if (missing.length === 0) break;
    // The last round is drawn anew as well, since nothing has depended on its ending so far.
    const forecast = new Forecast(nodes);
    for (const round of best.rounds.slice(0, -1)) forecast.apply(round);
    for (const unextended = best; best === unextended && tries < EXTENSIONS_MAX; tries++) {
      const more = draw(2 + random.below(4));
      if (bringsAbout(missing, aim, forecast, more)) adopt([...seeds.slice(0, -1), ...more], NEEDED_WEIGHT / 2);
    }
  }
  climb();
  return best;
}
