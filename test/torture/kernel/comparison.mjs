// Holds the crash model against the kernel: traces a generated program on a real file system, cuts the power, and searches the model's
// states for the one that the kernel left. The search for crash states must build each class that this state has.
import { execFileSync } from 'node:child_process';
import fs from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { cutPower } from '../../../dist/harness/power/powered-disk.js';
import { seeded } from '../../../dist/torture/images/random.js';
import { chooseStates, classesOf } from '../../../dist/torture/states/choice.js';
import {
  imageAfter,
  keptBy,
  pendingAt,
  sequencesOf,
  tornTruncation,
} from '../../../dist/torture/states/crash-state.js';
import { isPossibleOnExt4 } from '../../../dist/torture/states/ext4.js';
import { Ledger, NO_DEBT, NO_GRACE } from '../../../dist/torture/states/ledger.js';
import { readImage, writeImage } from '../../../dist/torture/trace/data-directory.js';
import { overlaps } from '../../../dist/torture/trace/traced-disk.js';
import { Tracer } from '../../../dist/torture/trace/tracer.js';

const PAGE_BYTES = 4096;
const NO_MACHINE = { pause() {}, async kill() {} };

/** Bytes as runs, such as "61*5000 00*10". */
const runsOf = (bytes) => bytes.toString('hex').replace(/(..)\1*/g, (run, byte) => `${byte}*${run.length / 2} `);

/** Describes a folder without any code of the model. */
function listingOf(cwd) {
  const script = `find . -mindepth 1 -printf '%p %y %m %n %l\n' -type f -exec cksum {} + | sort`;
  return execFileSync('sh', ['-c', script], { cwd, encoding: 'utf8' }).replace(/( d \d+) \d+/g, '$1');
}

function describe(image) {
  const paths = [...image.keys()].sort();
  return paths.map((path) => {
    const { kind, mode, content } = image.get(path);
    const names = paths.filter((other) => image.get(other) === image.get(path));
    return `${names.join('=')} ${kind} ${mode.toString(8)} ${runsOf(content.bytes())}`;
  });
}

/** Every way to take one list of losses from each set of choices. */
function* combinations([choices, ...rest]) {
  if (choices === undefined) return yield [];
  for (const others of combinations(rest)) for (const losses of choices) yield [...losses, ...others];
}

/** The losses of one file's unsynced changes that give it this content: of whole changes, of its end, and of single pages. */
function* lossesFor(changes, wanted, cutMs) {
  const [
    {
      disk,
      inodes: [file],
    },
  ] = changes;
  const contentAfter = (losses) =>
    file.content.after(
      [...keptBy({ cutMs, losses }, disk)].flatMap(([{ inodes }, parts]) => (inodes[0] === file ? parts : [])),
    );
  const within = (range) => [[], ...changes.filter((from) => overlaps(from, range)).map((from) => [{ from, range }])];
  const pages = Array.from({ length: Math.ceil(wanted.size / PAGE_BYTES) }, (_, i) => [
    i * PAGE_BYTES,
    (i + 1) * PAGE_BYTES,
  ]);
  const truncations = [[], ...changes.flatMap((from) => tornTruncation(from) ?? []).map((loss) => [loss])];
  for (const sized of combinations([prefixesOf(changes), truncations, within([wanted.size, Infinity])])) {
    if (contentAfter(sized).size !== wanted.size) continue;
    const ofPages = pages.map((page) =>
      within(page).find((losses) =>
        contentAfter([...sized, ...losses])
          .bytes(...page)
          .equals(wanted.bytes(...page)),
      ),
    );
    if (ofPages.every(Boolean)) yield [...sized, ...ofPages.flat()];
  }
}

const prefixesOf = (changes) => [[], ...changes.map((from) => [{ from }])];

/** The states of the model whose image is the real one. */
function* statesWith(real, disk, cutMs) {
  const choices = sequencesOf(pendingAt({ disks: [disk] }, cutMs)).map((changes) => [
    ...prefixesOf(changes),
    ...(changes[0].data ? [...real.values()] : [])
      .flatMap(({ kind, content }) => (kind === 'file' ? [...lossesFor(changes, content, cutMs)] : []))
      .filter((losses) => losses.some(({ range }) => range)),
  ]);
  for (const losses of combinations(choices)) {
    const image = imageAfter({ cutMs, losses }, disk);
    if (![...real].every(([path, { content }]) => image.get(path)?.content.equals(content))) continue;
    if (isDeepStrictEqual(describe(image), describe(real))) yield { cutMs, losses };
  }
}

/**
 * Runs the program of a seed on a PoweredDisk.
 * @returns whether the cut lost anything, and how the model and the kernel disagree, if they do
 */
export async function compare(powered, fileSystem, seed, folder) {
  const root = join(powered.path, 'data');
  fs.rmSync(root, { recursive: true, force: true });
  fs.mkdirSync(join(root, 'd'), { recursive: true });
  for (const [path, size] of Object.entries({ a: 10_000, b: 8192, 'd/c': 50 }))
    fs.writeFileSync(join(root, path), path.at(-1).repeat(size));
  await powered.sync();
  const base = readImage(root);
  const tracer = new Tracer({ node: 1, file: join(folder, 'trace'), root, cwd: root });
  const [strace, ...args] = [...tracer.command, 'python3', '-S', join(import.meta.dirname, 'program.py'), `${seed}`];
  execFileSync(strace, args, { cwd: root, stdio: 'pipe' });
  const disk = await tracer.finish(base);
  const cutMs = Date.now() + 1;
  const before = listingOf(root);
  await cutPower([{ disk: powered, machine: NO_MACHINE }]);

  const real = readImage(root);
  const whole = imageAfter({ cutMs, losses: [] }, disk);
  const result = (problem) => ({
    hasLost: !isDeepStrictEqual(describe(real), describe(whole)),
    problem:
      problem &&
      [
        problem,
        ...disk.operations.map(({ text }) => text),
        'left:',
        ...describe(real).map((line) => line.slice(0, 120)),
      ].join('\n  '),
  });
  if (disk.whyIncomplete) return result(disk.whyIncomplete);
  const rebuilt = join(folder, 'rebuilt');
  fs.mkdirSync(rebuilt, { recursive: true });
  writeImage(rebuilt, whole);
  if (listingOf(rebuilt) !== before)
    return result(`the image without losses is\n${listingOf(rebuilt)}instead of\n${before}`);
  const recording = { disks: [disk], ledger: new Ledger(NO_GRACE, NO_DEBT), readyMs: 0, endMs: cutMs, isStore: true };
  const chosen = await chooseStates(recording, 0, seeded(seed));
  const built = new Set(chosen.flatMap((state) => classesOf(recording, state)));
  let problem;
  for (const state of statesWith(real, disk, cutMs)) {
    if (fileSystem === 'ext4' && !isPossibleOnExt4(state)) {
      problem ??= 'the model says that ext4 cannot leave the state';
      continue;
    }
    const missing = classesOf(recording, state).find((name) => !built.has(name));
    if (missing === undefined) return result(undefined);
    problem = `the search builds no state of the class "${missing}"`;
  }
  problem ??= 'the model excludes the state';
  return result(problem);
}
