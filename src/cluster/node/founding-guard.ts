/**
 * Keeps apart two clusters of one name. Nodes that start without their volumes can found a second one, whose logs have the same ids
 * as the first one's, and would overwrite them.
 *
 * Each handshake between nodes names the sender's founding, so both sides refuse before the first Raft message. A node of an earlier
 * release names none, and is refused once it has sent its initial voters.
 */
import { createHash } from 'node:crypto';
import type { Environment } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Member, NodeId } from '../../raft/types.js';
import type { FoundingStamp } from '../../rpc/protocol.js';
import { isReservedTopicName } from '../../controller/internal-topics.js';
import { shownTime } from '../../errors/shown.js';
import type { Store } from '../../store/store.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import { type Finding, found } from '../finding.js';
import type { Partitions } from '../replica/partitions.js';
import type { Founding } from '../wire/founding.js';

/** A refused peer connects every second, so one that has been silent for this long has stopped. */
const FORGET_MS = 10_000;
const MAX_REFUSED = 64;
const UNKNOWN = -1;

export interface FoundingGuardParts {
  readonly self: NodeId;
  readonly environment: Environment;
  readonly store: Store;
  readonly partitions: Partitions;
  founding(): Founding;
  /** Whether the controller's state has this data directory as a node's. */
  isRegistered(peer: Member): boolean;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
}

interface Refused {
  readonly directory: string;
  readonly stamp: FoundingStamp;
  readonly at: number;
}

export class FoundingGuard {
  readonly #parts: FoundingGuardParts;
  readonly #refused = new Map<NodeId, Refused>();
  /** The first founding that this node met while it had none. It may have stored that cluster's records since. */
  #met: FoundingStamp | undefined;

  constructor(parts: FoundingGuardParts) {
    this.#parts = parts;
  }

  /** What this node says in its handshakes; undefined before it knows its founding. */
  get stamp(): FoundingStamp | undefined {
    const { members, foundedAt } = this.#parts.founding();
    if (members === undefined) return undefined;
    const logs = this.#parts.partitions.replicas.map(({ log }) => log);
    // A topic may be stored and not open, until the controller has a leader.
    const stored = this.#parts.store.listLogs();
    const topics = new Set(
      stored.map(({ topic }) => topic).filter((topic) => !isInternalTopic(topic) && !isReservedTopicName(topic)),
    );
    return ['founding', idOf(members), foundedAt, topics.size, logs.reduce((sum, log) => sum + log.sizeBytes, 0)];
  }

  /** Whether this node, or one that has tried to connect, belongs to a founded cluster. */
  get knowsFounding(): boolean {
    return this.#met !== undefined || this.#parts.founding().members !== undefined;
  }

  get findings(): Finding[] {
    const { self, founding } = this.#parts;
    const others = [...this.#recent()].flatMap(([id, { stamp }]) => {
      const older = olderOf(self, this.#own, id, stamp);
      const nodes = [self, id].filter((node) => node !== older);
      return found('other-founding', [id], { detail: this.#compare(id, stamp), nodes });
    });
    const { awaitsOperator, nodeIds } = founding();
    return [...found('not-founded', awaitsOperator, { nodes: nodeIds, command: ['cluster', 'found'] }), ...others];
  }

  /** @throws VarveError WRONG_CLUSTER if the peer has another founding */
  check(peer: Member, told: FoundingStamp | undefined): void {
    const { environment, founding, isRegistered, event } = this.#parts;
    const last = this.#recent().get(peer.id);
    const isRepeated = last?.directory === peer.directory;
    const stamp = told ?? (isRepeated && last.stamp[3] === UNKNOWN ? last.stamp : undefined);
    const { members } = founding();
    if (members === undefined) this.#met ??= stamp;
    this.#refused.delete(peer.id);
    // Earlier releases let a node of another founding join, and an upgrade must not expel it.
    if (stamp === undefined || stamp[1] === (members ? idOf(members) : this.#met![1]) || isRegistered(peer)) return;
    const message = `two clusters have this cluster id: ${this.#compare(peer.id, stamp)}. Keep both data directories, and check that each node has its own volume mounted`;
    if (this.#refused.size < MAX_REFUSED) {
      this.#refused.set(peer.id, { directory: peer.directory, stamp, at: environment.monotonic() });
      if (!isRepeated) event('error', 'other-founding', { peer: peer.id, message });
    }
    throw new VarveError('WRONG_CLUSTER', message);
  }

  /** Checks the initial voters that a connected peer has sent. @throws VarveError WRONG_CLUSTER */
  checkVoters(peer: Member, members: readonly Member[], foundedAt: number): void {
    if (members.length > 0) this.check(peer, ['founding', idOf(members), foundedAt, UNKNOWN, UNKNOWN]);
  }

  get #own(): FoundingStamp {
    return this.stamp ?? this.#met!;
  }

  #recent(): ReadonlyMap<NodeId, Refused> {
    const now = this.#parts.environment.monotonic();
    for (const [id, { at }] of this.#refused) if (now - at > FORGET_MS) this.#refused.delete(id);
    return this.#refused;
  }

  #compare(peer: NodeId, stamp: FoundingStamp): string {
    const [self, own] = [this.#parts.self, this.#own];
    const older = olderOf(self, own, peer, stamp);
    const verdict = older === undefined ? 'it is unknown which is older' : `node ${older} has the older one`;
    return `${verdict} (node ${self}: ${describe(own)}; node ${peer}: ${describe(stamp)})`;
  }
}

/** A founding's id follows from its random directory ids, so clusters of earlier releases have one too. */
function idOf(members: readonly Member[]): string {
  const directories = members.map(({ directory }) => directory).sort();
  return createHash('sha256').update(directories.join()).digest('hex').slice(0, 32);
}

/** A founding without a date is from an earlier release, and counts as the older one. */
function olderOf(a: NodeId, [, , aAt]: FoundingStamp, b: NodeId, [, , bAt]: FoundingStamp): NodeId | undefined {
  if (aAt === bAt) return undefined;
  return aAt < bAt ? a : b;
}

function describe([, , foundedAt, topics, bytes]: FoundingStamp): string {
  const when = foundedAt === 0 ? 'by an earlier release' : shownTime(foundedAt);
  if (topics === UNKNOWN) return `founded ${when}`;
  return `founded ${when}, ${topics} ${topics === 1 ? 'topic' : 'topics'}, at least ${bytes.toLocaleString('en-US')} bytes`;
}
