/**
 * The sender of a request, and their ACL rights. Check a right before looking the resource up, so that a refusal does
 * not reveal whether it exists.
 */
import { NO_CLIENT, type Origin } from '../../concurrency/change-origin.js';
import type { Operation, Resource } from '../../access/access-rules.js';
import type { ClientAccess } from '../../access/broker-security.js';
import { VarveError } from '../../errors/errors.js';
import type { Requester } from '../../queue/contract/rights.js';
import type { Rights } from './contract.js';

export class Caller implements Requester {
  /** The user's name, or the names in the client certificate; null if anonymous. */
  readonly name: string | null;
  readonly access: ClientAccess;
  /** The user's RabbitMQ tags. */
  readonly tags: readonly string[];
  /** The request's connection if its closing ends the request: see route-kinds.ts. */
  origin: Origin = NO_CLIENT;

  constructor(name: string | null, access: ClientAccess, tags: readonly string[] = []) {
    this.name = name;
    this.access = access;
    this.tags = tags;
  }

  get isAdmin(): boolean {
    return this.access.allows('admin');
  }

  /** Whether the caller may see the cluster's state, and the names and counts of what it holds. That gives no right on any message. */
  get isMonitor(): boolean {
    const isGranted = this.tags.includes('monitoring') || this.access.holds('describe');
    return (isGranted && !this.access.isDenied('any')) || this.isAdmin;
  }

  /** @throws VarveError NOT_AUTHORIZED */
  requireMonitor(): void {
    if (!this.isMonitor) this.require('admin');
  }

  /** Whether the caller may see a queue or exchange as a monitoring user. A deny rule overrides that. */
  monitors(resource: Resource): boolean {
    return this.isMonitor && !this.access.isDenied('any', resource);
  }

  /** @param operation the operation, or 'any' for at least one right @param resource the resource, or undefined for the cluster */
  may(operation: Operation | 'any', resource?: Resource): boolean {
    return operation === 'any' ? this.access.mayKnow(resource) : this.access.allows(operation, resource);
  }

  /** @throws VarveError NOT_AUTHORIZED */
  require(operation: Operation | 'any', resource?: Resource): void {
    if (this.may(operation, resource)) return;
    this.access.denied(operation, resource);
    throw this.refusal(operation, resource);
  }

  refusal(operation: Operation | 'any', resource?: Resource): VarveError {
    const what = resource === undefined ? 'the cluster' : `${resource.type} ${JSON.stringify(resource.name)}`;
    const right = operation === 'any' ? 'access to' : `${operation} on`;
    return new VarveError('NOT_AUTHORIZED', `${right} ${what} is denied to ${this.name ?? 'anonymous clients'}`);
  }

  rightsOn(resource: Resource): Rights {
    const may = (operation: Operation): boolean => this.may(operation, resource);
    return { produce: may('produce'), consume: may('consume'), admin: may('admin') };
  }
}
