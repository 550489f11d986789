/**
 * One consumer's access to its group's committed offsets (src/controller/position-state.ts). It takes partitions over, which
 * fences their previous owner, and commits.
 */
import { turn } from '../system/environment.js';
import { POSITIONS_TOPIC } from '../conventions/topic-name.js';
import type { PositionAnswer, PositionChange } from '../controller/position-state.js';
import { VarveError } from '../errors/errors.js';
import { allPages } from '../rpc/pages.js';
import { FrameType, type ListPositionsHeader, type ListPositionsReplyHeader } from '../rpc/protocol.js';
import type { ClusterClient } from './cluster-client.js';
import type { ConsumerPosition, TopicPartition } from './options.js';

/** A group's committed offsets. @throws VarveError TIMEOUT, CLOSED */
export async function listPositions(
  cluster: ClusterClient,
  name: string,
): Promise<(TopicPartition & ConsumerPosition)[]> {
  const positions = await allPages(async (from) => {
    const [, ...page] = await ask(cluster, [name, '', from]);
    return page;
  });
  return positions.map(([topic, partition, offset, epoch]) => ({ topic, partition, offset, epoch }));
}

/** The names of the consumer groups, sorted. @throws VarveError TIMEOUT, CLOSED */
export async function listNames(cluster: ClusterClient): Promise<string[]> {
  const all = new Set<string>();
  for (let last = ''; ; ) {
    const known = all.size;
    const [names] = await ask(cluster, ['', last]);
    for (const name of names) {
      all.add(name);
      if (name > last) last = name;
    }
    // Stop when a page adds no name.
    if (all.size === known) return [...all].sort((a, b) => (a < b ? -1 : 1));
  }
}

async function ask(cluster: ClusterClient, request: ListPositionsHeader): Promise<ListPositionsReplyHeader> {
  const { header } = await cluster.requestLeader(POSITIONS_TOPIC, 0, FrameType.ListPositions, request);
  const [names, positions] = header;
  if (Array.isArray(names) && Array.isArray(positions)) return header as ListPositionsReplyHeader;
  throw new VarveError('PROTOCOL_ERROR', 'the list-positions response has neither groups nor offsets');
}

/** The most offset changes in one request. More would not fit in a frame header. */
const CHANGES_MAX = 1000;

interface Owned {
  readonly topicId: string;
  readonly generation: number;
  /** The position that was committed when this consumer took the partition over. */
  readonly found: ConsumerPosition | undefined;
}

/** Identifies a partition. Without `topicId`, it means the topic that currently has this name. */
type Place = TopicPartition & { readonly topicId?: string | undefined };

export type PlacedPosition = Place & ConsumerPosition;

type KnownPlace = TopicPartition & { readonly topicId: string };

/** The takeovers and commits to send next, by partition name. They accumulate while the previous round is in flight. */
interface Round {
  readonly takeOvers: Map<string, KnownPlace>;
  readonly commits: Map<string, KnownPlace & ConsumerPosition>;
  /** The partitions whose commit was fenced. */
  readonly done: Promise<ReadonlySet<string>>;
}

export class CommittedPositions {
  readonly #cluster: ClusterClient;
  readonly #name: string;
  readonly #owner: string;
  readonly #isAdministrator: boolean;
  readonly #owned = new Map<string, Owned>();
  #sequence = 0;
  #openRound: Round | undefined;
  #lastRound: Promise<unknown> = Promise.resolve();
  #lastQueued: Promise<unknown> = Promise.resolve();

  constructor(cluster: ClusterClient, name: string, role: 'consumer' | 'administrator' = 'consumer') {
    this.#isAdministrator = role === 'administrator';
    this.#cluster = cluster;
    this.#name = name;
    this.#owner = cluster.environment.randomBytes(8).toString('hex');
  }

  /**
   * Makes this consumer the only one that may commit for the partition. Calls in one event-loop turn share their
   * requests.
   * @returns the last committed position; undefined if there is none
   * @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION, TIMEOUT, CLOSED
   */
  async takeOver({ topic, partition, ...place }: Place): Promise<ConsumerPosition | undefined> {
    const { topicId = (await this.#cluster.topic(topic, partition)).topicId } = place;
    const name = nameOf({ topic, partition });
    const { takeOvers, done } = this.#round();
    takeOvers.set(name, { topic, partition, topicId });
    await done;
    return this.#owned.get(name)!.found;
  }

  /** How many consumers of the group owned the partition before this one; undefined if this one has not taken it over. */
  earlierOwners(place: TopicPartition): number | undefined {
    const owned = this.#owned.get(nameOf(place));
    return owned && owned.generation - 1;
  }

  /**
   * Commits take effect in the order of the calls, even if their positions are still being looked up.
   * @throws VarveError CONSUMER_FENCED if a reset or another consumer has taken over one of the partitions; TIMEOUT, CLOSED
   */
  async commit(positions: readonly PlacedPosition[] | Promise<readonly PlacedPosition[]>): Promise<void> {
    const earlier = this.#lastQueued;
    const queued = Promise.all([positions, earlier]).then(([all]) => this.#queue(all));
    this.#lastQueued = queued.then(
      () => {},
      () => earlier,
    );
    const { names, done } = await queued;
    const fenced = await done;
    const lost = names.filter((name) => fenced.has(name));
    if (lost.length === 0) return;
    throw new VarveError(
      'CONSUMER_FENCED',
      `the offsets of group "${this.#name}" in ${lost.join(', ')} were reset, or a newer consumer has taken them over: this consumer can no longer commit there. After a reset, start it again. Give two consumers different names or partitions`,
    );
  }

  async #queue(positions: readonly PlacedPosition[]): Promise<{ names: string[]; done: Round['done'] }> {
    const known: (KnownPlace & ConsumerPosition)[] = [];
    for (const position of positions) {
      const { topic, partition, offset, epoch } = position;
      const owned = this.#owned.get(nameOf(position));
      const topicId =
        position.topicId ??
        (owned && (this.#cluster.topicIdOf(topic) ?? owned.topicId)) ??
        (await this.#cluster.topic(topic, partition)).topicId;
      known.push({ topic, partition, topicId, offset, epoch });
    }
    const { commits, done } = this.#round();
    for (const position of known) commits.set(nameOf(position), position);
    return { names: known.map(nameOf), done };
  }

  #round(): Round {
    if (this.#openRound !== undefined) return this.#openRound;
    const done = this.#lastRound.then(async () => {
      await turn(this.#cluster.environment);
      this.#openRound = undefined;
      return this.#run(round);
    });
    const round: Round = { takeOvers: new Map(), commits: new Map(), done };
    this.#lastRound = done.catch(() => {});
    this.#openRound = round;
    return round;
  }

  async #run({ takeOvers, commits }: Round): Promise<ReadonlySet<string>> {
    // Take over any partition that this consumer does not own yet, because it began with `seek` or the topic was
    // recreated.
    for (const [name, place] of commits)
      if (this.#owned.get(name)?.topicId !== place.topicId) takeOvers.set(name, place);
    await this.#takeOver([...takeOvers.values()]);
    const answers = await this.#send(
      Array.from(commits, ([name, { topic, partition, offset, epoch }]): PositionChange => {
        const { topicId, generation } = this.#owned.get(name)!;
        return [topic, topicId, partition, generation, offset, epoch];
      }),
    );
    return new Set([...commits.keys()].filter((_, i) => !answers[i]![0]));
  }

  async #takeOver(places: readonly KnownPlace[]): Promise<void> {
    let changes = places.map(({ topic, topicId, partition }): PositionChange => [topic, topicId, partition, 1, -1, -1]);
    while (changes.length > 0) {
      const answers = await this.#send(changes);
      changes = changes.flatMap(([topic, topicId, partition, generation], i): PositionChange[] => {
        const [isAccepted, present, offset, epoch] = answers[i]!;
        if (!isAccepted) return [[topic, topicId, partition, present + 1, -1, -1]];
        const found = offset < 0 ? undefined : { offset, epoch };
        this.#owned.set(nameOf({ topic, partition }), { topicId, generation, found });
        return [];
      });
    }
  }

  async #send(all: readonly PositionChange[]): Promise<readonly PositionAnswer[]> {
    const results: PositionAnswer[] = [];
    for (let at = 0; at < all.length; at += CHANGES_MAX) {
      const changes = all.slice(at, at + CHANGES_MAX);
      const request = [this.#name, this.#owner, ++this.#sequence, changes];
      const { header } = await this.#cluster.requestLeader(
        POSITIONS_TOPIC,
        0,
        FrameType.CommitPositions,
        request,
        this.#isAdministrator,
      );
      const [answers] = header;
      if (!Array.isArray(answers) || answers.length !== changes.length || !answers.every(Array.isArray)) {
        throw new VarveError('PROTOCOL_ERROR', `the commit-positions response does not have ${changes.length} results`);
      }
      results.push(...(answers as PositionAnswer[]));
    }
    return results;
  }
}

export function nameOf({ topic, partition }: TopicPartition): string {
  return `${topic}-${partition}`;
}
