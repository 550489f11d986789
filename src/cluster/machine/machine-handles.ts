/** This node's handles of state machines, and the calls that other nodes forward to it. */
import type { SessionAccess } from '../../access/session-access.js';
import { VarveError } from '../../errors/errors.js';
import type { Frame } from '../../rpc/frame.js';
import type { Cluster } from '../partition/cluster.js';
import type { LocalPartition } from '../partition/local-partition.js';
import { crcOf } from './call-replies.js';
import { type MachineCallReplyHeader, machineCallHeader } from './machine-calls.js';
import { MachineHandle } from './machine-handle.js';
import { MachineRoute, type MachineRouteOptions } from './machine-route.js';

export class MachineHandles {
  readonly #cluster: Cluster;
  readonly #options: MachineRouteOptions;
  readonly #handles = new WeakMap<LocalPartition, MachineHandle>();

  constructor(cluster: Cluster, options: MachineRouteOptions) {
    this.#cluster = cluster;
    this.#options = options;
  }

  /** @throws VarveError UNKNOWN_TOPIC, UNKNOWN_PARTITION, INVALID_ARGUMENT */
  of(topic: string, index: number): MachineHandle {
    const partition = this.#cluster.localPartition(topic, index);
    let handle = this.#handles.get(partition);
    if (handle !== undefined) return handle;
    if (!this.isMachineTopic(topic)) {
      throw new VarveError(
        'INVALID_ARGUMENT',
        `topic "${topic}" has no state machine: create it with { machine: kind }`,
      );
    }
    handle = new MachineHandle(new MachineRoute(partition, this.#cluster.forwardedPartition(partition), this.#options));
    this.#handles.set(partition, handle);
    return handle;
  }

  isMachineTopic(topic: string): boolean {
    return this.#options.plane.topics.get(topic)?.partitionSettings.machine !== undefined;
  }

  /** Answers a MachineCall frame, whose memory is not used after this returns. @param client unless a node forwards the call */
  async serve(
    frame: Frame,
    client?: SessionAccess,
  ): Promise<{ readonly header: MachineCallReplyHeader; readonly body: Buffer[] }> {
    const [topic, index, topicId, _crc, operation] = machineCallHeader(frame.header, frame.body);
    if (client !== undefined && operation[0] !== 'table')
      throw client.refusal('admin', undefined, 'calling a state machine');
    if (client?.mayKnow(topic) === false) throw client.refusal('any', topic);
    if (this.#cluster.localPartition(topic, index).topicId !== topicId || !this.isMachineTopic(topic)) {
      throw new VarveError(
        'NOT_LEADER',
        `${topic}-${index}: this node knows no state machine with topic id ${topicId}`,
      );
    }
    const result = await this.of(topic, index).route.callHere(operation, frame.body, (right) =>
      client?.require(right, topic),
    );
    return Buffer.isBuffer(result) ? { header: [crcOf(result)], body: [result] } : { header: [0, result], body: [] };
  }
}
