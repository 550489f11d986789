/**
 * The peer's identity from its certificate, whose CA signature has been verified.
 *
 * A node proves its id with the DNS name `node-<id>.<cluster id>` among the subject alternative names. Its network
 * address is not checked and need not be in the certificate: a caller that dials node 3 wants node 3, wherever it runs.
 */
import type { X509Certificate } from 'node:crypto';
import { VarveError } from '../errors/errors.js';
import { distinguishedName } from './distinguished-name.js';

export class PeerCertificate {
  /**
   * All names that the certificate gives its owner: "CN:orders" of the subject, then those of the subject alternative names, as
   * "DNS:…", "URI:…" and "email:…". ACLs match these.
   */
  readonly names: readonly string[];
  /** The subject's distinguished name, which Kafka's ACLs use as the principal. */
  readonly subject: string | undefined;

  private constructor(names: readonly string[], subject?: string) {
    this.names = Object.freeze(names);
    this.subject = subject;
  }

  static from(certificate: Pick<X509Certificate, 'subjectAltName' | 'toLegacyObject' | 'raw'>): PeerCertificate {
    // Several common names come as an array. That is ambiguous, so none is used.
    const commonName: unknown = certificate.toLegacyObject().subject?.CN;
    const subject = typeof commonName === 'string' ? [`CN:${commonName}`] : [];
    const names = [...subject, ...alternativeNames(certificate.subjectAltName ?? '')];
    return new PeerCertificate(names, distinguishedName(certificate.raw));
  }

  /** The identity of a client in the node's own process, which needs no proof. */
  static ofNode(nodeId: number, clusterId: string): PeerCertificate {
    return new PeerCertificate([`DNS:${nodeName(nodeId, clusterId)}`]);
  }

  isOfNode(nodeId: number, clusterId: string): boolean {
    return this.names.includes(`DNS:${nodeName(nodeId, clusterId)}`);
  }

  toString(): string {
    return this.names.length === 0 ? 'a certificate without names' : `the certificate of ${this.names.join(', ')}`;
  }
}

export function nodeName(nodeId: number, clusterId: string): string {
  return `node-${nodeId}.${clusterId}`;
}

/** @throws VarveError AUTHENTICATION_FAILED */
export function checkNodeCertificate(certificate: PeerCertificate, nodeId: number, clusterId: string): void {
  if (certificate.isOfNode(nodeId, clusterId)) return;
  throw new VarveError(
    'AUTHENTICATION_FAILED',
    `a peer claims to be node ${nodeId} of cluster "${clusterId}", but presents ${certificate}, which lacks DNS:${nodeName(nodeId, clusterId)}`,
  );
}

/**
 * Parses Node.js's list of alternative names, `DNS:a, URI:b`. A name that Node.js has quoted because it could be
 * mistaken for that syntax (CVE-2021-44532) is ignored. A malformed list yields no names.
 */
function alternativeNames(text: string): string[] {
  const names: string[] = [];
  const entry = /([^:,"]+):("(?:[^"\\]|\\.)*"|[^",]*)(?:, |$)/y;
  while (entry.lastIndex < text.length) {
    const match = entry.exec(text);
    if (match === null) return [];
    const [, kind, value] = match as unknown as [string, string, string];
    if (KINDS.has(kind) && value !== '' && !value.startsWith('"')) names.push(`${kind}:${value}`);
  }
  return names;
}

const KINDS: ReadonlySet<string> = new Set(['DNS', 'URI', 'email']);
