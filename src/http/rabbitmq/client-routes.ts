/** AMQP and MQTT connections, and the consumers of queues. */
import { ACTIVITY_CHANNEL, type ClientIdentity } from '../../cluster/activity.js';
import { placeOf } from '../../access/queue-names.js';
import { formatAddress } from '../../input/address.js';
import type { ClusterData } from '../api/cluster-data.js';
import type { ConnectionRow } from '../api/contract.js';
import { found, type Handler, isInScope, nodeName, type Request, type Routes } from './request.js';
import { maySee } from './resources.js';

/** Protocol names by listener. */
const PROTOCOLS = new Map([
  ['amqp', 'AMQP 0-9-1'],
  ['mqtt', 'MQTT'],
]);

const list: Handler = async (request) => (await connectionsOf(request)).map((row) => describe(row, request.data));

export const connectionRoutes: Routes = {
  'GET /connections': list,
  'GET /vhosts/:vhost/connections': list,
  'GET /connections/username/:user': list,
  'GET /connections/:name': async (request) => describe(found((await connectionsOf(request))[0]), request.data),
  'DELETE /connections/username/:user': async (request) => close(request.data, await connectionsOf(request)),
  'DELETE /connections/:name': async (request) => close(request.data, [found((await connectionsOf(request))[0])]),
};

export const consumerRoutes: Routes = {
  'GET /consumers': (request) => consumersOf(request),
  'GET /consumers/:vhost': (request) => consumersOf(request),
};

/** The connections that match the virtual host, user and name of the path. */
export async function connectionsOf(request: Request): Promise<ConnectionRow[]> {
  const { data, path } = request;
  // Drop the cached sample, so that a connection that has just opened is found.
  if (path.name !== '' || path.user !== '') data.connections.invalidate();
  return [...(await data.connections.get()).byId.values()].filter(
    (row) =>
      PROTOCOLS.has(row.listener) &&
      isInScope(request, { vhost: row.vhost ?? '' }) &&
      (path.user === '' || path.user === row.user) &&
      (path.name === '' || path.name === nameOf(row, row.node, data)),
  );
}

/** @param only the engine's name of the one queue whose consumers are wanted */
export async function consumersOf(request: Request, only?: string): Promise<object[]> {
  const { data, caller } = request;
  return [...(await data.consumers.get()).byId.values()].flatMap(({ queue, tag, prefetch, node, connection }) => {
    const place = queue === (only ?? queue) ? placeOf(queue) : undefined;
    if (!place || !connection || !isInScope(request, place) || !maySee(caller, { type: 'queue', name: queue }))
      return [];
    const name = nameOf(connection, node, data);
    const channel = { connection_name: name, node: nodeName(node), user: connection.user, ...peerOf(connection) };
    return { consumer_tag: tag, queue: place, prefetch_count: prefetch, channel_details: channel };
  });
}

async function close({ node }: ClusterData, rows: readonly ConnectionRow[]): Promise<undefined> {
  const channel = node.channel(ACTIVITY_CHANNEL);
  await Promise.all(rows.map((row) => channel.request(row.node, ['disconnect', row.listener, row.address])));
}

function describe(row: ConnectionRow, data: ClusterData): object {
  return {
    name: nameOf(row, row.node, data),
    node: nodeName(row.node),
    vhost: row.vhost,
    user: row.user,
    type: 'network',
    protocol: PROTOCOLS.get(row.listener),
    state: row.vhost === null ? 'starting' : 'running',
    ...peerOf(row),
    connected_at: row.connectedAt,
    client_properties: row.name === '' ? {} : { [row.listener === 'mqtt' ? 'client_id' : 'connection_name']: row.name },
    ...(row.name !== '' && { user_provided_name: row.name }),
    recv_oct: row.bytesIn,
    recv_oct_details: { rate: row.bytesInRate ?? 0 },
    send_oct: row.bytesOut,
    send_oct_details: { rate: row.bytesOutRate ?? 0 },
  };
}

function nameOf({ address, listener }: ClientIdentity, id: number, { node }: ClusterData): string {
  const local = node.cluster.view.nodes.find((each) => each.id === id)?.advertised[listener];
  return `${address} -> ${local === undefined ? nodeName(id) : formatAddress(local)}`;
}

function peerOf({ address }: ClientIdentity): object {
  const colon = address.lastIndexOf(':');
  return { peer_host: address.slice(0, colon).replace(/^\[|\]$/g, ''), peer_port: Number(address.slice(colon + 1)) };
}
