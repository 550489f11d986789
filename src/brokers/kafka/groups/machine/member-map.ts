/** A group's members by id, with the totals that would otherwise take a pass over all of them for every command. */
import { idBytes } from '../../coordinator/capacity.js';
import type { ClassicMember } from './classic-group.js';
import type { ConsumerMember } from './consumer-group.js';
import type { ShareMember } from './share-group.js';
import { storedMemberBytes } from './sizes.js';

const NAME_BYTES = 40;

export type Member = ClassicMember | ConsumerMember | ShareMember;

/** A map of members that keeps totals. After a change of a member's profile, assignment or target, `set` the member again. */
export class MemberMap<Each extends Member> extends Map<string, Each> {
  /** Estimated memory of the members. */
  bytes = 0;
  /** How many members support each protocol of a classic group, or subscribe to each topic of another group. */
  readonly names = new Map<string, number>();
  readonly #counted = new Map<string, { readonly bytes: number; readonly profile: Member['profile'] }>();

  override set(id: string, member: Each): this {
    const [before, bytes, { profile }] = [this.#counted.get(id), storedMemberBytes(member), member];
    this.bytes += bytes - (before?.bytes ?? 0);
    if (profile !== before?.profile) {
      this.#count(profile, 1);
      if (before !== undefined) this.#count(before.profile, -1);
    }
    this.#counted.set(id, { bytes, profile });
    return super.set(id, member);
  }

  override delete(id: string): boolean {
    const before = this.#counted.get(id);
    if (before === undefined) return false;
    this.bytes -= before.bytes;
    this.#count(before.profile, -1);
    this.#counted.delete(id);
    return super.delete(id);
  }

  #count(profile: Member['profile'], change: 1 | -1): void {
    for (const name of new Set(namesIn(profile))) {
      const before = this.names.get(name) ?? 0;
      if (before + change === 0) this.names.delete(name);
      else this.names.set(name, before + change);
      if (before === 0 || before + change === 0) this.bytes += change * (NAME_BYTES + idBytes(name));
    }
  }
}

function namesIn(profile: Member['profile']): readonly string[] {
  if ('protocols' in profile) return profile.protocols.map(({ name }) => name);
  return 'matched' in profile ? [...profile.topicNames, ...profile.matched] : profile.topicNames;
}
