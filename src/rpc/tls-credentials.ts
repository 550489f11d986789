/**
 * Loads the certificate, key and CA files of one side of a TLS connection. They are validated on load, so that an error names the
 * file instead of failing a connection later.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { VarveError } from '../errors/errors.js';
import { readSettingsFile } from '../input/settings-file.js';
import { builtin } from '../system/package-files.js';
import { PeerCertificate } from './peer-certificate.js';

/** Paths of PEM files. */
export interface TlsOptions {
  /** This side's certificate, followed by any intermediate certificates. */
  readonly certFile: string;
  /** The certificate's private key, without a passphrase. Other users must not be able to read the file. */
  readonly keyFile: string;
  /** The trusted CAs. Give each cluster its own: any certificate that it signed can connect. */
  readonly caFile: string;
}

interface PemFiles {
  readonly cert: Buffer;
  readonly key: Buffer;
  readonly ca: Buffer;
}

export interface TlsCredentials extends PemFiles {
  /** This side's identity, as peers see it. */
  readonly shown: PeerCertificate;
  /** When this side's certificate expires, in milliseconds since 1970. */
  readonly expiresAt: number;
  /** Every certificate of `certFile` and then of `caFile`. */
  readonly certificates: readonly FiledCertificate[];
}

interface FiledCertificate {
  readonly file: string;
  readonly certificate: X509Certificate;
  readonly expiresAt: number;
}

/**
 * @param known an earlier result for the same files, which saves parsing a large CA bundle again
 * @throws VarveError INVALID_CONFIG
 */
export function readTlsCredentials({ certFile, keyFile, caFile }: TlsOptions, known?: TlsCredentials): TlsCredentials {
  for (const path of [certFile, keyFile, caFile]) {
    if (typeof path !== 'string') throw invalid('TLS needs three PEM files: certFile, keyFile and caFile');
  }
  const cert = readPem(certFile);
  const key = readPem(keyFile, { isSecret: true });
  const ca = readPem(caFile);
  const isKnown = known !== undefined && sameCredentials(known, { cert, key, ca }) && known.expiresAt > Date.now();
  if (isKnown) return known;
  const chain = certificatesIn(cert, certFile);
  const [certificate] = chain;
  const certificates = [...filed(certFile, chain), ...filed(caFile, certificatesIn(ca, caFile))];
  const expiresAt = Date.parse(certificate.validTo);
  if (expiresAt <= Date.now())
    throw invalid(`the certificate ${certFile} has expired (${certificate.validTo}): renew it`);
  let matches: boolean;
  try {
    matches = certificate.checkPrivateKey(createPrivateKey(key));
  } catch {
    // OpenSSL's error is not attached as the cause, since it may quote the key file.
    throw invalid(`${keyFile} contains no PEM private key, or the key has a passphrase`);
  }
  if (!matches) throw invalid(`the private key ${keyFile} does not match the certificate ${certFile}`);
  try {
    builtin('tls').createSecureContext({ cert, key, ca });
  } catch (cause) {
    const { message } = cause as Error;
    throw new VarveError('INVALID_CONFIG', `${certFile}, ${keyFile} and ${caFile} cannot be used together: ${message}`);
  }
  return { cert, key, ca, shown: PeerCertificate.from(certificate), expiresAt, certificates };
}

function filed(file: string, certificates: readonly X509Certificate[]): FiledCertificate[] {
  return certificates.map((certificate) => ({ file, certificate, expiresAt: Date.parse(certificate.validTo) }));
}

/** Reads and normalizes a PEM file. OpenSSL rejects UTF-16 and indented or blank lines, which pasting from mail or YAML produces. */
function readPem(path: string, options?: { readonly isSecret: boolean }): Buffer {
  const lines = readSettingsFile(path, options).split('\n');
  return Buffer.from(
    `${lines
      .map((line) => line.trim())
      .filter(Boolean)
      .join('\n')}\n`,
  );
}

export function sameCredentials(a: PemFiles, b: PemFiles): boolean {
  return a.cert.equals(b.cert) && a.key.equals(b.key) && a.ca.equals(b.ca);
}

/** Parses every certificate, to detect a file that is still being written. */
function certificatesIn(pem: Buffer, path: string): [X509Certificate, ...X509Certificate[]] {
  // As in OpenSSL, BEGIN and END markers must be on their own lines.
  const text = pem.toString('latin1');
  const blocks = text.match(/^-----BEGIN ([A-Z0-9 ]*CERTIFICATE)-----[^-]*^-----END \1-----[ \t\r]*$/gm) ?? [];
  const begun = text.match(/^-----BEGIN [A-Z0-9 ]*CERTIFICATE-/gm)?.length ?? 0;
  try {
    const [first, ...others] = blocks.map((block) => new X509Certificate(block));
    if (first !== undefined && begun === blocks.length) return [first, ...others];
  } catch {
    // An unparsable certificate is reported by the error below, as a truncated one is.
  }
  throw invalid(`${path} contains ${begun === 0 ? 'no PEM certificate' : 'a truncated or invalid PEM certificate'}`);
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
