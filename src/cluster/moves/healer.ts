/**
 * Runs self-healing on the active controller: gathers the nodes' reports, plans (controller/balance/healing-plan.ts), and stores the
 * moves, which the partitions' leaders carry out (mover.ts). Each round asks every node for one small report. Partitions
 * are surveyed only after a change, and now and then while work is left.
 */
import { NO_CLIENT } from '../../concurrency/change-origin.js';
import {
  type ClusterFacts,
  type HealingPlan,
  isFilling,
  movesToStart,
  type PartitionFacts,
  planHealing,
  type Takeover,
} from '../../controller/balance/healing-plan.js';
import type { StoredMember } from '../../controller/records.js';
import type { NodeFacts } from '../../controller/balance/surveyed-nodes.js';
import type { DiskSpace } from '../../controller/balance/room.js';
import { type HealingMove, isHealing, type NamedPlace, partitionKey } from '../../controller/moves.js';
import { nodesOnDisk } from '../../controller/colocation.js';
import { VarveError } from '../../errors/errors.js';
import { inParallel } from '../../concurrency/in-parallel.js';
import type { HealingDescription, HealingMoveDescription } from '../healing.js';
import { type PartitionReport, reportPartitions } from './led-partitions.js';
import type { Mover } from './mover.js';
import { type MoveParts, Rounds, succeeds } from './parts.js';
import type { Recoverer } from './recoverer.js';
import { recoverFromSurvivor } from './survivor-recovery.js';

const ROUND_MS = 2000;
/** While work is left and nothing changes, the partitions are surveyed once in this many rounds. */
const SURVEY_ROUNDS = 5;
const ANSWER_MS = 3000;
/** A node takes replicas once it has run this long. A crash loop or a second process with its id shows before then. */
const SETTLE_MS = 10_000;
/** News lapses after this long without a word from the controller. */
const NEWS_MS = 15_000;
/** The files of a replica that was moved away are freed within this time. Until then, the free space of its disk misleads. */
const FREEING_MS = 30_000;
const PARALLEL_TAKEOVERS = 256;
const DESCRIBED_MOVES = 1000;

/** What the active controller tells each node. `isActive` is false while self-healing is paused or has stopped. */
interface News {
  readonly warnings: readonly string[];
  readonly isActive: boolean;
}

type Request =
  | readonly ['node', news: News | null]
  | readonly ['partitions', directories: readonly StoredMember[]]
  | readonly ['take-over', takeover: Takeover]
  | readonly ['describe'];

/** A node's answer in each round. A node that answers is alive, whatever its health. */
export interface NodeReport {
  readonly directory: string;
  readonly uptimeMs: number;
  readonly disk: DiskSpace | null;
  /** For each peer that has connected to this process: the time since its last frame. */
  readonly silences: readonly (readonly [node: number, ms: number])[];
  readonly reaches: readonly number[];
  /** For each node id that two processes have claimed: the time since that last happened. */
  readonly twins: readonly (readonly [node: number, ms: number])[];
}

export interface HealerParts {
  readonly mover: Mover;
  readonly recoverer: Recoverer;
  readonly channel: {
    serve(handler: (request: unknown, from: number) => unknown, options: { admins: boolean }): unknown;
    request(node: number, request: unknown): Promise<unknown>;
  };
  report(): Promise<NodeReport>;
  mayReceive(node: number): boolean;
}

/** What this node has seen and decided in one term as the active controller. */
interface Watch {
  readonly term: number;
  /** A node's absence counts from this time at the earliest: the start of the term, or the end of a halt. */
  since: number;
  /** The facts that the last plan depended on, and the rounds until it is made again anyway. */
  digest: string;
  roundsLeft: number;
  isHalted: boolean;
  warnings: readonly string[];
}

/** Why a partition may not be moved to balance the cluster; 'none' if it may. */
type Pin =
  | { readonly kind: 'none' | 'internal' | 'run-by-program' }
  /** The topic's creator has assigned the partition to these voters. */
  | { readonly kind: 'assigned'; readonly voters: readonly StoredMember[] };

type NodeSurvey = Pick<ClusterFacts, 'nodes' | 'running' | 'twins'>;

export class Healer {
  readonly #parts: HealerParts & MoveParts & { readonly afterMs: number };
  readonly #controller: MoveParts['controller'];
  readonly #rounds: Rounds;
  /** By node id: when its filling disk was last seen to give a replica away. */
  readonly #relievedAt = new Map<number, number>();
  #watch: Watch | undefined;
  #told: News & { readonly at: number };

  constructor(parts: HealerParts) {
    const { controller, environment, options } = parts.mover.parts;
    const afterMs = options.healAfterMs ?? 0;
    this.#parts = { ...parts.mover.parts, ...parts, afterMs };
    this.#controller = controller;
    // Until the controller's first word, this node's own setting stands for the cluster's.
    this.#told = { warnings: [], isActive: afterMs > 0, at: environment.monotonic() };
    parts.channel.serve((request, from) => this.#answer(request as Request, from), { admins: true });
    const roundMs = Math.min(ROUND_MS, afterMs / 5);
    this.#rounds = new Rounds(this.#parts, () => this.#round().finally(() => this.#rounds.after(roundMs)));
    if (afterMs > 0) this.#rounds.start(roundMs);
  }

  /** What keeps self-healing from its work, as the active controller has told this node. */
  get warnings(): readonly string[] {
    return this.#news?.warnings ?? [];
  }

  /** Whether the active controller refills empty disks by itself. */
  get isActive(): boolean {
    return this.#news?.isActive === true;
  }

  get #news(): News | undefined {
    return this.#parts.environment.monotonic() - this.#told.at < NEWS_MS ? this.#told : undefined;
  }

  stop(): void {
    this.#rounds.stop();
  }

  #answer(request: Request, from: number): Promise<unknown> {
    const { environment, mover, report } = this.#parts;
    if (request?.[0] === 'describe') return this.#describe(from);
    if (from === 0) throw new VarveError('INVALID_ARGUMENT', 'unknown self-healing request');
    if (request[0] === 'partitions') return reportPartitions(mover, new Map(request[1]));
    if (request[0] === 'take-over') return this.#takeOver(request[1]);
    if (request[1] !== null) this.#told = { ...request[1], at: environment.monotonic() };
    return report();
  }

  async #round(): Promise<void> {
    const { environment, event } = this.#parts;
    const controller = this.#controller;
    if (!controller.replica.mayRead || !controller.hasBegun) return;
    const watch = this.#currentWatch();
    if (watch.isHalted) watch.since = environment.monotonic();
    const isActive = !watch.isHalted && !controller.state.moves.isHealingPaused;
    const survey = await this.#surveyNodes(watch, { warnings: watch.warnings, isActive });
    const isPaused = controller.state.moves.isHealingPaused;
    const states = survey.nodes.map(({ disk, ...node }) => [node, isFilling(disk)]);
    const counts = [...controller.state.replicaCounts()];
    const internal = this.#parts.internal.map(({ membership }) => membership.offset);
    const digest = JSON.stringify([states, survey.running, survey.twins, isPaused, counts, internal]);
    if (digest === watch.digest && --watch.roundsLeft > 0) return;

    const facts = await this.#surveyPartitions(survey);
    if (!controller.replica.mayRead || controller.replica.term !== watch.term) return;
    const plan = planHealing(facts);
    const isUrgent = survey.nodes.some((node) => isFilling(node.disk) || (node.isNewcomer && node.state === 'up'));
    const isUnsettled = facts.partitions.some(({ leader, isBusy, lost }) => leader === 0 || isBusy || lost.length > 0);
    const warnings = warningsOf(plan, isPaused);
    const hasWork = isUrgent || isUnsettled || plan.isCrowded || warnings.length + plan.moves.length > 0;
    for (const message of warnings)
      if (!watch.warnings.includes(message)) event('warn', 'healing-blocked', { message });
    Object.assign(watch, { digest, roundsLeft: hasWork ? SURVEY_ROUNDS : Number.POSITIVE_INFINITY, warnings });
    watch.isHalted = plan.halt !== '';
    if (isPaused) return;
    await Promise.all(movesToStart(plan.moves, facts).map((move) => this.#start(move)));
    // A survivor that refuses reports why, and is asked again after the next survey.
    await inParallel(plan.takeovers ?? [], PARALLEL_TAKEOVERS, async (takeover) => {
      await this.#ask([{ id: takeover.survivor }], ['take-over', takeover]);
    });
    for (const node of plan.served) await controller.submit({ type: 'end-share', node, isServed: true }, NO_CLIENT);
  }

  async #takeOver({ topicId, partition, from, to }: Takeover): Promise<unknown> {
    const replica = this.#parts.partitions.find(topicId, partition);
    return replica
      ? recoverFromSurvivor(this.#parts.recoverer, replica, { by: 'healing', lost: [from], receiver: to })
      : null;
  }

  async #start(move: HealingMove): Promise<void> {
    this.#noteRelief([move]);
    await this.#controller.submit({ type: 'start-healing', ...move }, NO_CLIENT);
    const { topic, partition, ...details } = this.#describeMove(move);
    this.#parts.event('info', 'healing-started', { partition: `${topic}-${partition}`, ...details });
  }

  #noteRelief(moves: readonly HealingMove[]): void {
    const now = this.#parts.environment.monotonic();
    for (const { from, reason } of moves) if (reason === 'disk-filling') this.#relievedAt.set(from, now);
  }

  #isFreeing(node: number): boolean {
    const relievedAt = this.#relievedAt.get(node) ?? Number.NEGATIVE_INFINITY;
    return this.#parts.environment.monotonic() - relievedAt < FREEING_MS;
  }

  #currentWatch(): Watch {
    const { term } = this.#controller.replica;
    const since = this.#parts.environment.monotonic();
    if (this.#watch?.term !== term)
      this.#watch = { term, since, digest: '', roundsLeft: 0, isHalted: false, warnings: [] };
    return this.#watch;
  }

  async #surveyNodes({ since }: Watch, news: News | null): Promise<NodeSurvey> {
    const { environment, afterMs, mayReceive } = this.#parts;
    // The moves are read before the partitions, so that one which ends in between is not planned again.
    const [records, { healing, reassignments }] = await this.#controller.query(
      (state) => [state.nodes, state.moves.snapshot()] as const,
    );
    this.#noteRelief(healing.moves);
    const watchedMs = environment.monotonic() - since;
    const reports = await this.#ask<NodeReport>(records, ['node', news]);
    const silences = [...reports.values()].flatMap((report) => report.silences);
    const stateOf = (id: number, directory: string): NodeFacts['state'] => {
      const report = reports.get(id);
      if (report === undefined) {
        const silentMs = Math.min(watchedMs, ...silences.filter(([node]) => node === id).map(([, ms]) => ms));
        return afterMs > 0 && silentMs >= afterMs ? 'gone' : 'absent';
      }
      const isSettled = report.directory === directory && report.uptimeMs >= Math.min(SETTLE_MS, afterMs || SETTLE_MS);
      return isSettled && mayReceive(id) ? 'up' : 'alive';
    };
    const nodes = records.map(({ id, rack, host, directory, location }): NodeFacts => {
      const { disk = null, reaches = [] } = reports.get(id) ?? {};
      // A node's share is counted once the copies that others have asked for have arrived.
      const isNewcomer =
        healing.newcomers.includes(id) &&
        !reassignments.some(({ receivers, obstacle }) => !obstacle && receivers!.includes(id));
      return {
        id,
        rack,
        host,
        location,
        directory,
        state: stateOf(id, directory),
        disk,
        reaches,
        isNewcomer,
        staysEmpty: this.#controller.state.staysEmpty(id),
        releasable: new Map(),
      };
    });
    // The halt outlasts the conflict, since the rightful process may be the one that has stopped, for a restart.
    const claims = [...reports.values()].flatMap(({ twins }) => twins);
    const twins = new Set(claims.filter(([, ms]) => ms < Math.max(afterMs, SETTLE_MS)).map(([id]) => id));
    return { nodes, running: healing.moves, twins: [...twins].sort((a, b) => a - b) };
  }

  async #surveyPartitions(survey: NodeSurvey): Promise<ClusterFacts> {
    const { state } = this.#controller;
    const directories = new Map(survey.nodes.map(({ id, directory }) => [id, directory]));
    const present = survey.nodes.filter(({ disk }) => disk !== null);
    const reports = await this.#ask<PartitionReport>(present, ['partitions', [...directories]]);
    const led = new Map<
      string,
      { readonly term: number } & Omit<PartitionFacts, keyof NamedPlace | 'isPinned' | 'maySpread'>
    >();
    for (const [leader, report] of reports) {
      for (const [key, term, bytes, voters, lost, inSync, isBusy] of report.led) {
        if (term >= (led.get(key)?.term ?? 0)) led.set(key, { term, leader, bytes, voters, lost, inSync, isBusy });
      }
    }
    const sizes = new Map(Array.from(reports, ([id, report]) => [id, new Map(report.leaderless)]));
    const sizeOf = (place: NamedPlace, members: readonly StoredMember[]): number | undefined => {
      const known = members.flatMap(([id, directory]) =>
        directories.get(id) === directory ? (sizes.get(id)?.get(partitionKey(place)) ?? []) : [],
      );
      return known.length > 0 ? Math.max(...known) : undefined;
    };
    const factsOf = (place: NamedPlace, members: readonly StoredMember[], pin: Pin): PartitionFacts => {
      const known = led.get(partitionKey(place)) ?? leaderless(members, directories, sizeOf(place, members));
      const isBusy = known.isBusy || state.fences.of(place)?.attempt !== undefined;
      // The only voter of a partition would keep its records after a move.
      const isPinned = pin.kind !== 'none' || known.voters.length === 1;
      const isAsAssigned =
        pin.kind === 'assigned' &&
        pin.voters.length === known.voters.length &&
        pin.voters.every(([id]) => known.voters.includes(id));
      const isChosen = isAsAssigned || state.moves.isChosen(place, known.voters);
      const maySpread = pin.kind !== 'run-by-program' && !isChosen;
      return { ...place, ...known, isBusy, isPinned, maySpread };
    };
    const partitions = this.#parts.internal.map(({ log: { topic, topicId, partition }, membership }) => {
      const members = membership.configuration.voters.map(({ id, directory }) => [id, directory] as const);
      return factsOf({ topic, topicId, partition }, members, { kind: 'internal' });
    });
    for (const {
      name: topic,
      topicId,
      partitions: initial,
      assigned,
      holdsMachine,
      settings,
    } of state.topics.values()) {
      // A state machine without a factory runs only where its program starts it.
      const isRunByProgram = holdsMachine === true && settings['machine'] === undefined;
      const chosen = new Set(assigned);
      for (const [partition, initialVoters] of initial.entries()) {
        const members = state.placementOf(topicId, partition)?.replicas ?? initialVoters;
        const pin: Pin = chosen.has(partition) ? { kind: 'assigned', voters: initialVoters } : { kind: 'none' };
        partitions.push(
          factsOf({ topic, topicId, partition }, members, isRunByProgram ? { kind: 'run-by-program' } : pin),
        );
      }
    }
    const nodes = survey.nodes.map((node) => ({
      ...node,
      releasable: new Map(
        nodesOnDisk(survey.nodes, node.id).some((id) => this.#isFreeing(id)) ? [] : reports.get(node.id)?.releasable,
      ),
    }));
    return { ...survey, nodes, partitions };
  }

  /** @returns the reports of the nodes that have answered in time */
  async #ask<Report>(nodes: readonly { readonly id: number }[], request: Request): Promise<Map<number, Report>> {
    const { channel } = this.#parts;
    const answers: (readonly [number, Report])[] = [];
    const asked = nodes.map(async ({ id }) => answers.push([id, (await channel.request(id, request)) as Report]));
    await succeeds(this.#parts, Promise.allSettled(asked), ANSWER_MS);
    return new Map(answers.toSorted(([a], [b]) => a - b));
  }

  /** @param from 0 for a client, whose request is passed on to the active controller */
  async #describe(from: number): Promise<HealingDescription> {
    const { afterMs, channel, mover } = this.#parts;
    const { replica, state } = this.#controller;
    if (!replica.mayRead) {
      if (from !== 0 || replica.leader === 0 || replica.isLeader) throw replica.notLeader();
      return (await channel.request(replica.leader, ['describe'])) as HealingDescription;
    }
    this.#controller.requireBegun();
    const facts = await this.#surveyPartitions(await this.#surveyNodes(this.#currentWatch(), null));
    const plan = planHealing(facts);
    const requests = mover.moves.filter((move) => !isHealing(move));
    return {
      afterMs,
      isPaused: state.moves.isHealingPaused,
      running: facts.running.map((move) => this.#describeMove(move)),
      planned: plan.moves.slice(0, DESCRIBED_MOVES).map((move) => this.#describeMove(move)),
      obstacles: warningsOf(plan, false),
      ...(requests.length > 0 && { requested: mover.describe(requests.slice(0, DESCRIBED_MOVES)) }),
    };
  }

  #describeMove({ topicId, partition, from, to, bytes, reason }: HealingMove): HealingMoveDescription {
    return { topic: this.#parts.mover.nameOf(topicId), partition, from, to, bytes, reason };
  }
}

/** The facts of a partition that no leader has reported, from its last known members. */
function leaderless(
  members: readonly StoredMember[],
  directories: ReadonlyMap<number, string>,
  bytes: number | undefined,
): Omit<PartitionFacts, keyof NamedPlace | 'isPinned' | 'maySpread'> {
  const lost = members.filter(([id, directory]) => directories.get(id) !== directory).map(([id]) => id);
  return { leader: 0, bytes, voters: [...new Set(members.map(([id]) => id))], lost, inSync: [], isBusy: false };
}

function warningsOf({ halt, moves, obstacles, takeovers }: HealingPlan, isPaused: boolean): string[] {
  if (halt !== '') return [`self-healing has stopped, because ${halt}`];
  const pause = 'self-healing is paused, and has replicas to move: run "varve cluster healing --resume"';
  return [
    ...(isPaused && (moves.length > 0 || takeovers) ? [pause] : []),
    ...obstacles.map((text) => `self-healing: ${text}`),
  ];
}
