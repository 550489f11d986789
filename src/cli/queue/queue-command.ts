/** `varve queue`: manages the brokers' queues. Exit code: 0 success, 1 failure, 2 usage error. */
import { Command } from 'commander';
import { VarveError } from '../../errors/errors.js';
import { integerArgument } from '../../input/argument.js';
import { quoted } from '../../input/terminal-text.js';
import { type NewQueue, PEEK_BODY_BYTES, PEEK_MAX, type QueueSummary } from '../../queue/operators/administration.js';
import { MAX_SHARDS } from '../../queue/shard/shard-commands.js';
import { ask, type BrokerFlags, explained, print, tellIfNobodyAnswers, withBroker } from '../broker-command.js';
import { QueueClient } from './queue-client.js';
import { plural } from '../reports/plural.js';
import { messageJson, queueJson, renderFacts, renderMessages, renderQueue, renderQueues } from './queue-report.js';
import { tlsOf } from '../tls-flags.js';

const BACKOFF_HELP =
  "how long a worker's failed job waits before each retry, such as 1000,60000; the last value repeats";
const TIMEOUT_HELP = 'a delivery that is not settled within this time has failed';
const NONE = 'none';

type OrNone<T> = { readonly [Name in keyof T]: T[Name] | typeof NONE };

const backoffArgument = (text: string): number[] => text.split(',').map((each) => integerArgument(0)(each.trim()));
const orNone =
  <T>(parse: (text: string) => T) =>
  (text: string): T | typeof NONE =>
    text === NONE ? NONE : parse(text);

export function queueCommand(): Command {
  const command = new Command('queue').description(
    'create, change, inspect, publish to, purge, redrive and delete queues',
  );
  command.command('list').description('list all queues with their counts').action(list);
  command
    .command('describe')
    .description('show the counts and settings of a queue')
    .argument('<queue>')
    .action(describe);
  command
    .command('peek')
    .description(`show messages from the head without taking them; bodies are cut after ${PEEK_BODY_BYTES / 1024} KiB`)
    .argument('<queue>')
    .option('--count <n>', `how many, up to ${PEEK_MAX}`, integerArgument(1, PEEK_MAX), 10)
    .action(peek);
  command
    .command('purge')
    .description('drop the ready and delayed messages of a queue; unacknowledged ones stay')
    .argument('<queue>')
    .action(purge);
  command
    .command('redrive')
    .description('move dead letters back to the queues that they came from')
    .argument('<queue>', 'the dead-letter queue')
    .option('--to <queue>', 'move them to this queue instead')
    .option('--limit <n>', 'at most this many (default: as many as are ready now)', integerArgument(1, 999_999_999_999))
    .addHelpText(
      'after',
      '\nA message is removed only after its target has stored it, so the command can be interrupted and run again.\n\nExample:\n  $ varve queue redrive failed --limit 100',
    )
    .action(redrive);
  command
    .command('create')
    .description('create a queue; in a virtual host other than /, name it @VHOST/NAME')
    .argument('<queue>')
    .option(
      '--max-length <n>',
      "the most ready messages; beyond that, a new job is refused, and a listener's oldest message is dead-lettered",
      integerArgument(0, 999_999_999_999),
    )
    .option(
      '--max-deliveries <n>',
      'dead-letter a message after this many failed deliveries',
      integerArgument(1, 999_999_999),
    )
    .option('--backoff-ms <list>', BACKOFF_HELP, backoffArgument)
    .option('--ack-timeout-ms <n>', TIMEOUT_HELP, integerArgument(1))
    .option(
      '--dead-letter-queue <queue>',
      "an existing queue for its dead letters (default: jobs are kept in QUEUE/failed, and a listener's messages are dropped)",
    )
    .action(create);
  command
    .command('alter')
    .description('change how a queue retries its messages, and keep the messages; "none" removes a setting')
    .argument('<queue>')
    .option(
      '--max-deliveries <n>',
      'dead-letter a message after this many failed deliveries',
      orNone(integerArgument(1, 999_999_999)),
    )
    .option('--backoff-ms <list>', BACKOFF_HELP, orNone(backoffArgument))
    .option('--ack-timeout-ms <n>', TIMEOUT_HELP, orNone(integerArgument(1)))
    .option('--dead-letter-queue <queue>', 'the queue for its dead letters')
    .addHelpText(
      'after',
      '\nThis raises the revision of the queue by one. A declaration with a higher revision changes the settings again.\n\nExample:\n  $ varve queue alter mail --max-deliveries 5 --backoff-ms 1000,60000 --dead-letter-queue failed',
    )
    .action(alter);
  command
    .command('delete')
    .description('delete a queue and its messages')
    .argument('<queue>')
    .option('--if-empty', 'only if it has no messages')
    .option('--if-unused', 'only if it has no consumers')
    .action(remove);
  command
    .command('publish')
    .description('publish one message to a queue')
    .argument('<queue>')
    .argument('<body>')
    .option('--content-type <type>', 'the media type of the body, such as application/json')
    .action(publish);
  command
    .command('shards')
    .description('show or raise the number of Raft groups that hold the queues')
    .argument('[count]', `how many there are to be, up to ${MAX_SHARDS}`, integerArgument(1, MAX_SHARDS))
    .addHelpText(
      'after',
      '\nNew queues are spread over all shards; existing ones stay where they are. The number cannot be reduced.\n\nExample:\n  $ varve queue shards 16',
    )
    .action(shards);
  for (const each of command.commands) withBroker(each);
  return command;
}

async function list(flags: BrokerFlags): Promise<void> {
  const queues: QueueSummary[] = [];
  await withQueues(flags, async (client) => {
    for (
      let page = await client.read('list', '');
      page.length > 0;
      page = await client.read('list', page.at(-1)!.name)
    ) {
      queues.push(...page);
    }
  });
  print(flags.json === true ? queues.map(queueJson) : renderQueues(queues));
}

async function describe(name: string, flags: BrokerFlags): Promise<void> {
  const { id, ...queue } = await withQueues(flags, (client) => client.read('describe', name));
  print(flags.json === true ? queueJson(queue) : renderQueue(queue));
}

async function peek(name: string, flags: BrokerFlags & { readonly count: number }): Promise<void> {
  const messages = await withQueues(flags, (client) => client.read('peek', name, flags.count));
  print(flags.json === true ? messages.map(messageJson) : renderMessages(messages));
}

async function purge(queue: string, flags: BrokerFlags): Promise<void> {
  const purged = await withQueues(flags, (client) => client.change('purge', queue));
  print(flags.json === true ? { queue, purged } : `purged ${plural(purged, 'message')} from ${quoted(queue)}`);
}

async function create(queue: string, flags: BrokerFlags & NewQueue): Promise<void> {
  const { maxLength, maxDeliveries, backoffMs, ackTimeoutMs, deadLetterQueue } = flags;
  // The previous release refuses a setting that it does not know, even one that is undefined.
  const settings = {
    maxLength,
    maxDeliveries,
    deadLetterQueue,
    ...(backoffMs && { backoffMs }),
    ...(ackTimeoutMs && { ackTimeoutMs }),
  };
  const isNew = await withQueues(flags, (client) => client.change('create', queue, settings), true);
  print(
    flags.json === true ? { queue, isNew } : isNew ? `created queue ${quoted(queue)}` : `queue ${quoted(queue)} exists`,
  );
}

async function alter(queue: string, flags: BrokerFlags & OrNone<NewQueue>, command: Command): Promise<void> {
  const { maxDeliveries, backoffMs, ackTimeoutMs, deadLetterQueue } = flags;
  const deadLetter =
    deadLetterQueue === undefined || deadLetterQueue === NONE ? deadLetterQueue : { queue: deadLetterQueue };
  const given = Object.entries({ maxDeliveries, backoffMs, ackTimeoutMs, deadLetter }).filter(
    ([, value]) => value !== undefined,
  );
  if (given.length === 0) command.error('error: give a setting to change, such as --max-deliveries');
  const changes = Object.fromEntries(given.map(([name, value]) => [name, value === NONE ? null : value]));
  const settings = await withQueues(flags, (client) => client.change('alter', queue, changes));
  print(flags.json === true ? { queue, settings } : `changed queue ${quoted(queue)}\n${renderFacts(settings)}`);
}

async function remove(
  queue: string,
  flags: BrokerFlags & { readonly ifUnused?: boolean; readonly ifEmpty?: boolean },
): Promise<void> {
  const { ifUnused = false, ifEmpty = false } = flags;
  const deleted = await withQueues(flags, (client) => client.change('delete', queue, ifUnused, ifEmpty));
  print(
    flags.json === true
      ? { queue, deleted }
      : `deleted queue ${quoted(queue)} with ${plural(deleted, 'ready message')}`,
  );
}

async function publish(
  queue: string,
  body: string,
  flags: BrokerFlags & { readonly contentType?: string },
): Promise<void> {
  const message = { body: Buffer.from(body), contentType: flags.contentType };
  await withQueues(flags, (client) => client.change('publish', queue, message));
  print(flags.json === true ? { queue, published: 1 } : `published 1 message to ${quoted(queue)}`);
}

async function redrive(
  queue: string,
  flags: BrokerFlags & { readonly to?: string; readonly limit?: number },
): Promise<void> {
  let moved = 0;
  const report = (): void =>
    print(flags.json === true ? { queue, moved } : `moved ${plural(moved, 'message')} from ${quoted(queue)}`);
  await withQueues(flags, async (client) => {
    // Every round names the queue's id, so that none goes on with a new queue of that name.
    const { id, ready } = await client.read('describe', queue);
    // Move at most the messages that are ready now: any that fail again return to the tail, which could loop forever.
    const limit = Math.min(flags.limit ?? Infinity, ready);
    for (let count = 1; count > 0 && moved < limit; moved += count) {
      count = await client.change('redrive', queue, flags.to ?? null, limit - moved, id);
    }
  }).catch((error: unknown) => {
    if (moved > 0) report();
    throw error;
  });
  report();
}

async function shards(count: number | undefined, flags: BrokerFlags): Promise<void> {
  const shards = await ask(flags, async (admin) => {
    if (count !== undefined) await admin.addQueueShards(count);
    return admin.queueShards();
  });
  print(flags.json === true ? { shards } : `the queues have ${plural(shards, 'shard')}`);
}

async function withQueues<T>(
  flags: BrokerFlags,
  action: (client: QueueClient) => Promise<T>,
  isCreating = false,
): Promise<T> {
  void tellIfNobodyAnswers(flags);
  const client = new QueueClient({ brokers: flags.broker, ...tlsOf(flags) });
  try {
    await client.connect(isCreating);
    return await action(client);
  } catch (error) {
    throw error instanceof VarveError ? explained(error, flags) : error;
  } finally {
    client.close();
  }
}
