/**
 * The body of a map message as JSON, in the form of ActiveMQ's transformation `jms-map-json`. That form is derived from XML: each value is
 * a field named after its Java type, and the values of one type share an array. A map `{ a: 1, b: 'x' }` becomes
 *
 *   {"map":{"entry":[{"string":"a","int":1},{"string":["b","x"]}]}}
 */
import { inflateSync } from 'node:zlib';
import type { JmsMessage } from '../jms/message.js';
import { DataReader, malformed } from '../openwire/data.js';
import { MAX_DEPTH, readValue, Type } from '../openwire/properties.js';

/** The conversion runs for each delivery and is not paced, so its work is limited. */
const LIMITS = { bytes: 2 ** 20, values: 20_000 };
/** The names of the types, in the order of their codes. */
const NAMES = 'null boolean byte char short int long double float string byte-array map list string'.split(' ');

/** A value's type name, and its JSON. */
type Element = readonly [name: string, json: string];

/** @throws Error if the body is malformed or too large */
export function mapToJson({ body, isCompressed }: JmsMessage): Buffer {
  const bytes = body !== undefined && isCompressed ? inflateSync(body, { maxOutputLength: LIMITS.bytes }) : body;
  if (bytes === undefined || bytes.length === 0) return Buffer.from(objectOf([['map', objectOf([])]]));
  if (bytes.length > LIMITS.bytes) throw malformed(`the map has more than ${LIMITS.bytes} bytes`);
  const reader = new DataReader(bytes);
  let values = 0;

  function readCollection(type: number, depth: number): string {
    if (depth >= MAX_DEPTH) throw malformed(`the map is nested more than ${MAX_DEPTH} deep`);
    const elements: Element[] = [];
    for (let count = reader.int32(); count > 0; count--) {
      if (++values > LIMITS.values) throw malformed(`the map has more than ${LIMITS.values} values`);
      if (type === Type.List) elements.push(readElement(depth));
      else elements.push(['entry', objectOf([['string', JSON.stringify(reader.utf())], readElement(depth)])]);
    }
    return objectOf(elements);
  }

  function readElement(depth: number): Element {
    const start = reader.offset;
    const type = reader.buffer[start]!;
    if (type === Type.Map || type === Type.List) return [NAMES[reader.uint8()]!, readCollection(type, depth + 1)];
    const value = readValue(reader, depth);
    const name = NAMES[type]!;
    // Bytes follow the type and a length of four bytes.
    if (type === Type.Bytes) return [name, `"${reader.buffer.toString('base64', start + 5, reader.offset)}"`];
    const isLiteral = typeof value === 'bigint' || typeof value === 'boolean' || Number.isFinite(value);
    return [name, isLiteral ? String(value) : JSON.stringify(String(value ?? ''))];
  }

  return Buffer.from(objectOf([['map', readCollection(Type.Map, 0)]]));
}

function objectOf(elements: readonly Element[]): string {
  if (elements.length === 0) return '""';
  const groups = new Map<string, string[]>();
  for (const [name, json] of elements) {
    if (groups.has(name)) groups.get(name)!.push(json);
    else groups.set(name, [json]);
  }
  return `{${Array.from(groups, ([name, all]) => `"${name}":${all.length === 1 ? all[0] : `[${all.join()}]`}`).join()}}`;
}
