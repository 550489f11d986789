/**
 * What a cell may differ in besides acks, flush, batch, codec and size. Absent: as in every other cell of the run, which is one
 * partition on three nodes, the run's producers, and batches that wait for nobody.
 */
export interface Variant {
  readonly partitions?: number;
  /** Nodes that have each partition. */
  readonly replicas?: number;
  /** Connections of the client process. */
  readonly producers?: number;
  /** How long a batch waits for more records. */
  readonly lingerMs?: number;
}

/** Each of the first with each of the second, and so on. Undefined when nothing is varied. */
export function variantsOf(
  lists: { readonly [Name in keyof Variant]: readonly number[] | undefined },
): Variant[] | undefined {
  const varied = Object.entries(lists).filter(([, values]) => values !== undefined) as [keyof Variant, number[]][];
  if (varied.length === 0) return undefined;
  return varied.reduce<Variant[]>(
    (variants, [name, values]) => variants.flatMap((variant) => values.map((value) => ({ ...variant, [name]: value }))),
    [{}],
  );
}

/** `, 8 partitions, 1 replica`: what follows the name of a cell, or its batch size. */
export function variantText({ partitions, replicas, producers, lingerMs }: Variant): string {
  const counted = Object.entries({ partition: partitions, replica: replicas, producer: producers }).flatMap(
    ([what, count]) => (count === undefined ? [] : [`, ${count} ${what}${count === 1 ? '' : 's'}`]),
  );
  return counted.join('') + (lingerMs === undefined ? '' : `, linger ${lingerMs} ms`);
}
