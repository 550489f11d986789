/** `varve table`: reads, dumps, loads, purges and salvages a table, in a folder or in a cluster. docs/guides/table-data.md is the guide. */
import { createReadStream, existsSync, statSync, writeFileSync } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { join, resolve, sep } from 'node:path';
import { Command, Option } from 'commander';
import { onFiles } from '../backup/files.js';
import { OFFLINE_SIZES } from '../backup/offline-node.js';
import { VarveError } from '../errors/errors.js';
import { argument } from '../input/argument.js';
import { LineError } from '../input/lines.js';
import { quoted } from '../input/terminal-text.js';
import { cannotRead } from '../input/text-file.js';
import { invalidValue, parseChoice, parsePath } from '../input/values.js';
import { META_FILE } from '../store/recovery/data-directory.js';
import { type RangeOptions, rangeOf } from '../table/table-iterator.js';
import { type LinkOptions, withSalvageAdvice } from '../table/table-link.js';
import { EntryWriter, type KeyEntry, livePages, type Page, withTable } from '../table/transfer/entries.js';
import { findLog } from '../table/transfer/folder-log.js';
import { salvageTable } from '../table/transfer/salvage.js';
import { storedPages } from '../table/transfer/stored-table.js';
import { type BrokerFlags, print, tellIfNobodyAnswers, withBroker } from './broker-command.js';
import { dumpChunks, entryLine, jsonLine, readDump } from './records/dump-text.js';
import { jsonBytes } from './records/record-text.js';
import { writeOutput } from './records/standard-output.js';
import { plural } from './reports/plural.js';
import { purgeReporter } from './reports/purge-report.js';
import { SalvageReport } from './reports/salvage-report.js';
import { tlsOf } from './tls-flags.js';

interface Flags extends BrokerFlags {
  readonly keyEncoding?: (typeof KEY_ENCODINGS)[number];
  readonly prefix?: string;
  readonly gte?: string;
  readonly lt?: string;
  readonly overwrite?: boolean;
  readonly name?: string;
  readonly report?: string;
}

const KEY_ENCODINGS = ['utf8', 'hex', 'base64'] as const;
const TABLE = 'a name in the cluster, or the path of a folder, with a slash: ./sessions';
/** The exit code of a command that has worked, but found no such key, or not all keys. */
const INCOMPLETE = 3;

export function tableCommand(): Command {
  const table = new Command('table').description('key-value tables').addHelpText(
    'after',
    `
To restore a table from a backup, use "varve backup restore-topics". To list or delete tables, use "varve topic".

Exit code: 0 success, 1 failure, 2 invalid input or flags, 3 no such key, or salvaged with losses.

Examples:
  $ varve table get ./sessions session/ada
  $ varve table dump ./sessions | varve table load sessions --broker 127.0.0.1:9101
  $ varve table purge sessions --broker 127.0.0.1:9101
  $ varve table salvage ./sessions ./sessions-new --report doubts.jsonl`,
  );
  const keyEncoding = (): Option =>
    new Option('--key-encoding <encoding>', 'how the keys on the command line are written')
      .choices(KEY_ENCODINGS)
      .argParser(argument((text) => parseChoice(text, KEY_ENCODINGS)))
      .default('utf8');
  table
    .command('get')
    .description("print a key's value, byte for byte")
    .argument('<table>', TABLE)
    .argument('<key>')
    .addOption(keyEncoding())
    .action(get);
  table
    .command('dump')
    .description('print the keys and values of one revision, as JSON lines')
    .argument('<table>', TABLE)
    .addOption(new Option('--prefix <key>', 'only the keys that begin with this').conflicts(['gte', 'lt']))
    .option('--gte <key>', 'only the keys from this one on')
    .option('--lt <key>', 'only the keys before this one')
    .addOption(keyEncoding())
    .action(dump);
  table
    .command('load')
    .description('write a dump into a table, which is created if it is missing')
    .argument('<table>', TABLE)
    .argument('[file]', 'the dump, which is checked before anything is written (default: standard input)')
    .option('--overwrite', 'allow a table that has keys, and replace those that the dump has too')
    .action(load);
  table
    .command('purge')
    .description('erase deleted and overwritten keys and values from the files of all replicas')
    .argument('<table>', TABLE)
    .action(purge);
  table
    .command('salvage')
    .description('copy what can be read of a damaged table into a new one, and report the rest')
    .argument('<folder>', 'the damaged table, which is only read')
    .argument('<new-table>', TABLE)
    .option('--name <table>', "the table's name, if the folder is a stopped node's data directory")
    .option('--report <file>', 'list every key that is missing or may be wrong in this new file, as JSON lines')
    .action(salvage);
  for (const command of table.commands) withBroker(command);
  return table;
}

async function get(table: string, text: string, flags: Flags, command: Command): Promise<void> {
  const key = parseKey(text, flags);
  let entry: KeyEntry | undefined;
  await withPages(locate(table, command), { gte: key, lte: key }, async (pages) => {
    for await (const { entries } of pages) entry ??= entries[0];
  });
  if (entry === undefined) {
    process.stderr.write(`varve: table ${quoted(table)} has no key ${quoted(text)}\n`);
    process.exitCode = INCOMPLETE;
    return;
  }
  await writeOutput(flags.json ? entryLine(entry) : entry.value);
  if (!flags.json && process.stdout.isTTY) print('');
}

async function dump(table: string, flags: Flags, command: Command): Promise<void> {
  const gte = parseKey(flags.prefix ?? flags.gte ?? '', flags);
  const lt =
    flags.prefix !== undefined ? endOfPrefix(gte) : flags.lt === undefined ? undefined : parseKey(flags.lt, flags);
  await withPages(locate(table, command), { gte, ...(lt && { lt }) }, async (pages) => {
    for await (const chunk of dumpChunks(pages)) if (!(await writeOutput(chunk))) break;
  });
}

async function load(table: string, path: string | undefined, flags: Flags, command: Command): Promise<void> {
  const target = locate(table, command);
  const file = path === '-' ? undefined : path;
  if (file === undefined && process.stdin.isTTY)
    throw new VarveError('INVALID_ARGUMENT', 'name the file of a dump, or pipe one in');
  // A pipe can be read only once.
  if (file !== undefined && existsSync(file) && statSync(file).isFile()) for await (const _ of entriesIn(file));
  const entries = entriesIn(file);
  // Input that is no dump at all creates no table.
  let next = await entries.next();
  const { written, expired } = await withTable(target, async (opened) => {
    if (!flags.overwrite && (await opened.keys({ limit: 1 }).all()).length > 0)
      throw new VarveError(
        'TOPIC_EXISTS',
        `table ${quoted(table)} has keys: load into a new table, or add --overwrite`,
      );
    const writer = new EntryWriter(opened);
    try {
      for (; !next.done; next = await entries.next()) await writer.add([next.value]);
      await writer.flush();
    } catch (error) {
      throw advised(
        error,
        `The load has stopped after ${plural(writer.written, 'key')}; to finish it, repeat it with --overwrite`,
      );
    }
    return writer;
  });
  const skipped = expired === 0 ? '' : `; left out ${plural(expired, 'expired key')}`;
  print(flags.json ? { table, keys: written, expired } : `loaded ${plural(written, 'key')} into ${table}${skipped}`);
}

async function purge(table: string, flags: Flags, command: Command): Promise<void> {
  const onProgress = purgeReporter((line) => process.stderr.write(`${line}\n`));
  await withTable({ ...locate(table, command), createIfMissing: false }, (opened) => opened.purge({ onProgress }));
  print(flags.json ? { table, purged: true } : `purged ${table}: no replica's files have what was deleted before`);
}

async function salvage(folder: string, table: string, flags: Flags, command: Command): Promise<void> {
  const target = locate(table, command);
  // Opening a table would recover it, and so change it, before its existence is noticed.
  if (
    target.directory !== undefined &&
    (existsSync(join(target.directory, META_FILE)) || isWithin(folder, target.directory))
  )
    throw new VarveError('INVALID_ARGUMENT', `cannot salvage into ${table}: name a new folder outside ${folder}`);
  const { log, refusal } = await findLog(folder, flags.name);
  const report = new SalvageReport();
  const salvaged = await withNewFile(flags.report, (write) =>
    salvageTable(log, target, (key, doubt) => {
      report.add(key, doubt);
      write?.(jsonLine({ key: jsonBytes(key), doubt }));
    }),
  );
  const opening = refusal === undefined ? [] : [`the folder cannot be opened: ${refusal.message}`];
  print(
    flags.json
      ? { table, ...salvaged, ...report.counts, refusal: refusal?.message }
      : [...opening, ...report.lines(salvaged, table)].join('\n'),
  );
  if (!report.isWhole(salvaged)) process.exitCode = INCOMPLETE;
}

/** No name in a cluster has a slash. A bare name that is also a local table's folder could send a load to the wrong place. */
function locate(table: string, command: Command): LinkOptions {
  const flags = command.opts<Flags>();
  const namesCluster = command.getOptionValueSource('broker') === 'cli';
  if (/[/\\]|^\.\.?$/.test(table)) {
    if (namesCluster)
      throw new VarveError('INVALID_ARGUMENT', `${quoted(table)} is a folder, so --broker does not apply`);
    return { directory: parsePath(table), store: OFFLINE_SIZES };
  }
  if (!namesCluster && existsSync(join(table, META_FILE)))
    throw new VarveError(
      'INVALID_ARGUMENT',
      `write ./${table} for the folder, or give --broker for the table of that name in a cluster`,
    );
  void tellIfNobodyAnswers(flags);
  return { name: table, brokers: flags.broker, ...tlsOf(flags) };
}

/** A folder is read without opening it, so it may be read-only, and stays readable for the release that wrote it. */
async function withPages(
  table: LinkOptions,
  range: RangeOptions,
  use: (pages: AsyncIterable<Page>) => Promise<void>,
): Promise<void> {
  const { directory } = table;
  if (directory === undefined)
    return withTable({ ...table, createIfMissing: false }, (opened) => use(livePages(opened, range)));
  const { log, refusal } = await findLog(directory);
  try {
    if (refusal !== undefined) throw refusal;
    await use(storedPages(log, rangeOf(range)));
  } catch (error) {
    throw withSalvageAdvice(error, directory);
  }
}

async function* entriesIn(file: string | undefined): AsyncGenerator<KeyEntry, void> {
  const name = file ?? 'standard input';
  try {
    yield* readDump(file === undefined ? process.stdin : createReadStream(file));
  } catch (cause) {
    if (!(cause instanceof LineError)) throw cannotRead(name, cause, 'INVALID_ARGUMENT');
    throw new VarveError('INVALID_ARGUMENT', `${name}, line ${cause.line}: ${cause.message}`, { cause });
  }
}

/** Removes the file if the work fails, since a part of a report would pass for the whole. */
async function withNewFile<T>(
  path: string | undefined,
  work: (write?: (text: string) => void) => Promise<T>,
): Promise<T> {
  if (path === undefined) return work();
  const file = await onFiles(path, () => open(path, 'wx'), 'INVALID_ARGUMENT');
  try {
    return await onFiles(path, () => work((text) => writeFileSync(file.fd, text)).finally(() => file.close()));
  } catch (error) {
    await rm(path, { force: true });
    throw error;
  }
}

function parseKey(text: string, { keyEncoding = 'utf8' }: Flags): Buffer {
  const key = Buffer.from(text, keyEncoding);
  // Node.js silently skips what it cannot decode.
  if (key.toString(keyEncoding) === (keyEncoding === 'hex' ? text.toLowerCase() : text)) return key;
  throw invalidValue('key', text, keyEncoding);
}

/** The first key after all that have the prefix; undefined if there is none. */
function endOfPrefix(prefix: Buffer): Buffer | undefined {
  const last = prefix.findLastIndex((byte) => byte < 0xff);
  return last < 0 ? undefined : Buffer.concat([prefix.subarray(0, last), Buffer.of(prefix[last]! + 1)]);
}

function isWithin(folder: string, path: string): boolean {
  return (resolve(path) + sep).startsWith(resolve(folder) + sep);
}

function advised(cause: unknown, advice: string): unknown {
  return cause instanceof VarveError ? new VarveError(cause.code, `${cause.message}. ${advice}`, { cause }) : cause;
}
