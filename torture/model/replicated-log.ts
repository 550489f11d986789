/**
 * The reference model of a replicated log with epochs, asynchronous flush and abstention (a replica that may have lost
 * data does not count in quorums). A run reports each step of each node. The model keeps its own state, shares no code
 * with the engine, and throws at the first step that the protocol (docs/internals/raft.md) forbids.
 *
 * Report steps in the node's order: `lead` before the epoch's first batch, `decide` before its `vote`, and `durable`
 * and `decided` when the write reaches the disk, before the core is notified. Lost messages need not be reported.
 */
import {
  type Batch,
  type Configuration,
  type Found,
  type NodeId,
  Replica,
  type Reset,
  type Stored,
} from './replica.js';

export type Step = { readonly node: NodeId } & (
  | ({ readonly did: 'start' } & Found)
  /**
   * The node crashes. `written`: the log end in the page cache, which survives kill -9, if it is short of the whole
   * log. `acknowledged`: the highest offset that the node may have acknowledged, if that differs.
   */
  | { readonly did: 'crash'; readonly power: boolean; readonly written?: number; readonly acknowledged?: number }
  /** While the node is down, it loses unsynced data and, with `from`, its last file's content from that offset on. */
  | { readonly did: 'lose-tail'; readonly from?: number }
  /** `decide`: the write of a term and vote begins. `decided`: that write is durable, as are all earlier ones. */
  | { readonly did: 'decide' | 'decided'; readonly term: number; readonly vote: number }
  | { readonly did: 'append'; readonly batch: Batch }
  | { readonly did: 'truncate' | 'delete'; readonly to: number }
  /** The log is emptied and restarts at an offset, because the missing records are deleted everywhere. */
  | ({ readonly did: 'reset' } & Reset)
  /** The log is durable up to `end`. */
  | { readonly did: 'durable'; readonly end: number }
  /** A granted vote is sent. */
  | { readonly did: 'vote'; readonly term: number; readonly candidate: NodeId }
  | { readonly did: 'lead'; readonly term: number }
  | { readonly did: 'resign' }
  | ({ readonly did: 'acknowledge' } & Acknowledgement)
  /** The node learns this peer's current incarnation. */
  | { readonly did: 'meet'; readonly peer: NodeId }
  | { readonly did: 'commit'; readonly end: number }
  /** A leader reports its log end to a follower that may have lost data, which abstains from quorums until it reaches that offset. */
  | { readonly did: 'report'; readonly peer: NodeId; readonly end: number }
  /** Unclean recovery: the node votes by comparing logs, even if it may have lost data. */
  | { readonly did: 'by-logs' }
  /** A node that may have lost data continues with the log that it has, as the only voter or by unclean recovery. */
  | { readonly did: 'go-on' }
  /**
   * The node discards its log and abstains, after an unclean recovery lost records it had committed, or the partition moved away.
   */
  | { readonly did: 'give-up' }
  /** `forget`: starts abstaining without a power cut. `recover`: stops abstaining. `lose`: the disk is lost for good. */
  | { readonly did: 'forget' | 'recover' | 'lose' }
);

/** A follower's acknowledgement that its log matches the log of this term's leader up to these offsets. */
interface Acknowledgement {
  readonly term: number;
  readonly leader: NodeId;
  readonly written: number;
  readonly durable: number;
}

/** A candidate as its vote requests describe it. */
interface Candidate {
  readonly node: NodeId;
  readonly end: number;
  readonly lastEpoch: number;
  readonly led: number;
}

type Permit = (permitted: boolean, why: string) => void;

export class ModelError extends Error {}

export class ReplicatedLogModel {
  readonly #initialVoters: Configuration;
  readonly #countBy: 'durable' | 'written';
  readonly #replicas = new Map<NodeId, Replica>();
  readonly #leaders = new Map<number, NodeId>();
  /** The candidates, by term and node number. */
  readonly #candidates = new Map<string, Candidate>();
  /** The votes, by term and voter. */
  readonly #votes = new Map<string, NodeId>();
  /** The batch stored at each (epoch, start), for checking Raft's log matching property. */
  readonly #stored = new Map<string, Stored>();
  /** The highest log start of any replica. */
  #deletedTo = 0;
  /** Acknowledged offsets, by term, node and incarnation. */
  readonly #acknowledged = new Map<string, number>();
  /** Every committed batch in order, with the first term that committed it. */
  readonly #committed: { readonly batch: Stored; term: number }[] = [];
  /** Terms in which a replica that may have lost data voted by comparing logs (unclean recovery). */
  readonly #byLogs = new Set<number>();
  /** Committed batches lost by unclean recovery. */
  readonly #lost = new Set<Stored>();
  #lostEnd = 0;
  /** The new leader's log end at each unclean recovery that lost committed records. */
  readonly losses: number[] = [];
  /** Committed configurations, in order. */
  readonly configurations: { readonly offset: number; readonly configuration: Configuration }[] = [];
  #steps = 0;

  /** @param initialVoters applies until the log has a configuration */
  constructor(initialVoters: Configuration, countBy: 'durable' | 'written') {
    this.#initialVoters = initialVoters;
    this.#countBy = countBy;
  }

  get committedEnd(): number {
    return this.#committed.at(-1)?.batch.end ?? 0;
  }

  leaderOf(term: number): NodeId | undefined {
    return this.#leaders.get(term);
  }

  /** Whether so many voters may have lost data that no leader can be elected safely. */
  get isForgotten(): boolean {
    const remembers = (voter: NodeId): boolean => this.#replicas.get(voter)?.remembers ?? false;
    return [...this.#replicas.values()].some((replica) => {
      const { voters, outgoing } = replica.configuration(this.#initialVoters);
      return !replica.isLost && !(hasMajority(voters, remembers) && hasMajority(outgoing, remembers));
    });
  }

  /** Whether, without this node, every configuration that may still apply has a majority of voters that lost no data. */
  canLose(node: NodeId): boolean {
    const remembers = (voter: NodeId): boolean => voter !== node && (this.#replicas.get(voter)?.remembers ?? false);
    for (const replica of this.#replicas.values()) {
      if (replica.isLost) continue;
      for (const { voters, outgoing } of replica.configurations(this.#initialVoters)) {
        if (!hasMajority(voters, remembers) || !hasMajority(outgoing, remembers)) return false;
      }
    }
    return this.#committed.length > 0;
  }

  /** @throws ModelError when the protocol does not permit this step here */
  observe(step: Step): void {
    this.#steps++;
    const { node } = step;
    const replica = this.#replica(node);
    const permit: Permit = (permitted, why) => {
      if (!permitted)
        throw new ModelError(`the model's step ${this.#steps}, ${JSON.stringify(step)}, is not permitted: ${why}`);
    };
    const isDown =
      ['start', 'lose', 'lose-tail'].includes(step.did) || (step.did === 'crash' && step.power && !replica.up);
    permit(replica.up !== isDown, replica.up ? 'it runs already' : 'it is down');
    switch (step.did) {
      case 'start':
        this.#start(replica, step, permit);
        break;
      case 'crash':
        if (replica.up && this.#countBy === 'written') {
          replica.acknowledged = step.acknowledged ?? step.written ?? replica.end;
          replica.mustForget = step.power && replica.acknowledged > replica.durable;
        }
        replica.crash(step.power ? 0 : (step.written ?? replica.end));
        break;
      case 'lose-tail':
        // Under flush=sync the log must still end where it did; destroyed batches are corruption, to be repaired.
        replica.loseTail(this.#countBy === 'written' ? step.from : undefined);
        break;
      case 'decide':
        this.#decide(node, replica, step.term, step.vote, permit);
        break;
      case 'decided':
        replica.givenUpEnd = undefined;
        replica.isMarkPending = false;
        replica.stateDurable(step);
        break;
      case 'append':
        this.#append(replica, step.batch, permit);
        break;
      case 'truncate':
        this.#truncate(replica, step.to, permit);
        break;
      case 'delete':
        permit(step.to <= replica.highWatermark, 'only what is committed may be deleted');
        this.#deletedTo = Math.max(this.#deletedTo, step.to);
        replica.deleteBefore(step.to);
        break;
      case 'reset':
        permit(!replica.leads, 'a leader never empties its log');
        permit(step.to >= replica.highWatermark, `its high watermark is ${replica.highWatermark}`);
        permit(step.to <= this.committedEnd, `only ${this.committedEnd} was ever committed`);
        replica.reset(step, this.#committedBy(step.to));
        break;
      case 'durable':
        replica.durableTo(step.end);
        break;
      case 'vote':
        this.#vote(node, replica, step.term, step.candidate, permit);
        break;
      case 'lead':
        this.#lead(node, replica, step.term, permit);
        break;
      case 'resign':
        replica.leads = false;
        break;
      case 'acknowledge':
        this.#acknowledge(node, replica, step, permit);
        break;
      case 'meet':
        replica.met.set(step.peer, this.#replica(step.peer).incarnation);
        replica.metEnd.set(step.peer, replica.end);
        break;
      case 'commit':
        this.#commit(node, replica, step.end, permit);
        break;
      case 'report':
        this.#report(replica, step.peer, step.end, permit);
        break;
      case 'forget':
        replica.isMarkPending = replica.forgot === undefined && replica.lacksEpoch;
        replica.forgot ??= replica.term;
        replica.leads = false;
        replica.led = 0;
        break;
      case 'recover':
        this.#recover(replica, permit);
        break;
      case 'by-logs':
        replica.byLogs = true;
        break;
      case 'go-on': {
        const { voters, outgoing } = replica.configuration(this.#initialVoters);
        const isAlone = voters.length === 1 && voters[0] === node && outgoing.length === 0;
        permit(isAlone || replica.byLogs || this.#byLogs.has(replica.term), 'others may know more');
        replica.forgot = undefined;
        replica.goesOn = true;
        break;
      }
      case 'give-up':
        permit(
          (replica.byLogs && this.losses.length > 0) || this.#wasLeftOut(step.node),
          'nothing that was committed is lost, and the partition was never moved away from it',
        );
        replica.givenUpEnd = replica.forgot === undefined ? replica.lowestEnd : undefined;
        replica.reset({ to: 0, lastEpoch: -1 }, undefined);
        replica.highWatermark = 0;
        replica.forgot ??= replica.term;
        break;
      case 'lose':
        replica.isLost = true;
        break;
    }
  }

  /** Whether the node was ever removed. If it has rejoined, it counts as having lost data. */
  #wasLeftOut(node: NodeId): boolean {
    return this.configurations.some(({ configuration: { voters, outgoing } }) => {
      return !voters.includes(node) && !outgoing.includes(node);
    });
  }

  #start(replica: Replica, found: Found, permit: Permit): void {
    const abstaining = found.abstaining ?? false;
    const hasItsLog = replica.givenUpEnd !== undefined && found.end >= replica.givenUpEnd;
    if ((hasItsLog || replica.isMarkPending) && !abstaining) replica.forgot = undefined;
    replica.givenUpEnd = undefined;
    replica.isMarkPending = false;
    permit(abstaining || replica.forgot === undefined, 'it had durably noted that it may have lost unflushed data');
    // A node in term 0 has acknowledged nothing.
    const hasForgotten = replica.mustForget && found.term > 0;
    permit(abstaining || !hasForgotten, 'the power failed: it may have lost acknowledged data');
    const hasAll = found.end >= replica.acknowledged || found.term === 0;
    permit(abstaining || hasAll, `it acknowledged up to ${replica.acknowledged}, has less, and does not abstain`);
    permit(replica.restart(found, this.#committedBy(found.start)), 'no crash of what this node had can have left that');
    // A node that missed an unclean recovery may report lost records as committed until it discards its log.
    const known = Math.max(this.committedEnd, this.#lostEnd);
    permit(found.highWatermark <= known, `only ${known} was ever committed`);
    const other = replica.slice(found.start, found.highWatermark).find((batch) => !this.#wasCommitted(batch));
    permit(other === undefined, `${describe(other)} was never committed`);
    if (abstaining) replica.forgot ??= found.term;
  }

  #append(replica: Replica, batch: Batch, permit: Permit): void {
    const { last, end } = replica;
    // After a reset, the log may end inside the incoming batch.
    const holdsEnd = end > (last?.end ?? 0) && batch.start < end && batch.end > end;
    permit((batch.start === end && batch.end > batch.start) || holdsEnd, `the log ends at ${end}`);
    permit(batch.epoch >= replica.lastEpoch, 'epochs never go back');
    const stored = this.#stored.get(keyOf(batch));
    if (stored !== undefined) {
      permit(!replica.leads, 'a leader appends only what is new');
      const isDeleted = batch.isEmptied === true && batch.end <= this.#deletedTo;
      permit(
        sameBatch(stored, isDeleted ? { ...batch, value: stored.value } : batch),
        `log matching: it was ${describe(stored)}`,
      );
      permit(stored.previous === last, `log matching: it was stored after ${describe(stored.previous)}`);
      replica.append(stored);
      return;
    }
    permit(replica.leads && batch.epoch === replica.term, 'only the leader of an epoch makes batches of it');
    const made: { -readonly [K in keyof Stored]: Stored[K] } = {
      previous: last,
      configured: last?.configured,
      ...batch,
    };
    if (batch.configuration !== undefined) made.configured = made;
    this.#stored.set(keyOf(batch), made);
    replica.append(made);
  }

  #truncate(replica: Replica, to: number, permit: Permit): void {
    permit(!replica.leads, 'a leader never truncates its log');
    permit(to >= replica.highWatermark, `its high watermark is ${replica.highWatermark}`);
    const cut = replica.slice(to, replica.end);
    permit(cut[0] === undefined || cut[0].start === to, 'that is inside a batch');
    permit(!cut.some((batch) => this.#committedAt(batch.start)?.batch === batch), 'some of it is committed');
    replica.truncate(to);
  }

  #decide(node: NodeId, replica: Replica, term: number, vote: number, permit: Permit): void {
    permit(term >= replica.term, `it was in term ${replica.term}`);
    const voted = term === replica.term ? replica.vote : 0;
    permit(voted === 0 || voted === vote, `it has voted for node ${voted} in this term`);
    if (vote === numberOf(node) && voted !== vote) {
      permit(term > replica.term, 'a campaign begins a term');
      permit(
        replica.forgot === undefined || replica.byLogs,
        'a replica that may have lost unflushed data does not campaign',
      );
      const { end, lastEpoch, led } = replica;
      this.#candidates.set(`${term}:${vote}`, { node, end, lastEpoch, led });
    } else if (vote !== 0 && voted !== vote) {
      const candidate = this.#candidates.get(`${term}:${vote}`);
      permit(candidate !== undefined, `node ${vote} is no candidate of that term`);
      permit(replica.forgot !== undefined || !replica.lacksEpoch, 'it cannot compare logs without its last epoch');
      this.#judge(term, replica, candidate!, permit);
    }
    if (term > replica.term) replica.leads = false;
    replica.decide({ term, vote });
  }

  /**
   * Checks a granted vote. The candidate's log must be as up to date as the voter's. A voter that lost data cannot
   * compare logs, so the candidate must have led the term of that loss or a later one.
   */
  #judge(term: number, { lastEpoch, end, forgot, byLogs }: Replica, candidate: Candidate, permit: Permit): void {
    if (forgot !== undefined) {
      if (candidate.led > 0 && candidate.led >= forgot) return;
      permit(byLogs, `it forgot in ${forgot}, who asks led ${candidate.led}`);
      this.#byLogs.add(term);
    }
    const asGood = candidate.lastEpoch === lastEpoch ? candidate.end >= end : candidate.lastEpoch > lastEpoch;
    permit(asGood, `its log (epoch ${lastEpoch}, end ${end}) is better than ${JSON.stringify(candidate)}`);
  }

  #vote(node: NodeId, replica: Replica, term: number, candidate: NodeId, permit: Permit): void {
    const { diskState } = replica;
    permit(
      diskState.term === term && diskState.vote === numberOf(candidate),
      `its disk says ${JSON.stringify(diskState)}`,
    );
    this.#votes.set(`${term}:${node}`, candidate);
  }

  #lead(node: NodeId, replica: Replica, term: number, permit: Permit): void {
    permit(
      replica.term === term && replica.forgot === undefined,
      `it is in term ${replica.term}, or may have lost unflushed data`,
    );
    permit(!this.#leaders.has(term), `election safety: node ${this.#leaders.get(term)} led that term`);
    this.#vote(node, replica, term, node, permit);
    const voted = (voter: NodeId): boolean => this.#votes.get(`${term}:${voter}`) === node;
    permit(this.#isQuorum(replica, voted), 'no majority voted for it');
    const last = this.#committed.findLast((entry) => entry.term < term)?.batch;
    const isComplete = last === undefined || replica.holds(last);
    const mayLack = replica.goesOn || this.#byLogs.has(term);
    permit(isComplete || mayLack, `leader completeness: it lacks the committed ${describe(last)}`);
    if (!isComplete) this.#lose(replica);
    replica.goesOn = false;
    this.#leaders.set(term, node);
    replica.leads = true;
    replica.led = term;
  }

  /** Unclean recovery: drops the committed batches that this leader lacks. */
  #lose(leader: Replica): void {
    this.#lostEnd = Math.max(this.#lostEnd, this.committedEnd);
    for (
      let last = this.#committed.at(-1);
      last !== undefined && !leader.holds(last.batch);
      last = this.#committed.at(-1)
    ) {
      this.#lost.add(last.batch);
      this.#committed.pop();
    }
    this.losses.push(this.committedEnd);
  }

  #acknowledge(node: NodeId, replica: Replica, ack: Acknowledgement, permit: Permit): void {
    const { term, written, durable } = ack;
    permit(replica.term === term && replica.diskState.term === term, `it is in term ${replica.term}`);
    permit(this.#leaders.get(term) === ack.leader, `node ${ack.leader} never led that term`);
    permit(durable <= written && written <= replica.end, `its log ends at ${replica.end}`);
    permit(durable <= replica.durable, `its disk has the log up to ${replica.durable}`);
    const counted = this.#countBy === 'durable' ? durable : written;
    const agrees = this.#agreesWithLeader(replica, counted);
    permit(agrees, `its log does not equal the leader's up to ${counted}`);
    // A replica that lost data counts for no commit in later terms. In the term of the loss it may still be counted,
    // which is safe (docs/internals/spec.md, forgot-now), since it votes only for that term's leader and later ones.
    if (replica.forgot !== undefined && replica.forgot < term) return;
    const key = `${term}:${node}:${replica.incarnation}`;
    this.#acknowledged.set(key, Math.max(this.#acknowledged.get(key) ?? 0, counted));
  }

  /**
   * Whether the replica's log equals its leader's up to `end`. Also true if the leader has stepped down: its log of that term is unknown
   * and no longer matters.
   */
  #agreesWithLeader(replica: Replica, end: number): boolean {
    const leader = this.#replica(this.#leaders.get(replica.term)!);
    if (!leader.leads || leader.term !== replica.term || end <= leader.start || end <= replica.start) return true;
    return leader.holds(replica.slice(end - 1, end)[0]!);
  }

  #commit(node: NodeId, replica: Replica, end: number, permit: Permit): void {
    const { highWatermark, term } = replica;
    permit(end >= highWatermark && end <= replica.end, `high watermark ${highWatermark}, log end ${replica.end}`);
    const batches = replica.slice(highWatermark, end);
    permit(batches.length === 0 || batches.at(-1)!.end === end, 'that is inside a batch');
    const added = batches.filter((batch) => batch.start >= this.committedEnd);
    for (const batch of batches.slice(0, batches.length - added.length)) {
      const entry = this.#committedAt(batch.start);
      permit(entry?.batch === batch, `state-machine safety: at ${batch.start} another batch is committed`);
      if (replica.leads) entry!.term = Math.min(entry!.term, term);
    }
    if (added.length === 0) {
      replica.highWatermark = end;
      return;
    }
    permit(replica.leads, 'no leader has committed it');
    permit(added.at(-1)!.epoch === term, `epoch ${added.at(-1)!.epoch} is not its own: it may not commit it by count`);
    const own = this.#countBy === 'durable' ? replica.durable : replica.end;
    const holds = (voter: NodeId): boolean => (voter === node ? own : this.#heardOf(replica, voter)) >= end;
    permit(this.#isQuorum(replica, holds), 'no majority has acknowledged it');
    for (const batch of added) {
      this.#committed.push({ batch, term });
      const { start: offset, configuration } = batch;
      if (configuration !== undefined) this.configurations.push({ offset, configuration });
    }
    replica.highWatermark = end;
  }

  /** The highest offset that a voter acknowledged to this leader, ignoring incarnations known to have ended. */
  #heardOf(leader: Replica, voter: NodeId): number {
    let end = 0;
    for (let i = leader.met.get(voter) ?? 0; i <= this.#replica(voter).incarnation; i++) {
      end = Math.max(end, this.#acknowledged.get(`${leader.term}:${voter}:${i}`) ?? 0);
    }
    return end;
  }

  #report(leader: Replica, peer: NodeId, end: number, permit: Permit): void {
    const follower = this.#replica(peer);
    const seen = leader.metEnd.get(peer) ?? 0;
    permit(leader.leads && end >= seen && end <= leader.end, `a leader reports its log end, ${seen} to ${leader.end}`);
    permit(leader.met.get(peer) === follower.incarnation, 'it has not seen this incarnation');
    // Reports can be reordered; the first of a term has the lowest end.
    if ((follower.told?.term ?? -1) < leader.term) follower.told = { term: leader.term, end };
  }

  /** Ends a replica's abstention from quorums. It must have reached a log end that its term's leader reported to this incarnation. */
  #recover(replica: Replica, permit: Permit): void {
    const { told, forgot, term } = replica;
    permit(forgot !== undefined, 'it is not marked as having lost unflushed data');
    permit(told?.term === term, `no leader of term ${term} has reported its log end to it`);
    permit(replica.end >= told!.end, `its log ends at ${replica.end}, before the reported ${told!.end}`);
    permit(this.#agreesWithLeader(replica, told!.end), "its log does not equal the leader's");
    replica.forgot = undefined;
  }

  #isQuorum(replica: Replica, does: (voter: NodeId) => boolean): boolean {
    const { voters, outgoing } = replica.configuration(this.#initialVoters);
    return hasMajority(voters, does) && hasMajority(outgoing, does);
  }

  #committedAt(start: number): { readonly batch: Stored; term: number } | undefined {
    const entry = this.#committed[this.#indexOf(start)];
    return entry?.batch.start === start ? entry : undefined;
  }

  /** Whether the batch was ever committed, even if an unclean recovery lost it later. */
  #wasCommitted(batch: Stored): boolean {
    return this.#committedAt(batch.start)?.batch === batch || this.#lost.has(batch);
  }

  /** The last committed batch that ends at or before `end`. */
  #committedBy(end: number): Stored | undefined {
    return this.#committed[this.#indexOf(end) - 1]?.batch;
  }

  /** Index of the committed batch that holds this offset. */
  #indexOf(offset: number): number {
    let [low, high] = [0, this.#committed.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.#committed[middle]!.batch.end <= offset) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  #replica(id: NodeId): Replica {
    const replica = this.#replicas.get(id) ?? new Replica();
    this.#replicas.set(id, replica);
    return replica;
  }
}

export const numberOf = (node: NodeId): number => Number.parseInt(`${node}`, 10);
const hasMajority = (group: readonly NodeId[], does: (voter: NodeId) => boolean): boolean =>
  group.length === 0 || group.filter(does).length > group.length / 2;
const keyOf = ({ epoch, start }: Batch): string => `${epoch}:${start}`;

const describe = (batch: Stored | undefined): string =>
  batch === undefined ? 'nothing' : `[${batch.start}, ${batch.end}) of epoch ${batch.epoch}`;

function sameBatch(a: Batch, b: Batch): boolean {
  return a.start === b.start && a.end === b.end && a.epoch === b.epoch && a.value === b.value;
}
