/** Saves a failing image with what the broker owes on it, and starts the broker on it again for `--image`. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { Cleanup } from '../../harness/cleanup.js';
import { VarveError } from '../../src/errors/errors.js';
import { printableLines, shellWord } from '../../src/input/terminal-text.js';
import { readTextFile } from '../../src/input/text-file.js';
import type { Failure } from '../outcome/blame.js';
import { readImage, writeImage } from '../trace/data-directory.js';
import { whyNoReboot } from '../trace/reboot.js';
import { BrokerSubject } from './broker-subject.js';
import { stepsPage } from './steps-page.js';
import { StoreSubject } from './store-subject.js';
import { listSteps, type Step } from './story.js';
import type { Scene, Subject, SubjectPlan } from './subject.js';
import type { Symptom } from './verdict.js';

/** image.json. Brokers store their addresses and paths, so a replay uses the same ports and the same temporary folder. */
interface Manifest extends Omit<Scene, 'images'> {
  readonly story: readonly string[];
  readonly folder: string;
  readonly ports: number[][];
}

/** What is known about a failing image. */
export interface Evidence {
  readonly scene: Scene;
  readonly symptom: Symptom;
  readonly story: readonly string[];
  /** The operations that led to the image, if they were traced. */
  readonly steps?: readonly Step[];
}

/** @returns the lines of a report that say how to use the image, or why it could not be saved, which does not change the verdict */
export function keepImage(path: string, subject: Subject, { scene, symptom, story, steps }: Evidence): string[] {
  const { images, ...rest } = scene;
  const { file, setting } = subject.plan;
  const lines = [
    `image    npx varve torture --target ${shellWord(file)} --setting ${setting} --image ${shellWord(path)}`,
  ];
  const manifest: Manifest = { story, folder: basename(subject.folder), ports: subject.ports, ...rest };
  try {
    for (const [i, image] of images.entries()) {
      mkdirSync(join(path, `node-${i + 1}`), { recursive: true });
      writeImage(join(path, `node-${i + 1}`), image);
    }
    writeFileSync(join(path, 'image.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
    if (subject.keepCheck) lines.push(`debug    ${subject.keepCheck(path, scene)}`);
    if (steps === undefined) return lines;
    const page = {
      title: `varve torture --target ${file}`,
      isFailed: true,
      text: [symptom.message, ...story].join('\n'),
    };
    writeFileSync(join(path, 'timeline.html'), stepsPage(page, steps));
    writeFileSync(join(path, 'trace.txt'), `${printableLines(listSteps(steps, Infinity).join('\n'))}\n`);
    return [...lines, `timeline ${join(path, 'timeline.html')}`];
  } catch (error) {
    return [`image    cannot be saved in ${path}: ${(error as Error).message}`];
  }
}

function load(path: string, nodes: number): Manifest & Scene {
  const text = readTextFile(join(path, 'image.json'));
  try {
    const manifest: Manifest = JSON.parse(text);
    const { story, folder, ports, debt } = manifest;
    const isWhole =
      [story, ports, debt?.sent, debt?.owed, debt?.settled].every(Array.isArray) &&
      /^varve-[\w-]+$/.test(folder) &&
      [...(manifest.majority ?? []), manifest.damaged ?? 1].every((id) => Number.isInteger(id) && id - 1 in ports) &&
      (manifest.favorite === undefined || manifest.majority?.includes(manifest.favorite)) &&
      ports.every((four) => four.length === 4 && four.every(Number.isInteger)) &&
      [...debt.owed.map(({ identity }) => identity), ...debt.settled].every((identity) => debt.sent.includes(identity));
    if (!isWhole) throw new Error('its image.json is not one that varve torture wrote');
    if (ports.length !== nodes)
      throw new Error(`the number of its nodes is ${ports.length}, and the target's is ${nodes}`);
    return { ...manifest, images: ports.map((_, i) => readImage(join(path, `node-${i + 1}`))) };
  } catch (cause) {
    throw new VarveError('INVALID_CONFIG', `cannot replay the image ${path}: ${(cause as Error).message}`, { cause });
  }
}

/** Checks the broker on a copy of a kept image. @throws VarveError INVALID_CONFIG */
export async function replayImage(plan: SubjectPlan, path: string): Promise<Failure | undefined> {
  const kept = load(path, plan.nodes);
  const folder = join(tmpdir(), kept.folder);
  if (mkdirSync(folder, { recursive: true, mode: 0o700 }) === undefined) {
    throw new VarveError('INVALID_CONFIG', `${folder} exists; delete it, unless another replay of ${path} is running`);
  }
  const remove = (): void => rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
  const cleanup = new Cleanup();
  process.on('exit', remove);
  try {
    const why = kept.hasRebooted && whyNoReboot(folder);
    if (why) throw new VarveError('UNSUPPORTED_PLATFORM', `cannot replay the image ${path}: ${why}`);
    const subject = plan.store
      ? new StoreSubject(plan, folder, cleanup, 0)
      : await BrokerSubject.create(plan, folder, cleanup, kept.ports);
    const symptom = await subject.check(kept);
    return symptom && { kind: symptom.kind, message: [symptom.message, ...kept.story].join('\n') };
  } finally {
    await cleanup.finish();
    process.off('exit', remove);
    remove();
  }
}
