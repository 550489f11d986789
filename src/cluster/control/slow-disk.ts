/**
 * Keeps a slow disk from slowing the cluster. A slow follower delays nobody, since a majority commits without it. A slow leader
 * does: its producers are throttled once too much waits for its disk. So a node whose writes keep waiting much longer than those of
 * most other nodes hands its partitions over, and gets them back when that has ended.
 *
 * Slowness is relative, so nothing moves when all disks are overloaded. Peers are polled only while local writes are delayed.
 */
import { BOUNDED_STATE_LEVEL } from '../../controller/controller-state.js';
import type { Environment, Timer } from '../../environment.js';
import type { NodeId } from '../../raft/types.js';
import type { Connection } from '../../rpc/connection.js';
import { type Frame, unpackHeader } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Store } from '../../store/store.js';
import type { NodeEvent } from '../../node-event.js';
import { handOver } from '../replica/leadership-handover.js';
import type { Replica } from '../replica/replica.js';
import type { PeerLink } from '../wire/peer-link.js';
import type { LeaderBalance } from './leader-balance.js';

const CHECK_MS = 500;
/** A disk is slow if, in `checks` consecutive checks, its writes wait `delayMs` and `factor` times as long as on most other nodes. */
const SLOW = { delayMs: 100, factor: 4, checks: 6 };
/** A disk has recovered after this many checks in which it was not slow. */
const RECOVERY_CHECKS = 60;
/** The delay before a failed leadership transfer is retried, since producers are refused during each transfer. */
const RETRY_MS = 5000;

/** The state of a node's own disk, which it sends when it asks peers for their write delay. */
type DiskState = 'unsure' | 'slow' | 'recovered';

export interface SlowDiskParts {
  readonly environment: Environment;
  readonly store: Pick<Store, 'writeDelayMs'>;
  readonly links: ReadonlyMap<NodeId, PeerLink>;
  readonly partitions: { readonly replicas: readonly Replica[] };
  readonly balance: LeaderBalance;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class SlowDisk {
  readonly #parts: SlowDiskParts;
  #timer: Timer | undefined;
  #slowChecks = 0;
  #goodChecks = 0;
  #warning: string | undefined;
  #handOverAt = 0;
  #attempt = 0;

  constructor(parts: SlowDiskParts) {
    this.#parts = parts;
  }

  /** The slow-disk warnings that `/readyz` shows. */
  get warnings(): string[] {
    return this.#warning === undefined ? [] : [this.#warning];
  }

  start(): void {
    this.#timer = this.#parts.environment.every(CHECK_MS, () => void this.#check().catch(this.#parts.onFatal));
  }

  stop(): void {
    this.#parts.environment.cancel(this.#timer);
    this.#timer = undefined;
  }

  /** Answers a peer's request for this node's write delay. @returns false for a frame of another type */
  onFrame(link: PeerLink, { type, header, correlationId }: Frame, connection: Connection): boolean {
    if (type !== FrameType.DiskDelay) return false;
    const { balance, store } = this.#parts;
    const [state] = unpackHeader(header) as [DiskState];
    if (state === 'slow') balance.peerDown(link.id);
    else if (state === 'recovered' && this.#timer !== undefined && link.isUp('data')) balance.peerUp(link.id);
    connection.reply(FrameType.DiskDelayReply, correlationId, [store.writeDelayMs]);
    return true;
  }

  async #check(): Promise<void> {
    const delayMs = this.#parts.store.writeDelayMs;
    if (delayMs < SLOW.delayMs) return this.#onGood();
    const others = await this.#ask(this.#warning === undefined ? 'unsure' : 'slow');
    if (this.#timer === undefined) return;
    const faster = new Map([...others].filter(([, ms]) => ms * SLOW.factor <= delayMs));
    // A majority of the peers must be faster. Otherwise commits would wait for a slow disk under any leader.
    return faster.size > this.#parts.links.size / 2 ? this.#onSlow(delayMs, faster) : this.#onGood();
  }

  async #onSlow(delayMs: number, faster: ReadonlyMap<NodeId, number>): Promise<void> {
    const { environment, partitions, event } = this.#parts;
    if (++this.#slowChecks < SLOW.checks) return;
    this.#goodChecks = 0;
    const [ownMs, othersMs] = [Math.round(delayMs), Math.ceil(Math.max(...faster.values()))];
    const message = `the disk is slow: writes waited ${ownMs} ms here and up to ${othersMs} ms on most other nodes, so this node gives up its leaderships. Check the device and its limits`;
    if (this.#warning === undefined) event('warn', 'disk-slow', { message });
    this.#warning = message;
    if (environment.monotonic() < this.#handOverAt) return;
    this.#handOverAt = environment.monotonic() + RETRY_MS;
    await handOver(partitions.replicas, this.#attempt++, (id) => faster.has(id));
  }

  async #onGood(): Promise<void> {
    this.#slowChecks = 0;
    if (this.#warning === undefined || ++this.#goodChecks < RECOVERY_CHECKS) return;
    this.#warning = undefined;
    this.#parts.event('info', 'disk-recovered', {});
    await this.#ask('recovered');
  }

  /** Asks the peers for their write delay. @returns the delay of each that answered in time */
  async #ask(state: DiskState): Promise<Map<NodeId, number>> {
    const delays = new Map<NodeId, number>();
    const links = [...this.#parts.links.values()].filter(({ featureLevel }) => featureLevel >= BOUNDED_STATE_LEVEL);
    await Promise.allSettled(
      links.map(async (link) => {
        const [ms] = await link.ask(FrameType.DiskDelay, [state], CHECK_MS);
        if (typeof ms === 'number') delays.set(link.id, ms);
      }),
    );
    return delays;
  }
}
