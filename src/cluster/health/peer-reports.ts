/**
 * Exchanges the nodes' reports, and answers what the others are good for. A close peer gets the report at every check, and any other
 * for a few checks after a change.
 */
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Neighbors } from '../clock/neighbors.js';
import type { ControlPlane } from '../control/control-plane.js';
import type { LeaderBalance } from '../control/leader-balance.js';
import { type Finding, found } from '../finding.js';
import { DataProgress, STUCK_CHECKS } from '../wire/data-progress.js';
import type { PeerLink } from '../wire/peer-link.js';

/** For how many health checks a newly connected peer counts as joining. This many checks take about three election timeouts. */
const JOINING_CHECKS = 6;

/** A field is missing before the first report, or if the sender's release lacks it. */
interface Report {
  /** The node is fit, and its disk is not full. */
  works: boolean;
  isFull?: boolean;
  isSlow?: boolean;
  writeDelayMs?: number;
  /** @see AccessLag.changedBefore */
  accessChangedBefore?: number;
  /** The peers that the node is connected to. */
  hears?: readonly NodeId[] | undefined;
}

interface Peer extends Report {
  readonly data: DataProgress;
  /** The number of checks since this process of the peer was first connected. */
  checks: number;
  /** The peer is working off a backlog of this node's data. */
  isDraining?: boolean;
  /** What the peer was last sent, and on which data connection, apart from the write delay. */
  told?: string;
  /** The bytes that the peer was last told to expect, and the number of reports that it still needs to tell whether they are stuck. */
  toldBytes?: number;
  reportsOwed?: number;
}

export interface PeerReportsParts {
  readonly self: NodeId;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly neighbors: Neighbors;
  readonly balance: LeaderBalance;
  plane(): ControlPlane;
}

export class PeerReports {
  /** The nodes, this one included, whose disks were full at the last check or report. */
  fullNodes: ReadonlySet<NodeId> = new Set();
  readonly #parts: PeerReportsParts;
  /** The key is `PeerLink.peer`, so a report ends with its process. */
  readonly #peers = new WeakMap<object, Peer>();
  #own: Report = { works: true, writeDelayMs: 0 };
  #hasNewLinks = false;
  /** The peers that the last report named as connected. */
  #reportedLinks: readonly NodeId[] = [];

  constructor(parts: PeerReportsParts) {
    this.#parts = parts;
  }

  /** Whether the node runs, in whatever state: this node or one of its peers is connected to it. */
  isAlive(id: NodeId): boolean {
    return this.#reportOf(id) !== undefined || this.where(({ hears }) => hears?.includes(id)).length > 0;
  }

  /** Whether the node takes writes, and so replicas. One below the cluster's feature level does not. */
  mayReceive(id: NodeId): boolean {
    const { links, plane } = this.#parts;
    const level = links.get(id)?.featureLevel ?? Number.POSITIVE_INFINITY;
    return this.#reportOf(id)?.works === true && level >= plane().controller.machine.version;
  }

  /** Whether two nodes are connected, as both report; undefined if one does not run, or neither has reported to this node. */
  areLinked(a: NodeId, b: NodeId): boolean | undefined {
    if (!this.isAlive(a) || !this.isAlive(b)) return undefined;
    const { self } = this.#parts;
    if (a === self || b === self) return this.#reportOf(a === self ? b : a) !== undefined;
    const claims = [this.of(a)?.hears?.includes(b), this.of(b)?.hears?.includes(a)];
    if (claims.includes(false)) return false;
    return claims.includes(true) ? true : undefined;
  }

  /** Whether a peer has connected so recently that it may not have reached all the others yet. */
  isJoining(id: NodeId): boolean {
    return (this.of(id)?.checks ?? JOINING_CHECKS) < JOINING_CHECKS;
  }

  /** A slow follower delays nobody, but a slow leader throttles its producers. */
  mayLead(id: NodeId): boolean {
    return this.mayReceive(id) && !this.#reportOf(id)!.isSlow;
  }

  /** The data directory with which a peer is connected. */
  directoryOf(id: NodeId): string | undefined {
    return this.#parts.links.get(id)?.connectedDirectory;
  }

  /** The peers, connected or not, that report their write delay at every check. */
  get close(): NodeId[] {
    const { links, neighbors } = this.#parts;
    return [...links.values()].filter((link) => neighbors.of(link) === 'close').map(({ id }) => id);
  }

  get hasMajority(): boolean {
    return this.where().length + 1 >= majority(this.#parts.links.size + 1);
  }

  get findings(): Finding[] {
    return [...this.#parts.links.values()].flatMap(({ id, lastError }) => {
      const detail =
        id > this.#parts.self
          ? 'the node with the higher id connects, so read its log'
          : (lastError?.message ?? 'no answer yet');
      const action = this.isAlive(id) ? 'repair-network' : 'start';
      return found('peer-unreachable', this.of(id) ? [] : [id], {
        severity: this.hasMajority ? 'notice' : 'warning',
        action,
        detail,
      });
    });
  }

  /** What is known of a peer; undefined unless it is connected. */
  of(id: NodeId): Peer | undefined {
    const link = this.#parts.links.get(id);
    if (!link?.isUp('control')) return undefined;
    if (!this.#peers.has(link.peer!)) this.#peers.set(link.peer!, { works: true, checks: 0, data: new DataProgress() });
    return this.#peers.get(link.peer!);
  }

  /** The connected peers that pass a test. */
  where(test: (peer: Peer, id: NodeId) => unknown = () => true): NodeId[] {
    return [...this.#parts.links.keys()].filter((id) => this.of(id) !== undefined && test(this.of(id)!, id));
  }

  /** Sends this node's report, and replaces data connections that are stuck. */
  send(own: Required<Omit<Report, 'hears'>>): void {
    this.#own = own;
    this.#countFull();
    this.#tell((link, peer) => {
      peer.checks++;
      const isStuck = peer.data.check(link.dataBytesIn);
      if (isStuck) replaceData(link, peer.data);
      return { isStuck, isDue: isStuck || this.#parts.neighbors.of(link) === 'close' };
    });
  }

  /**
   * Called when a peer has connected or disconnected. A lost link is reported at once, since the controller would meanwhile place new
   * partitions across it. New links wait for the next tick, so that one report covers many.
   */
  onLinks(): void {
    this.#hasNewLinks = true;
    if (this.#reportedLinks.some((id) => this.of(id) === undefined)) this.sendNewLinks();
  }

  /** Reports changed links without waiting for the next check, since the placement of new partitions waits for them. */
  sendNewLinks(): void {
    if (this.#hasNewLinks) this.#tell(() => ({ isStuck: false, isDue: false }));
  }

  /** Sends this node's health report to each peer that is due for one, or that has not been told its present content. */
  #tell(check: (link: PeerLink, peer: Peer) => { readonly isStuck: boolean; readonly isDue: boolean }): void {
    this.#hasNewLinks = false;
    const hears = this.where();
    this.#reportedLinks = hears;
    const { works, accessChangedBefore, isFull, isSlow, writeDelayMs } = this.#own;
    const standing = [works, accessChangedBefore, isFull, isSlow, hears].join();
    for (const link of this.#parts.links.values()) {
      const peer = this.of(link.id);
      if (peer === undefined) continue;
      const { isStuck, isDue } = check(link, peer);
      if (!takeNews(peer, link, standing) && !isDue) continue;
      // The peer is told, since the end of a stuck connection may not reach it either.
      link.sendFitness(works, [
        isStuck,
        peer.data.isDraining,
        accessChangedBefore,
        isFull,
        isSlow,
        writeDelayMs,
        hears,
      ]);
    }
  }

  /** Takes a peer's report. @returns false for a frame of another type */
  onFrame(link: PeerLink, { type, header }: Frame): boolean {
    const peer = this.of(link.id);
    if (peer === undefined || type !== FrameType.Fitness) return false;
    const wasSlow = peer.isSlow;
    const [works, sentBytes, isStuck, isDraining, accessChangedBefore, isFull, ...rest] = unpackHeader(header);
    const [isSlow, writeDelayMs, hears] = rest;
    Object.assign(peer, { works, isDraining, accessChangedBefore, isFull, isSlow, writeDelayMs });
    peer.hears = Array.isArray(hears) ? hears : undefined;
    peer.data.reportedBytes = Number(sentBytes);
    if (isStuck === true) replaceData(link, peer.data);
    if (isFull !== this.fullNodes.has(link.id)) this.#countFull();
    if (wasSlow && !peer.isSlow && link.isUp('data')) this.#parts.balance.peerUp(link.id);
    return true;
  }

  #reportOf(id: NodeId): Report | undefined {
    return id === this.#parts.self ? this.#own : this.of(id);
  }

  #countFull(): void {
    this.fullNodes = new Set([this.#parts.self, ...this.where()].filter((id) => this.#reportOf(id)!.isFull));
  }
}

/** Whether a report would tell the peer anything. If so, it counts as sent. */
function takeNews(peer: Peer, link: PeerLink, standing: string): boolean {
  const told = `${standing} ${link.dataConnections} ${peer.data.isDraining}`;
  const hasData = link.dataBytesOut !== peer.toldBytes || peer.isDraining === true || !link.isUp('data');
  peer.reportsOwed = hasData ? 2 * STUCK_CHECKS : Math.max(0, (peer.reportsOwed ?? 0) - 1);
  const isNews = told !== peer.told || peer.reportsOwed > 0;
  peer.told = told;
  peer.toldBytes = link.dataBytesOut;
  return isNews;
}

function replaceData(link: PeerLink, data: DataProgress): void {
  data.noteStuck();
  link.dropStuck();
}
