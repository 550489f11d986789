/**
 * Brings back a replica that has lost terms and votes, because its disk went back in time.
 *
 * It may have helped to depose any leader that it hears, so it answers none, and is as good as down. Instead it asks the leader for a
 * read index, which then needs a majority without this replica. That majority overlaps every other one in a node that remembers, so
 * no later term has had a leader. The replica takes that term, and abstains like any other until it has caught up (raft/abstention.ts).
 */
import { VarveError } from '../../errors/errors.js';
import type { Connection } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { PeerLink } from '../wire/peer-link.js';
import { confirmTermHeader } from '../wire/request-headers.js';
import type { Partitions } from './partitions.js';
import type { Replica } from './replica.js';

const TIMEOUT_MS = 5000;
/** The most requests of a node that wait for an answer. Other replicas ask at their leader's next heartbeat. */
const MAX_REQUESTS = 256;

type ReadFence = (replica: Replica) => Promise<number>;

export class TermRecovery {
  readonly #partitions: Partitions;
  readonly #readFence: ReadFence;
  readonly #asking = new Set<Replica>();

  /** @param readFence reads a partition's fence from the controller, linearizably */
  constructor(partitions: Partitions, readFence: ReadFence) {
    this.#readFence = readFence;
    this.#partitions = partitions;
  }

  /** Called in place of handling a leader's message. */
  ask(leader: PeerLink, replica: Replica): void {
    if (this.#asking.has(replica) || this.#asking.size >= MAX_REQUESTS) return;
    this.#asking.add(replica);
    const { topicId, partition } = replica.log;
    void leader
      .ask(FrameType.ConfirmTerm, [topicId, partition], TIMEOUT_MS)
      .then(
        ([term]) => Number.isSafeInteger(term) && replica.recovery.regainTerm(term as number, leader.id),
        // The next message of a leader causes another request.
        () => {},
      )
      .finally(() => this.#asking.delete(replica));
  }

  /** Answers a follower's request. @returns false for a frame of another type */
  onFrame({ type, header, correlationId }: Frame, connection: Connection): boolean {
    if (type !== FrameType.ConfirmTerm) return false;
    confirmedTerm(this.#partitions.find(...confirmTermHeader(header)), this.#readFence).then(
      (term) => connection.reply(FrameType.ConfirmTermReply, correlationId, [term]),
      (error: VarveError) => connection.replyError(correlationId, error),
    );
    return true;
  }
}

async function confirmedTerm(replica: Replica | undefined, readFence: ReadFence): Promise<number> {
  if (replica === undefined) throw new VarveError('NOT_LEADER', 'this node has no replica of that partition');
  const { term } = replica;
  const attempt = replica.isLeader ? replica.recovery.provisionalEpoch : undefined;
  if (attempt === undefined) await replica.readIndex();
  // A recovery has no majority to ask. No later term has had a leader while its attempt is the fence.
  else if ((await readFence(replica)) !== attempt) throw replica.notLeader();
  return term;
}
