/** Creates the certificates that docs/guides/security.md creates with `openssl` (RFC 5280, P-256 keys), without a process. */
import { generateKeyPairSync, randomBytes, sign } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TlsOptions } from '../../src/rpc/tls-credentials.js';
import { temporaryDirectory } from '../temporary-directory.js';

export interface Wanted {
  /** An organization may follow, as in "shop/O=Example". */
  readonly commonName?: string;
  /** Subject alternative names, as "DNS:node-1.test" or "IP:127.0.0.1". */
  readonly names?: readonly string[];
  /** Days of validity, or −1 for an expired certificate. Default 1. */
  readonly days?: number;
}

export class Authority {
  readonly directory: string;
  readonly #keys = newKeys();
  /** All authorities have the same name, so a certificate refers to its issuer by this id. */
  readonly #keyId = randomBytes(20);
  #issued = 0;

  /** The CA's files are removed when the test has ended. Outside a test, pass it a `sharedDirectory()`. */
  constructor(directory = temporaryDirectory()) {
    this.directory = directory;
    const extensions = [
      extension(OID.basicConstraints, sequence(der(TAG.boolean, [0xff]))),
      extension(OID.subjectKeyId, der(TAG.octets, this.#keyId)),
    ];
    writeFileSync(this.caFile, this.#certificate(CA_NAME, this.#keys.publicKey, 30, extensions));
  }

  get caFile(): string {
    return join(this.directory, 'ca.pem');
  }

  issue({ commonName, names = [], days = 1 }: Wanted): TlsOptions {
    const path = join(this.directory, `${++this.#issued}`);
    const [keyFile, certFile] = [`${path}.key`, `${path}.pem`];
    const { publicKey, privateKey } = newKeys();
    const extensions = names.length === 0 ? [] : [extension(OID.alternativeNames, sequence(...names.map(alternative)))];
    writeFileSync(keyFile, privateKey, { mode: 0o600 });
    writeFileSync(certFile, this.#certificate(commonName, publicKey, days, extensions));
    return { certFile, keyFile, caFile: this.caFile };
  }

  /** Issues a certificate for node `id` of a cluster. */
  node(id: number, clusterId = 'test'): TlsOptions {
    return this.issue({ names: [`DNS:node-${id}.${clusterId}`] });
  }

  client(commonName: string): TlsOptions {
    return this.issue({ commonName });
  }

  #certificate(commonName: string | undefined, publicKey: Buffer, days: number, extensions: Buffer[]): string {
    // TLS checks the real clock, which `Date.now` is not on a simulated host.
    const now = performance.timeOrigin + performance.now();
    const algorithm = sequence(OID.ecdsaWithSha256);
    const issuerKey = extension(OID.authorityKeyId, sequence(der(TAG.keyId, this.#keyId)));
    const signed = sequence(
      der(TAG.version, der(TAG.integer, [2])),
      der(TAG.integer, [1, ...randomBytes(16)]),
      algorithm,
      distinguishedName(CA_NAME),
      sequence(time(now - 60_000), time(now + days * 86_400_000)),
      distinguishedName(commonName),
      publicKey,
      der(TAG.extensions, sequence(...extensions, issuerKey)),
    );
    const signature = der(TAG.bits, [0, ...sign('sha256', signed, this.#keys.privateKey)]);
    const lines = sequence(signed, algorithm, signature)
      .toString('base64')
      .replace(/.{1,64}/g, '$&\n');
    return `-----BEGIN CERTIFICATE-----\n${lines}-----END CERTIFICATE-----\n`;
  }
}

const CA_NAME = 'test';
const TAG = {
  boolean: 0x01,
  integer: 0x02,
  bits: 0x03,
  octets: 0x04,
  oid: 0x06,
  utf8: 0x0c,
  utcTime: 0x17,
  sequence: 0x30,
  set: 0x31,
  keyId: 0x80,
  dnsName: 0x82,
  ipAddress: 0x87,
  version: 0xa0,
  extensions: 0xa3,
};
const OID = {
  commonName: der(TAG.oid, [0x55, 4, 3]),
  organization: der(TAG.oid, [0x55, 4, 10]),
  subjectKeyId: der(TAG.oid, [0x55, 29, 14]),
  alternativeNames: der(TAG.oid, [0x55, 29, 17]),
  basicConstraints: der(TAG.oid, [0x55, 29, 19]),
  authorityKeyId: der(TAG.oid, [0x55, 29, 35]),
  ecdsaWithSha256: der(TAG.oid, [0x2a, 0x86, 0x48, 0xce, 0x3d, 4, 3, 2]),
};

function newKeys() {
  return generateKeyPairSync('ec', {
    namedCurve: 'prime256v1',
    publicKeyEncoding: { type: 'spki', format: 'der' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  });
}

function der(tag: number, content: Uint8Array | number[]): Buffer {
  const { length } = content;
  const size = length < 0x80 ? [length] : length < 0x100 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.from([tag, ...size, ...content]);
}

function sequence(...parts: Buffer[]): Buffer {
  return der(TAG.sequence, Buffer.concat(parts));
}

function extension(oid: Buffer, value: Buffer): Buffer {
  return sequence(oid, der(TAG.octets, value));
}

function distinguishedName(commonName: string | undefined): Buffer {
  const oids = [OID.commonName, OID.organization];
  const values = commonName?.split('/O=') ?? [];
  return sequence(...values.map((value, i) => der(TAG.set, sequence(oids[i]!, der(TAG.utf8, Buffer.from(value))))));
}

function alternative(name: string): Buffer {
  const [kind, value] = name.split(':') as [string, string];
  return kind === 'IP' ? der(TAG.ipAddress, value.split('.').map(Number)) : der(TAG.dnsName, Buffer.from(value));
}

/** Encodes a time as YYMMDDHHMMSSZ. */
function time(ms: number): Buffer {
  return der(TAG.utcTime, Buffer.from(`${new Date(ms).toISOString().replace(/\D/g, '').slice(2, 14)}Z`));
}
