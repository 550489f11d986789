/**
 * The simulated operator: deletes old records, transfers leadership and changes membership, one change at a time. After the
 * faults it continues until every node, with its current disk, votes in every partition.
 */
import { sleep } from '../../src/system/environment.js';
import { VarveError } from '../../src/errors/errors.js';
import type { Replica } from '../../src/cluster/replica/replica.js';
import { includes, isJoint, isVoter } from '../../src/raft/membership.js';
import type { ProposedMembership } from '../../src/raft/membership-change.js';
import type { Member } from '../../src/raft/types.js';
import { FrameType } from '../../src/rpc/protocol.js';
import { checkPassing, type Place, type SimClient } from './sim-clients.js';
import { lowestRaw } from './seen-batches.js';
import type { SimNode } from './sim-node.js';

export interface OperatorOptions {
  /** Mean time between actions. */
  readonly everyMs: number;
  readonly note: (line: string) => void;
  /** When to start converting the topic to dense offsets. Infinity: never. */
  readonly convertsAtMs: number;
  /** Whether so many replicas may have lost acknowledged data that no leader can be elected. */
  readonly isForgotten: (partition: number) => boolean;
}

const SETTLING_MS = 500;
/** How long a partition may be offline before an unclean recovery. */
const PATIENCE_MS = 5000;

export class SimOperator {
  readonly #client: SimClient;
  readonly #places: readonly Place[];
  readonly #nodes: readonly SimNode[];
  readonly #options: OperatorOptions;
  #isSettling = false;
  readonly happened = { deletions: 0, transfers: 0, 'membership changes': 0, 'conversions to dense offsets': 0 };
  isIdle = false;
  /** Since when each partition has needed an unclean recovery. */
  readonly #offlineSince = new Map<Place, number>();

  constructor(client: SimClient, places: readonly Place[], nodes: readonly SimNode[], options: OperatorOptions) {
    this.#client = client;
    this.#places = places;
    this.#nodes = nodes;
    this.#options = options;
  }

  /** From now on the operator only restores missing replicas. */
  stop(): void {
    this.#isSettling = true;
  }

  async run(): Promise<void> {
    const { environment, random } = this.#client.context;
    while (!this.#isSettling) {
      await sleep(environment, random.next() * 2 * this.#options.everyMs);
      this.#rescue();
      const place = random.pick(this.#places);
      this.#convert(place);
      const task = random.below(4);
      if (task === 0) await this.#delete(place);
      else if (task === 1) this.#transfer(place);
      else this.#change(place);
    }
    while (!this.#places.every((place) => this.#isWhole(place))) {
      await sleep(environment, SETTLING_MS);
      this.#rescue();
    }
    this.isIdle = true;
  }

  /** Starts converting a topic to dense offsets. The call is not awaited, since the process may die without an answer. */
  #convert({ topic }: Place): void {
    const { random, history } = this.#client.context;
    if (history.now < this.#options.convertsAtMs || this.happened['conversions to dense offsets'] > 0) return;
    const { node, machine } = random.pick(this.#nodes);
    machine.process?.environment.nextTurn(() => {
      node?.cluster.alterTopic(topic, { offsets: 'dense' }).then(
        () => this.happened['conversions to dense offsets']++,
        (error: unknown) => {
          if (!(error instanceof VarveError)) throw error;
          this.#options.note(`${topic}: dense offsets: ${error.message}`);
        },
      );
    });
  }

  async #delete({ topic, partition, referee }: Place): Promise<void> {
    const { random, history } = this.#client.context;
    const leader = await this.#client.leaderOf(topic, partition);
    if (leader === 0) return;
    const begin = history.now;
    const { denseEnd } = referee;
    const dense = random.chance(0.4) ? denseEnd : random.below(denseEnd + 1);
    const offset = lowestRaw(referee.committed, dense);
    referee.mayDelete(offset);
    let outcome: 'ok' | 'unknown' = 'ok';
    try {
      await this.#client.request(leader, FrameType.DeleteRecords, [topic, partition, dense]);
      this.happened.deletions++;
    } catch (error) {
      // Tolerate OFFSET_OUT_OF_RANGE: a stale leader has a lower high watermark.
      if ((error as VarveError).code !== 'OFFSET_OUT_OF_RANGE') checkPassing(error);
      outcome = 'unknown';
    }
    history.add({ op: 'delete-records', partition: referee.name, offset, outcome, begin });
  }

  /** Runs an unclean recovery with the longest log where no leader can be elected safely. */
  #rescue(): void {
    const { now } = this.#client.context.history;
    for (const place of this.#places) {
      const isOffline = this.#leaderOf(place) === undefined && this.#options.isForgotten(place.partition);
      if (!isOffline) this.#offlineSince.delete(place);
      else if (!this.#offlineSince.has(place)) this.#offlineSince.set(place, now);
      const since = this.#offlineSince.get(place) ?? now;
      const voters = this.#votersOf(place);
      const patienceMs = voters.length === this.#nodes.length ? PATIENCE_MS : 4 * PATIENCE_MS;
      if (now - since <= patienceMs) continue;
      const [longest] = voters.map(({ log }) => log).sort((x, y) => y.lastEpoch - x.lastEpoch || y.end - x.end);
      if (longest === undefined) continue;
      const { lastEpoch, end } = longest;
      this.#options.note(
        `${place.referee.name}: the operator lets the longest log lead, up to ${end} in epoch ${lastEpoch}`,
      );
      place.referee.isLedByWord = true;
      for (const voter of voters) voter.recovery.allowUnclean({ lastEpoch, end });
    }
  }

  /** The reachable voters, by the latest configuration that any of them has. */
  #votersOf({ topic, partition }: Place): Replica[] {
    const running = this.#nodes.filter(({ node, machine }) => node !== undefined && !machine.process?.isPaused);
    const replicas = running.map((node) => ({ node, replica: node.node!.replica(topic, partition) }));
    const [last] = replicas.map(({ replica }) => replica.membership).sort((x, y) => y.offset - x.offset);
    return replicas
      .filter(({ node, replica }) => replica.stopped === undefined && isVoter(last!.configuration, node))
      .map(({ replica }) => replica);
  }

  /** All nodes, with their last known data directories. */
  get #everybody(): Member[] {
    return this.#nodes.map(({ id, directory }) => ({ id, directory })).filter(({ directory }) => directory !== '');
  }

  #leaderOf({ topic, partition }: Place): Replica | undefined {
    const leads = this.#nodes.filter(({ node, machine }) => {
      return node?.replica(topic, partition).isLeader && !machine.process?.isPaused;
    });
    return leads.at(-1)?.node?.replica(topic, partition);
  }

  #transfer(place: Place): void {
    const leader = this.#leaderOf(place);
    if (leader === undefined) return;
    const { id } = this.#client.context.random.pick(leader.membership.configuration.voters);
    this.#ask(place, `transfer to node ${id}`, 'transfers', () => leader.transferLeadership(id));
  }

  /** Proposes the next step towards full membership, if any. @returns true if the membership is complete */
  #isWhole(place: Place): boolean {
    const leader = this.#leaderOf(place);
    if (leader === undefined) return false;
    const { configuration, committed } = leader.membership;
    if (!committed || isJoint(configuration) || this.#everybody.length < this.#nodes.length) return false;
    const wanted = this.#towardsEverybody(configuration);
    if (wanted !== undefined) this.#propose(place, leader, wanted);
    return wanted === undefined;
  }

  #change(place: Place): void {
    const { random } = this.#client.context;
    const leader = this.#leaderOf(place);
    if (leader === undefined) return;
    const { configuration } = leader.membership;
    const wanted = this.#towardsEverybody(configuration);
    if (wanted !== undefined) {
      this.#propose(place, leader, wanted);
      return;
    }
    const leaving = random.pick(configuration.voters);
    const voters = configuration.voters.filter((voter) => voter !== leaving);
    this.#propose(place, leader, { voters, learners: random.chance(0.5) ? [leaving] : [] });
  }

  /** The next step to full membership: remove replaced disks, add missing nodes as learners, promote learners. */
  #towardsEverybody({ voters, learners }: ProposedMembership): ProposedMembership | undefined {
    const everybody = this.#everybody;
    const isThere = (member: Member): boolean => includes(everybody, member);
    const missing = everybody.filter((member) => !includes(voters, member) && !includes(learners, member));
    if (missing.length > 0 || !voters.every(isThere) || !learners.every(isThere)) {
      return { voters: voters.filter(isThere), learners: [...learners.filter(isThere), ...missing] };
    }
    return learners.length > 0 ? { voters: everybody, learners: [] } : undefined;
  }

  #propose(place: Place, leader: Replica, wanted: ProposedMembership): void {
    const names = (members: readonly Member[]): string => members.map(({ id }) => id).join(' ');
    const what = `change to ${names(wanted.voters)}, learners ${names(wanted.learners)}`;
    this.#ask(place, what, 'membership changes', () => leader.changeMembership(wanted));
  }

  /** Sends a request to the leader. The call is not awaited, since the process may die without an answer. */
  #ask({ referee }: Place, what: string, kind: 'transfers' | 'membership changes', act: () => Promise<void>): void {
    const refused = (error: unknown): void => {
      if (!(error instanceof VarveError)) throw error;
      this.#options.note(`${referee.name}: ${what}: ${error.message}`);
    };
    try {
      act().then(() => {
        this.happened[kind]++;
        this.#options.note(`${referee.name}: ${what}: done`);
      }, refused);
    } catch (error) {
      refused(error);
    }
  }
}
