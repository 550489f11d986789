/** Compares where each record was acknowledged with where it was read, allowing for permitted losses. */
import type { PermitReason } from './anomaly.js';
import { batchBases, type Claims } from './claims.js';
import { FAILED, type HistoryState, OK, type Partition, type Sighting } from './history-state.js';
import { ACKS_ALL } from './permitted-loss.js';
import type { Transactions } from './transactions.js';

export class RecordVerdict {
  readonly #state: HistoryState;
  readonly #transactions: Transactions;
  readonly #claims: readonly Claims[];
  /** One flag per record, set once it has been reported or its loss was found to be permitted. */
  readonly #isSettled: Uint8Array;
  /** The "record offset" pairs at which a later poll returned a different record. */
  readonly #replaced = new Set<string>();

  constructor(state: HistoryState, transactions: Transactions, claims: readonly Claims[]) {
    this.#state = state;
    this.#transactions = transactions;
    this.#claims = claims;
    this.#isSettled = new Uint8Array(state.records.length);
  }

  /** Whether the record is still at this offset. @param send the send acknowledged with that offset; −1 if it was read there */
  isThere(record: number, offset: number, send: number): boolean {
    if (this.#isSettled[record] === 1) return false;
    return send < 0 ? !this.#replaced.has(`${record} ${offset}`) : this.#permits(record, send) === undefined;
  }

  /**
   * Whether the acknowledged offset is certain. It is not if the record was never read and its loss is permitted (a new leader
   * may reuse the offset), or if a fault may have lost it since it was read and no final read covers it.
   */
  isCertain(record: number, send: number): boolean {
    if (this.#isSettled[record] === 1) return false;
    const { records } = this.#state;
    const offset = records.offset.at(record);
    if (offset < 0) return this.#permits(record, send) === undefined;
    const hasFinalRead = this.#claimsOf(record).partition.finalNext >= 0;
    return hasFinalRead || this.#permitsVisible(record, offset, records.seenTime.at(record)) === undefined;
  }

  /** Whether the copy that was read could come from a retry, because the acknowledged copy was allowed to be lost. */
  mayBeAnotherTry(record: number, send: number): boolean {
    return this.#attempts(record) > 1 && this.#permits(record, send) !== undefined;
  }

  judge(): void {
    const { sends, records } = this.#state;
    for (const partition of this.#state.partitions) {
      this.#noteReplaced(partition);
      this.#judgeDedupeConflicts(partition);
    }
    for (let send = 0; send < sends.length; send += 1) {
      if (sends.duplicate.at(send) === 1) this.#judgeDuplicateAnswer(send);
      if (sends.count.at(send) > 1 && sends.outcome.at(send) !== FAILED) this.#judgeBatch(send);
    }
    for (let record = 0; record < records.length; record += 1) this.#judgeRecord(record);
    for (const partition of this.#state.partitions) this.#judgeConflicts(partition);
  }

  #noteReplaced({ readConflicts }: Partition): void {
    for (const { offset, earlier, later } of readConflicts) {
      this.#replaced.add(`${earlier} ${offset}`);
      this.#replaced.delete(`${later} ${offset}`);
    }
  }

  #judgeRecord(record: number): void {
    const { records } = this.#state;
    const first = records.send.at(record);
    if (first < 0) {
      this.#judgeForeign(record);
      return;
    }
    const isSeen = records.offset.at(record) >= 0;
    if (this.#isCertainlyFailed(record)) {
      if (isSeen) this.#report('aborted-read', record, this.#linesOf(record), 'was read although its send had failed');
      return;
    }
    this.#judgeTransaction(record);
    if (this.#isSettled[record] === 1) return;
    const acknowledged = this.#acknowledgedOffsets(record);
    if (isSeen) this.#judgeSeen(record, acknowledged);
    else if (acknowledged.size === 0) this.#judgeUnplaced(record);
    else this.#judgeUnseen(record, acknowledged);
  }

  /** Reports a record that was never sent to this partition. */
  #judgeForeign(record: number): void {
    const { records, partitions, sends } = this.#state;
    const own = records.partition.at(record);
    const value = records.value[record] as string;
    for (const { number, values, name } of partitions) {
      const other = number === own ? undefined : values.get(value);
      if (other === undefined || records.send.at(other) < 0) continue;
      const lines = [sends.line.at(records.send.at(other)), records.seenLine.at(record)];
      this.#report('cross-partition-leak', record, lines, `was read here, but was sent to ${name}`);
      return;
    }
    this.#report('corrupt-served', record, [records.seenLine.at(record)], 'was read, but never sent');
  }

  #judgeTransaction(record: number): void {
    const { records, sends } = this.#state;
    const time = records.committedTime.at(record);
    if (time === Number.POSITIVE_INFINITY) return;
    // Any send that did not fail may be the one that was read.
    const tries = [...records.sendsOf(record)]
      .map(({ send }) => send)
      .filter((one) => sends.outcome.at(one) !== FAILED);
    if (tries.some((one) => sends.transaction.at(one) < 0)) return;
    const others = tries.filter((one) => this.#transactions.endOf(one) !== 'aborted');
    const send = others[0] ?? tries[0]!;
    const lines = [sends.line.at(send), this.#transactions.commitOf(send).line, records.committedLine.at(record)];
    if (others.length === 0) {
      this.#report('aborted-read', record, lines, 'was read under read_committed although its transaction was aborted');
    } else if (others.every((one) => this.#transactions.commitOf(one).begin > time)) {
      this.#report('precommitted-read', record, lines, 'was read under read_committed before its commit was called');
    }
  }

  #judgeSeen(record: number, acknowledged: ReadonlyMap<number, number>): void {
    const { findings, records, sends } = this.#state;
    const claims = this.#claimsOf(record);
    const sightings = records.sightingsOf(record);
    const attempts = this.#attempts(record);
    const isIdempotent = this.#isIdempotent(record);
    const copies = Math.max(sightings.length, acknowledged.size);
    if (copies > 1) this.#judgeCopies(record, copies, attempts, isIdempotent, acknowledged);
    for (const [offset, send] of acknowledged) {
      if (sightings.some((one) => one.offset === offset)) continue;
      const isElsewhere = copies === 1 && (attempts === 1 || isIdempotent);
      if (!isElsewhere && !claims.isProvenMissing(record, offset)) continue;
      const reason = attempts > 1 ? this.#permits(record, send) : undefined;
      const lines = [sends.line.at(send), records.seenLine.at(record)];
      if (reason === undefined) {
        const found = records.offset.at(record);
        this.#report(
          'inconsistent-offsets',
          record,
          lines,
          `was acknowledged at offset ${offset} and is at ${found}`,
          offset,
        );
      } else {
        findings.permit('inconsistent-offsets', reason, lines[0]!);
      }
    }
    this.#judgeVanished(record, claims);
  }

  /** Checks a record that was stored more than once. */
  #judgeCopies(
    record: number,
    copies: number,
    attempts: number,
    isIdempotent: boolean,
    acknowledged: ReadonlyMap<number, number>,
  ): void {
    const { findings, records, sends } = this.#state;
    const sightings = records.sightingsOf(record);
    const isRead = sightings.length >= acknowledged.size;
    const offsets = isRead ? sightings.map((one) => one.offset) : [...acknowledged.keys()];
    const lines = isRead
      ? sightings.map((one) => one.line)
      : [...acknowledged.values()].map((send) => sends.line.at(send));
    const at = `${isRead ? 'was read' : 'was acknowledged'} at offsets ${offsets.slice(0, 2).join(' and ')}`;
    const evidence = [sends.line.at(records.send.at(record)), ...lines.slice(0, 2)];
    const lost = this.#lostCopies(record);
    if (lost !== undefined && copies - lost.count <= (isIdempotent ? 1 : attempts)) {
      findings.permit(isIdempotent ? 'dedupe-miss' : 'duplicate', lost.reason, evidence[0]!);
    } else if (isIdempotent) {
      const reason = copies <= attempts ? this.#permits(record, records.send.at(record)) : undefined;
      if (reason !== undefined) findings.permit('dedupe-miss', reason, evidence[0]!);
      else this.#report('dedupe-miss', record, evidence, `${at}; it was sent by an idempotent producer`);
    } else if (copies <= attempts) {
      findings.permit('duplicate', 'retried', evidence[0]!);
    } else {
      this.#report(
        'duplicate',
        record,
        evidence,
        `${at}; it was tried ${attempts === 1 ? 'once' : `${attempts} times`}`,
      );
    }
  }

  /** Counts copies that were read and then permissibly lost. A producer without an answer was right to resend those. */
  #lostCopies(record: number): { readonly count: number; readonly reason: PermitReason } | undefined {
    let count = 0;
    let reason: PermitReason | undefined;
    const sightings = this.#state.records.sightingsOf(record);
    for (const sighting of sightings) {
      // Two copies that existed at the same time are a duplicate, even if one was lost later.
      if (sightings.some((other) => other.offset !== sighting.offset && other.line <= sighting.lastLine)) continue;
      const permitted = this.#lostBy(record, sighting);
      if (permitted === undefined) continue;
      count += 1;
      reason ??= permitted;
    }
    return reason && { count, reason };
  }

  /** Why losing this copy of a record is permitted; undefined if it is not lost, or its loss is not permitted. */
  #lostBy(record: number, sighting: Sighting): PermitReason | undefined {
    const { offset, time } = sighting;
    const isGone =
      this.#replaced.has(`${record} ${offset}`) || this.#isVanished(this.#claimsOf(record), record, sighting);
    return isGone ? this.#permitsVisible(record, offset, time) : undefined;
  }

  /** Whether a copy was read, but a later poll skipped it or the final reads do not reach it. */
  #isVanished(claims: Claims, record: number, { offset, time, lastBegin }: Sighting): boolean {
    const claim = claims.find(record, offset);
    const isMissed = claim >= 0 && claims.missedBy.at(claim) >= 0;
    return isMissed || claims.isOutsideFinal(record, offset, Math.max(time, lastBegin));
  }

  #judgeVanished(record: number, claims: Claims): void {
    const { findings, records, sends } = this.#state;
    const sightings = records.sightingsOf(record);
    const vanished = sightings.filter((sighting) => this.#isVanished(claims, record, sighting));
    if (vanished.length === 0) return;
    const isPromised = [...records.sendsOf(record)].some(({ send }) => this.#transactions.isPromised(send));
    const isElsewhere = vanished.length < sightings.length;
    for (const sighting of vanished) {
      const line = this.#missedLine(claims, record, sighting.offset);
      const lines = [sends.line.at(records.send.at(record)), sighting.lastLine, line];
      const reason = this.#permitsVisible(record, sighting.offset, sighting.time);
      const anomaly = claims.partition.settings.compacted
        ? 'retention-ate-live'
        : isPromised && !isElsewhere
          ? 'lost-write'
          : 'committed-truncated';
      if (reason === undefined) {
        const found = `was read at offset ${sighting.offset}, and later reads do not have it`;
        this.#report(anomaly, record, lines, found, sighting.offset);
      } else {
        findings.permit(anomaly, reason, lines[0]!);
      }
    }
    if (!isElsewhere) this.#isSettled[record] = 1;
  }

  /** Checks a record that was acknowledged with an offset but never read. */
  #judgeUnseen(record: number, acknowledged: ReadonlyMap<number, number>): void {
    const { findings, sends } = this.#state;
    const claims = this.#claimsOf(record);
    const promised = [...acknowledged].filter(([, send]) => this.#transactions.isPromised(send));
    if (promised.length === 0) return;
    const offsets = promised.map(([offset]) => offset);
    const lines = promised.map(([, send]) => sends.line.at(send)).slice(0, 1);
    const { partition } = claims;
    const isLost = offsets.every((offset) => claims.isProvenMissing(record, offset));
    const isOutside = promised.every(([offset, send]) => claims.isOutsideFinal(record, offset, sends.time.at(send)));
    if (!isLost && !isOutside) {
      // Several acknowledged offsets are several copies, whether anybody reads them or not.
      if (acknowledged.size > 1) {
        this.#judgeCopies(record, acknowledged.size, this.#attempts(record), this.#isIdempotent(record), acknowledged);
      }
      return;
    }
    const anomaly = isLost ? 'lost-write' : 'unseen';
    this.#isSettled[record] = isLost ? 1 : 0;
    const reasons = promised.map(([, send]) => this.#permits(record, send));
    const [reason] = reasons;
    if (reason !== undefined && !reasons.includes(undefined)) {
      findings.permit(anomaly, reason, lines[0]!);
      return;
    }
    const [offset] = offsets;
    const how = isLost
      ? 'but consumers found nothing or another record there'
      : `and the final reads were from ${partition.finalFrom} to ${partition.finalNext}`;
    this.#report(
      anomaly,
      record,
      [...lines, this.#missedLine(claims, record, offset!)],
      `was acknowledged at offset ${offset}, ${how}`,
      offset,
    );
  }

  /** Checks a record that was acknowledged without an offset and never read. Only a full final read can prove it lost. */
  #judgeUnplaced(record: number): void {
    const { findings, records, sends } = this.#state;
    const { partition, highestOfKey } = this.#claimsOf(record);
    const key = records.key.at(record);
    if (partition.finalNext < 0 || partition.finalFrom > partition.settings.logStart) return;
    if (partition.highestLogStart > partition.settings.logStart) return;
    if (partition.settings.compacted && (key < 0 ? false : highestOfKey.has(key))) return;
    const promised = [...records.sendsOf(record)].filter(
      ({ send }) => this.#transactions.isPromised(send) && sends.time.at(send) < partition.finalBegin,
    );
    if (promised.length === 0 || sends.tombstone.at(promised[0]!.send) === 1) return;
    const reasons = promised.map(({ send }) => this.#permits(record, send));
    const line = sends.line.at(promised[0]!.send);
    if (reasons[0] !== undefined && !reasons.includes(undefined)) {
      findings.permit('unseen', reasons[0], line);
      return;
    }
    this.#report(
      'unseen',
      record,
      [line, partition.finalLine],
      'was acknowledged, and the final read does not have it',
    );
  }

  #judgeBatch(send: number): void {
    const { sends, records } = this.#state;
    const first = sends.record(send);
    // Skip retries: a batch is checked once, with its first send.
    if (records.send.at(first) !== send) return;
    const bases = batchBases(this.#state, send);
    const claims = this.#claimsOf(first);
    const count = sends.count.at(send);
    const attempts = this.#isIdempotent(first) ? 1 : this.#attempts(first);
    for (const base of bases) {
      const absent: number[] = [];
      const present: { readonly record: number; readonly sighting: Sighting }[] = [];
      for (let index = 0; index < count; index += 1) {
        const record = sends.record(send, index);
        const sighting = records.sightingsOf(record).find((one) => one.offset === base + index);
        if (sighting === undefined) absent.push(index);
        else present.push({ record, sighting });
      }
      // A fault may have lost the whole batch.
      if (absent.length === 0 || present.some((one) => this.#lostBy(one.record, one.sighting) !== undefined)) continue;
      const isInFinal = present.some((one) => claims.isInFinal(one.sighting));
      const missing = absent.find((index) => {
        const lost = sends.record(send, index);
        if (claims.isProvenMissing(lost, base + index)) return true;
        return isInFinal && claims.isOutsideFinal(lost, base + index, Number.NEGATIVE_INFINITY);
      });
      if (missing === undefined && bases.length <= attempts) continue;
      const one = missing ?? (absent[0] as number);
      const lost = sends.record(send, one);
      const { line, offset } = present.at(-1)!.sighting;
      const lines = [sends.line.at(send), line, this.#missedLine(claims, lost, base + one)];
      const text = `is not at offset ${base + one}, and another record of its batch is at ${offset}`;
      this.#report('torn-batch', lost, lines, text, base + one);
      for (const index of absent) this.#isSettled[sends.record(send, index)] = 1;
      return;
    }
  }

  /** Reports a `duplicate` reply to a batch that had not been sent before. */
  #judgeDuplicateAnswer(send: number): void {
    const { sends, records } = this.#state;
    if (sends.attempts.at(send) > 1) return;
    const record = sends.record(send);
    for (const { send: other } of records.sendsOf(record)) {
      if (other === send || sends.outcome.at(other) === FAILED) continue;
      if (sends.begin.at(other) < sends.time.at(send)) return;
    }
    const line = sends.line.at(send);
    this.#report(
      'dedupe-false-positive',
      record,
      [line],
      'was acknowledged as a duplicate, but had not been sent before',
    );
    this.#isSettled[record] = 1;
  }

  /** Reports two sends of one idempotent producer acknowledged at one offset: the second was taken for a duplicate. */
  #judgeDedupeConflicts(partition: Partition): void {
    const { sends, records } = this.#state;
    for (const { offset, earlier, later } of partition.acknowledgedConflicts) {
      const id = sends.producerId.at(later);
      if (id < 0 || sends.producerId.at(earlier) !== id) continue;
      const record = sends.record(later, offset - sends.offset.at(later));
      const lines = [sends.line.at(earlier), sends.line.at(later)];
      if (this.#isSettled[record] === 1) continue;
      const other = records.value[sends.record(earlier, offset - sends.offset.at(earlier))];
      this.#report(
        'dedupe-false-positive',
        record,
        lines,
        `was acknowledged at offset ${offset}, which record "${other}" of the same producer has`,
        offset,
      );
      this.#isSettled[record] = 1;
    }
  }

  #judgeConflicts(partition: Partition): void {
    const { findings, sends, records } = this.#state;
    for (const { offset, earlier, later } of partition.acknowledgedConflicts) {
      const one = sends.record(earlier, offset - sends.offset.at(earlier));
      const other = sends.record(later, offset - sends.offset.at(later));
      if (this.#isSettled[one] === 1 || this.#isSettled[other] === 1) continue;
      const lines = [sends.line.at(earlier), sends.line.at(later)];
      const reason = this.#permits(one, earlier) ?? this.#permits(other, later);
      if (reason !== undefined) findings.permit('inconsistent-offsets', reason, lines[0]!);
      else
        this.#report(
          'inconsistent-offsets',
          other,
          lines,
          `was acknowledged at offset ${offset}, and so was record "${records.value[one]}"`,
          offset,
        );
    }
    for (const { offset, earlier, earlierLine, later, laterLine } of partition.readConflicts) {
      const sighting = records.sightingsOf(earlier).find((one) => one.offset === offset);
      const reason = this.#permitsVisible(earlier, offset, sighting?.time ?? 0);
      const lines = [earlierLine, laterLine];
      if (reason !== undefined) {
        for (const one of [earlier, later]) {
          const isAll = records.sightingsOf(one).every((sighting) => this.#replaced.has(`${one} ${sighting.offset}`));
          if (isAll) this.#isSettled[one] = 1;
        }
        findings.permit('unstable-read', reason, laterLine);
      } else
        this.#report(
          'unstable-read',
          later,
          lines,
          `was read at offset ${offset}, where record "${records.value[earlier]}" had been read`,
          offset,
        );
    }
  }

  /** Maps each acknowledged offset of the record to the first send acknowledged there. */
  #acknowledgedOffsets(record: number): ReadonlyMap<number, number> {
    const { sends, records } = this.#state;
    const offsets = new Map<number, number>();
    for (const { send, index } of records.sendsOf(record)) {
      const offset = sends.offset.at(send) + index;
      if (sends.offset.at(send) >= 0 && !offsets.has(offset)) offsets.set(offset, send);
    }
    return offsets;
  }

  #isCertainlyFailed(record: number): boolean {
    for (const { send } of this.#state.records.sendsOf(record)) {
      if (this.#state.sends.outcome.at(send) !== FAILED) return false;
    }
    return true;
  }

  #attempts(record: number): number {
    const { sends, records } = this.#state;
    let attempts = 0;
    for (const { send } of records.sendsOf(record)) {
      if (sends.outcome.at(send) !== FAILED) attempts += sends.attempts.at(send);
    }
    return attempts;
  }

  /** Whether all sends of the record have one producer identity, and so must be deduplicated. */
  #isIdempotent(record: number): boolean {
    const { sends, records } = this.#state;
    const first = records.send.at(record);
    if (sends.producerId.at(first) < 0) return false;
    for (const { send, index } of records.sendsOf(record)) {
      if (
        sends.producerId.at(send) !== sends.producerId.at(first) ||
        sends.producerEpoch.at(send) !== sends.producerEpoch.at(first) ||
        sends.sequence.at(send) + index !== sends.sequence.at(first) + records.index.at(record)
      ) {
        return false;
      }
    }
    return true;
  }

  #permits(record: number, send: number): PermitReason | undefined {
    const { sends, records, nodes, permittedLoss, partitions } = this.#state;
    const partition = partitions[records.partition.at(record)] as Partition;
    return permittedLoss.reason(partition.name, partition.settings, {
      acks: sends.acks.at(send),
      begin: sends.begin.at(send),
      time: sends.time.at(send),
      epoch: sends.epoch.at(send),
      node: sends.node.at(send) < 0 ? undefined : nodes.name(sends.node.at(send)),
      offset: sends.offset.at(send),
    });
  }

  /** Why a record may be lost although it was read, and so committed, by `seenTime`; undefined if it may not. */
  #permitsVisible(record: number, offset: number, seenTime: number): PermitReason | undefined {
    const { sends, records, permittedLoss, partitions } = this.#state;
    const partition = partitions[records.partition.at(record)] as Partition;
    let time = seenTime;
    let begin = records.send.at(record) < 0 ? seenTime : Number.POSITIVE_INFINITY;
    for (const { send } of records.sendsOf(record)) {
      begin = Math.min(begin, sends.begin.at(send));
      if (sends.outcome.at(send) === OK && sends.acks.at(send) !== 0) time = Math.min(time, sends.time.at(send));
    }
    return permittedLoss.reason(partition.name, partition.settings, {
      acks: ACKS_ALL,
      begin,
      time,
      epoch: -1,
      node: undefined,
      offset,
    });
  }

  #claimsOf(record: number): Claims {
    return this.#claims[this.#state.records.partition.at(record)] as Claims;
  }

  /** The line of a poll that shows that a record is not at an offset; 0: none does. */
  #missedLine(claims: Claims, record: number, offset: number): number {
    const claim = claims.find(record, offset);
    if (claim >= 0 && claims.missedBy.at(claim) >= 0) return claims.partition.missed[claims.missedBy.at(claim)]!.line;
    const other = claims.partition.readAt.get(offset);
    if (other < 0 || other === record) return claims.partition.finalLine;
    return this.#state.records.sightingsOf(other).find((one) => one.offset === offset)?.line ?? 0;
  }

  #linesOf(record: number): number[] {
    const { records, sends } = this.#state;
    return [sends.line.at(records.send.at(record)), records.seenLine.at(record)];
  }

  #report(
    anomaly: Parameters<HistoryState['findings']['report']>[0],
    record: number,
    lines: readonly number[],
    text: string,
    offset?: number,
  ): void {
    const { records, partitions, findings } = this.#state;
    const seen = records.offset.at(record);
    const at = offset ?? (seen < 0 ? undefined : seen);
    const partition = (partitions[records.partition.at(record)] as Partition).name;
    findings.report(anomaly, { partition, offset: at }, lines, () => `record "${records.value[record]}" ${text}`);
  }
}
