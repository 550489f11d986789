/** Requests of any API, made from its schema table, in which one array is very long. */
import { gzipSync } from 'node:zlib';
import { type Fields, parseFields } from '../../../../src/brokers/kafka/protocol/schema.js';
import { crc32c } from '../../../../src/disk/addon.js';
import { batchOf } from './records.js';

/** Names of resources that exist on the broker. */
export interface Names {
  readonly topic: string;
  readonly topicId: string;
  readonly group: string;
  readonly transactionalId: string;
}

export interface Extreme {
  /** The path of the long array in the request. */
  readonly path: string;
  readonly count: number;
  /** The number of distinct elements in the long array. */
  readonly distinct: number;
  /** Returns an unusual value for a field of this type, if it is to have one. */
  odd?(type: string): unknown;
}

/** Field values that keep a request from waiting, and get it past the first checks. */
const NUMBERS = {
  acks: 1,
  timeoutMs: 10_000,
  maxWaitMs: 0,
  sessionTimeoutMs: 6000,
  rebalanceTimeoutMs: 1,
  transactionTimeoutMs: 60_000,
  generationIdOrMemberEpoch: -1,
  currentLeaderEpoch: -1,
  partitionMaxBytes: 1 << 20,
  resourceType: 2,
  numPartitions: 1,
  replicationFactor: 1,
};

/** A batch with one record of a megabyte, compressed to about a kilobyte. */
const compressed = (() => {
  const plain = batchOf(['a'.repeat(500_000)]);
  const batch = Buffer.concat([plain.subarray(0, 61), gzipSync(plain.subarray(61))]);
  batch.writeInt32BE(batch.length - 12, 8);
  batch.writeInt16BE(1, 21);
  batch.writeUInt32BE(crc32c(batch, 21, batch.length), 17);
  return batch;
})();
const plain = batchOf(['a']);

function fieldsIn(fields: Fields, version: number) {
  return parseFields(fields).filter(({ versions }) => version >= versions[0] && version <= versions[1]);
}

export function arrayPaths(fields: Fields, version: number, prefix = ''): string[] {
  return fieldsIn(fields, version).flatMap(({ name, type, isArray }) => [
    ...(isArray ? [prefix + name] : []),
    ...(typeof type === 'string' ? [] : arrayPaths(type, version, `${prefix}${name}.`)),
  ]);
}

export function extremeRequest(fields: Fields, version: number, names: Names, extreme: Extreme, compresses = false) {
  const scalar = ({ name, type, default: byDefault }, path: string, i: number): unknown => {
    const odd = name in NUMBERS || name === 'validateOnly' ? undefined : extreme.odd?.(type);
    if (odd !== undefined) return odd;
    if (type === 'bool') return name === 'validateOnly' || name.startsWith('include');
    if (type === 'uuid') return i === 0 ? names.topicId : i.toString(16).padStart(32, '0');
    if (type === 'bytes') return Buffer.alloc(1);
    if (type === 'records') return compresses ? compressed : plain;
    if (type !== 'string')
      return NUMBERS[name] ?? (i > 0 ? (type === 'int8' || type === 'int16' ? i % 100 : i) : Number(byDefault ?? 0));
    if (name === 'memberId' && path === name) return '';
    if (byDefault === 'null' && i === 0) return null;
    const text = /^(group|key|coordinatorKeys)/.test(name)
      ? names.group
      : /transactionalId/i.test(name)
        ? names.transactionalId
        : names.topic;
    return i === 0 ? text : `${text}${i}`;
  };
  const struct = (table: Fields, prefix: string) => {
    const makers = fieldsIn(table, version).map((field) => {
      const path = prefix + field.name;
      const value =
        typeof field.type === 'string' ? (i: number) => scalar(field, path, i) : struct(field.type, `${path}.`);
      const length = path === extreme.path ? extreme.count : 1;
      const array = () => Array.from({ length }, (_, i) => value(i % extreme.distinct));
      return [field.name, field.isArray ? array : value] as const;
    });
    return (i: number) => Object.fromEntries(makers.map(([name, make]) => [name, make(i)]));
  };
  return struct(fields, '')(0);
}
