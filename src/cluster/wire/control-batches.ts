/**
 * The contents of a partition's Raft control batches.
 *
 *   LogStart        the log start moves here once this is committed: the offset, i64 big-endian. In a tiered log that is the local
 *                   start, and the header "varve.remote" has the remote log (src/tier/remote-log.ts)
 *   Configuration   the membership from here on, committed or not: UTF-8 JSON, members as [node id, directory id]
 *                   {"version":1,"voters":[[1,"…"],…],"outgoing":[],"learners":[]}
 *                   A recovery's configuration may also have "isProvisional":true
 *
 * A tracker holds each uncommitted LogStart batch: added when appended, dropped when a truncation removes it, taken when the high
 * watermark passes it. After a restart the part of the log above the stored high watermark is scanned once; what lies below it
 * has already taken effect (replica-deletion.ts). Configurations are tracked by the log itself.
 */
import { VarveError } from '../../errors/errors.js';
import type { Log } from '../../log/log.js';
import { impossible } from '../../raft/membership.js';
import type { Configuration } from '../../raft/types.js';
import {
  ControlKind,
  decodeControlBatch,
  decodeLogStart,
  encodeControlBatch,
  raftHeaderAt,
} from '../../record/control-batch.js';
import { baseOffsetAt, batchSizeAt, epochAt, isControlAt, lastOffsetAt } from '../../record/record-batch.js';
import { decodeRemoteLog } from '../../tier/remote-log.js';
import { packMembers, unpackMembers } from './founding.js';

export interface LogStartControl {
  readonly start: number;
  readonly end: number;
  readonly logStart: number;
  /** For a tiered log: the encoded list of uploaded segments (the remote log). */
  readonly remote: string | undefined;
}

export const REMOTE_HEADER = 'varve.remote';

/** The log start batch at `position`; undefined if it is another kind of control batch. */
export function logStartControlAt(bytes: Buffer, position: number): LogStartControl | undefined {
  const logStart = decodeLogStart(bytes, position);
  if (logStart === undefined) return undefined;
  const remote = raftHeaderAt(bytes, position, REMOTE_HEADER)?.toString();
  return { start: baseOffsetAt(bytes, position), end: lastOffsetAt(bytes, position) + 1, logStart, remote };
}

/**
 * Strips the remote log from a tiered log's log start batches, as if the log were all local. A cluster restored from
 * them then neither deletes its own copy nor learns of the original's objects.
 */
export function withoutRemote(views: readonly Buffer[]): Buffer[] {
  const parts: Buffer[] = [];
  for (const view of views) {
    let from = 0;
    for (let at = 0; at < view.length; at += batchSizeAt(view, at)) {
      const remote = raftHeaderAt(view, at, REMOTE_HEADER);
      if (remote === undefined) continue;
      const { type, offset, timestamp, stamp } = decodeControlBatch(view, at);
      const value = encodeLogStart(decodeRemoteLog(remote.toString()).start);
      parts.push(view.subarray(from, at), encodeControlBatch(type, value, offset, epochAt(view, at), timestamp, stamp));
      from = at + batchSizeAt(view, at);
    }
    parts.push(view.subarray(from));
  }
  return parts.filter(({ length }) => length > 0);
}

export class ControlTracker {
  #controls: LogStartControl[] = [];

  add(control: LogStartControl): void {
    this.#controls.push(control);
  }

  addOlder(controls: readonly LogStartControl[]): void {
    this.#controls = [...controls, ...this.#controls];
  }

  truncate(to: number): void {
    while (this.#controls.length > 0 && this.#controls.at(-1)!.end > to) this.#controls.pop();
  }

  /** Removes and returns the log start batches that end at or below `highWatermark`, oldest first. */
  takeTo(highWatermark: number): readonly LogStartControl[] {
    const controls = this.#controls;
    if (controls.length === 0 || controls[0]!.end > highWatermark) return NONE;
    let taken = 0;
    while (taken < controls.length && controls[taken]!.end <= highWatermark) taken++;
    return controls.splice(0, taken);
  }
}

const NONE: readonly LogStartControl[] = [];

export function encodeLogStart(offset: number): Buffer {
  const value = Buffer.alloc(8);
  value.writeBigInt64BE(BigInt(offset));
  return value;
}

const CONFIGURATION_VERSION = 1;

export function encodeConfiguration({ voters, outgoing, learners, isProvisional }: Configuration): Buffer {
  return Buffer.from(
    JSON.stringify({
      version: CONFIGURATION_VERSION,
      voters: packMembers(voters),
      outgoing: packMembers(outgoing),
      learners: packMembers(learners),
      isProvisional,
    }),
  );
}

/**
 * Interns configurations by their text. Thousands of groups read the same few for every message, so sharing keeps them in the CPU
 * cache.
 */
const decoded = new Map<string, Configuration>();
const MAX_DECODED = 256;
const MAX_DECODED_LENGTH = 4096;

/** @param what the configuration's location, for the error message @throws VarveError CORRUPT_LOG */
export function decodeConfiguration(value: Buffer, what: string): Configuration {
  const text = value.toString('utf8');
  const configuration = decoded.get(text) ?? parseConfiguration(text, what);
  if (decoded.size >= MAX_DECODED) decoded.clear();
  if (text.length <= MAX_DECODED_LENGTH) decoded.set(text, configuration);
  return configuration;
}

function parseConfiguration(text: string, what: string): Configuration {
  let problem = 'it is malformed';
  try {
    const { version, voters, outgoing, learners, isProvisional } = JSON.parse(text) as { [name: string]: unknown };
    if (version !== CONFIGURATION_VERSION) {
      problem = `it has version ${String(version)}, this build reads ${CONFIGURATION_VERSION}`;
    } else {
      const configuration = {
        voters: unpackMembers(voters),
        outgoing: unpackMembers(outgoing),
        learners: unpackMembers(learners),
        ...(isProvisional === true && ({ isProvisional } as const)),
      };
      const wrong = impossible(configuration);
      if (wrong === undefined) return configuration;
      problem = wrong;
    }
  } catch {
    // Invalid JSON is reported by the error below.
  }
  throw new VarveError('CORRUPT_LOG', `${what}: invalid configuration: ${problem}`);
}

/** The configuration in the control batch at `position`; undefined if it is another kind. @throws VarveError CORRUPT_LOG */
export function configurationAt(bytes: Buffer, position: number): Configuration | undefined {
  const { type, value, offset } = decodeControlBatch(bytes, position);
  return type === ControlKind.Configuration
    ? decodeConfiguration(value, `control batch at offset ${offset}`)
    : undefined;
}

const SCAN_BYTES = 4 * 1024 * 1024;

/** Finds the log start batches in [from, to) of the log. @throws VarveError CORRUPT_LOG */
export function scanControls(log: Log, from: number, to: number): LogStartControl[] {
  const found: LogStartControl[] = [];
  let offset = from;
  while (offset < to) {
    const { views, nextOffset } = log.viewsFrom(offset, SCAN_BYTES, 'end');
    for (const view of views) {
      for (let position = 0; position < view.length; position += batchSizeAt(view, position)) {
        if (!isControlAt(view, position)) continue;
        const control = logStartControlAt(view, position);
        if (control !== undefined && control.end > from && control.end <= to) found.push(control);
      }
    }
    offset = nextOffset;
  }
  return found;
}
