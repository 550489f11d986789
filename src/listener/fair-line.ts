/** After a client has given up, this many turns are drawn at random. */
const RANDOM_DRAWS = 64;

/**
 * A waiting line of nested groups. Each group gets as many turns as its siblings, however many items it holds.
 *
 * Siblings are served round-robin in the order of arrival, which keeps the longest wait short. That fails once clients time out: the
 * oldest one is then always about to give up, so the work for it is wasted. While clients give up, turns are drawn at random instead.
 */
export class FairLine<Item> {
  readonly #root = new Group<Item>(undefined);
  readonly #random: () => number;
  #size = 0;
  #randomDraws = 0;

  constructor(random: () => number) {
    this.#random = random;
  }

  get size(): number {
    return this.#size;
  }

  /** The number of groups at the top, or of the direct members of one of them. */
  width(key?: string): number {
    return (key === undefined ? this.#root : this.#root.byKey.get(key))?.members.length ?? 0;
  }

  /** @param path the item's groups, outermost first @returns a function that takes the item out; false if it was drawn or is out */
  add(path: readonly string[], item: Item): () => boolean {
    const leaf = [...path, item].reduce((group: Group<Item>, key) => group.member(key), this.#root);
    this.#size++;
    return () => {
      const wasWaiting = this.#remove(leaf);
      if (wasWaiting) this.#randomDraws = RANDOM_DRAWS;
      return wasWaiting;
    };
  }

  /** Takes out an item of a top group that `isEligible`. */
  draw(isEligible: (key: string) => boolean = () => true): Item | undefined {
    for (let group of this.#inTurn(this.#root)) {
      if (!isEligible(group.key as string)) continue;
      for (; group.members.length > 0; group = this.#inTurn(group).next().value!) group.moveToEnd();
      this.#remove(group);
      if (this.#randomDraws > 0) this.#randomDraws--;
      return group.key as Item;
    }
    return undefined;
  }

  *#inTurn({ members, byKey }: Group<Item>): Generator<Group<Item>, undefined> {
    if (this.#randomDraws === 0) return yield* byKey.values();
    const first = Math.floor(this.#random() * members.length);
    for (let i = 0; i < members.length; i++) yield members[(first + i) % members.length]!;
    return undefined;
  }

  #remove(leaf: Group<Item>): boolean {
    if (leaf.parent === undefined) return false;
    leaf.leave();
    this.#size--;
    return true;
  }
}

/** Invariant: apart from the root, a group without members stands for an item, which is its key. */
class Group<Item> {
  readonly key: string | Item | undefined;
  readonly members: Group<Item>[] = [];
  /** The members again, in the order of their turns. */
  readonly byKey = new Map<unknown, Group<Item>>();
  parent: Group<Item> | undefined;
  #index = 0;

  constructor(key: string | Item | undefined) {
    this.key = key;
  }

  member(key: string | Item): Group<Item> {
    let member = this.byKey.get(key);
    if (member === undefined) {
      member = new Group<Item>(key);
      member.parent = this;
      member.#index = this.members.push(member) - 1;
      this.byKey.set(key, member);
    }
    return member;
  }

  moveToEnd(): void {
    const { byKey } = this.parent!;
    byKey.delete(this.key);
    byKey.set(this.key, this);
  }

  leave(): void {
    const { parent } = this;
    if (parent === undefined) return;
    this.parent = undefined;
    parent.byKey.delete(this.key);
    const last = parent.members.pop()!;
    last.#index = this.#index;
    if (last !== this) parent.members[this.#index] = last;
    if (parent.members.length === 0) parent.leave();
  }
}
