/** An operator who knows nothing of the accidents, reads no sentence, and does only what the findings' remedies say. */
import { acceptClock, foundCluster } from '../../src/client/admin/remedies.js';
import { ClusterClient } from '../../src/client/cluster-client.js';
import { resolveClientOptions } from '../../src/client/resolved-options.js';
import type { Finding, Remedy } from '../../src/cluster/finding.js';
import { Admin, VarveError } from '../../src/main.js';
import { RunError } from '../outcome/outcome.js';
import type { SimNode } from '../sim/sim-node.js';
import { TwinFileSystem } from '../twin/twin-file-system.js';
import { brokersOf, type ModelClient } from './model-client.js';
import type { Site } from './outage-accidents.js';
import type { World } from './workloads.js';

/** The cluster counts as healthy after this many looks in a row without a finding. */
const CALM_LOOKS = 4;
/** A careful operator tries each harmless remedy this often before one that may lose records. */
const HARMLESS_TRIES = 3;
const CONSENT_MS = 5000;

export interface OperatorHabits {
  /** Whether remedies that may lose records come last. Otherwise the order is random. */
  readonly isCareful: boolean;
  readonly lookMs: number;
  /** The time within which all findings must end. */
  readonly limitMs: number;
}

const HASTY: OperatorHabits = { isCareful: false, lookMs: 2000, limitMs: 150_000 };

type OperatorWorld = Pick<World, 'now' | 'nodeIds' | 'simNode' | 'referee' | 'count' | 'note' | 'fail'>;
type Task = readonly [reporter: SimNode, finding: Finding];

export class RemedyOperator {
  /** For each partition, the offset from which a command has said beforehand that it may lose records. */
  readonly announcedLosses = new Map<string, number>();
  readonly #world: OperatorWorld;
  readonly #site: Site;
  readonly #client: ModelClient;
  readonly #habits: OperatorHabits;
  /** How often each remedy was followed, by its JSON. */
  readonly #tries = new Map<string, number>();

  constructor(world: OperatorWorld, site: Site, client: ModelClient, habits = HASTY) {
    this.#habits = habits;
    this.#world = world;
    this.#site = site;
    this.#client = client;
  }

  /** Follows one remedy at a time, until no node has a finding. */
  async restoreHealth(): Promise<void> {
    const deadline = this.#world.now + this.#habits.limitMs;
    for (let calm = 0; calm < CALM_LOOKS; ) {
      await this.#client.sleep(this.#habits.lookMs);
      const open = this.#site.nodes.flatMap((node) =>
        (node.node?.status().health?.findings ?? []).map((finding) => [node, finding] as const),
      );
      calm = open.length === 0 ? calm + 1 : 0;
      if (open.length > 0 && this.#world.now > deadline) {
        const left = open.map(
          ([{ id }, { code, subject, remedy }]) => `node ${id} ${code} ${subject.names} (${remedy.action})`,
        );
        throw new RunError('liveness', `the remedies do not end these findings: ${left.join('; ')}`);
      }
      const tasks = open.filter(([, { remedy }]) => remedy.action !== 'wait' && remedy.action !== 'inspect');
      if (tasks.length > 0) await this.#follow(...this.#choose(tasks));
    }
  }

  #choose(tasks: readonly Task[]): Task {
    if (!this.#habits.isCareful) return this.#client.random.pick(tasks);
    const triesOf = (remedy: Remedy): number => this.#tries.get(JSON.stringify(remedy)) ?? 0;
    const rankOf = ([, { remedy }]: Task): number => triesOf(remedy) + (remedy.mayLose ? HARMLESS_TRIES : 0);
    const task = tasks.toSorted((a, b) => rankOf(a) - rankOf(b))[0]!;
    const { remedy } = task[1];
    this.#tries.set(JSON.stringify(remedy), triesOf(remedy) + 1);
    return task;
  }

  /** Does what the manual says of a node that cannot be started: recovers without it. A new machine is there at the next try. */
  async #replaceMachine(node: SimNode): Promise<void> {
    const command = ['partition', 'recover', '--all', '--without', `${node.id}`, '--allow', 'no-loss'];
    await this.#run({ action: 'run', command });
    this.#site.destroyed.delete(node);
  }

  async #follow(reporter: SimNode, { code, remedy }: Finding): Promise<void> {
    const site = this.#site;
    const nodes = remedy.nodes?.map((id) => this.#world.simNode(id)) ?? [reporter];
    this.#world.note(`the operator follows ${code} of node ${reporter.id}: ${JSON.stringify(remedy)}`);
    this.#world.count(`remedies of ${code}`);
    if (remedy.action === 'run') return this.#run(remedy);
    if (remedy.action === 'move-objects') return site.bucket.moveAway(remedy.objects!);
    if (remedy.action === 'mount-volume') {
      if (nodes.filter((node) => site.mount(node)).length > 0) return;
      if (remedy.command !== undefined) return this.#run(remedy);
      // `held` stays as it is, so the run fails if this advice has put a real volume aside.
      for (const node of nodes) site.restart(node, new TwinFileSystem());
    }
    for (const node of nodes) {
      if (site.destroyed.has(node)) {
        await this.#replaceMachine(node);
        continue;
      }
      if (remedy.action === 'repair-store') site.bucket.repairFor(node.id);
      // A node that does not start has no findings, so its error gives the remedy.
      if (
        remedy.action === 'start' &&
        node.exitError instanceof VarveError &&
        node.exitError.code === 'CORRUPT_JOURNAL'
      ) {
        this.#world.count('remedies of CORRUPT_JOURNAL');
        site.restart(node, new TwinFileSystem());
      }
      if (remedy.action === 'set-clock') node.machine.wallOffsetMs = 0;
      if (remedy.action === 'configure') node.changedOptions = {};
      if (['restart', 'configure'].includes(remedy.action) || (remedy.action === 'start' && !node.isRunning))
        site.restart(node);
    }
  }

  /** Makes the calls of a `varve` command. It may fail, in which case its finding stays. */
  async #run({ command = [], mayLose }: Remedy): Promise<void> {
    const options = { brokers: brokersOf(this.#world.nodeIds), requestTimeoutMs: 10_000 };
    const [admin, cluster] = [
      new Admin(options, this.#client),
      new ClusterClient(resolveClientOptions(options), this.#client),
    ];
    const flagValue = (flag: string): string | undefined => command.find((_, i) => command[i - 1] === flag);
    const without = flagValue('--without')?.split(',').map(Number) ?? [];
    const commands: Record<string, () => Promise<unknown>> = {
      'cluster found': () => foundCluster(cluster),
      'cluster accept-clock': () => acceptClock(cluster),
      'node replace': () => admin.replaceNode(Number(command[2])),
      'topic alter': async () => {
        const [topic, setting, value] = command[2]!.split(/[:=]/);
        await admin.alterTopic(topic!, { [setting!]: value });
        // The findings that ask for a setting also say to undo it afterwards.
        await this.#client.sleep(CONSENT_MS);
        return admin.alterTopic(topic!, { [setting!]: null });
      },
      'partition recover': async () => {
        const allow = flagValue('--allow') as 'longest-log' | 'no-loss' | 'one-copy';
        if (allow === 'one-copy') {
          const [, topic, partition] = /^(.*)-(\d+)$/.exec(command[2]!)!;
          this.#world.referee.expectReplicas(topic!, 1);
          return admin.recoverUnclean(topic!, Number(partition), { allow });
        }
        for (const plan of mayLose === undefined ? [] : await admin.recoverPartitions({ without })) {
          const name = `${plan.topic}-${plan.partition}`;
          if (plan.outcome === 'planned' && !plan.isLossless && !this.announcedLosses.has(name))
            this.announcedLosses.set(name, plan.lostFrom);
        }
        return admin.recoverPartitions({ allow, without });
      },
    };
    const run = commands[command.slice(0, 2).join(' ')];
    if (run === undefined) throw new RunError('correctness', `no accident calls for "varve ${command.join(' ')}"`);
    const running = run().catch((error: unknown) =>
      error instanceof VarveError ? error.message : this.#world.fail(error),
    );
    const outcome = await Promise.race([running, this.#client.sleep(2 * options.requestTimeoutMs)]);
    this.#world.note(`varve ${command.join(' ')}: ${JSON.stringify(outcome ?? 'interrupted')}`);
    await Promise.all([admin.close(), cluster.close()]);
  }
}
