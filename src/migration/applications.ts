/** Which topics belong together, as far as the source's groups tell. A topic that an application only writes leaves no trace there. Pure. */
import type { SourceGroup } from './groups.js';

/** Kafka Streams names its internal topics "<application.id>-<name>-<kind>", and uses that id as its group. */
const STREAMS_TOPIC = /-(changelog|repartition)$/;

/** Groups, and the topics that connect them. A consumer talks to one cluster, so they must be switched together. */
export interface Application {
  readonly groups: readonly string[];
  readonly topics: readonly string[];
}

/** The applications that have several topics, of which one is chosen. @param existing all of the source's topics */
export function applicationsOf(
  groups: readonly SourceGroup[],
  existing: readonly string[],
  chosen: readonly string[],
): Application[] {
  const readers = new Map(existing.map((topic) => [topic, new Set<string>()]));
  const topicsOf = new Map(groups.map(({ name }) => [name, new Set<string>()]));
  const connect = (group: string, topic: string): void => {
    if (!readers.has(topic)) return;
    readers.get(topic)!.add(group);
    topicsOf.get(group)!.add(topic);
  };
  for (const { name, offsets } of groups) for (const { topic } of offsets) connect(name, topic);
  const longestFirst = [...topicsOf.keys()].sort((a, b) => b.length - a.length);
  for (const topic of existing.filter((name) => STREAMS_TOPIC.test(name))) {
    const owner = longestFirst.find((group) => topic.startsWith(`${group}-`));
    if (owner !== undefined) connect(owner, topic);
  }

  const applications: Application[] = [];
  for (const first of chosen) {
    const [topics, members] = [new Set([first]), new Set<string>()];
    // A set's iterator also visits what is added meanwhile. Each edge is removed once it is followed.
    for (const topic of topics) {
      for (const group of readers.get(topic) ?? []) {
        members.add(group);
        for (const other of topicsOf.get(group) ?? []) topics.add(other);
        topicsOf.delete(group);
      }
      readers.delete(topic);
    }
    if (topics.size > 1) applications.push({ groups: [...members].sort(), topics: [...topics].sort() });
  }
  return applications;
}
