/**
 * The topics of one switch, which take each step together, and are opened together or not at all.
 *
 *   COPYING  ── takeOver ──▶  this switch  ── open ──▶  switched
 *      ▲                           │
 *      └──────── handBack ─────────┘
 *
 * Each arrow is a change of the property MIGRATION on the condition that it still has its last value. `open` is one command for all
 * topics, so it fails as a whole once any of them is handed back, or taken over by another switch.
 */
import type { TopicSummary } from '../client/admin/topics.js';
import { COPYING, MIGRATION, RESTORED, RESTORING } from '../cluster/partition-settings.js';
import { MAX_ALTERED_TOPICS } from '../controller/commands.js';
import { invariant, VarveError } from '../errors/errors.js';
import { inParallel } from '../concurrency/in-parallel.js';
import { FrameType } from '../rpc/protocol.js';
import { expected, Stop } from './failures.js';
import {
  alterCopy,
  type Clusters,
  isSwitched,
  PARALLEL_REQUESTS,
  requireCopy,
  STOPPED,
  SUSPECT,
  SWITCHED,
  targetTopic,
} from './target.js';

/** A forced switch adds markers that the source lacks, so only another forced one may follow it. */
type Kind = 'switch' | 'forced';

export interface SwitchedPartition {
  /** The first offset that was not copied. */
  readonly end: number;
  /** A forced switch tells the time of the last record, or null if there is none. */
  readonly lastTimestamp?: number | null;
  readonly abortedTransactions?: number;
}

export interface SwitchResult {
  readonly topic: string;
  isOpen: boolean;
  /** Empty unless this command has opened the topic. */
  partitions: SwitchedPartition[];
  problems: string[];
}

/** Reports a problem by adding it to the result, or by throwing it. */
type Step = (result: SwitchResult, copy: TopicSummary) => Promise<void>;

export class Handover {
  readonly #clusters: Omit<Clusters, 'source'>;
  readonly #kind: Kind;
  readonly #results: readonly SwitchResult[];
  /** Each copy as this switch found it, or took it over. */
  readonly #copies = new Map<string, TopicSummary>();
  /** The value of MIGRATION while this switch has the topics. */
  readonly owner: string;

  constructor(clusters: Omit<Clusters, 'source'>, names: readonly string[], kind: Kind) {
    if (names.length > MAX_ALTERED_TOPICS)
      throw new VarveError('INVALID_ARGUMENT', `one switch opens at most ${MAX_ALTERED_TOPICS} topics: name fewer`);
    this.#clusters = clusters;
    this.#kind = kind;
    this.#results = names.map((topic) => ({ topic, isOpen: false, partitions: [], problems: [] }));
    this.owner = `${kind} ${clusters.target.environment.randomBytes(8).toString('hex')}`;
  }

  /** Once any topic has a problem, the remaining steps do nothing. */
  get isOver(): boolean {
    return this.#closed.length === 0 || this.#results.some(({ problems }) => problems.length > 0);
  }

  get closedNames(): string[] {
    return this.#closed.map(({ topic }) => topic);
  }

  get #closed(): SwitchResult[] {
    return this.#results.filter(({ isOpen }) => !isOpen);
  }

  /** The first step: it looks up the copies, and shows them to `check`, including those that are open already. */
  find(check: Step): Promise<void> {
    return this.withEach(async (result) => {
      const copy = await targetTopic(this.#clusters.target, result.topic);
      requireCopy(copy);
      this.#copies.set(copy.name, copy);
      result.isOpen = isSwitched(copy);
      if (isOwnedBy('forced', copy) && this.#kind !== 'forced')
        throw new Stop('a forced switch has begun: finish it with --force');
      await check(result, copy);
    });
  }

  /** Takes a step with each topic that is not open. */
  async withEach(step: Step, limit: number = PARALLEL_REQUESTS): Promise<void> {
    if (this.isOver) return;
    await inParallel(this.#closed, limit, (result) =>
      step(result, this.#copies.get(result.topic)!).catch(
        (error: unknown) => void result.problems.push(expected(error).message),
      ),
    );
  }

  /** Takes a step whose failure is that of every topic. */
  async withAll(step: () => Promise<void>): Promise<void> {
    if (this.isOver) return;
    await step().catch((error: unknown) => {
      const { message } = expected(error);
      for (const { problems } of this.#closed) problems.push(message);
    });
  }

  /** From here on, the nodes refuse every earlier `copy` and `switch`. */
  takeOver(): Promise<void> {
    return this.withEach(async ({ topic }, copy) => {
      const { changed, failure } = await this.#setOwner(copy, this.owner);
      if (changed.properties[MIGRATION] !== this.owner) throw failure ?? new Stop('another switch has taken it over');
      this.#copies.set(topic, changed);
    });
  }

  /** Opens the topics at the ends that their results name. */
  open(): Promise<void> {
    return this.withAll(async () => {
      const { target } = this.#clusters;
      const topics = this.#closed.map(({ topic, partitions }) => {
        const { topicId, properties } = this.#copies.get(topic)!;
        invariant(
          properties[MIGRATION] === this.owner && partitions.length > 0,
          'a switch opens only what it has finished',
        );
        const ends = partitions.reduce((sum, { end }) => sum + end, 0);
        return { topicId, properties: { [RESTORED]: properties[RESTORING]!, [SWITCHED]: `${ends}` } };
      });
      const command = {
        type: 'alter-topics',
        topics,
        properties: { [MIGRATION]: null, [SUSPECT]: null, [STOPPED]: null, [RESTORING]: null },
        ifProperties: { [MIGRATION]: this.owner },
      } as const;
      await target.requestAny('the controller', FrameType.Command, [command]).catch(async (error: unknown) => {
        // The retry of a command that took effect is refused, so one of its topics tells the outcome.
        const { name } = this.#copies.get(this.#closed[0]!.topic)!;
        if (!isSwitched(await targetTopic(target, name))) throw error;
      });
    });
  }

  /** The last step: it reads what has become of each topic, and lets `copy` go on with those that are not open. */
  async finish(): Promise<SwitchResult[]> {
    const found = this.#closed.filter(({ topic }) => this.#copies.has(topic));
    await inParallel(found, PARALLEL_REQUESTS, async (result) => {
      try {
        result.isOpen = isSwitched(await this.#handBack(result.topic));
      } catch (error) {
        result.problems.push(`its state on Varve is unknown, so repeat the switch: ${expected(error).message}`);
      }
    });
    const refused = this.#results.find(({ problems }) => problems.length > 0);
    for (const result of this.#closed) {
      result.partitions = [];
      if (result.problems.length > 0) continue;
      result.problems.push(
        refused
          ? `a switch opens all its topics or none, and ${refused.topic} was refused`
          : 'another switch has taken it over',
      );
    }
    return this.results;
  }

  get results(): SwitchResult[] {
    return [...this.#results];
  }

  /** This also frees a topic that an interrupted switch had when this one began. */
  async #handBack(topic: string): Promise<TopicSummary> {
    const copy = await targetTopic(this.#clusters.target, topic);
    const owner = copy.properties[MIGRATION];
    const isOurs = owner === this.owner || owner === this.#copies.get(topic)!.properties[MIGRATION];
    if (!isOurs || !isOwnedBy('switch', copy)) return copy;
    const { changed, failure } = await this.#setOwner(copy, COPYING);
    if (failure !== undefined && changed.properties[MIGRATION] === owner) throw failure;
    return changed;
  }

  /** The topic tells the outcome, whatever the answer was. */
  async #setOwner(
    copy: TopicSummary,
    owner: string,
  ): Promise<{ changed: TopicSummary; failure: VarveError | undefined }> {
    const { target } = this.#clusters;
    const failure = await alterCopy(target, copy, { properties: { [MIGRATION]: owner } }).then(
      () => undefined,
      expected,
    );
    return { changed: await targetTopic(target, copy.name), failure };
  }
}

function isOwnedBy(kind: Kind, { properties }: TopicSummary): boolean {
  return properties[MIGRATION]?.startsWith(kind) === true;
}
