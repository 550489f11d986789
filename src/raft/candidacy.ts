/**
 * What a node does to be elected, in two steps: it asks who would vote for it, in the term that it would have, without raising
 * anybody's (pre-candidate; dissertation §9.6), and then it asks for the votes of its new term (candidate). Each step is a
 * candidacy of its own, and ends when a majority has granted or refused, when a leader speaks, or when the clock runs out.
 */
import { isVoter, membersOf, sameMember } from './membership.js';
import { Ballot, type BallotResult } from './quorum.js';
import type { Configuration, LogView, Member, Message, Sender, VoteReply, VoteRequest } from './types.js';

export interface CandidacyParts {
  readonly self: Sender;
  readonly configuration: Configuration;
  readonly log: LogView;
  /** Of the leadership that is asked for. */
  readonly term: number;
  /** Highest term led, for voters that forgot. */
  readonly led: number;
  /** The leader told us to. */
  readonly transfer: boolean;
  send(message: Message): void;
}

export class Candidacy {
  readonly role: 'pre-candidate' | 'candidate';
  readonly #term: number;
  readonly #ballot: Ballot;
  /** Somebody who forgot has voted by its log: whoever wins with that may lack what was committed. */
  hasUncleanVote = false;

  /** Asks every other voter. */
  constructor(type: VoteRequest['type'], parts: CandidacyParts) {
    const { self, configuration, log, term, led, transfer } = parts;
    this.role = type === 'pre-vote' ? 'pre-candidate' : 'candidate';
    this.#term = term;
    this.#ballot = new Ballot(configuration);
    const { lastEpoch, end } = log;
    for (const to of membersOf(configuration)) {
      if (sameMember(to, self) || !isVoter(configuration, to)) continue;
      parts.send({ type, from: self, to, term, lastEpoch, end, transfer, led });
    }
  }

  count(voter: Member, granted: boolean): BallotResult {
    this.#ballot.record(voter, granted);
    return this.#ballot.result;
  }

  /** An answer to an earlier question says nothing about this one. */
  onReply({ type, term, from, granted, unclean }: VoteReply): BallotResult {
    const isAnswer = (type === 'pre-vote-reply') === (this.role === 'pre-candidate');
    if (!isAnswer || (granted && term !== this.#term)) return 'pending';
    if (unclean) this.hasUncleanVote = true;
    return this.count(from, granted);
  }
}
