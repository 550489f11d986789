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

/**
 * How a node leaves a round. One that is cut off keeps running and keeps its clients, and what it sends to the other nodes arrives when it
 * returns.
 */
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
  /** What happens to the outsiders: the nodes that still run when the round begins, but are not among its members. */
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
  /** The role of the expected leader. The player gives it to whichever member turns out to lead. */
  readonly leader: number;
  /**
   * Whether the round waits for only one member to acknowledge a record, instead of all. It may then end while a returning node is still
   * recovering or catching up.
   */
  readonly isHurried: boolean;
  /**
   * Whether the members' consumers read all of the schedule's records again in this round. A check only at the end could miss a loss that
   * a later catch-up repairs.
   */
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

/** What one kind of schedule must achieve, and the choices from which its rounds are drawn. */
interface Aim {
  /** The least number of rounds. More are added until the schedule brings about all situations in `needs`. */
  readonly rounds: number;
  /** The names of the situations that the schedule must bring about, whatever the seed. */
  readonly needs: readonly string[];
  /**
   * Situations in which a node takes a role again after it has lost a part of its log. Each step builds on the one before, which a search
   * for all at once seldom achieves. So rounds are appended for one step after the other. A step's situations arise in one round.
   */
  readonly sequel?: readonly (readonly string[])[];
  readonly endings: readonly Ending[];
  readonly leaderExits: readonly Exit[];
  readonly records: readonly number[];
  /** Whether a round now and then stores more than `FAR_RECORDS`. */
  readonly hasLags?: boolean;
  /**
   * Whether to forbid rounds that do not wait for their returning nodes (`Round.isHurried`). Such a round could kill a node while strace
   * attaches to it, and leave a gap in the trace.
   */
  readonly isPatient?: boolean;
}

/** A node that has missed this many records needs several batches to catch up, or a snapshot. */
export const FAR_RECORDS = 1000;
/**
 * A lag has this many further records. With a round number, the last batch of a catch-up would be short in most brokers, and the code
 * that stores ordinary records would sync all the batches before it.
 */
const LAG_EXCESS = { min: 150, spread: 250 };
const TAILS = [2, 60];
const IN_FLIGHT = 8;
const FROZEN_SENDS = [0, 3];
/** About how many extra records the player writes in a round, to see that the majority works and to find its leader. */
const PROBES = 6;
const MUTATIONS = 600;
const EXTENSIONS_MAX = 100_000;
/** The score for each situation in `Aim.needs`. It outweighs all other situations together. */
const NEEDED_WEIGHT = 1000;

/** After how many draws a step of `Aim.sequel` gives up on one round, on two, and so on. */
const SEQUEL_DRAWS = [400, 10_000, 100_000, 1_000_000];
const LATER_STEP_ROUNDS_MAX = 2;

/** How a node has lost a part of its log: a new leader has cut its tail, or it was so far behind that a snapshot replaces its log. */
type LogLoss = 'cut' | 'compacted';

function sequelOf(loss: LogLoss): string[][] {
  const node = `a node whose log was ${loss}`;
  return [
    [`a log is ${loss} while another node is away`],
    [`${node} votes again`, `${node} leads again`],
    [`${node} votes again after a restart`, `${node} leads again after a restart`],
  ];
}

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
    sequel: sequelOf('cut'),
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
    sequel: sequelOf('compacted'),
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
      'the leader needs a node whose log becomes shorter',
    ],
    endings: [QUIET, ...KILLS, STOPS[0]!, VANISHING],
    leaderExits: ['stay', 'kill'],
    records: [1],
    hasLags: true,
    isPatient: true,
  },
} satisfies Record<string, Aim>;

export type AimName = keyof typeof AIMS;

/** The state that the generator expects a node to be in between two rounds. */
interface Replica {
  exit: Exit;
  roundsAway: number;
  /**
   * How many waits of several seconds (`waitsOf`) the schedule has had since records were last sent to this node. After a few of them, the
   * node's clients have given up on their unanswered sends.
   */
  waits: number;
  /** How many sends to this node were still unanswered when its last round ended. */
  unanswered: number;
  /** How many committed records the node lacks. */
  missed: number;
  /** How many records only this node has, because it stored them as a leader and could not replicate them. */
  tail: number;
  /**
   * Whether the other nodes have adopted unreplicated records that are older than this node's, and have committed nothing since. This node
   * can then still win an election and overwrite them (figure 8 of the Raft paper).
   */
  isRival: boolean;
  /**
   * How many records were committed when the node last fetched those that it had missed; undefined if it has not done so since its start,
   * or has needed a snapshot.
   */
  caughtUpAt: number | undefined;
  /** Whether the node left right after the returning nodes had caught up (`Round.isHandover`). */
  hasHandedOver: boolean;
  /** Whether the node was the leader of the last round in which it ran. */
  hasLed: boolean;
  /** Whether the node was sent records while it was paused. */
  hasOldRequests: boolean;
  /** Whether all other nodes were dead when this one got its tail. A paused one would read those records when it wakes. */
  isTailPrivate: boolean;
  /** Whether a leader was elected while the node was away. Its own campaigns may then not reach the term of the others. */
  hasMissedElection: boolean;
  /** The node's last loss of a part of its log; undefined if it has had none, or if its role may have gone to another node since. */
  logLoss: { readonly kind: LogLoss; readonly hasRestarted: boolean } | undefined;
}

/** What a node loses when it returns to a round that commits records. */
function logLossOf({ missed, tail, isTailPrivate, exit }: Replica): LogLoss | undefined {
  // A paused node finds the records that it has missed in its sockets.
  if (missed >= FAR_RECORDS) return exit === 'kill' ? 'compacted' : undefined;
  // Only a node that was not restarted still has in memory what it knew as the leader. Its tail must reach into the round's own records.
  return missed > 0 && tail > missed && isTailPrivate && exit === 'pause' ? 'cut' : undefined;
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
  /** Whether the last round replicated nothing: it wrote no records, and no member had unanswered sends, which its clients would repeat. */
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
      isTailPrivate: false,
      hasMissedElection: false,
      logLoss: undefined,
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

  #keepsLeader({ leader }: Round): boolean {
    return this.#hasLeader && leader === this.#last?.leader;
  }

  /** Draws a random round that is possible in this state of the cluster. */
  draw(aim: Aim, random: Prng): Round {
    const replicas = this.#replicas;
    const roles = replicas.map((_, role) => role);
    // All nodes run before the first round, but only role 0 counts as running, so that this round too can have just a majority as members.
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
    // A round may write no records only if its election's winner is known, since probing a follower to find the leader would commit a
    // record. A paused member makes the winner unknown: on waking it reads all that has reached its sockets, so its log may be longer than
    // expected.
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
    // A round that ends with a graceful stop always waits for its returning nodes, since a program need not handle the stop signal while it
    // is still starting.
    const mayHurry = isAnyReturning && 2 * running.length > roles.length && leaderExit !== 'stop' && !aim.isPatient;
    const outsidersExits = aim.leaderExits.filter((exit) => exit !== 'stay' && exit !== 'stop');
    const round: Round = {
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
    return isLag ? { ...round, records: records + LAG_EXCESS.min + random.below(LAG_EXCESS.spread) } : round;
  }

  /**
   * Whether the winner of a round's election is uncertain, because more members have all committed records than the minimum that any
   * majority has: one, or two if the cluster's size is even. The roles may then go to other nodes than expected.
   */
  #isOpen(round: Round): boolean {
    if (this.#keepsLeader(round)) return false;
    const { members } = round;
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

  /** The situations that arise as this round begins. Each has a weight, which is higher the more rules of Raft it tests. */
  situationsOf(round: Round): Situation[] {
    if (this.#last === undefined) return [];
    const { members, outsidersExit, isHandover, isHurried } = round;
    const outsider = this.#replicas.find(({ exit }, role) => exit === 'stay' && !members.includes(role));
    const returning = members.map((role) => this.#replicas[role]!).filter(({ exit }) => exit !== 'stay');
    // A round that does not wait for its returning nodes may end before they have done anything, so it counts for no other situation.
    if (isHurried) return returning.map(({ exit }) => [`a round does not wait for a return from a ${exit}`, 3]);
    if (outsider === undefined)
      return [...this.#successionsOf(round, this.#last), ...this.#returnsOf(round, returning)];
    const leaves = `a ${outsider.hasLed ? 'leader' : 'follower'} leaves alone by a ${outsidersExit}`;
    return [[isHandover ? `${leaves}, after a handover` : leaves, 3], ...this.#returnsOf(round, returning)];
  }

  /**
   * The situations that returning nodes cause: waking up with old requests, or being updated by a leader that once had to catch up itself.
   */
  #returnsOf(round: Round, returning: readonly Replica[]): Situation[] {
    // A broker stores the records that it fetches to catch up by other code than those that it replicates live. As a leader it must pass
    // on both.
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

  /** The situations of `Aim.sequel` that arise in this round. They have no weight, since the search for a high score ignores them. */
  sequelsOf(round: Round): string[] {
    const { members, leader, records, headStart, isHandover, isHurried, rereads } = round;
    // With all nodes present, a healthy one would hide what the node in question does.
    if (records === 0 || isHurried || isHandover || members.length === this.#replicas.length) return [];
    const present = members.map((role) => this.#replicas[role]!);
    const found = (this.#keepsLeader(round) ? present : [])
      .flatMap((replica) => logLossOf(replica) ?? [])
      .map((loss) => `a log is ${loss} while another node is away`);
    const { logLoss, exit } = this.#replicas[leader]!;
    if (logLoss === undefined || this.#hasLeader || this.#isOpen(round) || !rereads) return found;
    const node = `a node whose log was ${logLoss.kind}`;
    const again = logLoss.hasRestarted || exit === 'kill' ? 'again after a restart' : 'again';
    const first = present[0]!;
    // It must refuse its vote to a node that lacks records, and must then pass those records on.
    if (headStart === 'alone' && first.missed > 0 && first.exit === 'kill' && !first.hasMissedElection)
      found.push(`${node} votes ${again}`);
    if (present.some(({ missed }) => missed > 0)) found.push(`${node} leads ${again}`);
    return found;
  }

  /** The situations that arise from how the last round ended, combined with which nodes run in this one. */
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
      // The leader's unanswered sends reach the returning node too, and so count among the records that replace its tail.
      if (standing === 'longer but older' && replica.tail > replica.missed + last.unanswered)
        found.push(['the leader needs a node whose log becomes shorter', 4]);
      if (ending.moment !== 'acknowledged') found.push([`${ending.moment} waits for a node that is ${standing}`, 4]);
    }
    // Resuming a paused node before the others is a different situation from restarting one first: a leader that wakes up does not
    // campaign, but acts as if it still led.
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
    const hasElection = !this.#keepsLeader(round);
    const areOthersDead = this.#replicas.every(
      ({ exit }, role) => members.includes(role) || (exit === 'stay' ? round.outsidersExit : exit) === 'kill',
    );
    const committed = records > 0 ? records + PROBES : 0;
    for (const [role, replica] of this.#replicas.entries()) {
      if (members.includes(role)) {
        const exit = role === leader ? leaderExit : followersExit;
        // Paused followers receive the leader's last records when they wake, so these do not remain an unreplicated tail.
        const tail = role === leader && ending.moment === 'tail' && followersExit !== 'pause' ? unanswered : 0;
        const fetchedAt = standingOf(replica) === 'behind' ? this.#committed : undefined;
        const caughtUpAt = replica.missed > 0 ? fetchedAt : replica.caughtUpAt;
        const kind = records > 0 ? logLossOf(replica) : undefined;
        const earlier = isOpen ? undefined : replica.logLoss;
        const hasRestarted = replica.exit === 'kill' || replica.exit === 'stop' || earlier?.hasRestarted === true;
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
          isTailPrivate: followersExit === 'kill' && areOthersDead,
          hasMissedElection: false,
          logLoss: kind ? { kind, hasRestarted: false } : earlier && { ...earlier, hasRestarted },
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
      replica.hasMissedElection ||= hasElection;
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
  /** The names of the situations that the schedule is expected to bring about. */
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
    if (round.records >= FAR_RECORDS) score -= 20 + seeds.length - rounds.length;
  }
  score += NEEDED_WEIGHT * aim.needs.filter((name) => times.has(name)).length;
  return { rounds, situations: [...times.keys()], score };
}

/** Whether the rounds drawn from `seeds`, beginning in the state `before`, bring about one of the wanted situations. */
function bringsAbout(wanted: readonly string[], aim: Aim, before: Forecast, seeds: readonly number[]): boolean {
  const forecast = before.copy();
  return seeds.some((seed) => {
    const round = forecast.draw(aim, new Prng(seed));
    const situations = forecast.situationsOf(round);
    forecast.apply(round);
    return situations.some(([name]) => wanted.includes(name));
  });
}

/**
 * Searches for the rounds of these steps. Each step takes `roundsMax` rounds at most, and its last round must end in a way that the next
 * step can build on. So a step is drawn anew if no rounds are found for the next.
 */
function roundsFor(
  [step, ...later]: readonly (readonly string[])[],
  aim: Aim,
  before: Forecast,
  random: Prng,
  roundsMax = SEQUEL_DRAWS.length,
): Round[] | undefined {
  if (step === undefined) return [];
  for (let draws = 0; draws < SEQUEL_DRAWS[roundsMax - 1]!; draws++) {
    const forecast = before.copy();
    const rounds: Round[] = [];
    let situations: string[] = [];
    // The number of rounds grows with the draws, so that short sequels come first.
    while (rounds.length === 0 || SEQUEL_DRAWS[rounds.length - 1]! <= draws) {
      const round = forecast.draw(aim, random);
      situations = forecast.sequelsOf(round);
      forecast.apply(round);
      rounds.push(round);
    }
    const rest =
      step.every((name) => situations.includes(name)) && roundsFor(later, aim, forecast, random, LATER_STEP_ROUNDS_MAX);
    if (rest) return [...rounds, ...rest];
  }
  return undefined;
}

/**
 * Searches for a schedule with a high score. It improves a random schedule by redrawing a few neighboring rounds at a time, appends rounds
 * for the needed situations that are still missing, and improves the result again.
 */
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
  const forecast = new Forecast(nodes);
  for (const round of best.rounds) forecast.apply(round);
  const { sequel = [] } = aim;
  const more = roundsFor(sequel, aim, forecast, random);
  if (more === undefined) return best;
  return { rounds: [...best.rounds, ...more], situations: [...best.situations, ...sequel.flat()] };
}
