/**
 * Without certificates, a node's own port has no login, and whoever claims to be a peer there gets a node's rights. So users, logins and
 * ACLs protect nothing while other machines can reach that port, and this file refuses to combine them. It judges the bound address,
 * since a proxy makes every client look local.
 */
import { VarveError } from '../errors/errors.js';
import type { AccessState } from './access-state.js';

export interface OwnPort {
  readonly listen: { readonly host: string };
  readonly tls: unknown;
  readonly allowAnonymous?: boolean;
}

/**
 * Why the node's own port would defeat a protection; undefined if it would not, or if there is none.
 * @param protection what protects the node's data, such as "the users file"
 */
export function bypassOf({ listen, tls, allowAnonymous }: OwnPort, protection: string | undefined): string | undefined {
  if (protection === undefined || tls !== undefined || allowAnonymous || isLoopback(listen.host)) return undefined;
  const problem = `${protection} would not apply on the node's own port: it is bound to ${listen.host} without certificates, so anybody who reaches it has full access`;
  return `${problem}. Configure certificates (--tls-cert-file …), listen on 127.0.0.1, or set --allow-anonymous (allowAnonymous) if only trusted clients can reach that port`;
}

/** @throws VarveError INVALID_CONFIG */
export function refuseBypass(port: OwnPort, protection: string | undefined): void {
  const bypass = bypassOf(port, protection);
  if (bypass !== undefined) throw new VarveError('INVALID_CONFIG', bypass);
}

/** What the cluster has stored to protect its data, if anything. */
export function storedProtectionOf({ users, isEnforced }: AccessState): string | undefined {
  if (users.size > 0) return "the cluster's stored users";
  return isEnforced ? "the cluster's stored ACLs" : undefined;
}

export function isLoopback(host: string): boolean {
  return host === 'localhost' || host === '::1' || /^127\.\d+\.\d+\.\d+$/.test(host);
}
