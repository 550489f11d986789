/**
 * Wraps the real Raft core and reports each `Ready` (its batch of output) to the reference model, in the order in which the node processes
 * it. Log contents are read from the log itself, since a full disk may have refused a write.
 */
import { decodeConfiguration } from '../../src/cluster/wire/control-batches.js';
import type { Log } from '../../src/log/log.js';
import { Raft } from '../../src/raft/raft.js';
import type {
  Configuration,
  HardState,
  LogEnd,
  Member,
  Message,
  RaftOptions,
  Ready,
  Sender,
} from '../../src/raft/types.js';
import {
  baseOffsetAt,
  batchSizeAt,
  crcAt,
  epochAt,
  isControlAt,
  lastOffsetAt,
  recordCountAt,
} from '../../src/record/record-batch.js';
import type { Batch, Configuration as ModelConfiguration, NodeId } from '../model/replica.js';
import { numberOf, ReplicatedLogModel, type Step } from '../model/replicated-log.js';
import type { PartitionReferee } from './cluster-referee.js';

/** A step of the model without its `node` field. */
type Unnamed<T> = T extends unknown ? Omit<T, 'node'> : never;

const READ_BYTES = 1024 * 1024;

/** The model treats a node with a new disk as a different node. */
const identity = ({ id, directory }: Member): NodeId => `${id}/${directory}`;

const configurationOf = ({ voters, outgoing }: Configuration): ModelConfiguration => ({
  voters: voters.map(identity),
  outgoing: outgoing.map(identity),
});

/** The reference model of one partition across all nodes. */
export class ModelledPartition {
  /** The initial voters, filled in when the cluster first starts. */
  readonly #initialVoters: { voters: readonly NodeId[]; outgoing: readonly NodeId[] } = { voters: [], outgoing: [] };
  readonly model: ReplicatedLogModel;
  /** The first step that the model rejected. It is kept because the engine treats the exception as its own error. */
  contradiction: Error | undefined;
  readonly happened = {
    truncations: 0,
    resets: 0,
    abstentions: 0,
    'whole again': 0,
    'unclean recoveries': 0,
    losses: 0,
    'logs given up': 0,
  };
  /** Each member's latest incarnation. */
  readonly #incarnations = new Map<NodeId, string>();

  readonly #referee: PartitionReferee;

  constructor(countBy: 'durable' | 'written', referee: PartitionReferee) {
    this.#referee = referee;
    this.model = new ReplicatedLogModel(this.#initialVoters, countBy);
  }

  founded(configuration: Configuration): void {
    if (this.#initialVoters.voters.length === 0) this.#initialVoters.voters = configuration.voters.map(identity);
  }

  observe(step: Step): void {
    const { losses, configurations } = this.model;
    const [lost, configured] = [losses.length, configurations.length];
    this.model.observe(step);
    if (step.did === 'commit') this.#referee.commits(numberOf(step.node), step.end);
    for (const { offset, configuration } of configurations.slice(configured)) {
      this.#referee.configured(offset, configuration.voters.map(numberOf), configuration.outgoing.map(numberOf));
    }
    for (const end of losses.slice(lost)) {
      this.happened.losses++;
      this.#referee.lost(end);
    }
  }

  started({ incarnation, ...member }: Sender): void {
    this.#incarnations.set(identity(member), incarnation);
  }

  /** Whether this is the member's latest incarnation. Messages to or from an earlier one are ignored. */
  isPresent(member: Member, incarnation: string | undefined): boolean {
    return this.#incarnations.get(identity(member)) === incarnation;
  }
}

/** How a process ended. After a disk failure only durable data is certain to survive. */
export type End = 'closed' | 'killed' | 'disk-failed' | 'power';

/** Reports one replica to the model, across all its Raft cores and processes. */
export class ReplicaWatch {
  readonly #partition: ModelledPartition;
  #log: Log | undefined;
  #node: NodeId = 0;
  #isUp = false;
  /** The replica closed cleanly, so all its data is durable. */
  #isClosed = false;
  #leads = false;
  /** The state last reported to the model. */
  #end = 0;
  #start = 0;
  #durable = 0;
  #isAbstaining = false;
  #hasSaidWhatIsLost = false;
  #highWatermark = 0;
  /** The `Ready` that the driver has yet to process. */
  #pending: Ready | undefined;
  #core: WatchedCore | undefined;
  readonly #met = new Map<number, string>();

  constructor(partition: ModelledPartition) {
    this.#partition = partition;
  }

  createCore(options: RaftOptions, log: Log): Raft {
    const { self, hardState, highWatermark, configurations } = options;
    const [founding] = configurations;
    if (founding!.offset < 0) this.#partition.founded(founding!.configuration);
    this.#pending = undefined;
    if (this.#isUp) {
      // The core was replaced within the same process, losing its volatile state.
      if (this.#leads) this.#observe({ did: 'resign' });
      // Detect a discarded log. It may have been empty or uncommitted, so check the hard state as well as the log end.
      const isNewlyAbstaining = hardState.forgot !== undefined && !this.#isAbstaining;
      if (isNewlyAbstaining || log.end < this.#end) this.#gaveUp();
      this.#follow();
      this.#observe({ did: 'decided', term: hardState.term, vote: hardState.vote });
    } else {
      this.#log = log;
      this.#node = identity(self);
      this.#met.clear();
      this.#partition.started(self);
      const { start, end, lastEpoch, durable } = log;
      const { term, vote, forgot } = hardState;
      const abstaining = forgot !== undefined;
      this.#isAbstaining = abstaining;
      if (abstaining) this.#partition.happened.abstentions++;
      const byLogs = options.uncleanRecovery === 'longest-log';
      this.#observe({ did: 'start', term, vote, start, end, lastEpoch, highWatermark, abstaining, byLogs });
      this.#isUp = true;
      this.#start = start;
      this.#end = end;
      this.#durable = durable;
      this.#highWatermark = log.highWatermark;
    }
    this.#leads = false;
    this.#hasSaidWhatIsLost = false;
    this.#core = new WatchedCore(options, this);
    return this.#core;
  }

  /** Called when the process ends, and on a power cut, which may come much later. */
  ended(how: End): void {
    const log = this.#log;
    const wasUp = this.#isUp;
    if (log === undefined || (!wasUp && (how !== 'power' || this.#isClosed))) return;
    if (wasUp) this.#follow();
    this.#pending = undefined;
    this.#isUp = false;
    this.#isClosed = how === 'closed';
    this.#leads = false;
    if (this.#isClosed) this.#observe({ did: 'durable', end: log.end });
    const written = how === 'disk-failed' ? 0 : log.written;
    this.#observe({ did: 'crash', power: how === 'power', written, acknowledged: log.written });
  }

  /** While the node is down, it loses unsynced data and, with `from`, its last file's content from that offset on. */
  lostTail(from?: number): void {
    if (this.#log !== undefined && !this.#isClosed)
      this.#observe({ did: 'lose-tail', ...(from !== undefined && { from }) });
  }

  /** The disk is lost; the next process is a different node to the model. */
  lost(): void {
    if (this.#log !== undefined) this.#observe({ did: 'lose' });
    this.#log = undefined;
  }

  get canBeLost(): boolean {
    return this.#log !== undefined && this.#partition.model.canLose(this.#node);
  }

  met(peer: Sender): void {
    if (this.#met.get(peer.id) === peer.incarnation || !this.#partition.isPresent(peer, peer.incarnation)) return;
    this.#met.set(peer.id, peer.incarnation);
    this.#follow();
    this.#observe({ did: 'meet', peer: identity(peer) });
  }

  /** Called when an operator has allowed unclean recovery. */
  allowed(): void {
    this.#observe({ did: 'by-logs' });
  }

  stateDurable({ term, vote }: HardState): void {
    this.#observe({ did: 'decided', term, vote });
  }

  /** Called when the driver has processed the last `Ready`. */
  done(): void {
    const ready = this.#pending;
    this.#pending = undefined;
    if (ready !== undefined) this.#perform(ready);
    this.#follow();
  }

  given(ready: Ready | undefined): void {
    this.#pending = ready;
    if (ready !== undefined && ready.writes.length === 0) this.done();
  }

  #perform(ready: Ready): void {
    const { leadership, writes, hardState, abstaining, messages, highWatermark, unclean } = ready;
    if (unclean !== undefined) {
      this.#partition.happened['unclean recoveries']++;
      this.#hasSaidWhatIsLost = true;
    }
    const { losses } = this.#partition.happened;
    const led = this.#leads;
    if (unclean !== undefined) this.#observe({ did: 'go-on' });
    // Report a leader's commit first: it covers existing entries, and the new writes may depend on it.
    if (led && highWatermark !== undefined) this.#observe({ did: 'commit', end: highWatermark });
    const resigns = leadership !== undefined && leadership.role !== 'leader' && led;
    // A leader that has removed itself may still send appends before it steps down.
    const reports = messages.some((message) => 'recovery' in message && message.recovery !== undefined);
    if (leadership?.role === 'leader' && !led) this.#observe({ did: 'lead', term: leadership.term });
    else if (resigns && !reports) this.#observe({ did: 'resign' });
    // A leader that lacks committed records must have reported the loss. A sole voter reports it while still a candidate.
    if (losses !== this.#partition.happened.losses && !this.#hasSaidWhatIsLost) {
      throw new Error(`node ${this.#node} leads without committed records, and does not say so`);
    }
    if (leadership !== undefined) this.#leads = leadership.role === 'leader';
    // A loss report is valid for one election.
    if (this.#leads) this.#hasSaidWhatIsLost = false;
    for (const write of writes) {
      if (write.type === 'truncate') {
        this.#partition.happened.truncations++;
        this.#observe({ did: 'truncate', to: write.to });
        this.#end = write.to;
      } else if (write.type === 'reset') {
        this.#partition.happened.resets++;
        const { offset, configuration } = write.configuration;
        const known = offset < 0 ? {} : { configuration: configurationOf(configuration) };
        this.#observe({ did: 'reset', to: write.logStart, lastEpoch: write.prevEpoch, ...known });
        this.#end = write.logStart;
        this.#start = write.logStart;
      }
    }
    this.#follow();
    if (hardState !== undefined) this.#observe({ did: 'decide', term: hardState.term, vote: hardState.vote });
    if (abstaining !== undefined) {
      this.#isAbstaining = abstaining;
      this.#partition.happened[abstaining ? 'abstentions' : 'whole again']++;
      if (unclean === undefined) this.#observe({ did: abstaining ? 'forget' : 'recover' });
    }
    for (const message of messages) this.#sent(message);
    if (resigns && reports) this.#observe({ did: 'resign' });
    if (!led && highWatermark !== undefined) this.#observe({ did: 'commit', end: highWatermark });
  }

  #sent(message: Message): void {
    const { to, term } = message;
    if (message.type === 'vote-reply' && message.granted) {
      this.#observe({ did: 'vote', term, candidate: identity(to) });
    } else if ('recovery' in message && message.recovery !== undefined) {
      const { incarnation, end } = message.recovery;
      if (this.#partition.isPresent(to, incarnation)) this.#observe({ did: 'report', peer: identity(to), end });
    } else if (message.type === 'append-reply' && this.#partition.model.leaderOf(term) === identity(to)) {
      const { written, durable } = message;
      this.#observe({ did: 'acknowledge', term, leader: identity(to), written, durable });
    }
  }

  /** The log was discarded, because the partition moved away or after an unclean recovery. */
  #gaveUp(): void {
    this.#partition.happened['logs given up']++;
    this.#observe({ did: 'give-up' });
    this.#isAbstaining = true;
    this.#highWatermark = 0;
    this.#start = 0;
    this.#end = 0;
  }

  /** Reports the log's appends and durable offset to the model. */
  #follow(): void {
    const log = this.#log!;
    if (log.highWatermark < this.#highWatermark) this.#gaveUp();
    this.#highWatermark = log.highWatermark;
    while (this.#end < log.end) {
      const { views, nextOffset } = log.viewsFrom(this.#end, READ_BYTES, 'end');
      for (const view of views) {
        for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
          this.#observe({ did: 'append', batch: this.#batchAt(view, at) });
        }
      }
      this.#end = nextOffset;
    }
    if (log.start > this.#start) {
      this.#start = log.start;
      this.#observe({ did: 'delete', to: log.start });
    }
    if (log.durable === this.#durable) return;
    this.#durable = log.durable;
    this.#observe({ did: 'durable', end: log.durable });
  }

  #batchAt(view: Buffer, at: number): Batch {
    const start = baseOffsetAt(view, at);
    const batch = { start, end: lastOffsetAt(view, at) + 1, epoch: epochAt(view, at), value: crcAt(view, at) };
    if (!isControlAt(view, at)) return recordCountAt(view, at) === 0 ? { ...batch, isEmptied: true } : batch;
    const stored = this.#log!.configurations.findLast(({ offset }) => offset === start);
    if (stored === undefined) return batch;
    return { ...batch, configuration: configurationOf(decodeConfiguration(stored.value, 'a simulated log')) };
  }

  #observe(step: Unnamed<Step>): void {
    try {
      this.#partition.observe({ node: this.#node, ...step } as Step);
    } catch (error) {
      this.#partition.contradiction ??= error as Error;
      throw error;
    }
  }
}

class WatchedCore extends Raft {
  readonly #watch: ReplicaWatch;

  constructor(options: RaftOptions, watch: ReplicaWatch) {
    super(options);
    this.#watch = watch;
  }

  override ready(): Ready | undefined {
    this.#watch.done();
    const ready = super.ready();
    this.#watch.given(ready);
    return ready;
  }

  override step(message: Message): void {
    this.#watch.met(message.from);
    super.step(message);
  }

  override peerReset(peer: Sender): void {
    this.#watch.met(peer);
    super.peerReset(peer);
  }

  override allowUnclean(longest: LogEnd): void {
    this.#watch.allowed();
    super.allowUnclean(longest);
  }

  override hardStateDurable(state: HardState): void {
    this.#watch.stateDurable(state);
    super.hardStateDurable(state);
  }
}
