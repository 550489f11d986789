/**
 * How a new cluster agrees on its initial voters (the *founding*): node ids come from the list of peers, directory ids from the
 * directories as they were formatted. Once agreed, it is kept in founding.json, and is the configuration of every partition whose
 * log holds none yet.
 *
 *   founding.json   {"members":[[1,"32 hex digits",date],…],"crc32c":123}; written once, durably, before anybody votes
 *
 * The date of the founding is in each member's entry, where earlier releases ignore it.
 *
 * The node with the lowest id decides. Once every peer has reported on a live connection that it knows of no founding, that node
 * records their directories. The others adopt the result from any peer. So an emptied directory learns that it is a non-member:
 * it never votes, and joins as a learner under its new id. A cluster's first start therefore needs all its nodes, and with
 * `manualFounding` an operator's command.
 *
 * If two directories were emptied while the decision was still spreading, there could be a second decision; but no majority would
 * be left to act on the first.
 */
import { jsonChecksum } from '../../disk/json-checksum.js';
import { VarveError } from '../../errors/errors.js';
import { sameMember } from '../../raft/membership.js';
import type { Member, NodeId, Sender } from '../../raft/types.js';
import type { FoundingHeader } from '../../rpc/protocol.js';

export const FOUNDING_FILE = 'founding.json';
/** The marker file that exists while src/backup rewrites a data directory. */
export const UNFINISHED_FILE = 'unfinished.json';

export const FIRST_START = 'all nodes must be up for the first start of a cluster';
export const NOT_FOUNDED = {
  message:
    'this data directory belongs to no cluster yet, so the node joins that of its peers. If it should have data, mount its volume. If the whole cluster is new, run "varve cluster found"',
};
export const NON_MEMBER = {
  message:
    'this data directory is not the one this node had at the first start of the cluster: it is a non-member and does not vote until self-healing or "varve node replace" replaces the old one',
};

export interface FoundingRecord {
  readonly members: readonly Member[];
  /** The time of the decision, in milliseconds since 1970; 0 if an earlier release made it. */
  readonly foundedAt: number;
}

export interface FoundingOptions {
  readonly self: Member;
  /** All nodes of the list of peers, this one included. */
  readonly nodeIds: readonly NodeId[];
  /** The founding that the data directory records, if any. */
  readonly stored: FoundingRecord | undefined;
  /** Whether only `found` makes the decision. */
  readonly isManual: boolean;
  readonly now: () => number;
  /** Writes founding.json durably. */
  readonly save: (bytes: Buffer) => Promise<void>;
  /** Called with the missing nodes when the wait begins, and whenever they change. */
  readonly onWaiting: (missing: readonly NodeId[]) => void;
  /** Called once the initial voters are decided and saved. */
  readonly onFounded: (members: readonly Member[]) => void;
  /** Called if the disk is too full to save the initial voters, so no peer was told. Call `again` to retry. */
  readonly onFull: (error: VarveError, again: () => void) => void;
  readonly onError: (error: unknown) => void;
}

export class Founding {
  readonly #options: FoundingOptions;
  #members: readonly Member[] | undefined;
  #foundedAt: number;
  #saving = false;
  /** Peers that reported on their current connection that they know of no initial voters. */
  readonly #without = new Map<NodeId, Member>();
  /** The missing nodes that were last reported through `onWaiting`. */
  #waitingFor: readonly NodeId[] = [];

  constructor(options: FoundingOptions) {
    this.#options = options;
    this.#members = options.stored?.members;
    this.#foundedAt = options.stored?.foundedAt ?? 0;
  }

  get nodeIds(): readonly NodeId[] {
    return this.#options.nodeIds;
  }

  get foundedAt(): number {
    return this.#foundedAt;
  }

  /** What this node tells its peers. */
  get header(): FoundingHeader {
    return packFounding({ members: this.#members ?? [], foundedAt: this.#foundedAt });
  }

  /** Whether all nodes are connected and empty, and wait for `found`. */
  get awaitsOperator(): boolean {
    return this.#options.isManual && this.#members === undefined && !this.#saving && this.missing.length === 0;
  }

  /** The initial voters; undefined until this node knows that they are decided. */
  get members(): readonly Member[] | undefined {
    return this.#members;
  }

  /** Whether this node's data directory has been replaced since it was recorded as an initial voter. */
  get isNonMember(): boolean {
    const { self } = this.#options;
    const same = this.#members?.find(({ id }) => id === self.id);
    return same !== undefined && !sameMember(same, self);
  }

  /** The nodes still needed to bootstrap the cluster; empty afterwards. */
  get missing(): readonly NodeId[] {
    const { self, nodeIds } = this.#options;
    if (this.#members !== undefined || this.#saving) return [];
    return nodeIds.filter((id) => id !== self.id && !this.#without.has(id));
  }

  /** Starts the bootstrap. A single-node cluster decides its initial voters at once. */
  start(): void {
    if (!this.#options.isManual) this.#decide();
    this.#tellMissing();
  }

  /** Decides now or not at all, so that no permission outlasts the command. @throws VarveError NOT_ENOUGH_NODES */
  found(): void {
    const { missing } = this;
    if (missing.length > 0)
      throw new VarveError('NOT_ENOUGH_NODES', `${FIRST_START}, and node ${missing.join(', ')} is not connected`);
    this.#decide();
  }

  /** Handles a peer's initial voters, sent on connecting and when it learns them. Empty if it knows none. */
  peerSaid({ id, directory }: Sender, members: readonly Member[], foundedAt = 0): void {
    if (this.#members !== undefined || this.#saving) return;
    if (members.length > 0) {
      this.#take(members, foundedAt);
    } else {
      this.#without.set(id, { id, directory });
      if (!this.#options.isManual) this.#decide();
      this.#tellMissing();
    }
  }

  peerLost(id: NodeId): void {
    this.#without.delete(id);
    this.#tellMissing();
  }

  #tellMissing(): void {
    const { missing } = this;
    if (missing.join() === this.#waitingFor.join()) return;
    this.#waitingFor = missing;
    if (missing.length > 0) this.#options.onWaiting(missing);
  }

  #decide(): void {
    const { self, nodeIds } = this.#options;
    if (this.#members !== undefined || this.#saving || self.id !== Math.min(...nodeIds)) return;
    const members = nodeIds.map((id) => (id === self.id ? self : this.#without.get(id)));
    if (members.every((member) => member !== undefined)) this.#take(members, Math.round(this.#options.now()));
  }

  #take(members: readonly Member[], foundedAt: number): void {
    this.#foundedAt = foundedAt;
    this.#saving = true;
    this.#keep(members.map(({ id, directory }): Member => ({ id, directory })));
  }

  #keep(initialVoters: readonly Member[]): void {
    const { save, onFounded, onFull, onError } = this.#options;
    const kept = (): void => {
      this.#members = initialVoters;
      this.#saving = false;
      onFounded(initialVoters);
    };
    save(encodeFounding({ members: initialVoters, foundedAt: this.#foundedAt })).then(kept, (error: unknown) => {
      if (error instanceof VarveError && error.code === 'DISK_FULL') onFull(error, () => this.#keep(initialVoters));
      else onError(error);
    });
  }
}

export function unfinished(directory: string): VarveError {
  return new VarveError(
    'DIRECTORY_MISMATCH',
    `${directory} was left unfinished by an interrupted command: repeat "varve cluster recover", or empty the directory and repeat "varve backup restore"`,
  );
}

export function encodeFounding(founding: FoundingRecord): Buffer {
  const members = packFounding(founding);
  return Buffer.from(`${JSON.stringify({ members, crc32c: jsonChecksum(members) })}\n`);
}

/** @param path the file's path, for error messages @throws VarveError DIRECTORY_MISMATCH */
export function decodeFounding(bytes: Buffer, path: string): FoundingRecord {
  try {
    const { members, crc32c: expected } = JSON.parse(bytes.toString('utf8')) as { members: unknown; crc32c: unknown };
    if (jsonChecksum(members) === expected) return unpackFounding(members);
  } catch {
    // Invalid JSON is reported by the error below.
  }
  throw new VarveError(
    'DIRECTORY_MISMATCH',
    `${path} is corrupted: delete it, and this node fetches the initial voters from its peers`,
  );
}

function packFounding({ members, foundedAt }: FoundingRecord): FoundingHeader {
  return members.map(({ id, directory }) => [id, directory, foundedAt]);
}

/** @throws VarveError PROTOCOL_ERROR */
export function unpackFounding(packed: unknown): FoundingRecord {
  const members = unpackMembers(packed);
  const foundedAt = (packed as FoundingHeader)[0]?.[2];
  return { members, foundedAt: Number.isSafeInteger(foundedAt) ? foundedAt! : 0 };
}

/** @throws VarveError PROTOCOL_ERROR */
export function unpackMembers(packed: unknown): Member[] {
  if (!Array.isArray(packed)) throw new VarveError('PROTOCOL_ERROR', 'a list of members is not an array');
  return packed.map((entry) => {
    const [id, directory] = Array.isArray(entry) ? (entry as unknown[]) : [];
    if (!Number.isSafeInteger(id) || (id as number) < 1 || typeof directory !== 'string' || directory === '') {
      throw new VarveError('PROTOCOL_ERROR', 'a member is not a node id and a directory id');
    }
    return { id: id as number, directory };
  });
}

export function packMembers(members: readonly Member[]): [id: number, directory: string][] {
  return members.map(({ id, directory }) => [id, directory]);
}
