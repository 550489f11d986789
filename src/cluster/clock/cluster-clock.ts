/**
 * A node's wall clock: the time that a majority of the cluster's nodes agree on. Expiry, retention and timeouts follow
 * it, so one machine whose clock jumps or is wrong cannot trigger them.
 *
 * The agreed time advances with the monotonic clock. It moves forward only as far as a majority of the machines' clocks
 * is ahead of it, and back only as far as a majority is behind; with three machines, it is their median. A machine
 * whose own clock is within TOLERANCE_MS of the agreed time uses its own.
 *
 * All times here are offsets from this process's monotonic clock. A peer reads its clock between request and reply, so
 * its reading is an interval. A slow or frozen peer gives a wide interval, which does not move the agreed time. A starting
 * node takes the interval's early end, so that nothing expires too soon, and reports only a skew that the interval cannot explain.
 *
 * If only two nodes restart and their clocks disagree, the earlier one is used, unless it is behind the stored logs.
 * Two wrong clocks can make the time jump, because after a restart a clock that is ahead looks the same as downtime.
 */
import type { Environment, Timer } from '../../system/environment.js';
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import type { Connection } from '../../rpc/connection.js';
import type { Frame } from '../../rpc/frame.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Metric } from '../../diagnostics/metric.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import { type Finding, found } from '../finding.js';
import type { PeerLink } from '../wire/peer-link.js';

const TOLERANCE_MS = 1000;
const ASK_EVERY_MS = 1000;
/** A reading holds until a clock jumps, so more peers than this take turns. Any jump that this shows makes the node ask them all. */
const MAX_ASKED_TOGETHER = 4;
const ANSWER_TIMEOUT_MS = 5000;
/** How long state machines wait for a peer's clock. Only those with one replica can lead without a peer. */
const FIRST_ANSWER_MS = 10_000;

export type ClockPeer = Pick<PeerLink, 'id' | 'isUp' | 'ask'>;

/** The sender's own wall clock, and the cluster's agreed time if the sender knows it. */
type ClockReplyHeader = [wall: number, agreed: number | null];

interface Reading {
  readonly low: number;
  readonly high: number;
  /** A lower bound on the peer's agreed time. */
  readonly agreed: number | undefined;
}

export class ClusterClock {
  /** The machine's environment, with this clock as `now`. */
  readonly environment: Environment;
  readonly #machine: Environment;
  readonly #onEvent: (event: NodeEvent) => void;
  readonly #readings = new Map<NodeId, Reading>();
  /** The peers whose clocks are compared; undefined while the node starts. */
  #peers: ReadonlyMap<NodeId, ClockPeer> | undefined;
  #timer: Timer | undefined;
  #turn = 0;
  #hasSeenJump = false;
  #own: number;
  #agreed: number;
  /** The latest that the agreed time can be, if `#agreed` came from a slow reply. It is used only for reports. */
  #agreedAtMost: number;
  /** Whether a majority of the nodes has answered since this node started. */
  #isConfirmed = false;
  /** Whether a majority of the clocks has been seen not to be ahead of the agreed time, so that it will not have to jump forward. */
  #isUndisputed = false;
  #isSkewed = false;
  #startedAt = Number.POSITIVE_INFINITY;
  #firstAnswer: Promise<void> | undefined;
  #onFirstAnswer = (): void => {};

  constructor(machine: Environment, onEvent: (event: NodeEvent) => void) {
    this.#machine = machine;
    this.#onEvent = onEvent;
    this.#own = machine.now() - machine.monotonic();
    this.#agreed = this.#own;
    this.#agreedAtMost = this.#own;
    this.#firstAnswer = new Promise((resolve) => {
      this.#onFirstAnswer = resolve;
    });
    const agreed = {
      now: () => this.#now(),
      observe: (time: number) => this.#observe(time),
      isTimeAgreed: () => this.#isConfirmed,
      clockEvidence: () => this.#evidence(),
      whenClockCompared: () => this.#firstAnswer,
    };
    // A test clock is shared by all nodes, so it is used as it is.
    this.environment = Object.freeze({ ...machine, ...(machine.testClock === undefined && agreed) });
  }

  /** @param self this node's id, which keeps nodes that start together from asking the same peers */
  start(peers: ReadonlyMap<NodeId, ClockPeer>, self: NodeId = 0): void {
    this.#turn = self;
    this.#peers = peers;
    this.#startedAt = this.#machine.monotonic();
    if (this.#machine.testClock !== undefined) return;
    this.#timer = this.#machine.every(ASK_EVERY_MS, () => this.#refresh());
    this.#refresh();
  }

  stop(): void {
    this.#machine.cancel(this.#timer);
  }

  /**
   * Asks a peer for its time. Call it first on a new control connection, so that the answer arrives before any vote that could make this
   * node a leader.
   */
  ask(peer: ClockPeer): void {
    if (this.#machine.testClock !== undefined) return;
    if (!peer.isUp('control')) return;
    const askedAt = this.#machine.monotonic();
    peer.ask(FrameType.Clock, [], ANSWER_TIMEOUT_MS).then(
      (header) => {
        const [wall, agreed] = header as ClockReplyHeader;
        if (!Number.isFinite(wall)) return;
        const now = this.#machine.monotonic();
        const reading = { low: wall - now, high: wall - askedAt };
        const before = this.#readings.get(peer.id) ?? reading;
        this.#hasSeenJump ||= Math.max(reading.low - before.high, before.low - reading.high) > TOLERANCE_MS;
        this.#readings.set(peer.id, { ...reading, agreed: Number.isFinite(agreed) ? agreed! - now : undefined });
        this.#agree();
      },
      () => this.forget(peer.id),
    );
  }

  forget(peer: NodeId): void {
    this.#readings.delete(peer);
  }

  /** Answers a peer's Clock request. @returns false for other frames */
  onFrame({ type, correlationId }: Frame, connection: Pick<Connection, 'reply'>): boolean {
    if (type !== FrameType.Clock) return false;
    const agreed = this.#isConfirmed ? this.#agreed + this.#machine.monotonic() : null;
    const header: ClockReplyHeader = [this.#machine.now(), agreed];
    connection.reply(FrameType.ClockReply, correlationId, header);
    return true;
  }

  get skewMs(): number {
    return Math.round(beyond(this.#own, this.#agreed, this.#agreedAtMost));
  }

  get findings(): Finding[] {
    return found('clock-skewed', this.#isSkewed, { detail: Math.round(this.skewMs / 1000) });
  }

  metrics(): Metric[] {
    const help = "How far this machine's clock is ahead of the time that a majority of the nodes agree on";
    return [{ name: 'varve_clock_skew_seconds', type: 'gauge', help, samples: [[this.skewMs / 1000]] }];
  }

  #evidence(): ReturnType<NonNullable<Environment['clockEvidence']>> {
    if (this.#peers === undefined) return 'uncompared';
    if (this.#peers.size === 0) return 'alone';
    if (this.#isConfirmed) return this.#isUndisputed ? 'majority' : 'disputed';
    return 'uncompared';
  }

  #endWait(): void {
    this.#firstAnswer = undefined;
    this.#onFirstAnswer();
  }

  #now(): number {
    const wall = this.#machine.now();
    const monotonic = this.#machine.monotonic();
    // The local clock has jumped. Ask the peers now, in case theirs have too.
    if (Math.abs(wall - monotonic - this.#own) > TOLERANCE_MS) this.#refresh();
    return Math.abs(wall - monotonic - this.#agreed) <= TOLERANCE_MS ? wall : Math.floor(monotonic + this.#agreed);
  }

  /**
   * Advances the agreed time towards a timestamp found in a log. If the agreed time came from a clock that is behind, timers based on it
   * would fire early once another node's clock corrects it.
   */
  #observe(time: number): void {
    const floor = time - this.#machine.monotonic() - TOLERANCE_MS;
    if (this.#agreed >= floor || !this.#isConfirmed) return;
    const clocks = [this.#own, ...Array.from(this.#readings.values(), ({ low }) => low)].sort((a, b) => a - b);
    // Advance no further than a majority of the clocks allows.
    this.#agreed = clocks.slice(0, majority(this.#peers!.size + 1)).find((clock) => clock >= floor) ?? this.#agreed;
  }

  #refresh(): void {
    this.#agree();
    const peers = [...(this.#peers?.values() ?? [])];
    const takeTurns = peers.length > MAX_ASKED_TOGETHER;
    // Old readings of clocks that have since been corrected could form a majority with new ones.
    if (takeTurns && this.#hasSeenJump) this.#readings.clear();
    this.#hasSeenJump = false;
    for (const [index, peer] of peers.entries()) {
      const hasTurn = !takeTurns || index === this.#turn % peers.length;
      if (hasTurn || !this.#isUndisputed || !this.#readings.has(peer.id)) this.ask(peer);
    }
    this.#turn++;
  }

  #agree(): void {
    const own = this.#machine.now() - this.#machine.monotonic();
    const [before, beforeAtMost, wasConfirmed] = [this.#agreed, this.#agreedAtMost, this.#isConfirmed];
    const readings = [{ low: own, high: own, agreed: undefined }, ...this.#readings.values()];
    this.#hasSeenJump ||= Math.abs(own - this.#own) > TOLERANCE_MS;
    this.#own = own;
    if (!wasConfirmed) {
      // Adopt a peer's agreed time if there is one. Otherwise use the earliest clock, so that nothing expires too soon.
      const source = readings.find(({ agreed }) => agreed !== undefined);
      this.#agreed = source?.agreed ?? Math.min(...readings.map(({ high }) => high));
      this.#agreedAtMost = this.#agreed + (source === undefined ? 0 : source.high - source.low);
    }
    const quorum = this.#peers === undefined ? Number.POSITIVE_INFINITY : majority(this.#peers.size + 1);
    if (readings.length >= quorum) {
      const earliest = readings.map(({ low }) => low).sort((a, b) => b - a)[quorum - 1]!;
      const latest = readings.map(({ high }) => high).sort((a, b) => a - b)[quorum - 1]!;
      this.#agreed = Math.min(Math.max(this.#agreed, earliest), latest);
      this.#agreedAtMost = Math.min(Math.max(this.#agreedAtMost, this.#agreed), latest);
      this.#isConfirmed = true;
      const ahead = readings.filter(({ low }) => low > this.#agreed + TOLERANCE_MS);
      this.#isUndisputed ||= readings.length - ahead.length >= quorum;
    }
    const hasWaited = this.#machine.monotonic() - this.#startedAt >= FIRST_ANSWER_MS;
    if (this.#isConfirmed || readings.length > 1 || hasWaited) this.#endWait();
    this.#report(wasConfirmed ? beyond(this.#agreed, before, beforeAtMost) : 0);
  }

  #report(stepMs: number): void {
    if (Math.abs(stepMs) > TOLERANCE_MS) {
      const message =
        'the clocks of a majority of the nodes have jumped: timers follow them at once, and retention after a pause';
      this.#onEvent({ level: 'warn', event: 'clock-stepped', details: { stepMs: Math.round(stepMs), message } });
    }
    const { skewMs } = this;
    // Hysteresis: the warning clears at half the tolerance, so a skew at the limit is reported once.
    if (this.#isSkewed === Math.abs(skewMs) > TOLERANCE_MS / (this.#isSkewed ? 2 : 1)) return;
    this.#isSkewed = !this.#isSkewed;
    const message = "this machine's clock differs from the other nodes', whose time is used instead: check NTP";
    if (this.#isSkewed) this.#onEvent({ level: 'warn', event: 'clock-skewed', details: { skewMs, message } });
    else this.#onEvent({ level: 'info', event: 'clock-in-sync', details: { skewMs } });
  }
}

/** How far a time is after an interval, or before it if negative. The interval reaches at least to `low`. */
function beyond(time: number, low: number, high: number): number {
  return time - Math.max(low, Math.min(time, high));
}
