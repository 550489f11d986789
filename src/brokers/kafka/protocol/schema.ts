/**
 * The notation of the schema tables in apis/, and the TypeScript types that follow from a table.
 *
 * A field is a string, or a string and the fields of a structure:
 *
 *   acks: 'int16'                        in every version
 *   name: 'string 0-12'                  in versions 0 to 12
 *   rack: 'string? 1+ =null'             nullable, from version 1, default null
 *   replicas: 'int32[]'                  an array
 *   topics: ['[]? null:1+', { … }]       an array of structures, nullable from version 1
 *   leader: ['{} 10+ tag:0', { … }]      one structure, a tagged field (KIP-482)
 *
 * A decoded message has every field: those that its version lacks have their default. In a message to encode every field is
 * optional, and those that the version lacks are left out. The default is 0, false or empty unless the table gives one.
 */

/** The all-zero topic id, which means "no topic id". */
export const ZERO_UUID = '0'.repeat(32);

interface Scalars {
  bool: boolean;
  int8: number;
  int16: number;
  uint16: number;
  int32: number;
  /** An int64 is exact up to 2^53, and rounded beyond. The largest and the smallest int64 survive a round trip. */
  int64: number;
  float64: number;
  /** A UUID is 32 hex digits, like Varve's topic ids. */
  uuid: string;
  string: string;
  /** Bytes are decoded as a copy, so they can be kept. */
  bytes: Buffer;
  /** Records are decoded as a view of the frame, and encoded without a copy. */
  records: Buffer;
}

export type ScalarType = keyof Scalars;

/** A schema table: the fields of a structure, in wire order. */
export interface Fields {
  readonly [name: string]: string | readonly [string, Fields];
}

/** One request type and its response. */
export interface Api<Req extends Fields = Fields, Res extends Fields = Fields> {
  readonly key: number;
  readonly name: string;
  /** The versions that the tables describe. A handler may serve fewer. */
  readonly versions: VersionRange;
  /** The first version with compact lengths and tagged fields; Infinity if there is none. */
  readonly flexible: number;
  /** Repeated elements in the request are meaningful and not merged, so the handler must answer each at a small, fixed cost. */
  readonly keepsRepeats?: true;
  readonly request: Req;
  readonly response: Res;
}

export type VersionRange = readonly [min: number, max: number];

export function api<const Req extends Fields, const Res extends Fields>(table: Api<Req, Res>): Api<Req, Res> {
  return table;
}

type TypeOf<Spec> = Spec extends `${infer Type} ${string}` ? Type : Spec;

type DecodedValue<Type, Struct> = Type extends `${infer Inner}?`
  ? DecodedValue<Inner, Struct> | null
  : Type extends `${infer Element}[]`
    ? DecodedValue<Element, Struct>[]
    : Type extends ScalarType
      ? Scalars[Type]
      : Struct;

type EncodableValue<Type, Struct> = Type extends `${infer Inner}?`
  ? EncodableValue<Inner, Struct> | null
  : Type extends `${infer Element}[]`
    ? readonly EncodableValue<Element, Struct>[]
    : Type extends 'records'
      ? Uint8Array | readonly Uint8Array[]
      : Type extends 'bytes'
        ? Uint8Array
        : Type extends ScalarType
          ? Scalars[Type]
          : Struct;

export type Decoded<F> = {
  -readonly [Name in keyof F]: F[Name] extends readonly [infer Spec, infer Inner]
    ? DecodedValue<TypeOf<Spec>, Decoded<Inner>>
    : DecodedValue<TypeOf<F[Name]>, never>;
};

export type Encodable<F> = {
  -readonly [Name in keyof F]?:
    | (F[Name] extends readonly [infer Spec, infer Inner]
        ? EncodableValue<TypeOf<Spec>, Encodable<Inner>>
        : EncodableValue<TypeOf<F[Name]>, never>)
    | undefined;
};

/** The decoded request that a handler gets: `RequestOf<typeof Metadata>`. */
export type RequestOf<A extends Api> = Decoded<A['request']>;
/** The response that a handler returns. */
export type ResponseOf<A extends Api> = Encodable<A['response']>;
/** The element type of an array field: `Item<ResponseOf<typeof Metadata>['topics']>`. */
export type Item<List> = NonNullable<List> extends readonly (infer Element)[] ? Element : never;

/** A field's notation, parsed. */
export interface Field {
  readonly name: string;
  readonly type: ScalarType | Fields;
  readonly isArray: boolean;
  readonly versions: VersionRange;
  /** The first version in which the field may be null; Infinity if there is none. */
  readonly nullableFrom: number;
  readonly tag: number | undefined;
  /** The field's default value, as written after "=". */
  readonly default: string | undefined;
}

const NOTATION = /^(\w+|\{\}|)(\[\])?(\?)?(?: (\d+)(\+|-\d+)?)?(?: null:(\d+)\+)?(?: tag:(\d+))?(?: =(.*))?$/;

export function parseFields(fields: Fields): Field[] {
  return Object.entries(fields).map(([name, entry]) => {
    const spec = typeof entry === 'string' ? entry : entry[0];
    const match = NOTATION.exec(spec);
    if (match === null) throw new TypeError(`invalid notation "${spec}" of field ${name}`);
    const [, type, array, nullable, min, max = min === undefined ? '+' : `-${min}`, nullFrom, tag, value] = match;
    return {
      name,
      type: typeof entry === 'string' ? (type as ScalarType) : entry[1],
      isArray: array !== undefined,
      versions: [Number(min ?? 0), max === '+' ? Infinity : Number(max.slice(1))],
      nullableFrom: nullable === undefined ? Infinity : Number(nullFrom ?? 0),
      tag: tag === undefined ? undefined : Number(tag),
      default: value,
    };
  });
}
