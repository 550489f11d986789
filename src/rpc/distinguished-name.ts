/**
 * Formats a certificate's subject as Kafka does: RFC 2253, as Java's X500Principal writes it. OpenSSL's text differs in
 * order, keywords and escapes, so the name is read from the DER encoding, which TLS has already parsed.
 */

/** Attribute keywords, by the hexadecimal contents of their OID. Other attributes are written as `OID=#DER`. */
const KEYWORDS: Readonly<Record<string, string>> = {
  '550403': 'CN',
  '550406': 'C',
  '550407': 'L',
  '550408': 'ST',
  '550409': 'STREET',
  '55040a': 'O',
  '55040b': 'OU',
  '0992268993f22c640101': 'UID',
  '0992268993f22c640119': 'DC',
};

/** Text encodings, by the tag of each ASN.1 string type. */
const ENCODINGS: Readonly<Record<number, 'utf8' | 'latin1' | 'utf16be'>> = {
  12: 'utf8',
  19: 'latin1',
  20: 'latin1',
  22: 'latin1',
  27: 'latin1',
  30: 'utf16be',
};
const VERSION_TAG = 0xa0;

interface Element {
  readonly tag: number;
  readonly contents: Buffer;
  readonly encoded: Buffer;
}

/** @returns a name such as `CN=orders,OU=Shop,O=Example`; undefined if the subject is empty or not in DER */
export function distinguishedName(certificate: Buffer): string | undefined {
  try {
    const [signed] = elementsOf(elementsOf(certificate)[0]!.contents);
    const [, , , , subject] = elementsOf(signed!.contents).filter(({ tag }) => tag !== VERSION_TAG);
    const parts = elementsOf(subject!.contents).map(({ contents }) => elementsOf(contents).map(attributeOf).join('+'));
    return parts.reverse().join(',') || undefined;
  } catch {
    return undefined;
  }
}

function attributeOf({ contents }: Element): string {
  const [type, value] = elementsOf(contents) as [Element, Element];
  const [keyword, encoding] = [KEYWORDS[type.contents.toString('hex')], ENCODINGS[value.tag]];
  if (keyword === undefined || encoding === undefined)
    return `${keyword ?? dotted(type.contents)}=#${value.encoded.toString('hex')}`;
  const text =
    encoding === 'utf16be'
      ? Buffer.from(value.contents).swap16().toString('utf16le')
      : value.contents.toString(encoding);
  const escaped = text.replace(/[,=+<>#;"\\]/g, '\\$&').replaceAll('\0', '\\00');
  return `${keyword}=${escaped.replace(/^[ \r]+|[ \r]+$/g, (spaces) => spaces.replace(/[ \r]/g, '\\$&'))}`;
}

function dotted(oid: Buffer): string {
  const arcs = [0n];
  for (const byte of oid) {
    arcs.push((arcs.pop()! << 7n) | BigInt(byte & 0x7f));
    if (byte < 0x80) arcs.push(0n);
  }
  const first = arcs[0]! < 80n ? arcs[0]! / 40n : 2n;
  return [first, arcs[0]! - 40n * first, ...arcs.slice(1, -1)].join('.');
}

/** @throws RangeError for an indefinite length */
function elementsOf(bytes: Buffer): Element[] {
  const elements: Element[] = [];
  for (let at = 0; at < bytes.length; ) {
    const length = bytes.readUInt8(at + 1);
    const start = at + 2 + (length < 0x80 ? 0 : length - 0x80);
    const end = start + (length < 0x80 ? length : bytes.readUIntBE(at + 2, length - 0x80));
    elements.push({ tag: bytes[at]!, contents: bytes.subarray(start, end), encoded: bytes.subarray(at, end) });
    at = end;
  }
  return elements;
}
