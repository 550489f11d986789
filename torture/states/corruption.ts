/**
 * The stage `corrupt`: one file of one node is damaged, while the others keep intact copies (Ganesan et al., "Redundancy Does Not Imply
 * Fault Tolerance", FAST 2017). That node may refuse to work. A target promises nothing about it, so what it serves can only
 * cause a warning. The intact nodes must still serve all that is owed.
 */
import { type DataChange, PAGE_BYTES } from '../images/disk-model.js';
import type { Image, Inode } from '../trace/data-directory.js';
import type { Random } from '../images/random.js';
import type { BrokerSubject } from './broker-subject.js';
import { graceOf } from './ledger.js';
import { shuffled } from './lists.js';
import type { StagesRun } from './stages-run.js';
import type { Recording, Scene } from './subject.js';
import { sceneOf } from './trials.js';

/** How many records the lagging nodes miss. */
const LAG_RECORDS = 20;

/** Damages an image at a byte of a file. @returns the damage as a report names it */
type Damage = (image: Map<string, Inode>, path: string, at: number) => string;

function change(image: Map<string, Inode>, path: string, data: DataChange): void {
  const inode = image.get(path)!;
  image.set(path, { ...inode, content: inode.content.after([data]) });
}

const flipBit: Damage = (image, path, at) => {
  const [byte] = image.get(path)!.content.bytes(at, at + 1);
  change(image, path, { do: 'write', position: at, length: 1, bytes: Buffer.of(byte! ^ 1) });
  return `a bit of byte ${at} of ${path} is flipped`;
};

const DAMAGES: readonly Damage[] = [
  flipBit,
  (image, path, at) => {
    const start = at - (at % PAGE_BYTES);
    const length = Math.min(PAGE_BYTES, image.get(path)!.content.size - start);
    change(image, path, { do: 'write', position: start, length, bytes: undefined });
    return `the page at ${start} of ${path} is zeroed`;
  },
  (image, path, at) => {
    change(image, path, { do: 'truncate', size: at });
    return `${path} is truncated to ${at} bytes`;
  },
  (image, path) => {
    image.delete(path);
    return `${path} is deleted`;
  },
];

/** A place of the record in each of two files, and one in a file without it, such as an index or the node's vote. */
function placesIn(image: Image, identity: string, random: Random): [path: string, at: number][] {
  const files = [...image]
    .filter(([, { kind, content }]) => kind === 'file' && content.size > 0)
    .map(([path, { content }]): [string, number] => [path, content.lastIndexOf(`${identity} `)]);
  const others = files.filter(([, at]) => at < 0);
  const [other] = others[random.below(others.length)] ?? [];
  const places = files.filter(([, at]) => at >= 0).slice(0, 2);
  return other === undefined
    ? places
    : [...places, [other, random.below(Math.min(PAGE_BYTES, image.get(other)!.content.size))]];
}

/** Restarts the cluster with a damaged node. @returns whether all was well @throws RunEnded */
async function checkDamage(run: StagesRun, what: string, scene: Scene, fault: string): Promise<boolean> {
  const subject = run.subject as BrokerSubject;
  const symptom = await subject.check(scene);
  run.count('damaged nodes', 1);
  if (subject.hasDamagedNodeRefused) run.giveWay('damaged-node');
  if (symptom === undefined) return true;
  const evidence = { symptom, scene, story: [`fault    corrupt: ${fault}`] };
  const name = `corrupt:${symptom.isLoss ? 'loss' : symptom.kind}:${what === 'lagging' ? what : 'one-node'}`;
  if (symptom.hasSpread) await run.trials.fail(name, evidence);
  else if (symptom.kind === 'correctness') run.trials.warn('damaged-node', what, evidence);
  else await run.trials.doubt('damage-stops-others', name, evidence);
  return false;
}

export async function corrupt(run: StagesRun, recording: Recording): Promise<void> {
  const { random, trials } = run;
  const { endMs, ledger } = recording;
  const trial = {
    fault: 'corrupt: a restart of all nodes, before any damage',
    recording,
    state: { cutMs: endMs, losses: [] },
  };
  const intact = sceneOf(trial);
  if ((await trials.run(trial)) !== 'passed') {
    return run.giveWay('nothing-to-strike', 'there is no intact image to damage');
  }
  const attempt = (index: number, image: Image, what: string): Promise<boolean> => {
    const scene = { ...intact, images: intact.images.with(index, image), damaged: index + 1 };
    return checkDamage(run, what, scene, `on node ${index + 1} alone, ${what}`);
  };
  const [identity] = ledger.acknowledged[ledger.acknowledged.length >> 1]!;
  for (const damage of DAMAGES) {
    const index = random.below(intact.images.length);
    for (const [path, at] of placesIn(intact.images[index]!, identity, random)) {
      const image = new Map(intact.images[index]);
      if (!(await attempt(index, image, damage(image, path, at)))) break;
    }
  }
  await attempt(random.below(intact.images.length), new Map(), 'the data directory is empty');
  await damageWhileLagging(run, intact);
}

/**
 * A bare majority stores some records, and one of its copies is damaged. That node then starts with those that missed the records. If it
 * takes the damage for a torn tail, they elect a leader without the records, which erases the intact copies too (Alagappan et al.,
 * "Protocol-Aware Recovery for Consensus-Based Storage", FAST 2018).
 */
async function damageWhileLagging(run: StagesRun, intact: Scene): Promise<void> {
  const { random, subject } = run;
  const skip = (why: string): void => run.giveWay('unreached', `damage to one node while another lags: ${why}`);
  if (graceOf(subject.plan).kill > 0) return skip('the setting may lose records in a kill');
  if ((subject as BrokerSubject).whyNoMajority) return skip('a majority does not work alone');
  const majority = shuffled(
    intact.images.map((_, i) => i + 1),
    random,
  );
  const lagging = majority.splice((majority.length >> 1) + 1);
  const recording = await run.record('corrupt: a majority runs alone', {
    scene: { ...intact, majority },
    records: LAG_RECORDS,
  });
  const { error } = recording;
  if (error?.kind === 'liveness') (subject as BrokerSubject).whyNoMajority = error.message;
  else if (error) run.giveWay('majority-exits', `while a majority ran alone, ${error.message}`);
  if (error) await run.checkLeft(recording, 'corrupt: a majority runs alone');
  const problem = error?.message ?? recording.whyIncomplete;
  if (problem !== undefined) return skip(problem);
  const killed = sceneOf({ fault: 'corrupt', recording, state: { cutMs: recording.endMs, losses: [] }, isKill: true });
  const damaged = majority[0]!;
  const image = new Map(killed.images[damaged - 1]);
  const [identity] = recording.ledger.acknowledged[0]!;
  const flips = [...image].flatMap(([path, { content }]) => {
    const at = content.lastIndexOf(`${identity} `);
    return at < 0 ? [] : flipBit(image, path, at);
  });
  if (flips.length === 0) return skip('the records are not legible in the files');
  const scene = { ...killed, images: killed.images.with(damaged - 1, image), damaged, majority: [damaged, ...lagging] };
  const fault = `on node ${damaged}, ${flips.join(' and ')}; it starts first, with the lagging node ${lagging.join(', ')}`;
  await checkDamage(run, 'lagging', scene, fault);
}
