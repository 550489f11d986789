/**
 * Keeps a node's health report, and keeps leadership away from what only half works (docs/internals/raft.md, "Nodes that half work").
 *
 * Twice in an election timeout it gathers facts, lets leadership.ts decide, and acts. Its limits count those checks, not time, so a
 * pause of the process proves nothing. While all is well, a check visits no idle replica.
 */
import { backoffMs } from '../../concurrency/backoff.js';
import type { NodeEvent } from '../../diagnostics/node-event.js';
import type { Store } from '../../store/store.js';
import { type GroupClock, TICKS_PER_HEARTBEAT } from '../clock/group-clock.js';
import { type Finding, found, sentenceOf } from '../finding.js';
import type { NodeReport } from '../moves/healer.js';
import { handOver } from '../replica/leadership-handover.js';
import type { Partitions } from '../replica/partitions.js';
import type { Replica } from '../replica/replica.js';
import { AccessLag } from './access-lag.js';
import { CatchUp } from './catch-up.js';
import { CommitWatch } from './commit-watch.js';
import { type Decision, decideLeadership, type NodeFacts } from './leadership.js';
import { PeerReports, type PeerReportsParts } from './peer-reports.js';
import { ProgressWatch, SAMPLE_MS, STALL_MS } from './progress-watch.js';

/** The least limits for access rules and commits without progress, in checks. They apply if the election timeout is long. */
const ACCESS_CHECKS = 30;
const COMMIT_CHECKS = 40;
/** A disk is slow once its writes have waited `delayMs`, and `factor` times as long as on most close peers, for `forMs`. */
const SLOW = { delayMs: 100, factor: 4, forMs: 3000, recoveryMs: 30_000 };
/** The pause between handovers of a replica doubles, since each refuses producers for a moment, and all nodes may have the fault. */
const PAUSE_MS = { minMs: 100, maxMs: 10_000, forgotten: 60_000 };
/** The pauses that checks make are this many times as long as those after a refused append, where producers are refused anyway. */
const CHECK_PATIENCE = 6;

export interface HealthParts extends PeerReportsParts {
  readonly tickMs: number;
  readonly electionTicks: number;
  readonly store: Store;
  readonly partitions: Partitions;
  readonly clock: GroupClock;
  event(level: NodeEvent['level'], event: string, details: NodeEvent['details']): void;
  onFatal(error: unknown): void;
}

export class HealthMonitor {
  readonly nodes: PeerReports;
  readonly catchUp: CatchUp;
  readonly #parts: HealthParts;
  readonly #checkTicks: number;
  readonly #checkMs: number;
  readonly #access: AccessLag;
  readonly #commits: CommitWatch;
  readonly #progress = new ProgressWatch();
  readonly #sources = new Set<() => readonly Finding[]>();
  readonly #withoutMachine = new Set<Replica>();
  readonly #handovers = new WeakMap<Replica, { readonly at: number; readonly attempt: number }>();
  readonly #disk = { syncs: 0, stalledMs: 0, slowMs: 0, goodMs: 0 };
  #ticks = 0;
  #slow: Finding[] = [];
  #refusals: Finding[] = [];
  #hadFault = false;
  #isCutOff = false;
  #isFit = true;
  #isReporting = false;

  constructor(parts: HealthParts) {
    this.#parts = parts;
    // A report then shares its write with a heartbeat.
    this.#checkTicks = Math.max(1, Math.floor(parts.electionTicks / 2 / TICKS_PER_HEARTBEAT)) * TICKS_PER_HEARTBEAT;
    this.#checkMs = this.#checkTicks * parts.tickMs;
    this.nodes = new PeerReports(parts);
    this.catchUp = new CatchUp(parts, this.nodes, parts.electionTicks * parts.tickMs);
    this.#access = new AccessLag(Math.max(ACCESS_CHECKS, STALL_MS / this.#checkMs));
    // Followers with stalled disks have said so by then.
    const limitChecks = Math.max(COMMIT_CHECKS, (1.25 * STALL_MS + parts.store.options.asyncMaxMs) / this.#checkMs);
    this.#commits = new CommitWatch({ limitChecks, checkMs: this.#checkMs, nodes: this.nodes, links: parts.links });
    this.add(() => [...this.#unfitness(), ...this.#slow, ...this.#commits.findings, ...this.#progress.findings]);
    this.add(() => this.nodes.findings);
  }

  /** Adds a source of findings, which must answer at once. @returns a function that removes it */
  add(source: () => readonly Finding[]): () => void {
    this.#sources.add(source);
    return () => void this.#sources.delete(source);
  }

  findings(): Finding[] {
    // A broker's check may call `node.status()`, which comes here again.
    if (this.#isReporting) return [];
    this.#isReporting = true;
    const all = [...this.#sources].flatMap((source) => {
      try {
        return source();
      } catch (error) {
        return found('other', true, { severity: 'unready', detail: `a readiness check failed: ${String(error)}` });
      }
    });
    this.#isReporting = false;
    return all;
  }

  /** What self-healing asks of each node: the room on its disk, and who is alive as far as it hears. */
  async standing(uptimeMs: number, twins: NodeReport['twins']): Promise<NodeReport> {
    const [{ store }, links] = [this.#parts, [...this.#parts.links.values()]];
    const disk = await store.freeSpace().catch(() => null);
    const silences = links.filter(({ peer }) => peer !== undefined).map(({ id, silentMs }) => [id, silentMs] as const);
    const reaches = links.filter((link) => link.isUp('data')).map(({ id }) => id);
    return { directory: store.directoryId, uptimeMs, disk, silences, reaches, twins };
  }

  /** Why the node turns clients away; undefined while it admits them. */
  get refusal(): string | undefined {
    return this.#refusals[0] && sentenceOf(this.#refusals[0]);
  }

  /** @see ReplicaHost.onHindered */
  onHindered(replica: Replica, lack: 'space' | 'machine'): void {
    if (lack === 'machine') this.#withoutMachine.add(replica);
    if (replica.isLeader && this.nodes.where().length > 0) this.#review(this.#facts(), replica, lack === 'space');
  }

  tick(): void {
    const { plane, clock, store, tickMs } = this.#parts;
    if (++this.#ticks % Math.ceil(SAMPLE_MS / tickMs) === 0) this.#progress.sample(plane(), clock.awakeReplicas);
    this.nodes.sendNewLinks();
    if (this.#ticks % this.#checkTicks !== 0) return;
    this.#refusals = [...this.#checkSyncs(), ...this.#checkAccess()].slice(0, 1);
    const [isFull, { writeDelayMs }] = [store.stats().full, store];
    this.#checkSpeed(writeDelayMs);
    const [isSlow, accessChangedBefore] = [this.#slow.length > 0, this.#access.changedBefore];
    this.nodes.send({ works: this.#isFit && !isFull, isFull, isSlow, writeDelayMs, accessChangedBefore });
    this.#commits.check(clock.awakeReplicas);
    this.catchUp.check(this.#checkMs);
    this.#reviewAll(this.#facts());
  }

  #checkSyncs(): Finding[] {
    const [{ store }, disk] = [this.#parts, this.#disk];
    const stats = store.awaitsSync ? store.stats() : undefined;
    // A journal that waits for space is reported as a full disk.
    disk.stalledMs = stats?.journal.syncs === disk.syncs && !stats.full ? disk.stalledMs + this.#checkMs : 0;
    disk.syncs = stats?.journal.syncs ?? -1;
    const detail = Math.round(disk.stalledMs / 1000);
    return found('disk-stalled', disk.stalledMs >= STALL_MS + store.options.asyncMaxMs, { detail });
  }

  #checkAccess(): Finding[] {
    const { replica, machine, state } = this.#parts.plane().controller;
    const leader = this.nodes.of(replica.leader);
    const needed = machine.isLeading ? 0 : leader?.accessChangedBefore;
    this.#access.check(state.access, machine.next, needed, leader?.data.isDraining === true);
    return found('access-outdated', this.#access.isOutdated);
  }

  #checkSpeed(delayMs: number): void {
    const [{ event }, disk] = [this.#parts, this.#disk];
    // Most close peers must be faster. Otherwise commits would wait for a slow disk under any leader.
    const { close } = this.nodes;
    const faster = close.filter((id) => (this.nodes.of(id)?.writeDelayMs ?? delayMs) * SLOW.factor <= delayMs);
    disk.slowMs = delayMs >= SLOW.delayMs && faster.length > close.length / 2 ? disk.slowMs + this.#checkMs : 0;
    const isSlow = disk.slowMs >= Math.max(SLOW.forMs, 2 * this.#checkMs);
    disk.goodMs = isSlow ? 0 : disk.goodMs + this.#checkMs;
    if (this.#slow.length > 0 ? disk.goodMs < SLOW.recoveryMs : !isSlow) return;
    this.#slow = found('disk-slow', isSlow, { detail: Math.round(delayMs) });
    if (isSlow) event('warn', 'disk-slow', { message: sentenceOf(this.#slow[0]!) });
    else event('info', 'disk-recovered', {});
  }

  get #controllerFailure(): string | undefined {
    const { machineFailures, controller } = this.#parts.plane();
    return machineFailures.get(controller.replica);
  }

  #facts(): NodeFacts {
    return {
      self: this.#parts.self,
      isDisabled: this.#refusals.length > 0 || this.#controllerFailure !== undefined,
      isSlow: this.#slow.length > 0,
      wasFit: this.#isFit,
      connected: this.nodes.where(),
      working: this.nodes.where((_, id) => this.nodes.mayReceive(id)),
      broken: this.nodes.where(({ data }) => data.isBroken),
    };
  }

  #unfitness(): Finding[] {
    const severity = this.#isCutOff ? 'unready' : 'warning';
    return [...this.#refusals, ...found('path-broken', this.#facts().broken, { severity })];
  }

  #reviewAll(facts: NodeFacts): void {
    const { partitions, plane, event } = this.#parts;
    for (const replica of this.#withoutMachine)
      if (replica.stopped !== undefined || plane().machines.has(replica)) this.#withoutMachine.delete(replica);
    const hasFault = facts.isDisabled || facts.isSlow || facts.broken.length + this.#commits.stuck.size > 0;
    // The check after a fault lets the replicas that stood aside come back.
    const replicas = hasFault || this.#hadFault ? partitions.replicas : [...this.#withoutMachine];
    this.#hadFault = hasFault;
    this.#isCutOff = replicas.map((replica) => this.#review(facts, replica)).some(({ isCutOff }) => isCutOff);
    this.#isFit = !facts.isDisabled && !this.#isCutOff;
    if (this.#isFit === facts.wasFit) return;
    if (this.#isFit) event('info', 'node-fit', {});
    else event('error', 'node-unfit', { message: this.#controllerFailure ?? sentenceOf(this.#unfitness()[0]!) });
  }

  #review(facts: NodeFacts, replica: Replica, lacksSpace = false): Decision {
    const isHindered = lacksSpace || this.#withoutMachine.has(replica);
    const voters = replica.membership.configuration.voters.map(({ id }) => id);
    const stuck = this.#commits.stuck.get(replica)?.cause;
    const decision = decideLeadership(facts, { voters, leader: replica.leader, stuck, isHindered });
    const isAside = decision.stance === 'stand-aside';
    // The handover comes first and without a pause, since Raft would choose the successor by its log alone.
    if (isAside && !replica.standsAside) this.#handovers.delete(replica);
    if (decision.stance !== 'lead' && replica.isLeader) this.#handOver(replica, lacksSpace ? 1 : CHECK_PATIENCE);
    this.#hadFault ||= isAside;
    replica.standAside(isAside);
    return decision;
  }

  #handOver(replica: Replica, patience: number): void {
    const [now, last] = [replica.host.now(), this.#handovers.get(replica)];
    if (last && now - last.at < patience * backoffMs(PAUSE_MS, last.attempt)) return;
    const attempt = last && now - last.at < patience * PAUSE_MS.forgotten ? last.attempt + 1 : 0;
    this.#handovers.set(replica, { at: now, attempt });
    handOver([replica], attempt).catch(this.#parts.onFatal);
  }
}
