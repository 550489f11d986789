/** Creates certificates with the `openssl` command, as docs/guides/security.md does. */
import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { TlsOptions } from '../../src/rpc/tls-credentials.js';
import { temporaryDirectory } from '../temporary-directory.js';

export interface Wanted {
  readonly commonName?: string;
  /** Subject alternative names, as "DNS:node-1.test". */
  readonly names?: readonly string[];
  /** Days of validity, or −1 for an expired certificate. Default 1. */
  readonly days?: number;
}

const NEW_KEY = ['-newkey', 'ec', '-pkeyopt', 'ec_paramgen_curve:prime256v1', '-nodes'];

export class Authority {
  readonly directory: string;
  #issued = 0;

  /** The CA's files are removed when the test has ended. Outside a test, pass it a `sharedDirectory()`. */
  constructor(directory = temporaryDirectory()) {
    this.directory = directory;
    openssl(['req', '-x509', ...NEW_KEY, '-subj', '/CN=test', '-keyout', this.#path('ca.key'), '-out', this.caFile]);
  }

  get caFile(): string {
    return this.#path('ca.pem');
  }

  issue({ commonName, names = [], days = 1 }: Wanted): TlsOptions {
    const name = `${++this.#issued}`;
    const keyFile = this.#path(`${name}.key`);
    const certFile = this.#path(`${name}.pem`);
    const subject = commonName === undefined ? '/' : `/CN=${commonName}`;
    const alternatives = names.length === 0 ? [] : ['-addext', `subjectAltName=${names.join(',')}`];
    const request = openssl(['req', ...NEW_KEY, '-keyout', keyFile, '-subj', subject, ...alternatives]);
    const signed = ['-CA', this.caFile, '-CAkey', this.#path('ca.key'), '-copy_extensions', 'copy'];
    openssl(['x509', '-req', '-days', `${days}`, ...signed, '-out', certFile], request);
    return { certFile, keyFile, caFile: this.caFile };
  }

  /** Issues a certificate for node `id` of a cluster. */
  node(id: number, clusterId = 'test'): TlsOptions {
    return this.issue({ names: [`DNS:node-${id}.${clusterId}`] });
  }

  client(commonName: string): TlsOptions {
    return this.issue({ commonName });
  }

  #path(name: string): string {
    return join(this.directory, name);
  }
}

function openssl(args: readonly string[], input = ''): string {
  return execFileSync('openssl', args, { input, encoding: 'utf8', stdio: ['pipe', 'pipe', 'ignore'] });
}
