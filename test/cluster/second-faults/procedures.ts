/** The procedures that a second fault interrupts, and the second faults. */
import { TwinFileSystem } from '../../../torture/twin/twin-file-system.js';
import { type Scene, TOPIC } from './scene.js';

export interface Procedure {
  readonly nodes: number;
  readonly replicas: number;
  readonly isHealing: boolean;
  /** Strikes the first fault and gives the operator's commands. Its waits never end after a second fault. */
  run(scene: Scene): Promise<void>;
}

/** The partner returns at the end, so that the deletion of its replica is among the steps. */
async function absentPartner(scene: Scene) {
  const lost = scene.holders[1];
  lost.kill();
  if (!scene.isHealing) await scene.recover('no-loss', [lost]);
  await scene.untilWhole();
  lost.start();
  await scene.untilEmptied(lost);
}

async function emptiedDisk(scene: Scene) {
  const emptied = scene.holders[1];
  scene.oldDisks.set(emptied, scene.site.restart(emptied, new TwinFileSystem()));
  if (!scene.isHealing) {
    if (scene.holders.length === 2) await scene.recover('no-loss', []);
    else await scene.command((admin) => admin.replaceNode(emptied.id));
  }
  await scene.untilWhole();
}

/** The survivor lacks the last records, and the operator gives up two nodes that were only down. */
async function twoOfThree(scene: Scene) {
  const [first, second, survivor] = scene.holders;
  survivor.kill();
  await scene.write();
  await scene.unlessInterrupted();
  first.kill();
  second.kill();
  survivor.start();
  await scene.recover('longest-log', [first, second]);
  await scene.untilWhole();
}

async function move(scene: Scene) {
  const [leaving, ...staying] = scene.holders;
  const receiver = scene.cluster.nodes.find((node) => !scene.holders.includes(node));
  const ids = [...staying, receiver].map(({ id }) => id);
  await scene.command((admin) => admin.moveReplicas(TOPIC, 0, ids));
  await scene.untilEmptied(leaving);
}

/** The clusters are large enough for the controller to keep a majority of its disks. */
export const PROCEDURES: Record<string, Procedure> = {
  'healing of a pair with an absent node': { nodes: 3, replicas: 2, isHealing: true, run: absentPartner },
  'recovery of a pair with an absent node': { nodes: 5, replicas: 2, isHealing: false, run: absentPartner },
  'healing of a pair with an emptied disk': { nodes: 5, replicas: 2, isHealing: true, run: emptiedDisk },
  'recovery from one of three': { nodes: 7, replicas: 3, isHealing: false, run: twoOfThree },
  'move of a pair': { nodes: 3, replicas: 2, isHealing: false, run: move },
  'refill of one of three': { nodes: 5, replicas: 3, isHealing: true, run: emptiedDisk },
};

/** What can happen to a participant. `applies` is asked at each step of the undisturbed run. */
export const SECOND_FAULTS = {
  restarts: {
    applies: (_, node) => node.isRunning,
    strike({ site }, node) {
      // The power cut keeps nothing that was not flushed.
      node.cutPower(() => 0, false);
      site.restart(node);
    },
  },
  'stays down': {
    applies: (_, node) => node.isRunning,
    strike: (_, node) => node.kill(),
  },
  returns: {
    applies: ({ oldDisks }, node) => !node.isRunning || oldDisks.has(node),
    strike: ({ site, oldDisks }, node) => site.restart(node, oldDisks.get(node)),
  },
  dies: {
    applies: () => true,
    strike: ({ site }, node) => site.destroy(node),
  },
  'loses its disk': {
    applies: () => true,
    strike: ({ site }, node) => site.restart(node, new TwinFileSystem()),
  },
  'has a corrupted batch': {
    applies: (scene, node) => scene.findBatch(node) !== undefined,
    strike: (scene, node) => scene.corrupt(node),
  },
};
