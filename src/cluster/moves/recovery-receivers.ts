/** Chooses the receivers of one partition's recovery, and remembers the nodes that it should pass over. The times are monotonic. */
import type { RecoveryPlan } from '../../controller/fences.js';
import { includes } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { Replica } from '../replica/replica.js';
import type { CopyRoom } from './copy-room.js';
import type { Obstacle } from './obstacle.js';
import type { MoveParts } from './parts.js';
import { chooseSuccessors, type Successors } from './successors.js';

const ROOM_CHECK_MS = 5000;
/** How long a node is passed over after it lacked room or stored nothing. */
const UNABLE_MS = 30_000;
/** Election timeouts after which a receiver that stores nothing is passed over. */
const RECEIVER_ELECTIONS = 20;

export type RecoveryGoal = Pick<RecoveryPlan, 'former' | 'replicas'>;

export class RecoveryReceivers {
  /** Set once an operator has asked this process for the recovery: the lost rack may be the reason. */
  mayLoseRacks = false;
  readonly #parts: MoveParts;
  readonly #room: CopyRoom;
  readonly #replica: Replica;
  readonly #storedAt: Map<NodeId, number>;
  /** The furthest offset that each receiver has reported in this attempt. */
  readonly #reached = new Map<NodeId, number>();
  readonly #unable = new Map<
    NodeId,
    { readonly directory: string; readonly obstacle: Obstacle; readonly until: number }
  >();
  #roomCheckedAt = Number.NEGATIVE_INFINITY;

  /** @param storedAt when each node last stored a part of any recovery. They share a link, so one of thousands may stand still for long */
  constructor(parts: MoveParts, room: CopyRoom, replica: Replica, storedAt: Map<NodeId, number>) {
    this.#parts = parts;
    this.#room = room;
    this.#replica = replica;
    this.#storedAt = storedAt;
  }

  /** @see RecoveryFacts.copied */
  get copied(): Member[] {
    const { log, host, membership, isLeader } = this.#replica;
    if (!isLeader || !membership.configuration.isProvisional) return [];
    return this.#replica.status().followers.filter((peer) => {
      return host.isConnected(peer) && !peer.forgetful && peer.written >= log.end && peer.durable > membership.offset;
    });
  }

  /** @see RecoveryFacts.unable */
  get unable(): Map<NodeId, Obstacle> {
    return new Map(Array.from(this.#unable, ([id, { obstacle }]) => [id, obstacle]));
  }

  /** Prefers complete copies, then former voters that have returned, then copies that have begun, and then nodes with new disks. */
  choose({ former, replicas }: RecoveryGoal, proposed: readonly NodeId[] = []): Successors {
    const { controller, self, areLinked } = this.#parts;
    const { log, host } = this.#replica;
    const begun = controller.state.fences.of(log)?.attempt?.receivers ?? [];
    const holders = [...this.copied, ...former.filter(host.isConnected), ...begun];
    return chooseSuccessors(controller.state, {
      partition: log.partition,
      former: former.map(({ id }) => id),
      present: [self.id],
      links: areLinked,
      mayLoseRacks: this.mayLoseRacks,
      replicas,
      preferred: [...holders.map(({ id }) => id), ...proposed, ...former.map(({ id }) => id)],
      // A receiver keeps its place while it restarts.
      isAble: (member) => !this.#unable.has(member.id) && (host.isConnected(member) || includes(begun, member)),
    });
  }

  /** Like `choose`, but asks the nodes for room. Each round passes over one more of them. */
  async chooseWithRoom(goal: RecoveryGoal, proposed: readonly NodeId[]): Promise<Member[]> {
    for (;;) {
      const { members } = this.choose(goal, proposed);
      if (await this.#checkRoom(members)) return members;
    }
  }

  /** Asks the present receivers for room again, if that is due. */
  async recheckRoom(): Promise<void> {
    if (this.#parts.environment.monotonic() - this.#roomCheckedAt >= ROOM_CHECK_MS)
      await this.#checkRoom(this.#replica.membership.configuration.learners);
  }

  onAttempt(): void {
    this.#reached.clear();
  }

  /** Gives nodes another chance, and notes which receivers make no progress. @param beganAt the start of the attempt */
  watch(beganAt: number): void {
    const { controller, environment, options, self } = this.#parts;
    const { host, log, isLeader } = this.#replica;
    const { nodes } = controller.state;
    const now = environment.monotonic();
    for (const [id, { directory, obstacle, until }] of this.#unable) {
      const hasReturned = obstacle.kind === 'absent' && host.isConnected({ id, directory });
      if (hasReturned) this.#storedAt.set(id, now);
      if (hasReturned || now >= until || !includes(nodes, { id, directory })) this.#unable.delete(id);
    }
    const { copied } = this;
    for (const peer of isLeader ? this.#replica.status().followers : []) {
      const { id, directory, written } = peer;
      if (this.#unable.get(id)?.obstacle.kind === 'no-room' || !includes(nodes, peer)) continue;
      if (written > (this.#reached.get(id) ?? 0)) {
        this.#reached.set(id, written);
        this.#storedAt.set(id, now);
      }
      const stillMs = now - Math.max(beganAt, this.#storedAt.get(id) ?? 0);
      const isExcused = includes(copied, peer) || log.health !== 'sound';
      const obstacle: Obstacle = host.isConnected(peer)
        ? { kind: 'stalled', node: id }
        : { kind: 'absent', node: id, leader: self.id };
      if (isExcused || stillMs < RECEIVER_ELECTIONS * options.electionMs) this.#unable.delete(id);
      else this.#unable.set(id, { directory, obstacle, until: now + UNABLE_MS });
    }
  }

  /** Passes over the first of these members that lacks room. @returns whether all have room */
  async #checkRoom(members: readonly Member[]): Promise<boolean> {
    const ids = members.map(({ id }) => id);
    const obstacle = await this.#room.obstacleOn(ids, this.#replica.log);
    this.#roomCheckedAt = this.#parts.environment.monotonic();
    if (obstacle === undefined) return true;
    const { id, directory } = members[ids.indexOf(obstacle.node)]!;
    this.#unable.set(id, { directory, obstacle, until: this.#roomCheckedAt + UNABLE_MS });
    return false;
  }
}
