/** The requests that both group protocols share. */
import { DeleteGroups, DescribeGroups, ListGroups, OffsetCommit, OffsetDelete, OffsetFetch } from './protocol.mjs';

export class Group {
  #session;
  #v;

  constructor(session, v, groupId) {
    this.#session = session;
    this.#v = v;
    this.groupId = groupId;
    this.to = session.coordinator(groupId);
  }

  /** Sends the request to the coordinator, with the group's id, and prints the response. */
  show(label, api, version, body, options) {
    return this.#session.show(label, api, version, { groupId: this.groupId, ...body }, { to: this.to, ...options });
  }

  send(api, version, body, options) {
    return this.#session.send(api, version, { groupId: this.groupId, ...body }, { to: this.to, ...options });
  }

  /** Options that send a request to a node other than the coordinator. */
  get elsewhere() {
    return { to: async () => ((await this.to()) % 3) + 1, isFinal: true };
  }

  commit(label, topic, partition, { version = this.#v(2, 10), ...fields } = {}, options = {}) {
    const topics = [{ name: topic.name, topicId: topic.id, partitions: [partition] }];
    return this.show(label, OffsetCommit, version, { topics, ...fields }, options);
  }

  /** @param topic the topic, or null for all topics */
  fetch(
    label,
    topic,
    { version = this.#v(1, 10), partitionIndexes = [0], requireStable, ...member } = {},
    options = {},
  ) {
    const topics = topic && [{ name: topic.name, topicId: topic.id, partitionIndexes }];
    const groups = [{ groupId: this.groupId, topics, ...member }];
    return this.show(
      label,
      OffsetFetch,
      topic === null ? Math.max(version, 2) : version,
      { topics, groups, requireStable },
      options,
    );
  }

  deleteOffset(label, topic, partitionIndex = 0) {
    return this.show(label, OffsetDelete, 0, { topics: [{ name: topic.name, partitions: [{ partitionIndex }] }] });
  }

  describe(label, options) {
    return this.show(label, DescribeGroups, this.#v(0, 6), { groups: [this.groupId] }, options);
  }

  list(label, filters) {
    const edit = (response) => (response.groups = response.groups.filter(({ groupId }) => groupId === this.groupId));
    return this.show(label, ListGroups, this.#v(0, 5), filters, { edit });
  }

  delete(label, options) {
    return this.show(label, DeleteGroups, this.#v(0, 3), { groupsNames: [this.groupId] }, options);
  }
}
