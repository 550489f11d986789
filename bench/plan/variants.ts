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
  /** Default: on with acks=all, as in Varve's producer and in Kafka's. Other acks values cannot have it. */
  readonly idempotence?: boolean;
  /** What the round trip to one replica is longer by, as if it were in another region. That replica leads no partition. */
  readonly farReplicaMs?: number;
  /** 'java' for a producer that speaks Kafka's protocol by the rules of its Java client. Default: the cluster's own producer. */
  readonly client?: 'java';
}

/** The Cartesian product of the lists. Undefined when nothing is varied. */
export function variantsOf(
  lists: { readonly [Name in keyof Variant]?: readonly Variant[Name][] | undefined },
): Variant[] | undefined {
  return Object.values(lists).some(Boolean) ? combinationsOf<Variant>(lists) : undefined;
}

/** The Cartesian product of the lists that are given. The last list varies fastest. */
export function combinationsOf<T>(lists: { readonly [Name in keyof T]?: readonly T[Name][] | undefined }): T[] {
  const given = Object.entries(lists).filter(([, values]) => values !== undefined) as [string, unknown[]][];
  return given.reduce(
    (all, [name, values]) => all.flatMap((one) => values.map((value) => ({ ...one, [name]: value }))),
    [{} as T],
  );
}

/** The suffix that describes a variant after a cell's name or batch size, such as `, 8 partitions, 1 replica`. */
export function variantText(variant: Variant): string {
  const { partitions, replicas, producers, lingerMs, minInSyncReplicas, idempotence, farReplicaMs, client } = variant;
  const counted = Object.entries({ partition: partitions, replica: replicas, producer: producers }).flatMap(
    ([what, count]) => (count === undefined ? [] : [`${count} ${what}${count === 1 ? '' : 's'}`]),
  );
  const others = [
    lingerMs !== undefined && `linger ${lingerMs} ms`,
    minInSyncReplicas !== undefined && `${minInSyncReplicas} in sync`,
    idempotence !== undefined && `idempotence ${idempotence ? 'on' : 'off'}`,
    farReplicaMs !== undefined && `one replica ${farReplicaMs} ms away`,
    client === 'java' && "Java's rules",
  ];
  return [...counted, ...others].map((text) => (text ? `, ${text}` : '')).join('');
}
