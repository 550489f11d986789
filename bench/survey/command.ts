/** `varve bench tune` without a topic, or with a pattern: surveys the cluster. */
import type { Command } from 'commander';
import { checkDistinct, outputPath } from '../../harness/output-paths.js';
import { compilePattern, loadPatterns, type Matcher } from '../../src/access/patterns.js';
import { sizeOf } from '../../src/cli/reports/balance-report.js';
import { ProgressLine } from '../../src/cli/reports/progress-line.js';
import { VarveError } from '../../src/errors/errors.js';
import { invalidValue } from '../../src/input/quantities.js';
import { quoted } from '../../src/input/terminal-text.js';
import { TOPIC_PATTERN } from '../../src/conventions/topic-name.js';
import { jsonText, writeResult } from '../machine/workspace.js';
import { connectKafka, type RemoteFlags, remoteKindOf } from '../remote/flags.js';
import { surveyPage, surveyText } from './report.js';
import { type Survey, survey } from './survey.js';

interface SurveyFlags extends RemoteFlags {
  readonly topic?: string;
  readonly json?: string;
  readonly html?: string;
}

const ONE_TOPIC_FLAGS = ['p99', 'client', 'linger', 'batch', 'producers', 'rate', 'seconds', 'dir'];

/** @throws VarveError INVALID_CONFIG for a flag that belongs to the other use of the command */
export function asksForSurvey(command: Command): boolean {
  const { topic = '*', html } = command.opts<SurveyFlags>();
  const isSurvey = topic.includes('*');
  const given = ONE_TOPIC_FLAGS.find((name) => command.getOptionValueSource(name) === 'cli');
  if (isSurvey && given)
    throw new VarveError('INVALID_CONFIG', `--${given}: requires --topic with the name of one topic`);
  if (!isSurvey && html !== undefined)
    throw new VarveError(
      'INVALID_CONFIG',
      '--html: only a survey has a page; leave out --topic, or give it a pattern with *',
    );
  return isSurvey;
}

export async function runSurvey(flags: SurveyFlags): Promise<void> {
  if (remoteKindOf(flags) !== 'kafka')
    throw new VarveError(
      'INVALID_CONFIG',
      "name the cluster's Kafka listeners with --kafka, or one topic with --broker and --topic",
    );
  const [json, html] = (['json', 'html'] as const).map((name) =>
    flags[name] === undefined ? undefined : outputPath(`--${name}`, flags[name]),
  );
  checkDistinct({ '--json': json, '--html': html, '--command-config': flags.commandConfig });
  const result = await surveyMatching(flags);
  process.stdout.write(surveyText(result));
  await writeResult('JSON', json, () => jsonText(result));
  await writeResult('page', html, () => surveyPage(result));
  if (result.topics.some(({ remarks }) => remarks.some((remark) => remark.startsWith('unreachable'))))
    process.exitCode = 1;
}

async function surveyMatching(flags: SurveyFlags): Promise<Survey> {
  const { topic: pattern = '*' } = flags;
  const matches = await matcherOf(pattern);
  const client = await connectKafka(flags);
  const line = new ProgressLine(process.stderr);
  try {
    const all = await client.listTopics();
    const topics = new Map([...all].filter(([name]) => matches(name)));
    if (topics.size === 0)
      throw new VarveError('UNKNOWN_TOPIC', `no topic matches ${quoted(pattern)}; this user may describe ${all.size}`);
    const show = (done: number, bytes: number): void =>
      line.show(`surveyed ${done} of ${topics.size} topics, read ${sizeOf(bytes)}`);
    show(0, 0);
    return await survey(client, topics, flags, show);
  } finally {
    line.end();
    await client.close();
  }
}

/** `*` stands for any text. So does `.*`, which users of Kafka's tools write. */
async function matcherOf(pattern: string): Promise<Matcher> {
  if (!TOPIC_PATTERN.test(pattern.replaceAll('*', '_')))
    throw invalidValue('--topic', pattern, 'a topic name in which * stands for any text, such as "orders-*"');
  const literals = pattern.split(/\.?\*/).map((literal) => literal.replaceAll('.', '\\.'));
  const expression = `^${literals.join('.*')}$`;
  await loadPatterns([expression]);
  return compilePattern(expression);
}
