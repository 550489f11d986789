/** The side of a replica that the node's clock uses to stop its ticks while it is idle: clock/group-clock.ts has the rules. */
import type { Log } from '../../log/log.js';
import type { Member } from '../../raft/types.js';
import type { CoreAccess } from './core-access.js';

export class Quiescence {
  /** True while the replica gets ticks. */
  isAwake = false;
  /** Until this monotonic time, clients may be reading from followers, so the leader announces each commit at once. */
  followerReadsUntil = Number.NEGATIVE_INFINITY;
  /** Ticks since `followerReadsUntil` was set. The replica keeps ticking until the Raft core picks that up at its next heartbeat. */
  ticksSinceFollowerReads = Number.POSITIVE_INFINITY;
  readonly #log: Pick<Log, 'controlEnd'>;
  readonly #core: CoreAccess;

  constructor(log: Pick<Log, 'controlEnd'>, core: CoreAccess) {
    this.#log = log;
    this.#core = core;
  }

  /** @see Raft.quietFollowers */
  quietFollowers(isAbsent: (member: Member) => boolean): readonly Member[] | undefined {
    return this.#core.current().quietFollowers(isAbsent);
  }

  /**
   * Returns the followers if they have the whole log and lack only the latest high watermark, so that sending it can be delayed; otherwise
   * undefined. The commit of a control batch is never delayed, since followers act on it: a deletion frees their disks.
   */
  untoldFollowers(): readonly Member[] | undefined {
    return this.#core.current().untoldFollowers(this.#log.controlEnd);
  }

  announceCommit(): void {
    this.#core.tell((raft) => raft.announceCommit());
  }

  leaderHeard(ticksAgo: number): void {
    this.#core.current().leaderHeard(ticksAgo);
  }
}
