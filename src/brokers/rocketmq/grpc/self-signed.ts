/**
 * TLS on a plain-text port. RocketMQ's proxy accepts both on one port, with a self-signed certificate, and so the
 * clients for Java and Go use TLS by default and verify nothing. This proves no identity: to the listener, the
 * connection is still plain text.
 */
import { generateKeyPairSync, sign, X509Certificate } from 'node:crypto';
import type { Duplex } from 'node:stream';
import { createServer, type SecureContextOptions } from 'node:tls';

const Tag = { Integer: 2, Bits: 3, Oid: 6, Text: 12, Time: 23, Sequence: 48, Set: 49 };
const ECDSA_WITH_SHA256 = Buffer.from('2a8648ce3d040302', 'hex');
const COMMON_NAME = Buffer.from('550403', 'hex');

let credentials: SecureContextOptions | undefined;

export function acceptTls(stream: Duplex, onSecured: (secured: Duplex) => void, onError: (error: Error) => void): void {
  credentials ??= selfSigned();
  createServer({ ...credentials, minVersion: 'TLSv1.2', ALPNProtocols: ['h2'] }, onSecured)
    .on('tlsClientError', onError)
    .emit('connection', stream);
}

/** Builds an RFC 5280 version 1 certificate by hand, since the certificate library would patch the user's `Reflect`. */
function selfSigned(): SecureContextOptions {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const algorithm = der(Tag.Sequence, der(Tag.Oid, ECDSA_WITH_SHA256));
  const attribute = der(Tag.Sequence, der(Tag.Oid, COMMON_NAME), der(Tag.Text, Buffer.from('varve')));
  const name = der(Tag.Sequence, der(Tag.Set, attribute));
  const validity = der(Tag.Sequence, ...['200101000000Z', '491231235959Z'].map((at) => der(Tag.Time, Buffer.from(at))));
  const key = publicKey.export({ type: 'spki', format: 'der' });
  const signed = der(Tag.Sequence, der(Tag.Integer, Buffer.of(1)), algorithm, name, validity, name, key);
  const signature = der(Tag.Bits, Buffer.of(0), sign('sha256', signed, privateKey));
  return {
    cert: new X509Certificate(der(Tag.Sequence, signed, algorithm, signature)).toString(),
    key: privateKey.export({ type: 'pkcs8', format: 'pem' }),
  };
}

function der(tag: number, ...parts: Buffer[]): Buffer {
  const content = Buffer.concat(parts);
  const { length } = content;
  const size = length < 128 ? [length] : length < 256 ? [0x81, length] : [0x82, length >> 8, length & 0xff];
  return Buffer.concat([Buffer.of(tag, ...size), content]);
}
