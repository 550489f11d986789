/** A map that finds the values of all prefixes of a key, in a time that depends on the key and not on the map's size: a radix tree. */

/** Invariant: a node other than the root has a value, or at least two children. */
interface Node<Value> {
  /** The characters between the parent and this node. */
  label: string;
  value: Value | undefined;
  /** By the first character of their labels. */
  readonly children: Map<number, Node<Value>>;
}

const nodeOf = <Value>(label: string): Node<Value> => ({ label, value: undefined, children: new Map() });

export class PrefixMap<Value> {
  readonly #root = nodeOf<Value>('');

  /** The values of the key's prefixes, shortest first. */
  matching(key: string): Value[] {
    const values: Value[] = [];
    for (const { value } of this.#pathTo(key)) if (value !== undefined) values.push(value);
    return values;
  }

  /** @returns the prefix's value, which is created if there is none */
  ensure(prefix: string, create: () => Value): Value {
    let node = this.#root;
    for (let at = 0; at < prefix.length; at += node.label.length) {
      let child = node.children.get(prefix.charCodeAt(at)) ?? nodeOf<Value>(prefix.slice(at));
      const shared = sharedLength(child.label, prefix, at);
      if (shared < child.label.length) {
        const fork = nodeOf<Value>(child.label.slice(0, shared));
        child.label = child.label.slice(shared);
        adopt(fork, child);
        child = fork;
      }
      adopt(node, child);
      node = child;
    }
    node.value ??= create();
    return node.value;
  }

  /** Removes a prefix if it has this value, which no other prefix may have. */
  delete(prefix: string, value: Value): void {
    const path = this.#pathTo(prefix);
    let node = path.pop()!;
    if (node.value !== value) return;
    node.value = undefined;
    for (; path.length > 0 && node.value === undefined && node.children.size < 2; node = path.pop()!) {
      const parent = path.at(-1)!;
      parent.children.delete(node.label.charCodeAt(0));
      for (const child of node.children.values()) adopt(parent, { ...child, label: node.label + child.label });
    }
  }

  /** The nodes that stand for a prefix of the key, from the root on. */
  #pathTo(key: string): Node<Value>[] {
    const path = [this.#root];
    for (let at = 0, node = this.#root; at < key.length; at += node.label.length) {
      const child = node.children.get(key.charCodeAt(at));
      if (child === undefined || sharedLength(child.label, key, at) < child.label.length) break;
      path.push(child);
      node = child;
    }
    return path;
  }
}

function adopt<Value>(parent: Node<Value>, child: Node<Value>): void {
  parent.children.set(child.label.charCodeAt(0), child);
}

function sharedLength(label: string, key: string, at: number): number {
  const most = Math.min(label.length, key.length - at);
  let length = 0;
  while (length < most && label.charCodeAt(length) === key.charCodeAt(at + length)) length++;
  return length;
}
