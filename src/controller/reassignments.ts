/** The replica moves that the cluster has been asked to make and has not finished (KIP-455). Pure. */

export interface ReassignmentRecord {
  readonly topicId: string;
  readonly partition: number;
  /** The replicas before the first request, which a cancellation returns to. */
  readonly from: readonly number[];
  readonly to: readonly number[];
}

export class Reassignments {
  readonly #byPartition: Map<string, ReassignmentRecord>;

  constructor(rows: readonly ReassignmentRecord[] = []) {
    this.#byPartition = new Map(rows.map((row) => [keyOf(row), row]));
  }

  get rows(): ReassignmentRecord[] {
    return [...this.#byPartition.values()];
  }

  /** Starts a reassignment. `to: null` cancels the one in progress, if there is one. */
  start(request: Omit<ReassignmentRecord, 'to'> & { readonly to: readonly number[] | null }): void {
    const { topicId, partition, to } = request;
    const current = this.#byPartition.get(keyOf(request));
    if (current === undefined && to === null) return;
    const { from } = current ?? request;
    this.#byPartition.set(keyOf(request), { topicId, partition, from, to: to ?? from });
  }

  /** Ends a reassignment, unless its target replicas have changed in the meantime. */
  end(done: Omit<ReassignmentRecord, 'from'>): void {
    if (this.#byPartition.get(keyOf(done))?.to.join() === done.to.join()) this.#byPartition.delete(keyOf(done));
  }

  forget(topicId: string): void {
    for (const [key, row] of this.#byPartition) if (row.topicId === topicId) this.#byPartition.delete(key);
  }
}

function keyOf({ topicId, partition }: Pick<ReassignmentRecord, 'topicId' | 'partition'>): string {
  return `${topicId}-${partition}`;
}
