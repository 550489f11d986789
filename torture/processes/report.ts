/** The report of `varve torture` for runs on real processes. */
import { duration, whole } from '../../harness/report/format.js';
import { headline } from '../outcome/outcome.js';
import type { FailedAttack } from './attack.js';
import type { Campaign } from './campaign.js';
import type { Plan } from './plan.js';

export function campaignLine({ runs, tookMs, acknowledged, happened }: Campaign): string {
  return (
    `${whole(runs)} ${runs === 1 ? 'run' : 'runs'} in ${duration(tookMs / 1000)}, ` +
    `${whole(acknowledged)} records acknowledged; ${happeningsOf(happened)}`
  );
}

/** The summary of a broker's runs. A failed run may not have checked its messages. */
export function brokerLines({ acknowledged, longestWaitMs, redeliveryMs, failed }: Campaign): string[] {
  const seconds = (ms: number): string => `${(ms / 1000).toFixed(1)} s`;
  return [
    ...(failed === undefined ? [`messages checked: ${whole(acknowledged)}`] : []),
    ...(longestWaitMs === undefined ? [] : [`longest wait of a healthy majority's client: ${seconds(longestWaitMs)}`]),
    ...(redeliveryMs === undefined ? [] : [`held on a frozen node, delivered again after: ${seconds(redeliveryMs)}`]),
  ];
}

/** Formats as `kills 3, pauses 1`, which needs no singular forms. */
export function happeningsOf(happened: Campaign['happened']): string {
  const parts = Object.entries(happened).map(([what, times]) => `${what} ${whole(times)}`);
  return parts.length === 0 ? 'no faults injected' : parts.join(', ');
}

/** One line for each fault and reason. */
export function notAppliedLines({ notApplied }: Campaign): string[] {
  const lines = notApplied.map(({ fault, reason }) => `${fault}: ${reason}`);
  return [...new Set(lines)].map((line) => `not applied (${lines.filter((other) => other === line).length}×) ${line}`);
}

/** The report of a failed run. The details needed for a replay come first. */
export function attackFailureText({ plan, failure, folder, tally }: FailedAttack, version: string): string {
  const { seed, nodes, partitions, options } = plan;
  return [
    `${headline(failure.kind)}: ${options.level}, seed ${seed}`,
    `replay   ${attackReplayLine(plan)}`,
    `         the seed fixes the faults but not the timing: add --repeat 20 to run it until it fails`,
    '',
    failure.message,
    '',
    `cluster  ${nodes} nodes, ${partitions} partitions per topic; ${whole(tally.acknowledged)} records acknowledged`,
    `version  ${version}`,
    ...(folder === undefined
      ? []
      : [
          `saved in ${folder}`,
          '         timeline.html, history.jsonl (varve check), the log and the data directory of each node',
        ]),
  ].join('\n');
}

/** The command that replays a run. It lists every option, so that the plan survives changes of defaults. */
export function attackReplayLine({ seed, options, nodes, partitions }: Plan): string {
  const { level, strikes, records, nemeses, fileSystem, dropsPackets = false, patienceMs } = options;
  const size = options.nodesPerHost === undefined ? `--nodes ${nodes}` : `--nodes-per-host ${options.nodesPerHost}`;
  const flags = [`--strikes ${strikes}`, `--records ${records}`, size, `--partitions ${partitions}`];
  if (nemeses !== undefined) flags.push(`--only ${nemeses.join(',')}`);
  if (fileSystem !== undefined) flags.push(`--fs ${fileSystem}`);
  if (dropsPackets) flags.push('--packets');
  if (patienceMs !== undefined) flags.push(`--patience ${patienceMs / 1000}s`);
  if (options.messages) flags.push(`--messages ${options.messages}`);
  if (options.outageMs !== undefined) flags.push(`--outage ${options.outageMs / 1000}s`);
  if (options.maxWaitMs !== undefined) flags.push(`--max-wait ${options.maxWaitMs / 1000}s`);
  return `npx varve torture ${level} --seed ${seed} ${flags.join(' ')}`;
}
