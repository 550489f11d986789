/** The short and the full help of `varve bench`, and the errors that name the replacement for a flag of Kafka's own tools. */
import { type Command, Help, Option } from 'commander';

const QUESTIONS = `Usage: varve bench [options] [command]

Measures the speed and the data loss of each setting, and writes a report.

What does a setting cost, and what does it lose? (1 to 3 minutes each)
  $ varve bench --acks 0,1,all
  $ varve bench --replicas 1,3,5
  $ varve bench --idempotence on,off --partitions 1,12
... with one replica in another region, and by min.insync.replicas?
  $ varve bench --far-replica 0,70ms --min-insync 2,3
Which acks, flush, batch size and codec should I use? (5 minutes)
  $ varve bench --preset start [--rate 5000 --p99 50 --payload events.ndjson]
How fast is my Kafka, what does flush.messages=1 cost, and what should change?
  $ varve bench --kafka host:9092
  $ varve bench --kafka host:9092 --flush sync,none
  $ varve bench tune --kafka host:9092
What is the highest rate within my p99?   $ varve bench knee --p99 10
Is my change slower?                      $ varve bench ab ../main-checkout
How do other brokers compare?             $ varve bench peers

All flags, presets and commands: varve bench --help-all
`;

/** What to use instead of each flag of kafka-producer-perf-test. */
const KAFKA_FLAGS: Readonly<Record<string, string>> = {
  'bootstrap-server': '--kafka host:port',
  'record-size': '--size',
  throughput: '--rate, or leave it out for the highest rate',
  'num-records': '--seconds, and --max-bytes to cap what a cluster gets',
  'warmup-records': '--warmup, which takes seconds',
  'payload-file': '--payload',
  topic: '--topic-prefix, since the benchmark creates and deletes its own topics',
  'replication-factor': '--replicas',
  'producer-props': '--acks, --batch, --linger and --compression',
  'command-property': '--acks, --batch, --linger and --compression',
  'producer.config': '--command-config',
};

/**
 * Makes `--help` print one screen of common questions with their commands, and adds `--help-all` for the full list of flags.
 * @param details the text that follows the flags in `--help-all`
 */
export function withHelp(command: Command, details: string): Command {
  let showsAll = false;
  command.option('--help-all', 'show all flags, presets and commands').on('option:help-all', () => {
    showsAll = true;
    command.help();
  });
  for (const [name, instead] of Object.entries(KAFKA_FLAGS)) {
    command.addOption(new Option(`--${name} [value]`).hideHelp());
    command.on(`option:${name}`, () => command.error(`--${name} is a flag of Kafka's tools: use ${instead}`));
  }
  return command.configureHelp({
    formatHelp: (shown, help) =>
      showsAll ? `${Help.prototype.formatHelp.call(help, shown, help)}${details}\n` : QUESTIONS,
  });
}
