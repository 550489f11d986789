import { checkCallback } from '../../errors/arguments.js';

/** Change callbacks. They are called synchronously, possibly from inside Raft, so they must only record the change. */
export class Watchers {
  /** The callbacks; undefined until the first is added, since most replicas of a node are followers, which nobody watches. */
  #callbacks: Set<() => void> | undefined;

  get size(): number {
    return this.#callbacks?.size ?? 0;
  }

  /** @returns a function that removes the callback */
  add(onChange: () => void): () => void {
    this.#callbacks ??= new Set();
    this.#callbacks.add(onChange);
    return () => void this.#callbacks?.delete(onChange);
  }

  /** Adds a user's callback, which may do anything. It runs in a microtask, once for all changes so far. */
  addDeferred(onChange: () => void): () => void {
    checkCallback('onChange', onChange);
    let isDue = false;
    const note = (): void => {
      if (isDue) return;
      isDue = true;
      queueMicrotask(() => {
        isDue = false;
        if (this.#callbacks?.has(note)) onChange();
      });
    };
    return this.add(note);
  }

  notify(): void {
    if (this.#callbacks !== undefined) for (const onChange of this.#callbacks) onChange();
  }
}

/** The watchers of every partition. They outlive a replica that is reopened, and exist for partitions without a local replica. */
export class PartitionWatchers {
  readonly #byTopicId = new Map<string, Watchers[]>();

  of(topicId: string, partition: number): Watchers {
    let ofTopic = this.#byTopicId.get(topicId);
    if (ofTopic === undefined) {
      ofTopic = [];
      this.#byTopicId.set(topicId, ofTopic);
    }
    ofTopic[partition] ??= new Watchers();
    return ofTopic[partition];
  }

  notify(topicId: string, partition: number): void {
    this.#byTopicId.get(topicId)?.[partition]?.notify();
  }

  notifyAll(): void {
    for (const ofTopic of this.#byTopicId.values()) for (const watchers of ofTopic) watchers?.notify();
  }

  /** Tells the watchers of deleted topics, for the last time. @param topicIds those to check; default: all */
  forgetDeleted(isDeleted: (topicId: string) => boolean, topicIds: Iterable<string> = this.#byTopicId.keys()): void {
    for (const topicId of topicIds) {
      const ofTopic = this.#byTopicId.get(topicId);
      if (ofTopic === undefined || !isDeleted(topicId)) continue;
      this.#byTopicId.delete(topicId);
      for (const watchers of ofTopic) watchers?.notify();
    }
  }
}
