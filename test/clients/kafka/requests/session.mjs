/** Connections, routing, retries and result printing for the raw request cases. */
import { once } from 'node:events';
import { connect } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import {
  CreateTopics,
  decodeResponse,
  Errors,
  encodeRequest,
  Fetch,
  FindCoordinator,
  ListOffsets,
  Metadata,
  Produce,
} from './protocol.mjs';
import { Renderer } from './render.mjs';

export const NODES = [1, 2, 3];
export const CLOSED = 'connection closed';
/** The time limit for one response, and for all retries of one request. */
const LIMIT_MS = 60_000;
const RETRY_MS = 50;
const RETRIABLE = [
  ...['LEADER_NOT_AVAILABLE', 'NOT_LEADER_OR_FOLLOWER', 'OFFSET_NOT_AVAILABLE', 'CONCURRENT_TRANSACTIONS'],
  ...['COORDINATOR_LOAD_IN_PROGRESS', 'COORDINATOR_NOT_AVAILABLE', 'NOT_COORDINATOR'],
].map((name) => Errors[name]);

/** Every error code in a response, at any depth. */
export function errorsOf(value) {
  if (typeof value !== 'object' || value === null || Buffer.isBuffer(value)) return [];
  return Object.entries(value).flatMap(([name, item]) => (/errorCode$/i.test(name) && item ? [item] : errorsOf(item)));
}

export const succeeded = (response) => response !== CLOSED && errorsOf(response).length === 0;

class Connection {
  isClosed = false;
  #socket;
  #waiting = [];
  #correlationId = 0;

  constructor(socket) {
    this.#socket = socket.setNoDelay();
    let buffer = Buffer.alloc(0);
    socket.on('data', (data) => {
      buffer = Buffer.concat([buffer, data]);
      while (buffer.length >= 4 && buffer.length >= 4 + buffer.readInt32BE()) {
        const end = 4 + buffer.readInt32BE();
        this.#waiting.shift()(buffer.subarray(0, end));
        buffer = buffer.subarray(end);
      }
    });
    socket.on('error', () => {});
    socket.on('close', () => {
      this.isClosed = true;
      for (const resolve of this.#waiting.splice(0)) resolve(CLOSED);
    });
  }

  /** Sends bytes and resolves with the next frame, or CLOSED. */
  exchange(bytes) {
    if (this.isClosed) return Promise.resolve(CLOSED);
    this.#socket.write(bytes);
    return new Promise((resolve, reject) => {
      this.#waiting.push(resolve);
      setTimeout(reject, LIMIT_MS, new Error('no response')).unref();
    });
  }

  frame(api, version, body, clientId = 'requests') {
    return Buffer.concat(encodeRequest(api, { version, correlationId: ++this.#correlationId, clientId }, body));
  }

  /** Sends a request that has no response. */
  post(api, version, body) {
    this.#socket.write(this.frame(api, version, body));
  }

  async send(api, version, body, clientId) {
    const request = this.frame(api, version, body, clientId);
    const response = await this.exchange(request);
    if (response === CLOSED) return CLOSED;
    if (response.readInt32BE(4) !== request.readInt32BE(8)) throw new Error(`${api.name}: wrong correlation id`);
    return decodeResponse(api, version, response);
  }

  close() {
    this.#socket.destroy();
  }
}

export class Session {
  lines = [];
  #renderer = new Renderer();
  #addresses;
  #prefix;
  #section;
  #idle = new Map();
  #all = [];

  /** @param addresses the nodes' addresses, in the order of their ids */
  constructor(addresses, prefix, section) {
    this.#addresses = addresses;
    this.#prefix = prefix;
    this.#section = section;
  }

  /** A name for a topic, group or transaction that no other section or run uses. */
  name(word) {
    return `${this.#prefix}${this.#section}.${word}`;
  }

  print(label, result) {
    this.lines.push(`${this.#section} ${label}: ${result}`.replaceAll(this.name(''), ''));
  }

  async connect(node = 1) {
    const [host, port] = this.#addresses[node - 1].split(':');
    const socket = connect(Number(port), host);
    await once(socket, 'connect');
    this.#all.push(new Connection(socket));
    return this.#all.at(-1);
  }

  /**
   * Sends a request, and retries after errors that mean "not yet" or "not here".
   * @param to a node's id, or a function that finds it
   * @param until also retry until the response satisfies this, since a change reaches the nodes one by one
   * @param isFinal whether to accept the first response
   */
  async send(api, version, body, { to = 1, until = () => true, isFinal = false } = {}) {
    for (const deadline = performance.now() + LIMIT_MS; ; await delay(RETRY_MS)) {
      const node = typeof to === 'function' ? await to() : to;
      if (!this.#idle.has(node)) this.#idle.set(node, []);
      const connection = this.#idle.get(node).pop() ?? (await this.connect(node));
      const response = await connection.send(api, version, body);
      if (response === CLOSED) return CLOSED;
      this.#idle.get(node).push(connection);
      if (isFinal) return response;
      if (performance.now() > deadline) {
        console.error(`${this.#section}: gave up repeating ${api.name} after "${this.lines.at(-1)}"`);
        return response;
      }
      if (!errorsOf(response).some((code) => RETRIABLE.includes(code)) && until(response)) return response;
    }
  }

  /** Sends a request and prints its response. The options are those of `send` and `report`. */
  async show(label, api, version, body, options) {
    return this.report(label, api, await this.send(api, version, body, options), options);
  }

  /** @param omit names of fields to leave out @param edit changes the response before it is printed */
  report(label, api, response, { omit, edit } = {}) {
    if (response !== CLOSED) edit?.(response);
    const text = response === CLOSED ? CLOSED : this.#renderer.struct(api.response, response, omit);
    this.print(`${api.name} ${label}`, text || 'ok');
    return response;
  }

  /** Creates a topic with three replicas and no time limit, and waits until every node knows its preferred leaders. */
  async topic(word, { partitions = 1, configs = {}, assignments = [] } = {}) {
    const name = this.name(word);
    const size =
      assignments.length > 0
        ? { numPartitions: -1, replicationFactor: -1 }
        : { numPartitions: partitions, replicationFactor: 3 };
    const entries = Object.entries({ 'retention.ms': '-1', ...configs }).map(([name, value]) => ({ name, value }));
    const created = await this.send(CreateTopics, 7, { topics: [{ name, ...size, assignments, configs: entries }] });
    if (!succeeded(created)) throw new Error(`cannot create ${word}: ${JSON.stringify(created)}`);
    const topic = new Topic(this, name, created.topics[0].topicId);
    this.#renderer.aliases.set(topic.id, word);
    const isWhole = (response) =>
      succeeded(response) &&
      response.topics[0].partitions.every(
        ({ isrNodes, leaderId, replicaNodes }) => isrNodes.length === 3 && leaderId === replicaNodes[0],
      );
    for (const to of NODES) await this.send(Metadata, 12, topic.metadataRequest, { to, until: isWhole });
    for (let index = 0; index < partitions; index++) {
      await this.send(ListOffsets, 1, topic.offsetsRequest(-1, { partitionIndex: index }), {
        to: () => topic.leader(index),
        until: succeeded,
      });
    }
    return topic;
  }

  /** Finds the coordinator of a group (type 0) or transactional id (type 1), for the option `to`. */
  coordinator(key, keyType = 0) {
    return async () => (await this.send(FindCoordinator, 3, { key, keyType })).nodeId;
  }

  close() {
    for (const connection of this.#all) connection.close();
  }
}

/** Builds the usual requests for a topic. They carry both its name and its id, and the version picks one. */
export class Topic {
  #session;

  constructor(session, name, id) {
    this.#session = session;
    this.name = name;
    this.id = id;
    this.metadataRequest = { topics: [{ name }], allowAutoTopicCreation: false };
  }

  /** The leader of partition 0, for the option `to`. */
  to = () => this.leader(0);
  follower = async () => ((await this.leader(0)) % NODES.length) + 1;

  async partition(index) {
    const { topics } = await this.#session.send(Metadata, 12, this.metadataRequest);
    return topics[0].partitions.find(({ partitionIndex }) => partitionIndex === index);
  }

  async leader(index) {
    return (await this.partition(index)).leaderId;
  }

  produceRequest(records, { index = 0, ...fields } = {}) {
    const topicData = [{ name: this.name, topicId: this.id, partitionData: [{ index, records }] }];
    return { acks: -1, timeoutMs: 30_000, topicData, ...fields };
  }

  fetchRequest(fetchOffset, partition = {}, fields = {}) {
    const partitions = [{ fetchOffset, partitionMaxBytes: 1 << 20, ...partition }];
    return { topics: [{ topic: this.name, topicId: this.id, partitions }], ...fields };
  }

  offsetsRequest(timestamp, partition = {}, fields = {}) {
    const topics = [{ name: this.name, partitions: [{ timestamp, ...partition }] }];
    return { replicaId: -1, timeoutMs: 30_000, topics, ...fields };
  }

  /** Writes batches to partition 0, one request each. */
  async fill(...batches) {
    for (const records of batches) {
      const response = await this.#session.send(Produce, 11, this.produceRequest(records), { to: this.to });
      if (!succeeded(response)) throw new Error(`cannot write to ${this.name}: ${JSON.stringify(response)}`);
    }
  }

  /** Prints the batches of partition 0. */
  showLog(label, fields, options) {
    return this.#session.show(label, Fetch, 12, this.fetchRequest(0, {}, fields), { to: this.to, ...options });
  }
}

/** A topic that does not exist. */
export const missingTopic = (session) => new Topic(session, session.name('missing'), 'ab'.repeat(16));
