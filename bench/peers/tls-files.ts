/** Certificates for a benchmark's cluster on this machine. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';

export interface TlsFiles {
  readonly ca: string;
  /** Each node's private key and certificate, in one PEM file. */
  readonly nodes: readonly string[];
  /** The same for one of Varve's own clients. */
  readonly client: string;
}

export async function writeTlsFiles(folder: string, nodeCount = 3): Promise<TlsFiles> {
  const { issue, issueAuthority, newKey } = await import('../../src/cli/setup/certificates.js');
  const save = (name: string, pem: string): string => {
    writeFileSync(join(folder, name), pem, { mode: 0o600 });
    return join(folder, name);
  };
  const caKey = newKey();
  const authority = { key: caKey, certificate: await issueAuthority('varve-bench', caKey) };
  const saveIdentity = async (commonName: string): Promise<string> => {
    const key = newKey();
    const hosts = [`${commonName}.varve-bench`, '127.0.0.1'];
    return save(`${commonName}.pem`, key + (await issue(authority, { commonName, hosts }, key, 7)));
  };
  const nodes = await Promise.all(Array.from({ length: nodeCount }, (_, i) => saveIdentity(`node-${i + 1}`)));
  return { ca: save('ca.pem', authority.certificate), nodes, client: await saveIdentity('client') };
}

/** The address that makes Kafka's load driver connect with TLS. */
export function secureAddress(brokers: string, { ca }: TlsFiles): string {
  return `${brokers};${ca}`;
}
