/** `varve consume --format`: a template with the fields that kcat and rpk use. */
import type { ConsumerRecord } from '../../client/options.js';
import { quoted } from '../../input/terminal-text.js';
import { invalidValue } from '../../input/values.js';
import { toJson } from './record-text.js';

export type RecordFormat = (record: ConsumerRecord) => Buffer;

type Field = (record: ConsumerRecord) => Uint8Array | string | number;

const EMPTY = Buffer.alloc(0);

/** The template fields of a key or value. Null prints as nothing, and has length -1. */
function bytesFields(letter: string, name: 'key' | 'value'): Record<string, Field> {
  return {
    [`%${letter}`]: (record) => record[name] ?? EMPTY,
    [`%${letter}{hex}`]: (record) => Buffer.from(record[name] ?? EMPTY).toString('hex'),
    [`%${letter}{base64}`]: (record) => Buffer.from(record[name] ?? EMPTY).toString('base64'),
    [`%${letter.toUpperCase()}`]: (record) => record[name]?.length ?? -1,
  };
}

const FIELDS: Readonly<Record<string, Field>> = {
  ...bytesFields('k', 'key'),
  ...bytesFields('v', 'value'),
  ...bytesFields('s', 'value'),
  '%t': ({ topic }) => topic,
  '%p': ({ partition }) => partition,
  '%o': ({ offset }) => offset,
  '%e': ({ epoch }) => epoch,
  '%d': ({ timestamp }) => timestamp,
  '%T': ({ timestamp }) => timestamp,
  // Print the plain number if the timestamp is outside the range of `Date`.
  '%d{iso}': ({ timestamp }) => new Date(timestamp).toJSON() ?? timestamp,
  '%h': ({ headers }) =>
    Buffer.concat(headers.flatMap(({ key, value }, i) => [Buffer.from(`${i > 0 ? ',' : ''}${key}=`), value ?? EMPTY])),
};

const ESCAPES: Readonly<Record<string, string>> = {
  '\\n': '\n',
  '\\r': '\r',
  '\\t': '\t',
  '\\0': '\0',
  '\\\\': '\\',
  '%%': '%',
};

export const FORMAT_HELP = `  %v or %s  value          %V or %S  its length, -1 for null     %v{hex} %v{base64}  encoded, also for %k
  %k        key            %K        its length, -1 for null     %h                  headers, as a=1,b=2
  %t        topic          %p        partition                   %o  offset          %e  leader epoch
  %d or %T  timestamp, ms  %d{iso}   the same in ISO 8601        \\n \\r \\t \\0 \\\\ %%   escapes`;

/** @throws VarveError INVALID_CONFIG */
export function recordFormat(template: string): RecordFormat {
  if (template.trim().toLowerCase() === 'json') return toJson;
  // Odd indexes hold the fields and escapes.
  const tokens = template.split(/(%%|%.?(?:\{\w+\})?|\\.?)/su);
  const parts = tokens.map((token, i): Field => {
    const text = i % 2 === 0 ? token : ESCAPES[token];
    if (text !== undefined) return () => text;
    if (Object.hasOwn(FIELDS, token)) return FIELDS[token]!;
    throw invalidValue('format', template, `a field or escape from "varve consume --help", not ${quoted(token)}`);
  });
  if (!tokens.some((token) => Object.hasOwn(FIELDS, token))) {
    throw invalidValue('format', template, "json, or a template with fields, such as '%p:%o %k %v\\n'");
  }
  return (record) =>
    Buffer.concat(
      parts.map((part) => {
        const value = part(record);
        return typeof value === 'object' ? value : Buffer.from(String(value));
      }),
    );
}
