/** Issues the X.509 certificates of `varve cluster init`, with P-256 keys. Keys and certificates are passed as PEM. */
import 'reflect-metadata';
import { createPrivateKey, createPublicKey, generateKeyPairSync, webcrypto, X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';
import * as x509 from '@peculiar/x509';

export interface Authority {
  readonly certificate: string;
  readonly key: string;
}

export interface Subject {
  readonly commonName: string;
  /** DNS names and IP addresses. If there are any, the certificate is also valid for a server. */
  readonly hosts: readonly string[];
}

const ALGORITHM = { name: 'ECDSA', namedCurve: 'P-256', hash: 'SHA-256' };
const DAY_MS = 86_400_000;
const CA_DAYS = 3650;

export function newKey(): string {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: ALGORITHM.namedCurve });
  return privateKey.export({ type: 'pkcs8', format: 'pem' }) as string;
}

export async function issueAuthority(clusterId: string, key: string): Promise<string> {
  const name = [{ O: [clusterId] }, { CN: ['Varve CA'] }];
  return sign({ subject: name, issuer: name }, key, key, CA_DAYS, [
    new x509.BasicConstraintsExtension(true, 0, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
  ]);
}

export function issue(ca: Authority, { commonName, hosts }: Subject, key: string, days: number): Promise<string> {
  return issueFor(ca, [{ CN: [commonName] }], hosts.map(nameOf), key, days);
}

/** Issues a new certificate with the key, subject and names of `certificate`, which an operator may have issued, plus `hosts`. */
export function reissue(ca: Authority, certificate: string, hosts: readonly string[], days: number): Promise<string> {
  const old = new x509.X509Certificate(certificate);
  const kept = old.getExtension(x509.SubjectAlternativeNameExtension)?.names.toJSON() ?? [];
  return issueFor(ca, old.subjectName, [...kept, ...missingHosts(certificate, hosts).map(nameOf)], certificate, days);
}

export function missingHosts(certificate: string, hosts: readonly string[]): string[] {
  const parsed = new X509Certificate(certificate);
  const exactly = { subject: 'never', wildcards: false } as const;
  return hosts.filter(
    (host) => (isIP(host) === 0 ? parsed.checkHost(host, exactly) : parsed.checkIP(host)) === undefined,
  );
}

function nameOf(value: string): x509.JsonGeneralName {
  return { type: isIP(value) === 0 ? 'dns' : 'ip', value };
}

/** @param holder the subject's private key, or its earlier certificate */
function issueFor(
  ca: Authority,
  subject: x509.X509CertificateCreateParamsName,
  names: x509.JsonGeneralName[],
  holder: string,
  days: number,
): Promise<string> {
  const { clientAuth, serverAuth } = x509.ExtendedKeyUsage;
  const issuer = new x509.X509Certificate(ca.certificate).subjectName;
  return sign({ subject, issuer }, holder, ca.key, days, [
    new x509.BasicConstraintsExtension(false, undefined, true),
    new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
    new x509.ExtendedKeyUsageExtension(names.length > 0 ? [serverAuth, clientAuth] : [clientAuth]),
    ...(names.length > 0 ? [new x509.SubjectAlternativeNameExtension(names)] : []),
  ]);
}

async function sign(
  names: Record<'subject' | 'issuer', x509.X509CertificateCreateParamsName>,
  holder: string,
  signer: string,
  days: number,
  extensions: x509.Extension[],
): Promise<string> {
  const publicKey = publicKeyOf(holder);
  const pkcs8 = createPrivateKey(signer).export({ type: 'pkcs8', format: 'der' });
  const certificate = await x509.X509CertificateGenerator.create({
    ...names,
    // The hosts' clocks may be behind this machine's.
    notBefore: new Date(Date.now() - DAY_MS),
    notAfter: new Date(Date.now() + days * DAY_MS),
    publicKey,
    signingKey: await webcrypto.subtle.importKey('pkcs8', pkcs8, ALGORITHM, false, ['sign']),
    signingAlgorithm: ALGORITHM,
    extensions: [
      ...extensions,
      // Strict verifiers, such as Python's, require both the subject and the authority key identifier.
      await x509.SubjectKeyIdentifierExtension.create(publicKey),
      await x509.AuthorityKeyIdentifierExtension.create(publicKeyOf(signer)),
    ],
  });
  return `${certificate.toString('pem')}\n`;
}

function publicKeyOf(pem: string): x509.PublicKey {
  return new x509.PublicKey(createPublicKey(pem).export({ type: 'spki', format: 'pem' }) as string);
}
