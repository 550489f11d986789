/**
 * Keeps a node whose disk went back in time from voting as if it were whole (docs/internals/raft.md, "A disk that went back in time").
 *
 *   1. Nodes announce the version of their data directory, and store those of their peers (disk-lineage.ts).
 *   2. Each handshake tells a node its own last version, so it learns of a rollback before that peer's first Raft message.
 *   3. All its replicas then abstain, including those that the older copy does not have yet (term-recovery.ts brings them back).
 *
 * A node announces a run only once the run, and any rollback before it, is on its disk. Until then its peers keep the evidence.
 */
import { VarveError } from '../../errors/errors.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { includes, isVoter } from '../../raft/membership.js';
import type { Member, NodeId } from '../../raft/types.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { unpackDiskVersion } from '../../rpc/handshake.js';
import { type DiskVersion, FrameType } from '../../rpc/protocol.js';
import type { Store } from '../../store/store.js';
import type { Neighbors } from '../clock/neighbors.js';
import type { ControlPlane } from '../control/control-plane.js';
import { type Finding, found } from '../finding.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';
import { DiskLineage, LINEAGE_FILE } from './disk-lineage.js';

const ANNOUNCE_MS = 500;
/** The interval at which the peers' progress is saved, at two fsyncs each time. A new run does not wait for it. */
const SAVE_MS = 5000;

export interface RollbackGuardParts {
  readonly self: Member;
  readonly store: Store;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly neighbors: Neighbors;
  readonly partitions: Partitions;
  plane(): ControlPlane;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class RollbackGuard {
  readonly #parts: RollbackGuardParts;
  #lineage!: DiskLineage;
  /** The version that each peer was last sent on its current connection. */
  readonly #announced = new WeakMap<PeerLink, string>();
  #announceAt = 0;
  #announcements = 0;
  /** The last run of this process that is on disk; 0 if none. */
  #savedRun = 0;
  #hasNews = false;
  #saveAt = 0;
  #saving: Promise<void> | undefined;
  #isRecording = false;

  constructor(parts: RollbackGuardParts) {
    this.#parts = parts;
  }

  /** Called before any log is opened. */
  async open(): Promise<void> {
    const { store, event } = this.#parts;
    this.#lineage = new DiskLineage(store, await store.sideFiles.read(LINEAGE_FILE));
    if (this.#lineage.wasCorrupted) event('warn', 'lineage-corrupted', { file: LINEAGE_FILE });
  }

  get findings(): Finding[] {
    if (this.#lineage.rollback === 'none') return [];
    const { partitions, links } = this.#parts;
    const names = partitions.replicas.flatMap((each) =>
      each.recovery.hasLostTerms && this.#isVoter(each) ? each.name : [],
    );
    const nodes = [...links.values()].flatMap((link) => (link.isUp('control') ? [] : link.id));
    return found(
      'disk-rolled-back',
      names,
      nodes.length > 0 ? { nodes, detail: `; start node ${nodes.join(', ')}` } : { action: 'wait' },
    );
  }

  /** The versions to send in a handshake with this peer. */
  versionsOf(peer: NodeId): DiskVersion[] {
    return this.#lineage.versionsOf(peer);
  }

  /** Compares this directory with the versions of it that a peer has sent in its handshake. */
  check(link: PeerLink, seen: readonly DiskVersion[]): void {
    this.#announced.delete(link);
    const lost = seen.find((version) => this.#lineage.lacks(version));
    if (lost === undefined) return;
    const [, run, , lsn] = lost;
    const message = `the data directory lacks writes that it had reported as durable to node ${link.id}: it is an older copy, or its disk lost them. Its replicas abstain until they have caught up`;
    this.#parts.event('error', 'disk-rolled-back', { peer: link.id, run, lsn, message });
    this.#lineage.noteLost(lost);
    for (const replica of this.#parts.partitions.replicas) replica.recovery.loseTerms();
  }

  /** Called for each replica before it gets a message. */
  opened(replica: Replica): void {
    const { rollback } = this.#lineage;
    // A replica that was moved here after the copy was made is opened only when a leader contacts it, which may be at any time.
    const mayBeMovedHere = rollback === 'recorded' && replica.term === 0 && !this.#isVoter(replica);
    if (rollback === 'pending' || mayBeMovedHere) replica.recovery.loseTerms();
  }

  /** Takes a peer's announcement. @returns false for a frame of another type */
  onFrame(link: PeerLink, { type, header }: Frame): boolean {
    if (type !== FrameType.DiskVersion) return false;
    if (this.#lineage.notePeer(link.id, unpackDiskVersion(unpackHeader(header)))) this.#saveAt = 0;
    this.#hasNews = true;
    return true;
  }

  tick(now: number): void {
    if (now < this.#announceAt) return;
    this.#announceAt = now + ANNOUNCE_MS;
    const { links, plane } = this.#parts;
    const isPending = this.#lineage.rollback === 'pending';
    const isOn = isPending || (links.size > 0 && plane().controller.hasBegun);
    const isDue = (isOn && this.#savedRun !== this.#lineage.run) || (this.#hasNews && now >= this.#saveAt);
    if (isDue && this.#saving === undefined) {
      this.#saveAt = now + SAVE_MS;
      this.#saving = this.#save().finally(() => (this.#saving = undefined));
    }
    this.#announce();
    if (isPending && !this.#isRecording) void this.#record();
  }

  /** Called once the links are closed. */
  async close(): Promise<void> {
    await this.#saving;
    if (this.#savedRun === 0 && !this.#hasNews) return;
    this.#lineage.endRun();
    await this.#save();
  }

  /** Tells the neighbors and new connections. The other peers take turns, so that the cost does not grow with their number. */
  #announce(): void {
    if (this.#savedRun !== this.#lineage.run) return;
    const { version } = this.#lineage;
    const text = version.join();
    const { links, neighbors } = this.#parts;
    const turn = this.#announcements++ % links.size;
    for (const [index, link] of [...links.values()].entries()) {
      if (this.#announced.get(link) === text) continue;
      if (index !== turn && this.#announced.has(link) && neighbors.of(link) === 'distant') continue;
      if (link.sendDiskVersion(version)) this.#announced.set(link, text);
    }
  }

  async #save(): Promise<void> {
    const { store } = this.#parts;
    // A full disk keeps its reserve for votes and deletions.
    if (store.failed !== undefined || store.stats().full) return;
    const { run } = this.#lineage;
    this.#hasNews = false;
    try {
      await store.sideFiles.replace(LINEAGE_FILE, this.#lineage.encode());
      if (this.#savedRun !== run) for (const link of this.#parts.links.values()) this.#announced.delete(link);
      this.#savedRun = run;
      this.#announce();
    } catch (error) {
      this.#hasNews = true;
      this.#onError(error);
    }
  }

  /** Ends a pending rollback once every replica that the controller has given this node is open, and has recorded it durably. */
  async #record(): Promise<void> {
    const { plane } = this.#parts;
    const { run } = this.#lineage;
    this.#isRecording = true;
    try {
      if (!(await plane().controller.query(() => this.#areAllOpen()))) return;
      // All logs share one journal, so this flushes their hard states too.
      await plane().controller.replica.log.flush();
      if (this.#lineage.run !== run) return;
      this.#lineage.rollback = 'recorded';
      this.#hasNews = true;
      this.#saveAt = 0;
    } catch (error) {
      this.#onError(error);
    } finally {
      this.#isRecording = false;
    }
  }

  #areAllOpen(): boolean {
    const { self, store, partitions, plane } = this.#parts;
    const isOpen = (topicId: string, index: number): boolean => partitions.find(topicId, index) !== undefined;
    const stored = store.listLogs().filter(({ topicId }) => plane().topicOf(topicId) !== undefined);
    return (
      stored.every(({ topicId, partition }) => isOpen(topicId, partition)) &&
      [...plane().topics.values()].every(({ topicId, initialVoters }) =>
        initialVoters.every((voters, index) => !includes(voters, self) || isOpen(topicId, index)),
      )
    );
  }

  #isVoter({ membership }: Replica): boolean {
    return isVoter(membership.configuration, this.#parts.self);
  }

  /** A later tick tries again after an outage or a full disk, and a failed store reports itself. */
  #onError(error: unknown): void {
    if (!(error instanceof VarveError) || error.code === 'INVARIANT_BROKEN') this.#parts.onFatal(error);
  }
}
