/** `--image`: starts the target on a copy of a saved image. After the first of two crashes, it also crashes the recovery again. */
import { mkdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cleanup } from '../../harness/cleanup.js';
import { VarveError } from '../../src/errors/errors.js';
import { seeded } from '../images/random.js';
import type { Failure } from '../outcome/blame.js';
import { Concessions } from '../outcome/concessions.js';
import { Findings } from '../outcome/findings.js';
import { whyNoReboot } from '../trace/reboot.js';
import { whyNoTrace } from '../trace/strace.js';
import { BrokerSubject } from './broker-subject.js';
import { Explorer } from './explorer.js';
import { type KeptImage, loadImage, type NextCrash } from './kept-image.js';
import { crashAfterRecovery, RECOVERY_SHARE, recordRecovery } from './power-cuts.js';
import { HOLDS_MS, StagesRun } from './stages-run.js';
import { StoreSubject } from './store-subject.js';
import type { Subject, SubjectPlan } from './subject.js';
import { RunEnded, Trials } from './trials.js';

type ReplayPlan = SubjectPlan & { readonly accept: readonly string[] };

/** @throws VarveError INVALID_CONFIG; UNSUPPORTED_PLATFORM */
export async function replayImage(plan: ReplayPlan, path: string): Promise<Failure | undefined> {
  const kept = loadImage(path, plan.nodes);
  const folder = join(tmpdir(), kept.folder);
  if (mkdirSync(folder, { recursive: true, mode: 0o700 }) === undefined) {
    throw new VarveError('INVALID_CONFIG', `${folder} exists; delete it, unless another replay of ${path} is running`);
  }
  const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
  const cleanup = new Cleanup();
  process.on('exit', remove);
  try {
    const why = (kept.hasRebooted && whyNoReboot(folder)) || (kept.next && whyNoTrace());
    if (why) throw new VarveError('UNSUPPORTED_PLATFORM', `cannot replay the image ${path}: ${why}`);
    const asSaved = { ...plan, loadVersion: kept.loadVersion };
    const subject = plan.store
      ? new StoreSubject(asSaved, folder, cleanup, 0)
      : await BrokerSubject.create(asSaved, folder, cleanup, kept.ports);
    const symptom = await subject.check(kept);
    if (symptom) return { kind: symptom.kind, message: [symptom.message, ...kept.story].join('\n') };
    return kept.next && (await crashAgain(subject, kept, kept.next, plan.accept));
  } finally {
    await cleanup.finish();
    process.off('exit', remove);
    remove();
  }
}

/** A changed program makes other calls, so its recovery is traced anew, and gets crash states of its own. */
async function crashAgain(
  subject: Subject,
  kept: KeptImage,
  { isKill, isMapped, majorities }: NextCrash,
  accept: readonly string[],
): Promise<Failure | undefined> {
  const findings = new Findings(accept, false);
  const trials = new Trials(subject, findings, new Concessions('crash-states'), undefined, () => {});
  const run = new StagesRun(subject, trials, seeded(1), () => {});
  run.hold.holdMs = HOLDS_MS[0];
  try {
    const recording = await recordRecovery(run, { ...kept, majority: majorities?.first }, isMapped);
    const problem = recording.error?.message ?? recording.whyIncomplete;
    if (problem !== undefined) return { kind: 'tool', message: `the recovery cannot be traced: ${problem}` };
    const fault = `crash-states: another ${isKill ? 'kill' : 'power cut'} during or after the recovery from this image`;
    const base = { fault, recording, isKill };
    await crashAfterRecovery(run, base, majorities?.second);
    // The run gave this recovery one share. Twice that makes up for another order of the states.
    await new Explorer(run).explore(base, 0, 2 * RECOVERY_SHARE * subject.plan.states);
  } catch (error) {
    if (!(error instanceof RunEnded)) throw error;
  }
  const [doubt] = trials.concessions.report.inconclusive;
  return findings.failure ?? (doubt && { kind: 'tool', message: doubt.reason });
}
