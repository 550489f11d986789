/** The text that `varve migrate` prints. */
import { TOPIC_CONFIGS } from '../../brokers/kafka/configs/topic-configs.js';
import type { TopicProgress } from '../../migration/copier.js';
import type { SourceGroup } from '../../migration/groups.js';
import type { Plan, TopicPlan } from '../../migration/plan.js';
import type { SwitchedPartition, SwitchResult } from '../../migration/handover.js';
import { type Rehearsal, SESSION_MS } from '../../migration/rehearsal.js';
import type { Verdict } from '../../migration/topic-comparison.js';
import { plural } from './plural.js';

const PROBLEMS_MAX = 20;
const ALWAYS_SHOWN = ['cleanup.policy', 'retention.ms'];

export function sizeText(bytes: number | null): string {
  if (bytes === null) return 'an unknown size';
  return bytes < 2 ** 20 ? `${(bytes / 1024).toFixed(1)} KiB` : `${(bytes / 2 ** 20).toFixed(1)} MiB`;
}

export function planLines({ topics, applications, nodes, notes, problems }: Plan, acls: readonly string[]): string[] {
  const section = (title: string, lines: readonly string[]): string[] =>
    lines.length === 0 ? [] : [title, ...indented(lines), ''];
  return [
    ...section('Topics', topics.flatMap(topicLines)),
    ...section(
      'Switch together, and add the topics that the same clients only write',
      applications.flatMap((each) => [each.topics.join(' '), `  groups: ${each.groups.join(', ')}`]),
    ),
    ...section(
      'Room for the new topics',
      nodes.map(
        ({ id, neededBytes, roomBytes }) =>
          `node ${id} needs about ${sizeText(neededBytes)}, and has room for ${sizeText(roomBytes)}`,
      ),
    ),
    ...section('ACLs', acls),
    ...section('Different, or not copied', notes),
    ...section('Problems', problems),
    problems.length === 0 ? `${plural(topics.length, 'topic')} can be copied` : plural(problems.length, 'problem'),
  ];
}

function topicLines({ topic, state, partitions, replicas, bytes, configs, groups }: TopicPlan): string[] {
  const shown = Object.entries(configs).filter(
    ([name, value]) => ALWAYS_SHOWN.includes(name) || value !== TOPIC_CONFIGS.get(name)!.default,
  );
  return [
    `${topic} (${state}): ${plural(partitions, 'partition')}, ${plural(replicas, 'replica')}, ${sizeText(bytes)}`,
    `  ${shown.map(([name, value]) => `${name}=${value}`).join(' ')}`,
    ...(groups.length === 0 ? [] : [`  groups: ${groups.join(', ')}`]),
  ];
}

export function progressText(topics: readonly TopicProgress[], bytes: number): string {
  const states = ['copying', 'waiting', 'switched', 'stopped'].flatMap((state) => {
    const some = topics.filter((each) => each.state === state);
    const lag = some.reduce((sum, each) => sum + (each.lag ?? 0), 0);
    return some.length === 0
      ? []
      : `${plural(some.length, 'topic')} ${state}${state === 'copying' ? ` with lag ${lag}` : ''}`;
  });
  return [`${sizeText(bytes)} copied`, ...states].join(', ');
}

export function copyLine({ topic, state, lag, problem }: TopicProgress): string {
  if (state === 'copying') return `${topic}: copied, lag ${lag}`;
  return `${topic}: ${state}${problem === undefined ? '' : `: ${problem}`}`;
}

export function verdictLines(
  { topic, records, compacted, inferredGaps, differences }: Verdict,
  groups: readonly SourceGroup[],
): string[] {
  if (differences.length > 0) return [`${topic}: NOT equal`, ...firstOf(differences)];
  const readers = groups.filter(({ offsets }) => offsets.some((each) => each.topic === topic));
  return [
    `${topic}: equal, ${plural(records, 'record')}${compacted === 0 ? '' : `, and ${compacted} compacted away on one side`}`,
    `  also equal: its configs, and the committed offsets of ${plural(readers.length, 'group')}`,
    ...firstOf(
      inferredGaps.map(
        ({ partition, start, end }) =>
          `partition ${partition}: the source returns nothing from offset ${start} up to ${end}, which counts as compacted away`,
      ),
    ),
  ];
}

export function switchLines({ topic, isOpen, partitions, problems }: SwitchResult): string[] {
  const outcome = !isOpen
    ? 'NOT switched'
    : partitions.length === 0
      ? 'was switched already'
      : 'switched, and open for writes';
  return [`${topic}: ${outcome}`, ...indented(partitions.map(partitionLine)), ...firstOf(problems)];
}

export function rehearsalLines({ topics, outage }: Rehearsal): string[] {
  const lines = topics.flatMap(({ topic, isOpen, problems }) => {
    if (isOpen) return [`${topic}: was switched already`, ...firstOf(problems)];
    if (problems.length > 0) return [`${topic}: NOT ready`, ...firstOf(problems)];
    return `${topic}: ${outage === null ? 'waits for the others' : 'ready'}`;
  });
  if (outage === null) {
    const isRefused = topics.some(({ isOpen }) => !isOpen);
    return isRefused
      ? [...lines, 'If Varve is only behind, keep "varve migrate copy" running, and rehearse again.']
      : lines;
  }
  const [wait, work] = [Math.ceil(outage.waitMs / 1000), Math.ceil(outage.workMs / 1000)];
  return [
    ...lines,
    `A switch now would take about ${wait + work} s: ${wait} s of waiting, and ${work} s to copy, compare and open.`,
    ...outage.lingeringGroups.map(
      (group) =>
        `The members of group "${group}" stay for their session.timeout.ms after they stop, ${SESSION_MS / 1000} s by default.`,
    ),
    'Add the time that your clients take to stop and to start.',
  ];
}

function partitionLine({ end, lastTimestamp, abortedTransactions }: SwitchedPartition, index: number): string {
  return [
    `partition ${index}: copied up to offset ${end}`,
    ...(typeof lastTimestamp === 'number'
      ? [`last record at ${new Date(lastTimestamp).toJSON() ?? lastTimestamp}`]
      : []),
    ...(abortedTransactions ? [`aborted ${plural(abortedTransactions, 'open transaction')}`] : []),
  ].join(', ');
}

function firstOf(problems: readonly string[]): string[] {
  const more = problems.length - PROBLEMS_MAX;
  return indented([...problems.slice(0, PROBLEMS_MAX), ...(more > 0 ? [`and ${more} more: see --json`] : [])]);
}

function indented(lines: readonly string[]): string[] {
  return lines.map((line) => `  ${line}`);
}
