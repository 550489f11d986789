// The schema tables against the message specs in the kafka-clients jar. `varve bench peers kafka --install` fetches it.
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { inflateRawSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { kafka } from '../../../../bench/peers/kafka.js';
import {
  ConsumerProtocolAssignment,
  ConsumerProtocolSubscription,
} from '../../../../src/brokers/kafka/protocol/apis/groups.js';
import { type Fields, parseFields } from '../../../../src/brokers/kafka/protocol/schema.js';
import { APIS } from './tables.js';

const folder = kafka.find();
const jarName = folder && readdirSync(folder).find((name) => /^kafka-clients-4\.4\.\d+\.jar$/.test(name));
const jar = jarName ? readFileSync(join(folder, jarName)) : undefined;
const NO_JAR = 'no kafka-clients 4.4 jar: run "varve bench peers kafka --install", or set KAFKA_HOME';
if (jar === undefined) console.warn(`Skipping the check of Kafka's schema tables: ${NO_JAR}`);

/** A name's last occurrence in a zip file is in its central directory entry. */
function specOf(name: string) {
  const entry = jar!.lastIndexOf(`common/message/${name}.json`) - 46;
  expect(jar!.readUInt32LE(entry)).toBe(0x0201_4b50);
  const local = jar!.readUInt32LE(entry + 42);
  const start = local + 30 + jar!.readUInt16LE(local + 26) + jar!.readUInt16LE(local + 28);
  const text = inflateRawSync(jar!.subarray(start, start + jar!.readUInt32LE(entry + 20))).toString();
  return JSON.parse(text.replace(/("(?:[^"\\]|\\.)*")|\/\/.*/g, '$1'));
}

function includes(range = 'none', version: number): boolean {
  const [min, max = range.endsWith('+') ? Infinity : min] = range.split('-').map((each) => Number.parseInt(each, 10));
  return version >= min && version <= max;
}

function defaultOf(text: unknown): unknown {
  if (text === undefined || text === '' || String(text) === 'false') return 0;
  return Number.isNaN(Number(text)) || text === true ? String(text) : Number(text);
}

/** Converts one version of a spec to the form in which it is compared with the schema table. */
function fromSpec(spec, version: number, fields = spec.fields) {
  return fields
    .filter((field) => includes(field.versions, version))
    .map((field) => {
      const type = field.type.replace('[]', '');
      const inner = field.fields ?? spec.commonStructs?.find(({ name }) => name === type)?.fields;
      expect(field.flexibleVersions, `${field.name} overrides its message's flexibility`).toBeUndefined();
      return {
        name: field.name[0].toLowerCase() + field.name.slice(1),
        type: inner ? fromSpec(spec, version, inner) : type,
        isArray: field.type.startsWith('[]'),
        nullable: includes(field.nullableVersions, version),
        tag: includes(field.taggedVersions, version) ? Number(field.tag) : undefined,
        default: defaultOf(field.default),
      };
    });
}

function fromTable(fields: Fields, version: number) {
  return parseFields(fields)
    .filter(({ versions }) => version >= versions[0] && version <= versions[1])
    .map(({ name, type, isArray, nullableFrom, tag, default: text }) => ({
      name,
      type: typeof type === 'string' ? type : fromTable(type, version),
      isArray,
      nullable: version >= nullableFrom,
      tag,
      default: defaultOf(text),
    }));
}

test.for(APIS)('the schema of $name matches the spec in the kafka-clients jar, in every version', (api, { skip }) => {
  skip(jar === undefined, NO_JAR);
  for (const [side, fields] of Object.entries({ Request: api.request, Response: api.response })) {
    const spec = specOf(api.name + side);
    expect(api.key).toBe(spec.apiKey);
    expect([0, 1].map((above) => includes(spec.validVersions, api.versions[1] + above))).toEqual([true, false]);
    for (let version = api.versions[0]; version <= api.versions[1]; version++) {
      expect(version >= api.flexible).toBe(includes(spec.flexibleVersions, version));
      expect(fromTable(fields, version), `${side} ${version}`).toEqual(fromSpec(spec, version));
    }
  }
});

test("the consumer protocol's structures are as in the jar", ({ skip }) => {
  skip(jar === undefined, NO_JAR);
  for (const [name, fields] of Object.entries({ ConsumerProtocolSubscription, ConsumerProtocolAssignment })) {
    for (const version of [0, 1, 2, 3]) expect(fromTable(fields, version)).toEqual(fromSpec(specOf(name), version));
  }
});
