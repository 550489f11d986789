/** Indexes the topics of a node's configuration by name and by id. There may be thousands, and each id takes a hash to compute. */
import type { ResolvedNodeOptions, ResolvedTopic } from '../node-options.js';
import { staticTopicId } from './topic-id.js';

export interface ConfiguredTopic extends ResolvedTopic {
  readonly topicId: string;
}

export class ConfiguredTopics {
  readonly all: readonly ConfiguredTopic[];
  readonly byName: ReadonlyMap<string, ConfiguredTopic>;
  readonly byId: ReadonlyMap<string, ConfiguredTopic>;

  constructor({ clusterId, topics }: Pick<ResolvedNodeOptions, 'clusterId' | 'topics'>) {
    this.all = topics.map((topic) => ({ ...topic, topicId: staticTopicId(clusterId, topic.name) }));
    this.byName = new Map(this.all.map((topic) => [topic.name, topic]));
    this.byId = new Map(this.all.map((topic) => [topic.topicId, topic]));
  }
}
