/**
 * What a node remembers in order to recognize an older copy of a data directory, such as a restored VM snapshot.
 *
 * The *version* of a directory is a run, which is one start of its node, and the LSN up to which the journal is durable in that run.
 * Each node keeps the end of its own runs, and the latest version of each peer. A directory that lacks a version which a peer has
 * seen has lost durable writes. Counting starts or comparing LSNs would not do, since an older copy goes on counting.
 *
 *   lineage.json   {"lineage":{"runs":[{"run":7,"incarnation":"…","endLsn":8192},…],"peers":[[node id, version],…],"rollback":"none"},"crc32c":123}
 *
 * A corrupted file counts as a missing one. That is safe: the directory then lacks every version, so the node abstains.
 */
import { jsonChecksum } from '../../disk/json-checksum.js';
import { invariant } from '../../errors/errors.js';
import type { NodeId } from '../../raft/types.js';
import type { DiskVersion } from '../../rpc/protocol.js';

export const LINEAGE_FILE = 'lineage.json';

/** A version from before this many runs is taken as present. */
const MAX_RUNS = 64;
const MAX_PEERS = 1024;
/** How many directories of one node are remembered, since it may return to an earlier one. */
const MAX_DIRECTORIES = 4;
/** The end of a run whose loss has been dealt with, so that a second peer's version of it is no new rollback. */
const SETTLED = Number.MAX_SAFE_INTEGER;

interface Run {
  readonly run: number;
  readonly incarnation: string;
  /** Undefined while the run lasts, and after a crash. */
  endLsn?: number;
}

/** `pending`: the directory may lack whole replicas, or have some that do not record the rollback yet. `recorded`: they all do. */
type Rollback = 'none' | 'pending' | 'recorded';

interface Stored {
  readonly runs: Run[];
  /** The most recently seen version is the last. */
  readonly peers: [NodeId, DiskVersion][];
  readonly rollback: Rollback;
}

export interface OwnDirectory {
  readonly directoryId: string;
  readonly incarnationId: string;
  readonly durableLsn: number;
}

export class DiskLineage {
  /** Whether the file existed, but could not be used. */
  readonly wasCorrupted: boolean;
  rollback: Rollback;
  readonly #own: OwnDirectory;
  #runs: Run[];
  #peers: Stored['peers'];

  /** Begins a run. Nothing may have been journaled since the store was opened, or the last run would seem longer than it was. */
  constructor(own: OwnDirectory, file: Buffer | undefined) {
    const stored = file && decode(file);
    this.wasCorrupted = file !== undefined && stored === undefined;
    this.#own = own;
    this.#runs = stored?.runs ?? [];
    this.#peers = stored?.peers ?? [];
    this.rollback = stored?.rollback ?? 'none';
    this.endRun();
    this.#beginRun();
  }

  /** The number of the current run. */
  get run(): number {
    return this.#runs.at(-1)!.run;
  }

  get version(): DiskVersion {
    return [this.#own.directoryId, this.run, this.#own.incarnationId, this.#own.durableLsn];
  }

  /** Records where the run ended, since the journal is not needed after a clean stop, and may be missing at the next start. */
  endRun(): void {
    const last = this.#runs.at(-1);
    if (last !== undefined) last.endLsn ??= this.#own.durableLsn;
  }

  /** Whether this is a version of this directory whose writes are not all here. */
  lacks([directory, run, incarnation, lsn]: DiskVersion): boolean {
    if (directory !== this.#own.directoryId) return false;
    const known = this.#runs.findLast((each) => each.run === run && each.incarnation === incarnation);
    if (known !== undefined) return lsn > (known.endLsn ?? this.#own.durableLsn);
    return this.#runs.length < MAX_RUNS || run > this.#runs[0]!.run;
  }

  /** Records a rollback. A new run begins, since a process that resumed from a memory snapshot would repeat its LSNs. */
  noteLost(version: DiskVersion): void {
    const [, run, incarnation] = version;
    this.endRun();
    this.#runs.push({ run, incarnation, endLsn: SETTLED });
    this.#beginRun();
    this.rollback = 'pending';
    invariant(!this.lacks(version), 'a lost version causes one rollback');
  }

  versionsOf(peer: NodeId): DiskVersion[] {
    return this.#peers.flatMap(([id, version]) => (id === peer ? [version] : [])).slice(-MAX_DIRECTORIES);
  }

  /** @returns whether the peer has begun a new run */
  notePeer(peer: NodeId, version: DiskVersion): boolean {
    const [directory, run] = version;
    const before = this.#peers.find(([, each]) => each[0] === directory);
    this.#peers = this.#peers.filter((each) => each !== before).slice(1 - MAX_PEERS);
    this.#peers.push([peer, version]);
    return before?.[1][1] !== run;
  }

  encode(): Buffer {
    const lineage: Stored = { runs: this.#runs, peers: this.#peers, rollback: this.rollback };
    return Buffer.from(`${JSON.stringify({ lineage, crc32c: jsonChecksum(lineage) })}\n`);
  }

  #beginRun(): void {
    const run = Math.max(0, ...this.#runs.map((each) => each.run)) + 1;
    this.#runs = [...this.#runs, { run, incarnation: this.#own.incarnationId }].slice(-MAX_RUNS);
  }
}

function decode(file: Buffer): Stored | undefined {
  try {
    const { lineage, crc32c } = JSON.parse(file.toString()) as { lineage: Stored; crc32c: number };
    return jsonChecksum(lineage) === crc32c ? lineage : undefined;
  } catch {
    return undefined;
  }
}
