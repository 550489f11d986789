/** The client certificates of CLI commands, from flags or environment variables. */
import { type Command, Option } from 'commander';
import { shellWord } from '../input/terminal-text.js';
import type { TlsOptions } from '../rpc/tls-credentials.js';
import { tlsOptions } from './settings.js';

export interface TlsFlags {
  readonly tlsCertFile?: string;
  readonly tlsKeyFile?: string;
  readonly tlsCaFile?: string;
}

export function withTls(command: Command): Command {
  return command
    .addOption(new Option('--tls-cert-file <path>', 'client certificate, in PEM').env('VARVE_TLS_CERT_FILE'))
    .addOption(new Option('--tls-key-file <path>', 'its private key').env('VARVE_TLS_KEY_FILE'))
    .addOption(new Option('--tls-ca-file <path>', "the cluster's CA certificate").env('VARVE_TLS_CA_FILE'));
}

/** The TLS options from the flags; empty without certificates. @throws VarveError INVALID_CONFIG */
export function tlsOf({ tlsCertFile, tlsKeyFile, tlsCaFile }: TlsFlags): { readonly tls?: TlsOptions } {
  const files = { certFile: tlsCertFile, keyFile: tlsKeyFile, caFile: tlsCaFile };
  return Object.values(files).every((file) => file === undefined) ? {} : { tls: tlsOptions(files) };
}

/** The TLS flags as command-line text. */
export function tlsArguments(flags: TlsFlags): string {
  const { tls } = tlsOf(flags);
  if (tls === undefined) return '';
  return ` --tls-cert-file ${shellWord(tls.certFile)} --tls-key-file ${shellWord(tls.keyFile)} --tls-ca-file ${shellWord(tls.caFile)}`;
}
