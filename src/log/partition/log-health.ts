/**
 * Finds, tracks and repairs corruption in one log.
 *
 * A failed read makes a replicated log *suspect* until the whole segment has been verified. It is then sound or damaged.
 */
import { isCompacted } from '../../segment/file-names.js';
import type { Segment } from '../../segment/segment.js';
import type { BatchLocator } from '../segments/batch-locator.js';
import type { BatchTail } from '../segments/batch-tail.js';
import type { BatchSource, DamageReport, Health, RepairReport, VerifyOptions, VerifyReport } from '../log.js';
import type { LogCompaction } from './log-compaction.js';
import type { LogParts } from './log-parts.js';
import { LogRepair } from './log-repair.js';
import { verifyLog } from '../repair/log-verification.js';
import { damageReports } from '../recovery-report.js';
import { SerialQueue } from '../../concurrency/serial-queue.js';

export class LogHealth {
  readonly #log: LogParts;
  readonly #tail: BatchTail;
  readonly #locator: BatchLocator;
  readonly #compaction: LogCompaction;
  readonly #onChange: () => void;
  readonly #repairs = new SerialQueue();
  /** Segments being verified after a failed read. */
  readonly #suspects = new Set<Segment>();

  constructor(log: LogParts, tail: BatchTail, locator: BatchLocator, compaction: LogCompaction, onChange: () => void) {
    this.#log = log;
    this.#tail = tail;
    this.#locator = locator;
    this.#compaction = compaction;
    this.#onChange = onChange;
    locator.hasDamage = this.#isDamaged;
    if (!log.replicated) return;
    log.segments.onFault = (segment) => {
      this.#check(segment);
      return true;
    };
  }

  get state(): Health {
    if (this.#locator.hasDamage && this.#isDamaged) return 'damaged';
    return this.#suspects.size > 0 ? 'suspect' : 'sound';
  }

  get damaged(): readonly DamageReport[] {
    return this.#log.segments.list.all.flatMap(({ base, damaged }) => damageReports(base, damaged));
  }

  isOriginal(offset: number): boolean {
    return !isCompacted(this.#segmentOf(offset));
  }

  async verify(options: VerifyOptions): Promise<VerifyReport> {
    const { segments, host, gate } = this.#log;
    gate.checkOpen();
    return verifyLog(segments, options, {
      environment: host.environment,
      disk: host.disk,
      budget: host.budget,
      epochAt: this.#epochAt,
      checkOpen: () => gate.checkOpen(),
      onDamage: () => this.#changed(),
    });
  }

  repair(source: BatchSource, signal?: AbortSignal): Promise<RepairReport> {
    const { gate, producers, host, cursors } = this.#log;
    return this.#repairs.run(async () => {
      gate.checkOpen();
      try {
        const report = await new LogRepair(this.#log, this.#tail, this.#compaction, this.#epochAt).run(source, signal);
        await producers.fillGaps(host.clock.trustedNow(), cursors.hidden);
        host.repaired(this.#compaction);
        return report;
      } finally {
        this.#changed();
      }
    });
  }

  /** Called after a truncation or deletion, which may have removed the corrupted part of the log. */
  noteCut(): void {
    if (this.#locator.hasDamage) this.#changed();
  }

  fileOf(offset: number): string {
    return this.#segmentOf(offset).path;
  }

  suspect(offset: number): void {
    this.#segmentOf(offset).reportFault();
  }

  #check(segment: Segment): void {
    const { gate, segments } = this.#log;
    // Skip a segment that is being verified, or is known to be corrupted: its repair verifies all of it anyway.
    const isKnown = segment.damaged.length > 0 || this.#suspects.has(segment);
    if (isKnown || gate.isClosed || !segments.list.all.includes(segment)) return;
    this.#suspects.add(segment);
    this.#changed();
    this.verify({ at: segment.base, active: true })
      // A closed log or failed disk is reported elsewhere.
      .catch(() => undefined)
      .finally(() => {
        // After an unreadable page, the file may verify correctly while the mapping still holds zeros. Mark the whole segment as
        // corrupted, so that a repair replaces both.
        if (segment.isPoisoned && segment.damaged.length === 0) {
          const { base, end, length } = segment;
          const reason = 'a page of the file could not be read';
          segments.addDamage(segment, [{ from: 0, to: length, reason, startOffset: base, endOffset: end }]);
        }
        this.#suspects.delete(segment);
        this.#changed();
      });
  }

  get #isDamaged(): boolean {
    return this.#log.segments.list.all.some((segment) => segment.damaged.length > 0) || this.#log.producers.hasGaps;
  }

  #segmentOf(offset: number): Segment {
    const { list } = this.#log.segments;
    return list.all[list.indexOf(offset)]!;
  }

  #changed(): void {
    this.#locator.hasDamage = this.#isDamaged;
    this.#onChange();
  }

  readonly #epochAt = (offset: number): number | undefined => this.#log.cursors.knownEpochAt(offset);
}
