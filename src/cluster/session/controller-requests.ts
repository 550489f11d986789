/** Handlers for clients' controller requests, on any node. A thrown error becomes the reply. */
import { type Origin, requireAwaited } from '../../concurrency/change-origin.js';
import type { StoredChange } from '../../access/access-model.js';
import { alterationsOf, type ControllerCommand } from '../../controller/commands.js';
import type { ControllerState } from '../../controller/controller-state.js';
import { guardInternal } from '../../controller/internal-topics.js';
import type { Quota } from '../../controller/quotas.js';
import { unpackHeader } from '../../rpc/frame.js';
import { pageOf } from '../../rpc/pages.js';
import {
  type CommandReplyHeader,
  type DescribeClusterReplyHeader,
  type DescribeTopicsReplyHeader,
  FrameType,
  NATIVE_LISTENER,
} from '../../rpc/protocol.js';
import { checkStoredChanges } from '../../access/access-changes.js';
import type { AccessDescription } from '../../access/access-listing.js';
import type { Controller } from '../control/controller.js';
import { readCommand } from '../control/controller-commands.js';
import type { OperatorRequest, ReplicaRequestHost } from './replica-requests.js';
import { metadataHeader } from '../wire/request-headers.js';
import type { ResourceAction, SessionAccess } from '../../access/session-access.js';

export interface ControllerRequestHost extends Pick<ReplicaRequestHost, 'self' | 'directoryOf' | 'environment'> {
  readonly clusterId: string;
  readonly controller: Controller;
  readonly access: SessionAccess;
  /** @see ClusterAccess */
  readonly stored: {
    readonly quotas: {
      list(): Promise<Quota[]>;
      store(changes: unknown, names: readonly string[] | undefined, origin: Origin): Promise<void>;
    };
    describe(): Promise<AccessDescription>;
    store(changes: readonly StoredChange[], names: readonly string[] | undefined, origin: Origin): Promise<void>;
  };
  /** @see Cluster.whenOpened */
  whenOpened(command: ControllerCommand): Promise<void>;
}

async function command(
  host: ControllerRequestHost,
  header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<CommandReplyHeader> {
  const { controller, access } = host;
  const wanted = readCommand(unpackHeader(header)[0], 'client');
  const changes: [topic: string, change: ControllerCommand][] = [];
  for (const part of wanted.type === 'alter-topics' ? alterationsOf(wanted) : [wanted]) {
    const topic = 'name' in part ? part.name : 'topicId' in part ? await nameOf(controller, part.topicId) : undefined;
    access.require('admin', topic);
    guardInternal(part, controller.state, 'client');
    if (topic !== undefined) changes.push([topic, part]);
  }
  const answer = await controller.submit(wanted, origin);
  for (const [topic, change] of changes) logChange(access, topic, change);
  await host.whenOpened(wanted);
  return [answer];
}

function logChange(access: SessionAccess, name: string, done: ControllerCommand): void {
  const log = (action: ResourceAction, to?: object): void =>
    access.changed(NATIVE_LISTENER, action, { type: 'topic', name }, to);
  if (done.type === 'create-topic') log('created');
  else if (done.type === 'alter-topic')
    log('altered', { ...done.settings, ...(done.properties && { properties: done.properties }) });
  else if (done.type === 'add-partitions') log('altered', { partitions: done.partitions });
  else if (done.type === 'delete-topic') log('deleted');
}

/** The name of a topic by its id, even a deleted one, since a deletion may be retried. Undefined if the id never existed. */
async function nameOf(controller: Controller, topicId: string): Promise<string | undefined> {
  const find = (state: ControllerState): string | undefined =>
    state.topicOf(topicId)?.name ?? state.nameOfDeleted(topicId);
  return find(controller.state) ?? controller.query(find);
}

async function describeTopics(host: ControllerRequestHost, header: Buffer): Promise<DescribeTopicsReplyHeader> {
  const [names, from] = metadataHeader(header);
  return host.controller.queryTopics((topics) => {
    const asked = names === null ? [...topics.values()] : names.flatMap((name) => topics.get(name) ?? []);
    const found = asked.filter(({ name }) => host.access.mayKnow(name));
    return pageOf(
      found,
      from,
      ({ name }) => [name, 0],
      ({ name, topicId, partitions, settings, isConfigured, properties = {}, isAltered }) => {
        return [name, topicId, partitions.length, settings, isConfigured, properties, isAltered];
      },
    );
  });
}

async function describeCluster(host: ControllerRequestHost): Promise<DescribeClusterReplyHeader> {
  const { controller, clusterId, self, directoryOf, access } = host;
  access.requireMonitor();
  return controller.query((state) => [
    clusterId,
    controller.replica.leader,
    controller.machine.version,
    state.nodes.map(({ id, directory, host: address, port, rack }) => {
      return [
        id,
        directory,
        address,
        port,
        rack,
        id === self.id || directoryOf(id) === directory,
        state.listenersOf(id),
        controller.hold.levelsOf(id),
      ];
    }),
    state.topicDefaults,
  ]);
}

async function raiseLevel(
  { access, controller, environment }: ControllerRequestHost,
  _header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<[level: number]> {
  access.require('admin', undefined);
  // The query brings the list of members up to date.
  await controller.query(() => {});
  await requireAwaited(environment, origin);
  return [await controller.hold.raise()];
}

type JsonReply = { header: []; body: Buffer[] };

function jsonReply(value: unknown): JsonReply {
  return { header: [], body: [Buffer.from(JSON.stringify(value))] };
}

/** With the header `['quotas']`, it lists the quotas instead, and with `['unmatched']` only the entries that match nothing. */
async function describeAccess({ access, stored }: ControllerRequestHost, header: Buffer): Promise<JsonReply> {
  if (unpackHeader(header)[0] === 'unmatched') {
    access.requireMonitor();
    return jsonReply({ unmatched: (await stored.describe()).unmatched });
  }
  access.require('admin', undefined);
  return jsonReply(await (unpackHeader(header)[0] === 'quotas' ? stored.quotas.list() : stored.describe()));
}

/** With a second list in the header, it changes quotas instead, and confirms that with an empty list in the body. */
async function changeAccess(
  { access, stored }: ControllerRequestHost,
  header: Buffer,
  _body: Buffer,
  origin: Origin,
): Promise<[] | JsonReply> {
  access.require('admin', undefined);
  const [changes, quotas] = unpackHeader(header);
  if (quotas !== undefined) return stored.quotas.store(quotas, access.clientNames, origin).then(() => jsonReply([]));
  checkStoredChanges(changes);
  await stored.store(changes, access.clientNames, origin);
  return [];
}

export const CONTROLLER_REQUESTS: ReadonlyMap<number, OperatorRequest<ControllerRequestHost>> = new Map<
  number,
  OperatorRequest<ControllerRequestHost>
>([
  [FrameType.Command, { replyType: FrameType.CommandReply, serve: command }],
  [FrameType.DescribeTopics, { replyType: FrameType.DescribeTopicsReply, serve: describeTopics }],
  [FrameType.DescribeCluster, { replyType: FrameType.DescribeClusterReply, serve: describeCluster }],
  [FrameType.RaiseLevel, { replyType: FrameType.RaiseLevelReply, serve: raiseLevel }],
  [FrameType.DescribeAccess, { replyType: FrameType.DescribeAccessReply, serve: describeAccess }],
  [FrameType.ChangeAccess, { replyType: FrameType.ChangeAccessReply, serve: changeAccess }],
]);
