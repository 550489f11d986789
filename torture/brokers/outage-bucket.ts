/** The object store of outages-workload.ts. Whatever happens to it lasts until the operator acts. */
import type { Environment } from '../../src/system/environment.js';
import type { ObjectStore } from '../../src/objects/object-store.js';
import type { SimNode } from '../sim/sim-node.js';
import { TwinObjectStore } from '../twin/twin-object-store.js';

export class Bucket {
  readonly store: TwinObjectStore;
  /** The nodes of copies of the cluster that use the store too. */
  readonly copies: SimNode[] = [];
  /** Whether uploads are acknowledged and dropped. */
  isLying = false;
  readonly #environment: Environment;
  readonly #wrongStores = new Map<number, TwinObjectStore>();
  /** Lost objects, which the store's own backup still has. */
  readonly #lost: TwinObjectStore['objects'] = new Map();

  constructor(environment: Environment) {
    this.#environment = environment;
    this.store = new TwinObjectStore(environment);
  }

  viewOf(node: number): ObjectStore {
    const seen = (): TwinObjectStore => this.#wrongStores.get(node) ?? this.store;
    return {
      location: this.store.location,
      put: async (...call) => (this.isLying ? undefined : seen().put(...call)),
      get: (...call) => seen().get(...call),
      list: (...call) => seen().list(...call),
      delete: (...call) => seen().delete(...call),
    };
  }

  misdirect(node: number): void {
    this.#wrongStores.set(node, new TwinObjectStore(this.#environment));
  }

  lose(isLost: (key: string) => boolean): void {
    for (const [key, object] of this.store.objects) if (isLost(key)) this.#lost.set(key, object);
    for (const key of this.#lost.keys()) this.store.objects.delete(key);
  }

  repairFor(node: number): void {
    if (this.#wrongStores.delete(node)) return;
    for (const [key, object] of this.#lost) this.store.objects.set(key, object);
    this.#lost.clear();
    this.store.outage = undefined;
    this.isLying = false;
  }

  /** The objects never come back, so the run fails if the cluster needed them. */
  moveAway(keys: readonly string[]): void {
    for (const copy of this.copies.splice(0)) copy.kill();
    for (const key of keys) this.store.objects.delete(key);
  }
}
