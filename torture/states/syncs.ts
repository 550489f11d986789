/** What a recording's syncs show by themselves. This also holds for a program that writes through mmap. */
import { SYNC_CALLS } from '../trace/strace.js';
import type { SystemCall } from '../trace/system-calls.js';
import type { Sync, TracedDisk } from '../trace/traced-disk.js';
import { identitiesIn } from './ledger.js';
import type { Recording } from './subject.js';

export function syncsOf({ disks }: Recording): Sync[] {
  return disks.flatMap(({ syncs }) => syncs).sort((a, b) => a.call.beginMs - b.call.beginMs);
}

/** The acknowledgements of records that cannot have been durable: no sync on any node both began after the send, and had succeeded. */
export function earlyAcknowledgements(recording: Recording): { atMs: number; text: string }[] {
  const syncs = syncsOf(recording);
  return recording.ledger.acknowledged.flatMap(([identity, { sentMs, acknowledgedMs: atMs }]) => {
    const later = syncs.filter(({ call }) => call.beginMs >= sentMs);
    if (later.some(({ call }) => call.result >= 0 && call.endMs <= atMs)) return [];
    const [next] = later;
    const when =
      next === undefined
        ? 'without any fsync'
        : next.call.endMs <= atMs
          ? `though the ${next.text} had failed`
          : `before the ${next.text} returned`;
    return [{ atMs, text: `${identity} was acknowledged ${when}` }];
  });
}

/** For each record, when it was first acknowledged or read, and how much later the first of these nodes had it on disk. */
export function exposuresOf(recording: Recording, nodes: readonly number[]): { atMs: number; lagMs: number }[] {
  const { disks, ledger, endMs } = recording;
  const clocks = nodes.map((id) => durabilityOf(disks[id - 1]!));
  return [...ledger.entries].flatMap(([identity, { sentMs, acknowledgedMs, readMs }]) => {
    const atMs = Math.min(acknowledgedMs, readMs);
    if (sentMs === 0 || atMs === Infinity) return [];
    return { atMs, lagMs: Math.min(endMs, ...clocks.map((durableMs) => durableMs(identity, sentMs))) - atMs };
  });
}

/** Estimates when a record became durable: by the writes that contain it, or if records are not legible, by the first sync after its send. */
export function durabilityOf({ changes, syncs }: TracedDisk): (identity: string, sentMs: number) => number {
  const times = new Map<string, number>();
  for (const { data, durableMs } of changes) {
    for (const identity of data?.do === 'write' && data.bytes ? identitiesIn(data.bytes) : []) {
      times.set(identity, Math.min(durableMs, times.get(identity) ?? Infinity));
    }
  }
  return (identity, sentMs) =>
    (times.size > 0 ? times.get(identity) : syncs.find(({ call }) => call.beginMs >= sentMs)?.call.endMs) ?? Infinity;
}

/** The call that is most frequent under load, and the most times that one node made it before the load. */
export interface Busiest {
  readonly name: string;
  readonly atStart: number;
}

/** @param calls the candidates of each node. Those before a store's first promise count if there are no others */
export function busiestCall(
  { readyMs, isStore }: Recording,
  calls: readonly (readonly SystemCall[])[],
): Busiest | undefined {
  const fromMs = isStore && calls.flat().every(({ beginMs }) => beginMs <= readyMs) ? 0 : readyMs;
  const names = calls
    .flat()
    .filter(({ beginMs }) => beginMs > fromMs)
    .map(({ name }) => name);
  const countOf = (name: string): number => names.filter((one) => one === name).length;
  const [name] = [...new Set(names)].sort((a, b) => countOf(b) - countOf(a));
  if (name === undefined) return undefined;
  const isAtStart = (call: SystemCall): boolean => call.name === name && call.beginMs <= fromMs;
  return { name, atStart: Math.max(...calls.map((ofNode) => ofNode.filter(isAtStart).length)) };
}

export function busiestSync(recording: Recording): Busiest | undefined {
  const calls = recording.disks.map(({ syncs }) =>
    syncs.map(({ call }) => call).filter(({ name }) => SYNC_CALLS.includes(name)),
  );
  return busiestCall(recording, calls);
}
