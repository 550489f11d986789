/** Pure functions that look up a member's role in a configuration. */
import type { Configuration, Member } from './types.js';

export const NOBODY: Configuration = { voters: [], outgoing: [], learners: [] };

export function sameMember(a: Member, b: Member): boolean {
  return a.id === b.id && a.directory === b.directory;
}

export function includes(members: readonly Member[], member: Member): boolean {
  for (const other of members) if (sameMember(other, member)) return true;
  return false;
}

export function isJoint({ outgoing }: Configuration): boolean {
  return outgoing.length > 0;
}

export function isVoter({ voters, outgoing }: Configuration, member: Member): boolean {
  return includes(voters, member) || includes(outgoing, member);
}

export function isMember(configuration: Configuration, member: Member): boolean {
  return isVoter(configuration, member) || includes(configuration.learners, member);
}

/** Voters, then outgoing voters, then learners, without duplicates. */
export function membersOf({ voters, outgoing, learners }: Configuration): Member[] {
  const members = [...voters];
  for (const member of [...outgoing, ...learners]) if (!includes(members, member)) members.push(member);
  return members;
}

/** Whether the member commits by itself. */
export function isSoleVoter(configuration: Configuration, member: Member): boolean {
  const { voters } = configuration;
  return voters.length === 1 && includes(voters, member) && !isJoint(configuration) && !configuration.isProvisional;
}

export function sameMembers(a: readonly Member[], b: readonly Member[]): boolean {
  return a.length === b.length && a.every((member) => includes(b, member));
}

/** The reason why a configuration is invalid, or undefined. */
export function impossible({ voters, outgoing, learners }: Configuration): string | undefined {
  for (const [name, members] of Object.entries({ voters, outgoing, learners })) {
    for (const [i, member] of members.entries()) {
      if (!Number.isSafeInteger(member.id) || member.id < 1) {
        return `${name}: node ids must be positive integers, not ${member.id}`;
      }
      if (member.directory === '') return `${name}: node ${member.id} has no directory id`;
      if (members.findIndex(({ id }) => id === member.id) !== i) {
        return `${name}: node ${member.id} appears twice; a node can have only one directory`;
      }
    }
  }
  const both = learners.find((member) => includes(voters, member));
  return both && `node ${both.id} cannot be both a voter and a learner`;
}

export function describeMembers(members: readonly Member[]): string {
  return members.map(({ id, directory }) => `${id} (${directory})`).join(', ') || 'nobody';
}
