/** A cell's optional settings. The defaults are one partition on three nodes, the run's producer count, and no linger. */
export interface Variant {
  readonly partitions?: number;
  /** The replication factor. */
  readonly replicas?: number;
  /** The number of producers, each with its own connection. */
  readonly producers?: number;
  /** How long a batch waits for more records. */
  readonly lingerMs?: number;
  /** The replicas that acks=all waits for. Default: a majority. */
  readonly minInSyncReplicas?: number;
}

/** The Cartesian product of the lists. Undefined when nothing is varied. */
export function variantsOf(
  lists: { readonly [Name in keyof Variant]?: readonly number[] | undefined },
): Variant[] | undefined {
  const varied = Object.entries(lists).filter(([, values]) => values !== undefined) as [keyof Variant, number[]][];
  if (varied.length === 0) return undefined;
  return varied.reduce<Variant[]>(
    (variants, [name, values]) => variants.flatMap((variant) => values.map((value) => ({ ...variant, [name]: value }))),
    [{}],
  );
}

/** The suffix that describes a variant after a cell's name or batch size, such as `, 8 partitions, 1 replica`. */
export function variantText({ partitions, replicas, producers, lingerMs, minInSyncReplicas }: Variant): string {
  const counted = Object.entries({ partition: partitions, replica: replicas, producer: producers }).flatMap(
    ([what, count]) => (count === undefined ? [] : [`, ${count} ${what}${count === 1 ? '' : 's'}`]),
  );
  const inSync = minInSyncReplicas === undefined ? '' : `, ${minInSyncReplicas} in sync`;
  return counted.join('') + (lingerMs === undefined ? '' : `, linger ${lingerMs} ms`) + inSync;
}
