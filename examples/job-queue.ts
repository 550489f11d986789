/**
 * A work queue that three nodes keep together, written with the public API alone. A job that was taken and not finished in
 * time is given to somebody else; no job is lost or finished twice when a node stops. docs/reference/machines.md explains every part.
 *
 *   npx tsc --ignoreConfig --types node --module nodenext --target es2023 job-queue.ts
 *   node job-queue.js <directory> [port port port]
 *
 * In a clone run this in examples/; in a project of your own after `npm install -D typescript @types/node`.
 */
import { type Entry, Node, type RunningMachine, type StateMachine, VarveError } from 'varve';

const LEASE_MS = 500;

type Command =
  | { readonly do: 'add'; readonly job: string }
  | { readonly do: 'take'; readonly worker: string }
  | { readonly do: 'finish'; readonly job: string; readonly worker: string };

interface Lease {
  readonly worker: string;
  readonly until: number;
}

/** The replicated state: jobs in arrival order, each with its lease if a worker has taken it. */
class JobQueue implements StateMachine<Command, string | null, [string, Lease | null][]> {
  #jobs = new Map<string, Lease | null>();

  /** Applies a command, and returns the name of the affected job, or null if there is none. */
  apply(command: Command, entry: Entry): string | null {
    switch (command.do) {
      case 'add':
        // Job names are unique, so a retried `add` is ignored.
        if (!this.#jobs.has(command.job)) this.#jobs.set(command.job, null);
        return command.job;
      case 'take': {
        const free = [...this.#jobs].find(([, lease]) => lease === null || lease.worker === command.worker);
        if (free === undefined) return null;
        this.#jobs.set(free[0], { worker: command.worker, until: entry.time + LEASE_MS });
        return free[0];
      }
      case 'finish': {
        const lease = this.#jobs.get(command.job);
        if (lease !== undefined && lease?.worker !== command.worker) return null;
        // A retried `finish` finds the job already deleted, and has no effect.
        if (this.#jobs.delete(command.job)) {
          entry.effect(() => console.log(`${command.worker} finished ${command.job}`));
        }
        return command.job;
      }
    }
  }

  wakeAt(): number | undefined {
    const times = [...this.#jobs.values()].flatMap((lease) => (lease === null ? [] : [lease.until]));
    return times.length === 0 ? undefined : Math.min(...times);
  }

  wake(entry: Entry): void {
    for (const [job, lease] of this.#jobs) {
      if (lease === null || lease.until > entry.time) continue;
      this.#jobs.set(job, null);
      entry.effect(() => console.log(`${lease.worker} was too slow for ${job}`));
    }
  }

  snapshot(): [string, Lease | null][] {
    return [...this.#jobs];
  }

  restore(jobs: [string, Lease | null][]): void {
    this.#jobs = new Map(jobs);
  }
}

const [directory = './jobs', ...ports] = process.argv.slice(2);
const peers = [9201, 9202, 9203].map((port, i) => ({ id: i + 1, host: '127.0.0.1', port: Number(ports[i] ?? port) }));
const nodes = new Map<Node, RunningMachine<JobQueue>>();
for (const listen of peers) {
  const node = await Node.start({
    nodeId: listen.id,
    clusterId: 'jobs',
    dataDirectory: `${directory}/${listen.id}`,
    listen,
    peers,
    topics: [{ name: 'jobs' }],
    formatIfMissing: true,
  });
  nodes.set(node, node.runMachine('jobs', 0, new JobQueue()));
}

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

/** Submits a command to the current leader. All commands are idempotent, so it retries until it gets a result. */
async function ask(command: Command): Promise<string | null> {
  for (;;) {
    try {
      const leader = [...nodes.values()].find(({ isLeading }) => isLeading);
      if (leader !== undefined) return await leader.submit(command);
    } catch (error) {
      if (!(error instanceof VarveError)) throw error;
    }
    await sleep(20);
  }
}

for (const job of ['wash', 'cut', 'cook', 'serve']) await ask({ do: 'add', job });
await ask({ do: 'take', worker: 'sleepy' });

const [leading] = [...nodes].find(([, { isLeading }]) => isLeading) ?? [];
if (leading !== undefined) {
  nodes.delete(leading);
  await leading.close();
  console.log('the leader has stopped');
}

for (let finished = 0; finished < 4; ) {
  const job = await ask({ do: 'take', worker: 'busy' });
  if (job === null) await sleep(20);
  else if ((await ask({ do: 'finish', job, worker: 'busy' })) !== null) finished++;
}
for (const node of nodes.keys()) await node.close();
