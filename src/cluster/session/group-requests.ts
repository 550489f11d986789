/** Relays an administrator's requests to the group stores of this node's brokers. */
import type { Origin } from '../../concurrency/change-origin.js';
import { VarveError } from '../../errors/errors.js';
import { unpackHeader } from '../../rpc/frame.js';
import { pageOf, readPlace, rowPlace } from '../../rpc/pages.js';
import type { BrokerGroupsReplyHeader } from '../../rpc/protocol.js';
import { shown } from '../../errors/shown.js';
import type { Controller } from '../control/controller.js';
import { type GroupOffset, type GroupStore, offsetRowOf } from '../group-store.js';
import type { SessionAccess } from '../../access/session-access.js';
import { requireMigration } from './restore-requests.js';

/** The most characters of group names in one reply, which must fit a frame header. */
const PAGE_LENGTH = 200_000;
/** The longest string of Kafka's protocol. */
const METADATA_BYTES_MAX = 32_767;

export async function serveBrokerGroups(
  stores: ReadonlyMap<string, GroupStore>,
  access: SessionAccess,
  header: Buffer,
  controller: Controller,
  origin: Origin,
): Promise<BrokerGroupsReplyHeader> {
  access.require('admin', undefined);
  const [operation, key, argument, migration] = unpackHeader(header);
  if (typeof key !== 'string') throw malformed();
  if (operation === 'list') return [await keysAfter(stores, key), []];
  const [protocol = ''] = key.split(' ', 1);
  const group = key.slice(protocol.length + 1);
  const store = stores.get(protocol);
  if (store === undefined) {
    throw new VarveError(
      'INVALID_ARGUMENT',
      `this node runs no broker with consumer groups of protocol ${shown(protocol)}`,
    );
  }
  if (operation === 'offsets') {
    const rows = (await store.offsets(group)).map(offsetRowOf);
    return [[], ...pageOf(rows, readPlace(argument), rowPlace, (row) => row)];
  }
  if (operation === 'delete') {
    await store.delete(group, origin);
  } else if (operation === 'commit' && Array.isArray(argument)) {
    const offsets = argument.map(offsetOf);
    for (const { topic } of offsets) access.require('consume', topic);
    if (migration !== undefined) {
      await controller.query(() => {});
      for (const { topic } of offsets) requireMigration(controller.state, topic, migration);
    }
    const isCopied = migration !== undefined;
    await store.commit(group, isCopied ? offsets.map((each) => ({ ...each, isCopied })) : offsets, origin);
  } else {
    throw malformed();
  }
  return [[], []];
}

async function keysAfter(stores: ReadonlyMap<string, GroupStore>, after: string): Promise<string[]> {
  const lists = [...stores].map(async ([protocol, store]) =>
    (await store.names()).map((name) => `${protocol} ${name}`),
  );
  const keys = (await Promise.all(lists)).flat().filter((key) => key > after);
  let length = 0;
  return keys.sort().filter((key) => {
    length += key.length;
    return length <= PAGE_LENGTH;
  });
}

function offsetOf(row: unknown): GroupOffset {
  const [topic, partition, offset, metadata = ''] = Array.isArray(row) ? row : [];
  const areCounts = [partition, offset].every((value) => Number.isSafeInteger(value) && value >= 0);
  if (typeof topic !== 'string' || !areCounts) throw malformed();
  if (typeof metadata !== 'string' || Buffer.byteLength(metadata) > METADATA_BYTES_MAX) throw malformed();
  return { topic, partition, offset, ...(metadata !== '' && { metadata }) };
}

function malformed(): VarveError {
  return new VarveError('PROTOCOL_ERROR', 'malformed header in a broker-groups request');
}
