/** Decides what a partition's leader does about the moves that are wanted of it. Pure. */
import type { ControllerState } from '../../controller/controller-state.js';
import { DEFAULT_REPLICAS, isSingleByDefault } from '../../controller/records.js';
import { isHealing, isRepair, type Move, type NamedPlace, type Place } from '../../controller/moves.js';
import type { Objection } from '../../controller/replica-set.js';
import { invariant } from '../../errors/errors.js';
import { includes } from '../../raft/membership.js';
import type { Member } from '../../raft/types.js';
import { supports } from '../../conventions/features.js';
import { isInternalTopic } from '../../conventions/topic-name.js';

export interface MoveFacts {
  readonly request: Move | undefined;
  readonly healing: Move | undefined;
  readonly voters: readonly Member[];
  /** The cluster's nodes, with their registered data directories. */
  readonly registered: readonly Member[];
  /** The most voters that growth may reach. */
  readonly target: number;
  isConnected(member: Member): boolean;
  /** Whether a voter is in sync, and its node could lead. */
  isSound(member: Member): boolean;
  /** Why these voters would be worse than the present ones: see controller/replica-set.ts. */
  objectionTo(wanted: readonly Member[]): Objection | undefined;
}

/** The move to attend to, and either the voters to work towards, or why it is given up. */
export type Verdict = { readonly move: Move } & ({ readonly wanted: readonly Member[] } | { readonly failure: string });

export function judge(facts: MoveFacts): Verdict | undefined {
  const { request, healing, voters, registered, isConnected } = facts;
  const move = healing ?? request;
  if (move === undefined) return undefined;
  const members = membersOf(move, registered);
  const added = members.filter((member) => !includes(voters, member));
  const isVoter = (node: number): boolean => voters.some(({ id }) => id === node);
  // A recovery's move is never given up, since nothing else remembers its number of replicas. It gets another receiver instead.
  if (move.reason !== 'recovery' && added.some((member) => !includes(registered, member) && !isConnected(member)))
    return { move, failure: 'a target node has left the cluster, or has lost its disk' };
  if (move.reason === 'spare-voters' && voters.length > members.length && !members.every(facts.isSound))
    return { move, failure: 'a voter that was to stay has a fault' };
  if (!isHealing(move)) {
    const isOutdated = move.to.length > facts.target || voters.some((voter) => !includes(members, voter));
    return move.reason === 'growth' && isOutdated
      ? { move, failure: 'it is no longer wanted' }
      : { move, wanted: members };
  }

  const [from, receiver] = [move.from[0]!, added[0]];
  if (receiver === undefined) return { move, wanted: voters };
  if (request !== undefined && (!isRepair(move) || restoresReplication(facts)))
    return { move, failure: 'another move has taken over' };
  if (!isVoter(from) || (receiver.id !== from && isVoter(receiver.id)))
    return { move, failure: 'the replicas have changed' };
  if (!isRepair(move) && voters.some((voter) => voter.id !== from && !isConnected(voter)))
    return { move, failure: 'another replica is missing' };
  if (move.reason === 'node-gone' && request?.to.includes(from))
    return { move: request, failure: `node ${from} is gone` };
  const wanted = voters.map((voter) => (voter.id === from ? receiver : voter));
  invariant(new Set(wanted.map(({ id }) => id)).size === voters.length, 'self-healing keeps the number of replicas');
  return { move, wanted };
}

/** Whether a request is under way that leaves only working replicas, so that the partition needs no repair. */
export function restoresReplication({ request, registered, isConnected }: MoveFacts): boolean {
  return request !== undefined && !request.obstacle && membersOf(request, registered).every(isConnected);
}

/** A member that a move must wait for: one that needs a copy, or one without which the new voters could not commit. */
export function awaitedOf(wanted: readonly Member[], { voters, isConnected }: MoveFacts): Member | undefined {
  const absent = wanted.filter((member) => !isConnected(member));
  return absent.find((member) => !includes(voters, member) || 2 * absent.length >= wanted.length);
}

function membersOf({ to, directories }: Move, registered: readonly Member[]): Member[] {
  return to.map((id, i) => ({
    id,
    directory: directories?.[i] ?? registered.find((node) => node.id === id)?.directory ?? '',
  }));
}

/** The replication factor that a partition grows to: 0 if it has no target, and 1 while its topic's growth is suspended. */
export function targetOf(state: ControllerState, log: NamedPlace): number {
  if (state.isGrowthSuspended(log.topicId)) return 1;
  if (isInternalTopic(log.topic) || growsByDefault(state, log)) return DEFAULT_REPLICAS;
  return Number(state.topicOf(log.topicId)?.settings['targetReplicas'] ?? 0);
}

/** Whether a partition grows although nobody has asked for it. Such growth is paced, and leaves more of a disk free. */
export function growsByDefault(state: ControllerState, place: Place): boolean {
  return (
    supports(state.begunLevel, 'default-growth') && isSingleByDefault(state.topicOf(place.topicId), place.partition)
  );
}
