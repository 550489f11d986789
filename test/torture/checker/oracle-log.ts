/** The oracle's checks of log ends, retention, and offset lookups. */
import type { EndOffset, TimedOperation } from '../../../torture/checker/operation.js';
import { beginOf, distinct, isOk, type Line, max, recordsOf, type Told, valuesOf } from './oracle-facts.js';
import { RecordVerdicts } from './oracle-records.js';

export class LogVerdicts extends RecordVerdicts {
  /** Checks high watermarks, log starts and end offsets. */
  judgeEnds(p: string): void {
    const replicas = this.settings.get(p)?.replicas;
    const reach = (one: Line<TimedOperation>, isStable: boolean): number => {
      if (one.op === 'send' && isOk(one) && one.offset !== undefined && !isStable) {
        const isCommitted = one.acks === undefined || one.acks === 'all' || (one.acks === 1 && replicas?.length === 1);
        return isCommitted ? one.offset + valuesOf(one).length : 0;
      }
      if (one.op === 'poll' && isOk(one) && (!isStable || one.isolation === 'read_committed')) {
        const records = recordsOf(one).map(([offset]) => offset + 1);
        const told = isStable ? one.lastStableOffset : one.highWatermark;
        return Math.max(told ?? 0, records.length === 0 ? 0 : Math.max(one.next ?? 0, ...records));
      }
      if (one.op === 'end-offset' && isOk(one) && (!isStable || one.isolation === 'read_committed')) return one.offset!;
      return 0;
    };
    const here = this.all.filter((one) => 'partition' in one && String(one.partition) === p);
    for (const asked of this.of('end-offset', p).filter(isOk)) {
      const before = here.filter((one) => one.line < asked.line && one.time < beginOf(asked));
      const known = max(before.map((one) => reach(one, asked.isolation === 'read_committed')));
      if (known > asked.offset! && !this.mayEndAt(p, asked.offset!, beginOf(asked))) this.add('end-offset-stale', p);
    }
    const marks = this.watermarks(p);
    for (const { observer, offset, at } of marks) {
      const opened = max(
        here
          .filter((one) => one.op === 'open' && `n ${one.node}` === observer && one.line <= at.line)
          .map((one) => one.line),
      );
      const before = marks.filter(
        (one) =>
          one.observer === observer && one.at.line < at.line && one.at.line >= opened && one.at.time < beginOf(at),
      );
      if (max(before.map((one) => one.offset)) <= offset) continue;
      if (!this.mayEndAt(p, offset, beginOf(at))) this.add('hw-regression', p);
    }
    const starts = this.logStarts(p);
    for (const { observer, offset, at } of starts) {
      const before = starts.filter((one) => one.observer === observer && one.at.time < beginOf(at));
      if (max(before.map((one) => one.offset)) > offset) this.add('log-start-regression', p);
    }
  }

  watermarks(p: string): Told[] {
    return this.all.flatMap((at): Told[] => {
      if (!('partition' in at) || String(at.partition) !== p) return [];
      if (at.op === 'end-offset' && isOk(at) && at.isolation !== 'read_committed') {
        return [{ observer: `e ${at.client}`, offset: (at as EndOffset).offset!, at }];
      }
      if (!('highWatermark' in at) || at.highWatermark === undefined) return [];
      if (at.op === 'poll') return isOk(at) ? [{ observer: `c ${at.consumer}`, offset: at.highWatermark, at }] : [];
      return [{ observer: `n ${at.node}`, offset: at.highWatermark, at }];
    });
  }

  mayEndAt(p: string, offset: number, before: number): boolean {
    return this.faults().some((fault) => {
      if (beginOf(fault) > before) return false;
      const { flush = 'sync', replicas } = this.settings.get(p) ?? {};
      const struck = (fault.nodes ?? []).map(String);
      const isStruck =
        replicas === undefined || replicas.filter((one) => struck.includes(String(one))).length * 2 > replicas.length;
      if (fault.fault === 'unclean-recovery') return String(fault.partition) === p && offset >= fault.offset!;
      return (fault.fault === 'disk-lost' && isStruck) || (fault.fault === 'power-cut' && isStruck && flush !== 'sync');
    });
  }

  judgeRetention(p: string): void {
    const { retentionMs, retentionBytes, logStart = 0 } = this.settings.get(p) ?? {};
    if (retentionBytes !== undefined) return;
    let from = logStart;
    let highest = -1;
    for (const { offset, at } of this.logStarts(p)) {
      if (offset <= highest) continue;
      highest = offset;
      const asked = this.of('delete-records', p).filter((one) => one.outcome !== 'failed' && beginOf(one) <= at.time);
      from = Math.max(from, max(asked.map((one) => one.offset)));
      if (offset <= from) continue;
      const isYoung = (value: string) => {
        const send = this.sendsOf(p, value)[0];
        if (send === undefined || send.outcome === 'failed' || retentionMs === undefined) return false;
        const written = this.timestampOf(p, value) ?? send.time;
        return this.claimsOf(p, value).some((one) => one >= from && one < offset) && written + retentionMs > at.time;
      };
      if (retentionMs === undefined || this.valuesIn(p).some(isYoung)) this.add('retention-ate-live', p);
      from = offset;
    }
  }

  /** Returns the offsets at which a value was read, acknowledged, or expected because of its batch. */
  claimsOf(p: string, value: string): number[] {
    const expected = this.sendsOf(p, value).flatMap((send) => {
      const values = valuesOf(send);
      if (values.length < 2) return [];
      const bases = values.flatMap((other, i) => this.sightings(p, other).map((at) => at.offset - i));
      return bases
        .map((base) => base + values.indexOf(value))
        .filter((offset, i) => bases[i]! + values.indexOf(value) >= 0 && offset >= 0);
    });
    return distinct([...this.places(p, value), ...expected]);
  }

  timestampOf(p: string, value: string): number | undefined {
    const stamps = this.all.flatMap((one) => {
      if (!('partition' in one) || String(one.partition) !== p) return [];
      if (one.op === 'poll' && isOk(one)) {
        return recordsOf(one)
          .filter(([offset, other]) => String(other) === value && this.isFirstPlace(p, value, offset))
          .flatMap(([, , , timestamp]) => timestamp ?? []);
      }
      if (one.op !== 'send' || this.sendsOf(p, value)[0] !== one) return [];
      return one.timestamps?.[valuesOf(one).indexOf(value)] ?? one.timestamp ?? [];
    });
    return stamps.at(-1);
  }

  /** Whether the value was first read at this offset, or never read. The epoch and timestamp of other copies are unknown. */
  isFirstPlace(p: string, value: string, offset: number): boolean {
    return (this.sightings(p, value)[0]?.offset ?? offset) === offset;
  }

  /**
   * Returns the records that are certainly in the log: offset, leader epoch, timestamp, and since when that is known.
   */
  knownLog(p: string) {
    return this.valuesIn(p).flatMap((value) => {
      if (this.gone.has(`${p} ${value}`)) return [];
      return this.places(p, value).flatMap((offset) => {
        const read = this.sightings(p, value).filter((at) => at.offset === offset);
        const first = this.sendsOf(p, value)[0];
        const told = this.sendsOf(p, value).find((send) => this.acknowledgedOffset(send, value) === offset);
        if (read.length === 0 && this.isPermitted(p, told!)) return [];
        if (this.isReplaced(p, value, offset)) return [];
        const send = read.length > 0 && told !== first ? undefined : told;
        const epochs = this.polls(p).flatMap((poll) =>
          recordsOf(poll)
            .filter(([at, other]) => String(other) === value && at === offset)
            .flatMap(([, , epoch]) => epoch ?? []),
        );
        const isCommitted = send !== undefined && (send.acks ?? 'all') === 'all';
        const since = Math.min(
          ...read.map(({ poll }) => poll.time),
          isCommitted ? send.time : Number.POSITIVE_INFINITY,
        );
        const isFirst = this.isFirstPlace(p, value, offset);
        const epoch = (isFirst ? epochs.at(-1) : undefined) ?? send?.epoch;
        return { offset, epoch, timestamp: isFirst ? this.timestampOf(p, value) : undefined, since };
      });
    });
  }

  judgeLookups(p: string): void {
    const known = this.knownLog(p);
    for (const one of known) {
      if (one.epoch === undefined) continue;
      if (known.some((other) => other.epoch !== undefined && other.offset < one.offset && other.epoch > one.epoch!)) {
        this.add('epoch-regression', p);
      }
    }
    const start = this.logStart(p);
    for (const asked of this.of('offset-for-time', p)) {
      const { timestamp, offset } = asked;
      const answer = known.find((one) => one.offset === offset);
      if (answer?.timestamp !== undefined && answer.timestamp < timestamp) this.add('timestamp-index-wrong', p);
      const isEarlier = (one: (typeof known)[number]) =>
        one.offset >= start &&
        (offset === null || one.offset < offset) &&
        one.timestamp !== undefined &&
        one.timestamp >= timestamp;
      if (this.settings.get(p)?.compacted === true) continue;
      if (known.some((one) => isEarlier(one) && one.since < beginOf(asked))) this.add('timestamp-index-wrong', p);
    }
    for (const asked of this.of('epoch-end', p)) {
      const isAbove = (one: (typeof known)[number]) => one.epoch !== undefined && one.epoch > asked.epoch;
      // While the epoch is still current, its end is the current log end, so no later epoch bounds it.
      const isOver = known.some((one) => isAbove(one) && one.since < beginOf(asked));
      const isTooHigh = isOver && known.some((one) => isAbove(one) && one.offset < asked.offset);
      const isTooLow = known.some(
        (one) =>
          one.epoch !== undefined &&
          one.epoch <= asked.epoch &&
          one.offset >= asked.offset &&
          one.since < beginOf(asked),
      );
      if (isTooHigh || isTooLow) this.add('epoch-index-mismatch', p);
    }
  }
}
