/**
 * Takes a consistent cut for a backup: the high watermarks that all partitions had at one instant. The logs up to there are what a
 * power cut at that instant could have left, so whatever recovers from a crash recovers from a restore.
 *
 *   survey    each node says which partitions it leads; nothing is held unless all that are needed have a leader that responds
 *   hold      the leaders stop committing; the instant is when the last one has answered
 *   release   they commit again, and report each partition whose high watermark has not moved, once a majority has confirmed that
 *             they still lead it
 *
 * The cut is correct because of that last check alone; the hold only lets it pass under load. So a hold may expire or end with its
 * leadership, and no clock is trusted. A node coordinates, so that a slow or dying backup client does not prolong the hold.
 */
import type { Environment, Timer } from '../../system/environment.js';
import { isReservedTopicName } from '../../controller/internal-topics.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { Controller } from '../control/controller.js';
import type { Channel } from '../machine/channels.js';
import type { Replica } from '../replica/replica.js';
import { logsOf } from './backup-requests.js';

export const CUT_CHANNEL = '__backup_cut';

/** The longest that a backup may pause commits for its consistent cut, and how long each step waits for a node. */
const HOLD_MS = 1000;
/**
 * After pausing commits for a backup, a node refuses another pause for this many times as long, so that backups cannot
 * starve clients.
 */
const REST_FACTOR = 3;
/** A backup blocks the trimming of a state machine's log until it has copied the log, or has not read it for this long. */
const TRIM_HOLD_MS = 10_000;

/** A partition without a leader is empty, and lies at the furthest end that its remaining replicas know. */
export type CutBounds = [start: number, end: number, hiddenBelowStart: number, isMachine: boolean, isLeaderless?: true];
export type Cut = [topic: string, topicId: string, partitions: CutBounds[]][];

/** `needed` names the topics that must have leaders, besides the internal ones. Default: all. */
type Request =
  | ['cut', needed?: string[] | null]
  | ['identity']
  | ['survey']
  | ['ends', keys: string[]]
  | ['hold' | 'release', id: string];
type Released = [key: string, CutBounds][];

export interface CutHost {
  readonly clusterId: string;
  readonly environment: Environment;
  readonly controller: Controller;
  nodes(): readonly { readonly id: NodeId }[];
  replicas(): readonly Replica[];
}

interface Hold {
  readonly id: string;
  readonly since: number;
  readonly expiry: Timer;
  readonly held: readonly { readonly replica: Replica; readonly term: number; readonly end: number }[];
}

export class BackupCuts {
  readonly #channel: Channel;
  readonly #host: CutHost;
  #hold: Hold | undefined;
  #restsUntil = 0;

  constructor(channel: Channel, host: CutHost) {
    this.#channel = channel;
    this.#host = host;
    channel.serve((request, from) => this.#answer(request as Request, from), { admins: true });
  }

  #answer(request: Request, from: NodeId): unknown {
    if (request?.[0] === 'cut') return this.#cut(request[1]);
    if (request?.[0] === 'identity') return this.#identity();
    if (from === 0) throw new VarveError('INVALID_ARGUMENT', 'a client can only ask for a whole cut');
    if (request[0] === 'survey') return this.#led().map(keyOf);
    if (request[0] === 'ends') return this.#ends(new Set(request[1]));
    return request[0] === 'hold' ? this.#beginHold(request[1]) : this.#release(request[1]);
  }

  async #identity(): Promise<string> {
    const { controller } = this.#host;
    await controller.query(() => {});
    controller.requireBegun();
    return controller.state.identity;
  }

  /** Makes one attempt at a consistent cut of all logs. @throws VarveError NOT_LEADER, TIMEOUT, OVERLOADED, CONNECTION_LOST: retriable */
  async #cut(needed: unknown): Promise<Cut> {
    const { clusterId, controller, environment } = this.#host;
    const nodes = this.#host.nodes().map(({ id }) => id);
    const surveys = await Promise.all(nodes.map((node) => this.#ask<string[]>(node, ['survey']).catch(() => [])));
    const leaderless = await this.#leaderless(nodes, new Set(surveys.flat()), needed);

    const leaders = nodes.filter((_, i) => surveys[i]!.length > 0);
    const id = environment.randomBytes(8).toString('hex');
    let logs: ReturnType<typeof logsOf>;
    let releases: Promise<Released>[];
    try {
      await Promise.all(leaders.map((node) => this.#ask(node, ['hold', id])));
      // Commits to the controller's log are paused too, so this lists the topics as of the cut.
      const query = controller.queryTopics((topics) => logsOf(clusterId, topics));
      logs = await this.#inTime(query, 'the controller');
    } finally {
      releases = leaders.map((node) => this.#ask<Released>(node, ['release', id]).catch(() => []));
    }
    const released = new Map([...leaderless, ...(await Promise.all(releases)).flat()]);
    return collect(logs, released, 'changed its leader, or its leader was too slow');
  }

  /** The bounds of the partitions that are not `led`. @throws VarveError NOT_LEADER if one of them is needed */
  async #leaderless(nodes: NodeId[], led: ReadonlySet<string>, needed: unknown): Promise<Map<string, CutBounds>> {
    const { clusterId, controller } = this.#host;
    const { topics } = controller.state;
    const names = Array.isArray(needed) ? new Set(needed) : undefined;
    const found = new Map<string, CutBounds>();
    for (const [topic, topicId, count] of logsOf(clusterId, topics)) {
      for (let partition = 0; partition < count; partition++) {
        if (led.has(`${topicId}-${partition}`)) continue;
        if (names === undefined || names.has(topic) || isInternalTopic(topic) || isReservedTopicName(topic))
          throw new VarveError('NOT_LEADER', `${topic}-${partition} has no leader that responds`);
        const { holdsMachine, settings } = topics.get(topic)!;
        found.set(`${topicId}-${partition}`, [0, 0, 0, holdsMachine === true || 'machine' in settings, true]);
      }
    }
    if (found.size === 0) return found;
    const answers = nodes.map((node) => this.#ask<Released>(node, ['ends', [...found.keys()]]).catch(() => []));
    for (const [key, [, end, hiddenBelow, isMachine]] of (await Promise.all(answers)).flat()) {
      const known = found.get(key)!;
      if (end >= known[1]) found.set(key, [end, end, hiddenBelow, isMachine || known[3], true]);
    }
    return found;
  }

  #ends(keys: ReadonlySet<string>): Released {
    const replicas = this.#host.replicas().filter((replica) => keys.has(keyOf(replica)));
    return replicas.map((replica) => {
      const { log, wholeStart, isMachine } = replica;
      return [keyOf(replica), [wholeStart.start, log.end, wholeStart.hiddenBelow, isMachine]];
    });
  }

  #ask<T>(node: NodeId, request: Request): Promise<T> {
    return this.#inTime(this.#channel.request(node, request) as Promise<T>, `node ${node}`);
  }

  #inTime<T>(answer: Promise<T>, who: string): Promise<T> {
    const { environment } = this.#host;
    return new Promise((resolve, reject) => {
      const timer = environment.after(HOLD_MS, () =>
        reject(new VarveError('TIMEOUT', `${who} did not respond within ${HOLD_MS} ms`)),
      );
      answer.then(resolve, reject).finally(() => environment.cancel(timer));
    });
  }

  #led(): Replica[] {
    return this.#host.replicas().filter(({ mayRead }) => mayRead);
  }

  #beginHold(id: string): void {
    const { environment } = this.#host;
    const since = environment.monotonic();
    if (this.#hold !== undefined || since < this.#restsUntil) {
      throw new VarveError('OVERLOADED', 'commits were held for a backup a moment ago');
    }
    const held = this.#led().map((replica) => {
      replica.holdCommits(true);
      return { replica, term: replica.term, end: replica.highWatermark };
    });
    const expiry = environment.after(HOLD_MS, () => this.#endHold());
    expiry.unref();
    this.#hold = { id, since, expiry, held };
  }

  #endHold(): void {
    const { environment } = this.#host;
    const { since, expiry, held } = this.#hold!;
    this.#hold = undefined;
    environment.cancel(expiry);
    const now = environment.monotonic();
    this.#restsUntil = now + REST_FACTOR * Math.min(now - since, HOLD_MS);
    for (const { replica } of held) replica.holdCommits(false);
  }

  async #release(id: string): Promise<Released> {
    if (this.#hold?.id !== id) return [];
    const unchanged = this.#hold.held.filter(
      ({ replica, term, end }) => replica.mayRead && replica.term === term && replica.highWatermark === end,
    );
    const confirmations = unchanged.map(async ({ replica, end }): Promise<Released[number]> => {
      const { wholeStart, isMachine } = replica;
      const bounds: CutBounds = [wholeStart.start, end, wholeStart.hiddenBelow, isMachine];
      if (isMachine) holdTrimming(replica, this.#host.environment);
      await replica.readIndex();
      return [keyOf(replica), bounds];
    });
    this.#endHold();
    return (await Promise.allSettled(confirmations)).flatMap((each) => ('value' in each ? [each.value] : []));
  }
}

function keyOf({ log }: Replica): string {
  return `${log.topicId}-${log.partition}`;
}

/** Looks up every partition of `logs` in `found`. @throws VarveError NOT_LEADER if one is missing */
function collect<T>(
  logs: ReturnType<typeof logsOf>,
  found: ReadonlyMap<string, T>,
  problem: string,
): [string, string, T[]][] {
  return logs.map(([topic, topicId, length]) => [
    topic,
    topicId,
    Array.from({ length }, (_, partition) => {
      const value = found.get(`${topicId}-${partition}`);
      if (value === undefined) throw new VarveError('NOT_LEADER', `${topic}-${partition} ${problem}`);
      return value;
    }),
  ]);
}

/** Delays the trimming of a state machine's log. Trimming to a snapshot newer than the cut would force the backup to start over. */
function holdTrimming(replica: Replica, environment: Environment): void {
  if (replica.trimHold === undefined) {
    let timer: Timer | undefined;
    let resolve: () => void;
    const end = (): void => {
      environment.cancel(timer);
      replica.trimHold = undefined;
      resolve();
    };
    const renew = (): void => {
      environment.cancel(timer);
      timer = environment.after(TRIM_HOLD_MS, end);
      timer.unref();
    };
    replica.trimHold = { ended: new Promise((done) => (resolve = done)), renew, end };
  }
  replica.trimHold.renew();
}
