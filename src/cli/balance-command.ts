/** `varve cluster balance`: evens out replicas, bytes, leaders and traffic. */
import { Command } from 'commander';
import type { Admin } from '../client/admin/admin.js';
import { MAX_PARALLEL } from '../client/admin/balance.js';
import type { BalanceMove, BalancePlan } from '../client/admin/balance-plan.js';
import type { ReplacedPartition } from '../client/admin/replica-moves.js';
import { integerArgument } from '../input/argument.js';
import { ask, type MoveFlags, nodeIds, print, withBroker, withThrottle } from './broker-command.js';
import { outcomeOf, sentenceOf } from './moves-report.js';
import { changeOf, renderPlan, sizeOf } from './reports/balance-report.js';
import { catchingUp, ProgressLine } from './reports/progress-line.js';

interface BalanceFlags extends MoveFlags {
  readonly dryRun?: boolean;
  readonly parallel?: number;
  readonly exclude?: number[];
}

const NOT_ALL = 1;
const SIGNALS = { SIGINT: 130, SIGTERM: 143 } as const;

export function balanceCommand(): Command {
  const command = new Command('balance')
    .description('even out replicas, bytes, leaders and traffic over the nodes and racks')
    .option('--dry-run', 'show the plan and change nothing')
    .option(
      '--parallel <n>',
      'partitions that move at the same time (default: one for every two nodes)',
      integerArgument(1, MAX_PARALLEL),
    )
    .option('--exclude <ids>', 'nodes that get no replicas; the partitions that they have are not changed', nodeIds)
    .addHelpText(
      'after',
      `
A busy cluster's traffic is measured for 11 s first.
Partitions stay available throughout. The command can be interrupted at any time: copies that have begun end by themselves,
and the next run plans the rest.

Exit code: 0 success, 1 some partitions were not moved, 2 usage error, 130 interrupted.

Examples:
  $ varve cluster balance --dry-run --broker 127.0.0.1:9101
  $ varve cluster balance --throttle 50MiB --broker 127.0.0.1:9101`,
    )
    .action((flags: BalanceFlags) => ask(flags, (admin) => (flags.dryRun === true ? show : run)(admin, flags)));
  return withBroker(withThrottle(command));
}

async function show(admin: Admin, { json, exclude = [] }: BalanceFlags): Promise<void> {
  const plan = await admin.planBalance({ exclude });
  const moves = plan.moves.map((move) => `${nameOf(move)}: ${changeOf(move)}`);
  print(json === true ? plan : [...moves, renderPlan(plan), 'dry run: nothing was changed'].join('\n'));
}

async function run(admin: Admin, { json = false, throttle, parallel, exclude = [] }: BalanceFlags): Promise<void> {
  const line = new ProgressLine(process.stderr);
  const count = { done: 0, failed: 0, bytes: 0 };
  let left = new Map<string, BalanceMove>();
  let totalBytes = 0;
  const progress = (): string =>
    `${count.done} of ${count.done + count.failed + left.size} partitions done, ${sizeOf(count.bytes)} of ${sizeOf(totalBytes)} copied`;
  const onPlan = (plan: BalancePlan): void => {
    left = new Map(plan.moves.map((move) => [nameOf(move), move]));
    totalBytes = plan.moves.reduce((sum, { bytes }) => sum + bytes, count.bytes);
    line.end();
    print(json ? plan : renderPlan(plan));
  };
  const onDone = (result: ReplacedPartition): void => {
    const move = left.get(nameOf(result))!;
    left.delete(nameOf(result));
    count[result.error === undefined ? 'done' : 'failed']++;
    if (result.error === undefined) count.bytes += move.bytes;
    line.end();
    print(json ? outcomeOf(result) : sentenceOf(result, changeOf(move)));
    line.show(progress());
  };
  const interrupt = new AbortController();
  const onSignal = (name: keyof typeof SIGNALS): void => interrupt.abort(name);
  for (const name of Object.keys(SIGNALS)) process.once(name, onSignal);
  try {
    await admin.balance({
      ...{ exclude, onPlan, onDone, signal: interrupt.signal },
      ...(parallel !== undefined && { parallel }),
      ...(throttle !== undefined && { throttle }),
      onProgress: (copy) => line.show(`${progress()}; ${catchingUp(copy)}`),
    });
    if (count.failed > 0) process.exitCode = NOT_ALL;
  } catch (error) {
    if (!interrupt.signal.aborted || error !== interrupt.signal.reason) throw error;
    process.exitCode = SIGNALS[error as keyof typeof SIGNALS];
  } finally {
    line.end();
    for (const name of Object.keys(SIGNALS)) process.off(name, onSignal);
  }
  if (json) return;
  if (interrupt.signal.aborted) print(`interrupted: ${progress()}. Run the command again to continue`);
  else if (count.done + count.failed > 0) print(progress());
}

function nameOf({ topic, partition }: ReplacedPartition): string {
  return `${topic}-${partition}`;
}
