/**
 * Short aliases for very long group and transactional ids. Listings use them, so that no client can make a listing too
 * large for the others, and so that an id that does not fit a Kafka string (earlier releases stored some) can still be
 * named and deleted.
 */
import { createHash } from 'node:crypto';
import { fitsString } from '../protocol/reader.js';
import type { RequestContext } from '../server/contract.js';
import { partitionOf } from './homes.js';

/** Ids up to this length are always listed as they are. */
export const ORDINARY_LENGTH = 255;
/** A shortened id keeps a prefix of this length, so that prefix ACLs still apply. */
const PREFIX_LENGTH = 200;
/** The total length of long ids that one listing shows in full. */
const LISTED_LENGTH = 1024 * 1024;
const ENDING = /\.\.\.[0-9a-f]{32}-\d$/;

/**
 * Shortens a very long id; an ordinary one is returned unchanged. The last digit is chosen so that the short name has the same
 * coordinator.
 */
export function shortName(id: string): string {
  if (id.length <= ORDINARY_LENGTH) return id;
  const prefix = id.slice(0, PREFIX_LENGTH).replace(/[\ud800-\udbff]$/, '');
  const partition = partitionOf(id);
  for (
    let hash = createHash('sha256').update(id).digest('hex');
    ;
    hash = createHash('sha256').update(hash).digest('hex')
  ) {
    for (let digit = 0; digit < 10; digit++) {
      const name = `${prefix}...${hash.slice(0, 32)}-${digit}`;
      if (partitionOf(name) === partition) return name;
    }
  }
}

export function mayBeShortName(name: string): boolean {
  return name.length <= ORDINARY_LENGTH && ENDING.test(name);
}

/** The number of work steps that `shortName` takes for an id. */
export function stepsFor(id: string): number {
  return 1 + Math.floor(id.length / 100);
}

/** @returns a function that gives the name to show for each id in one listing */
export function listedNames(): (id: string) => string {
  let left = LISTED_LENGTH;
  return (id) => {
    if (id.length <= ORDINARY_LENGTH || id.length > left || !fitsString(id)) return shortName(id);
    left -= id.length;
    return id;
  };
}

/** @returns a function, for one request, that maps a short name to the stored id, and any other name to itself */
export function storedIds<Machine>(
  { budget }: RequestContext,
  idsOf: (machine: Machine) => Iterable<string>,
): (machine: Machine, name: string) => Promise<string> {
  const indexes = new Map<Machine, Promise<Map<string, string>>>();
  const indexOf = async (machine: Machine): Promise<Map<string, string>> => {
    const index = new Map<string, string>();
    for (const id of [...idsOf(machine)]) {
      const waiting = budget.pace(stepsFor(id));
      if (waiting !== undefined) await waiting;
      if (id.length > ORDINARY_LENGTH && !index.has(shortName(id))) index.set(shortName(id), id);
      else if (mayBeShortName(id)) index.set(id, id);
    }
    return index;
  };
  return async (machine, name) => {
    if (!mayBeShortName(name)) return name;
    if (!indexes.has(machine)) indexes.set(machine, indexOf(machine));
    return (await indexes.get(machine)!).get(name) ?? name;
  };
}
