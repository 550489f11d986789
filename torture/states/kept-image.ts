/** Saves a failing image with what the target owes on it, and loads it for `--image` (replay.ts). */
import { mkdirSync, writeFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { LOAD_VERSION } from '../../harness/identified-value.js';
import { VarveError } from '../../src/errors/errors.js';
import { printableLines, shellWord } from '../../src/input/terminal-text.js';
import { readTextFile } from '../../src/input/text-file.js';
import { readImage, writeImage } from '../trace/data-directory.js';
import { stepsPage } from './steps-page.js';
import { listSteps, type Step } from './story.js';
import type { Scene, Subject } from './subject.js';
import type { Trial } from './trials.js';
import type { Symptom } from './verdict.js';

/** The subfolder with the image of the first of two crashes. */
export const FIRST_CRASH = 'first-crash';

/** The crash that followed the recovery from an image. */
export interface NextCrash {
  readonly isKill: boolean;
  readonly isMapped: boolean;
  /** The nodes that ran during the recovery, and those that started first after the crash. */
  readonly majorities?: { readonly first: readonly number[]; readonly second: readonly number[] } | undefined;
}

/** image.json. Brokers store their addresses and paths, so a replay uses the same ports and the same temporary folder. */
interface Manifest extends Omit<Scene, 'images' | 'origin'> {
  readonly story: readonly string[];
  readonly folder: string;
  readonly ports: number[][];
  /** Release 0.7.0 and earlier did not write it, and had version 1. */
  readonly loadVersion: number;
  readonly next?: NextCrash | undefined;
}

export type KeptImage = Manifest & Scene;

/** What is known about a failing image. */
export interface Evidence {
  readonly scene: Scene;
  readonly symptom: Symptom;
  readonly story: readonly string[];
  /** The operations that led to the image, if they were traced. */
  readonly steps?: readonly Step[];
  /** The load and the crash that left the image. */
  readonly trial?: Trial;
  /** The first of two crashes. On the last image the harm is done, so only this one can test a fix. */
  readonly earlier?: (Pick<Evidence, 'scene' | 'story'> & Pick<Manifest, 'next'>) | undefined;
}

/** @returns the command that replays the image, if there is one */
function save(
  path: string,
  subject: Subject,
  { scene, story, next }: NonNullable<Evidence['earlier']>,
): string | undefined {
  const { images, origin: _, ...rest } = scene;
  const { file, setting, loadVersion } = subject.plan;
  const manifest: Manifest = {
    story,
    folder: basename(subject.folder),
    ports: subject.ports,
    loadVersion,
    next,
    ...rest,
  };
  if (images.length === 0) throw new Error('the data is too large');
  for (const [i, image] of images.entries()) {
    mkdirSync(join(path, `node-${i + 1}`), { recursive: true, mode: subject.hasUserFiles ? 0o700 : 0o777 });
    writeImage(join(path, `node-${i + 1}`), image);
  }
  if (subject.imageLine) return undefined;
  writeFileSync(join(path, 'image.json'), `${JSON.stringify(manifest, undefined, 2)}\n`);
  return `npx varve torture --target ${shellWord(file)} --setting ${setting} --image ${shellWord(path)}`;
}

/** @returns the lines of a report that say how to use the image, or why it could not be saved, which does not change the verdict */
export function keepImage(
  path: string,
  subject: Subject,
  { scene, symptom, story, steps, earlier }: Evidence,
): string[] {
  const { file } = subject.plan;
  try {
    const last = save(path, subject, { scene, story });
    const first = earlier && save(join(path, FIRST_CRASH), subject, earlier);
    const only = subject.imageLine?.(join(path, 'node-1')) ?? `image    ${last}`;
    const lines = earlier?.next ? [`image    ${first}`, `last     ${last}`] : [only];
    if (subject.keepCheck) lines.push(`debug    ${subject.keepCheck(path, scene)}`);
    if (steps === undefined) return lines;
    const page = {
      title: `varve torture ${subject.imageLine ? 'run --' : '--target'} ${file}`,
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

/** @throws VarveError INVALID_CONFIG */
export function loadImage(path: string, nodes: number): KeptImage {
  const text = readTextFile(join(path, 'image.json'));
  try {
    const manifest: Manifest = { loadVersion: 1, ...JSON.parse(text) };
    const { story, folder, ports, debt, loadVersion, next } = manifest;
    const ids = [manifest.majority, next?.majorities?.first, next?.majorities?.second].flatMap((some) => some ?? []);
    const isWhole =
      [story, ports, debt?.sent, debt?.owed, debt?.settled].every(Array.isArray) &&
      Number.isInteger(loadVersion) &&
      /^varve-[\w-]+$/.test(folder) &&
      [...ids, manifest.damaged ?? 1].every((id) => Number.isInteger(id) && id - 1 in ports) &&
      (manifest.favorite === undefined || manifest.majority?.includes(manifest.favorite)) &&
      ports.every((four) => four.length === 4 && four.every(Number.isInteger)) &&
      [...debt.owed.map(({ identity }) => identity), ...debt.settled].every((identity) => debt.sent.includes(identity));
    if (!isWhole) throw new Error('its image.json is not one that varve torture wrote');
    if (loadVersion > LOAD_VERSION) throw new Error('a later release of Varve has saved it, with another load');
    if (ports.length !== nodes)
      throw new Error(`the number of its nodes is ${ports.length}, and the target's is ${nodes}`);
    return { ...manifest, images: ports.map((_, i) => readImage(join(path, `node-${i + 1}`))) };
  } catch (cause) {
    throw new VarveError('INVALID_CONFIG', `cannot replay the image ${path}: ${(cause as Error).message}`, { cause });
  }
}
