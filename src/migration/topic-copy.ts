/** Keeps one copy's partitions and configs equal to its source's, and compares a copy that may have missed a change. */
import { createTopic, describeCluster, type TopicSummary } from '../client/admin/topics.js';
import { COPYING, MIGRATION, RESTORING } from '../cluster/partition-settings.js';
import { FrameType } from '../rpc/protocol.js';
import { type CopiedConfigs, changesOf, configDifferences, optionsOf } from './configs.js';
import { COPY_AGAIN, expected, Stop } from './failures.js';
import { type CopiedTopic, PartitionCopy } from './partition-copy.js';
import { replicasOf } from './plan.js';
import { withoutProofs } from './proof.js';
import type { Bounds, SourceTopic } from './source.js';
import { alterCopy, type Clusters, STOPPED, SUSPECT, targetTopic } from './target.js';
import { bothBounds, compareRecords, sourceBounds } from './topic-comparison.js';

/** A topic cannot be deleted, created again and refilled in less time than this. */
const PAUSE_MS = 1000;

export async function createCopy(
  { target }: Clusters,
  original: SourceTopic,
  configs: CopiedConfigs,
): Promise<TopicSummary> {
  const { properties, ...settings } = optionsOf(configs);
  const [replicas, { nodes }] = [replicasOf(original), await describeCluster(target)];
  await createTopic(target, original.name, {
    ...settings,
    offsets: 'dense',
    partitions: original.partitions.length,
    replicas: Math.min(replicas, nodes.length),
    ...(replicas > nodes.length && { targetReplicas: replicas }),
    properties: { ...properties, [RESTORING]: original.origin, [MIGRATION]: COPYING },
  }).catch((error: unknown) => {
    // Another command was faster. The caller checks whose topic it is.
    if (expected(error).code !== 'TOPIC_EXISTS') throw error;
  });
  return targetTopic(target, original.name);
}

export class TopicCopy implements CopiedTopic {
  readonly #clusters: Clusters;
  readonly partitions: PartitionCopy[] = [];
  original: SourceTopic;
  copy: TopicSummary;
  configs: CopiedConfigs;
  /** The value of SUSPECT, once it is stored. Each suspicion has its own, so that a comparison clears no later one. */
  #suspicion: Promise<string> | undefined;
  /** The source's last stable offsets, which the copy must reach together with its goals. */
  #stableOffsets: readonly number[] | undefined;
  #isComparing = false;
  #answeredAtMs: number | undefined;
  pauses = 0;
  #firstBounds: Promise<readonly Bounds[]> | undefined;

  constructor(clusters: Clusters, original: SourceTopic, copy: TopicSummary, configs: CopiedConfigs) {
    this.#clusters = clusters;
    this.original = original;
    this.copy = copy;
    this.configs = configs;
    const stored = copy.properties[SUSPECT];
    if (stored !== undefined) this.#suspicion = Promise.resolve(stored);
  }

  get hasReachedGoal(): boolean {
    const { partitions, original } = this;
    return partitions.length === original.partitions.length && partitions.every((each) => each.hasReachedGoal);
  }

  get isSuspect(): boolean {
    return this.#suspicion !== undefined || this.#isComparing;
  }

  async update(original: SourceTopic, copy: TopicSummary, configs: CopiedConfigs): Promise<void> {
    const { target } = this.#clusters;
    const { length } = original.partitions;
    // A broker that has just started may answer with old metadata.
    if (length < this.partitions.length) return;
    Object.assign(this, { original, copy, configs });
    if (configDifferences(configs, copy).length > 0) await this.#copyConfigs();
    if (length > copy.partitions)
      await target.requestAny('the controller', FrameType.Command, [
        { type: 'add-partitions', topicId: copy.topicId, partitions: length },
      ]);
    while (this.partitions.length < length)
      this.partitions.push(new PartitionCopy(this.#clusters, this, this.partitions.length));
  }

  async #copyConfigs(): Promise<void> {
    const changes = changesOf(this.configs);
    // While only one side was compacted, it may have lost records that were proven equal.
    const wasCompacted = `${this.copy.settings.cleanup}`.includes('compact');
    const lapsed = wasCompacted === this.configs.isCompacted ? {} : withoutProofs(this.copy);
    await alterCopy(this.#clusters.target, this.copy, { ...changes, properties: { ...changes.properties, ...lapsed } });
  }

  /** Removes the reason of an earlier stop, once the copy has got past it. */
  async forgetStop(): Promise<void> {
    if (STOPPED in this.copy.properties && this.hasReachedGoal && !this.isSuspect)
      await alterCopy(this.#clusters.target, this.copy, { properties: { [STOPPED]: null } });
  }

  noteAnswer(): void {
    // A suspended machine stops the monotonic clock.
    const nowMs = this.#clusters.target.environment.now();
    if (Math.abs(nowMs - (this.#answeredAtMs ?? 0)) > PAUSE_MS) this.pauses++;
    this.#answeredAtMs = nowMs;
  }

  firstBounds(): Promise<readonly Bounds[]> {
    this.#firstBounds ??= this.#clusters.source.bounds(this.original.partitions).catch(() => []);
    return this.#firstBounds;
  }

  async suspect(): Promise<void> {
    const { target } = this.#clusters;
    this.#stableOffsets = undefined;
    const id = target.environment.randomBytes(8).toString('hex');
    this.#suspicion ??= alterCopy(target, this.copy, { properties: { [SUSPECT]: id } }).then(
      () => id,
      (error: unknown) => {
        this.#suspicion = undefined;
        throw error;
      },
    );
    await this.#suspicion;
  }

  /** Takes the next step to clear a suspicion. Call it whenever the goals are reached. @throws Stop if the records differ */
  async examine(): Promise<void> {
    if (this.#stableOffsets !== undefined) return this.#compare(this.#stableOffsets);
    const earlier = await sourceBounds(this.#clusters, this.copy.name);
    // Each transaction that began below those stable offsets has its marker below these ends.
    const later = await sourceBounds(this.#clusters, this.copy.name);
    for (const partition of this.partitions) partition.goal = later[partition.index]?.end ?? partition.goal;
    this.#stableOffsets = earlier.map(({ stable }) => stable);
  }

  async #compare(stableOffsets: readonly number[]): Promise<void> {
    const suspicion = this.#suspicion;
    const id = (await suspicion)!;
    this.#suspicion = undefined;
    this.#isComparing = true;
    try {
      const bounds = await bothBounds(this.#clusters, this.copy);
      const { differences } = await compareRecords(this.#clusters, this.copy, bounds, {
        isCompacted: this.configs.isCompacted,
      });
      const hanging = bounds.findIndex(({ copied }, i) => copied.stable < (stableOffsets[i] ?? 0));
      const difference =
        hanging < 0 ? differences[0] : `partition ${hanging}: a transaction's marker is missing on Varve`;
      if (difference !== undefined)
        throw new Stop(
          `${difference}. The source was truncated, or the copy was behind for longer than delete.retention.ms. ${COPY_AGAIN}`,
        );
      await alterCopy(this.#clusters.target, this.copy, { properties: { [SUSPECT]: null } }, { [SUSPECT]: id }).catch(
        (error: unknown) => {
          if (expected(error).code !== 'CHANGE_FAILED') throw error;
        },
      );
    } catch (error) {
      this.#suspicion ??= suspicion;
      throw error;
    } finally {
      this.#isComparing = false;
    }
  }
}
