/** Filters messages by sender and term, before their content is handled. */
import { isMember } from './membership.js';
import type { Configuration, Message } from './types.js';

/**
 * Requests are accepted from any sender, because a follower with an old configuration must still hear the leader and vote. The
 * exception is a non-member candidate with an empty log: a wiped disk with its own configuration could win the votes of empty
 * replicas. Replies count only from members.
 */
export function isHeard(message: Message, configuration: Configuration): boolean {
  switch (message.type) {
    case 'append':
    case 'heartbeat':
    case 'reset':
    case 'timeout-now':
      return true;
    case 'pre-vote':
    case 'vote':
      return message.lastEpoch >= 0 || isMember(configuration, message.from);
    default:
      return isMember(configuration, message.from);
  }
}

/** How to handle a message of a higher term. */
export type HigherTerm =
  /** Enter the term, and follow the sender as its leader. */
  | 'follow'
  | 'enter'
  /** Handle the message without changing our term. */
  | 'stay'
  | 'ignore';

/** A message of a higher term raises the receiver's term, except as pre-vote requires. */
export function higherTerm(message: Message, hearsLeader: boolean): HigherTerm {
  switch (message.type) {
    case 'append':
    case 'heartbeat':
    case 'reset':
      return 'follow';
    case 'pre-vote':
      return 'stay';
    case 'pre-vote-reply':
      // A granted pre-vote carries the requested term, so stay. A refusal carries the refusing node's own term, so
      // enter it.
      return message.granted ? 'stay' : 'enter';
    case 'vote':
      // A node that cannot hear our leader must not depose it (dissertation §4.2.3), except in a transfer.
      return hearsLeader && !message.transfer ? 'ignore' : 'enter';
    default:
      return 'enter';
  }
}
