/** Converts Java's key stores and trust stores for Node's TLS. The JDK's `keytool` reads the formats that OpenSSL cannot. */
import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createSecureContext, type SecureContextOptions } from 'node:tls';
import { VarveError } from '../errors/errors.js';
import { readFileBytes, readTextFile } from '../input/text-file.js';

const KEYTOOL_MS = 60_000;

/** The PEM blocks in a text, with the line breaks that a properties file drops. Empty if there are none. */
export function pemBlocks(text: string): string {
  return [...text.matchAll(/(-----BEGIN [A-Z\d ]+-----)(.*?)(-----END [A-Z\d ]+-----)/gs)]
    .map(([block, begin, body, end]) =>
      body!.includes('Proc-Type:')
        ? block
        : [begin, ...(body!.replaceAll(/\\n|\s/g, '').match(/.{1,64}/g) ?? []), end].join('\n'),
    )
    .join('\n');
}

export function readPem(path: string): string {
  const pem = pemIn(path);
  if (pem !== '') return pem;
  throw new VarveError(
    'INVALID_CONFIG',
    `${path} is not in PEM format; a Java key store goes in --command-config, as ssl.keystore.location or ssl.truststore.location`,
  );
}

/** The certificates of a trust store in PEM, JKS or PKCS #12. */
export function readTrustStore(path: string, password: string | undefined): string {
  const pem = pemIn(path) || pemBlocks(keytool(path, ['-list', '-rfc', '-keystore', path], { storepass: password }));
  if (pem === '') throw new VarveError('INVALID_CONFIG', `${path} shows no certificate: check ssl.truststore.password`);
  return pem;
}

/** The key and certificates of a key store in PEM, JKS or PKCS #12. */
export function readKeyStore(path: string, password = '', keyPassword = password): SecureContextOptions {
  const pem = pemIn(path);
  if (pem !== '') return { cert: pem, key: pem, passphrase: keyPassword };
  const direct = { pfx: readFileBytes(path), passphrase: password };
  try {
    createSecureContext(direct);
    return direct;
  } catch {
    return converted(path, password, keyPassword);
  }
}

function converted(path: string, password: string, keyPassword: string): SecureContextOptions {
  const listing = keytool(path, ['-list', '-rfc', '-keystore', path], { storepass: password });
  const alias = /^Alias name: (.*)\r?\n.*\r?\nEntry type: PrivateKeyEntry/m.exec(listing)?.[1];
  if (alias === undefined) throw new VarveError('INVALID_CONFIG', `${path} has no private key`);
  const folder = mkdtempSync(join(tmpdir(), 'varve-key-'));
  const [copy, passphrase] = [join(folder, 'key.p12'), randomBytes(24).toString('hex')];
  try {
    keytool(
      path,
      ['-importkeystore', '-srckeystore', path, '-srcalias', alias, '-destkeystore', copy, '-deststoretype', 'PKCS12'],
      {
        srcstorepass: password,
        srckeypass: keyPassword,
        deststorepass: passphrase,
        destkeypass: passphrase,
      },
    );
    return { pfx: readFileSync(copy), passphrase };
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function pemIn(path: string): string {
  // JKS starts with FE ED, JCEKS with CE CE, and PKCS #12 with an ASN.1 sequence.
  const isBinary = /^(?:feed|cece|308)/.test(readFileBytes(path).toString('hex', 0, 2));
  return isBinary ? '' : pemBlocks(readTextFile(path, { allowInvalid: true }));
}

/** @param passwords by option name; they pass through the environment, since other users can read a command line */
function keytool(path: string, args: readonly string[], passwords: Record<string, string | undefined>): string {
  const options = Object.keys(passwords).flatMap((name) => (passwords[name] ? [`-${name}:env`, name] : []));
  const { status, stdout, error } = spawnSync('keytool', ['-J-Duser.language=en', ...args, ...options], {
    env: { ...process.env, ...passwords },
    input: '\n',
    encoding: 'utf8',
    timeout: KEYTOOL_MS,
  });
  if ((error as NodeJS.ErrnoException | undefined)?.code === 'ENOENT')
    throw new VarveError(
      'INVALID_CONFIG',
      `cannot read ${path}: check its password, and put the JDK's keytool on the PATH or export it to PEM`,
    );
  if (status === 0) return stdout;
  throw new VarveError('INVALID_CONFIG', `cannot read ${path}: ${error?.message ?? stdout.trim().split('\n')[0]}`);
}
