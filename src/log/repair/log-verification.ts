/** Implements `Log.verify`: checks segments from the oldest on, and records corruption as it is found. */
import type { Disk } from '../../disk/disk.js';
import type { DiskBudget } from '../../disk/disk-budget.js';
import { type Environment, sleep } from '../../system/environment.js';
import { VarveError } from '../../errors/errors.js';
import { checkOptionNames } from '../../errors/arguments.js';
import type { Segment } from '../../segment/segment.js';
import type { VerifyOptions, VerifyReport } from '../log.js';
import type { LogSegments } from '../segments/log-segments.js';
import { type DamageReport, damageReports } from '../recovery-report.js';
import { verifySegment } from '../segments/segment-verification.js';

export interface VerifiedLog {
  readonly environment: Environment;
  readonly disk: Disk;
  readonly budget: DiskBudget;
  /** The leader epoch at an offset; undefined if it is no longer known. */
  epochAt(offset: number): number | undefined;
  /** @throws VarveError CLOSED */
  checkOpen(): void;
  onDamage(): void;
}

/** @throws VarveError INVALID_ARGUMENT, CLOSED */
export async function verifyLog(
  segments: LogSegments,
  options: VerifyOptions,
  log: VerifiedLog,
): Promise<VerifyReport> {
  checkOptions(options);
  const { signal, bytesPerSecond, active = false, at, part } = options;
  const { from = 0, to = Infinity } = part ?? {};
  const segmentAt = (offset: number): Segment => segments.list.all[segments.list.indexOf(offset)]!;
  const wanted = at === undefined ? segments.list.all.filter(({ base }) => base >= from && base < to) : [segmentAt(at)];
  const keepRate = (bytes: number): Promise<void> => sleep(log.environment, (bytes / bytesPerSecond!) * 1000, signal);
  const pace = bytesPerSecond === undefined ? undefined : { pause: part?.pause ?? keepRate, budget: log.budget };
  const damaged: DamageReport[] = [];
  const resealed: number[] = [];
  const sum = { segments: 0, batches: 0, bytes: 0 };
  for (const segment of wanted) {
    if ((segment.isActive && !active) || segment.isClosed) continue;
    signal?.throwIfAborted();
    const identity = segments.identityOf(segment);
    const { environment, disk } = log;
    const epochAt = (offset: number): number | undefined => log.epochAt(offset);
    const found = await verifySegment(segment, { environment, disk, identity, epochAt, signal, pace });
    log.checkOpen();
    // A segment truncated away meanwhile has no known epochs, so ignore its result.
    if (found === undefined || segmentAt(segment.base) !== segment) continue;
    sum.segments++;
    sum.batches += found.batches;
    sum.bytes += found.bytes;
    if (found.seal === 'written') resealed.push(segment.base);
    if (found.damaged.length > 0) {
      segments.addDamage(segment, found.damaged);
      log.onDamage();
      damaged.push(...damageReports(segment.base, found.damaged));
    }
    await part?.onSegment(segment.end, found.bytes);
  }
  return { ...sum, damaged, resealed };
}

function checkOptions(options: VerifyOptions): void {
  checkOptionNames(options, ['signal', 'bytesPerSecond', 'active', 'at', 'part']);
  const { bytesPerSecond } = options;
  if (bytesPerSecond === undefined || bytesPerSecond > 0) return;
  throw new VarveError('INVALID_ARGUMENT', `invalid bytesPerSecond ${bytesPerSecond}: expected a positive number`);
}
