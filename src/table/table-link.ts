/** Opens or creates a table, and carries a handle's requests to its leader: in a local folder, from a node, or from a plain client. */
import { attemptMsWithin } from '../concurrency/backoff.js';
import { REPEATABLE } from '../concurrency/repeated-errors.js';
import { checkInteger, invalid, isObject } from '../errors/arguments.js';
import { createTopic, listTopics, type TopicSummary } from '../client/admin/topics.js';
import { type ClientRuntime, ClusterClient } from '../client/cluster-client.js';
import type { NodeLink } from '../client/node-link.js';
import type { ClientOptions } from '../client/options.js';
import { resolveClientOptions } from '../client/resolved-options.js';
import { crcOf, responseBytes } from '../cluster/machine/call-replies.js';
import type { MachineCallHeader } from '../cluster/machine/machine-calls.js';
import type { Node } from '../cluster/node/node.js';
import type { CreateTopicOptions } from '../cluster/topic-commands.js';
import { type Environment, systemEnvironment } from '../system/environment.js';
import { VarveError } from '../errors/errors.js';
import { shellWord } from '../input/terminal-text.js';
import { EmbeddedMachineLog } from '../machine/embedded-machine.js';
import { RunningMachine } from '../machine/running-machine.js';
import { pack, unpack } from '../machine/values.js';
import { defaultMemoryLimitBytes } from '../system/memory-limit.js';
import { retry, retryWithin, timeoutError } from '../concurrency/retry.js';
import { FrameType } from '../rpc/protocol.js';
import { openStore } from '../store/store.js';
import { isTopicName, TABLE_MACHINE } from '../conventions/topic-name.js';
import { MAX_CALL_BYTES, type Replies, type Request } from '../table-state/table-calls.js';
import { answerErasure, LOCAL_NODE } from '../table-leader/replica-erasure.js';
import { TABLE_MACHINE_OPTIONS, TableMachine } from '../table-leader/table-machine.js';
import { DEFAULT_SEGMENT_BYTES, FIXED_SEGMENTS } from '../table-leader/value-reclaimer.js';
import type { TableOptions } from './table-options.js';

export interface SendOptions {
  /** Gives the request's bytes, if the caller has encoded parts of it already. */
  readonly encode?: () => Buffer;
  /** Sees the error of each attempt. */
  readonly onFailure?: (error: VarveError) => void;
  readonly timeoutMs?: number | undefined;
}

export interface TableLink {
  readonly name: string;
  readonly environment: Environment;
  /** Set if replies are never encoded. */
  readonly isLocal?: true;
  /** Repeats a request until the leader answers or refuses it. */
  send<R extends Request>(request: R, options?: SendOptions): Promise<Replies[R[0]]>;
  close(): Promise<void>;
}

export interface LinkOptions extends Omit<TableOptions, 'keyEncoding' | 'valueEncoding'> {
  /** Lets a restore open the table that it fills. */
  readonly isRestore?: boolean;
}

/** The topic property of a table that is being restored. That of other topics would keep the table's own commands out of its log. */
export const RESTORING_TABLE = 'varve.restoring-table';
/** How long closing waits to end a session or release pins, which would otherwise expire. */
export const GOODBYE_MS = 1000;
const DEFAULT_TIMEOUT_MS = 30_000;
export const LOCAL_TOPIC = 'table';
/** The timers of a local table do not keep its process alive, since programs for level often leave their database open. */
const BACKGROUND: Environment = {
  ...systemEnvironment,
  after(ms, task) {
    const timer = systemEnvironment.after(ms, task);
    timer.unref();
    return timer;
  },
};
const CLIENT_OPTIONS = ['brokers', 'node', 'clusterId', 'tls', 'requestTimeoutMs'] as const;
const OWN_OPTIONS = [...CLIENT_OPTIONS, 'name', 'directory', 'replicas', 'segmentBytes', 'memoryLimitBytes', 'store'];

/** The options that are left for level, which hands them to its hooks. */
export function levelOptionsOf(options: LinkOptions): object {
  return Object.fromEntries(Object.entries(options).filter(([name]) => !OWN_OPTIONS.includes(name)));
}

/** @throws VarveError INVALID_ARGUMENT */
export function checkLocation(options: LinkOptions): void {
  if (!isObject(options as unknown) || (options.directory ?? options.node ?? options.brokers) === undefined)
    throw new VarveError('INVALID_ARGUMENT', 'a table needs { directory }, { node, name } or { brokers, name }');
  const isLocal = options.directory !== undefined;
  const foreign = isLocal
    ? (['brokers', 'node', 'tls', 'replicas'] as const)
    : (['store', 'memoryLimitBytes'] as const);
  const given = foreign.find((name) => options[name] !== undefined);
  if (given !== undefined)
    throw new VarveError(
      'INVALID_ARGUMENT',
      `a table ${isLocal ? 'in a directory' : 'in a cluster'} has no option "${given}"`,
    );
  if (options.memoryLimitBytes !== undefined) checkInteger('memoryLimitBytes', options.memoryLimitBytes, 1);
  if (isLocal) return;
  if (typeof options.name !== 'string' || !isTopicName(options.name))
    throw invalid('table name', options.name, 'up to 249 of the characters a-zA-Z0-9._-');
  resolveClientOptions(clientOptionsOf(options));
}

/** An id that no other handle chooses. It is never 0. */
export function randomId({ environment }: TableLink): number {
  return 1 + environment.randomBytes(6).readUIntBE(0, 6);
}

/** @param warn gets the failures of a local table's background work */
export function openLink(
  options: LinkOptions,
  warn: (error: VarveError) => void,
  runtime?: ClientRuntime,
): Promise<TableLink> {
  const { directory } = options;
  if (directory !== undefined)
    return openLocal(directory, options, warn).catch((error: unknown) =>
      Promise.reject(withSalvageAdvice(error, directory)),
    );
  if (options.node !== undefined) return openOnNode(options.node, options.name!, options);
  return openAsClient(options.name!, options, runtime);
}

/** Adds the remedy to an error that says that a local table is corrupted. */
export function withSalvageAdvice(cause: unknown, directory: string): unknown {
  if (!(cause instanceof VarveError) || !cause.code.startsWith('CORRUPT_')) return cause;
  const advice = `To save what can be read, run "varve table salvage ${shellWord(directory)} ./NEW-FOLDER"`;
  return new VarveError(cause.code, `${cause.message}. ${advice}`, { cause });
}

async function openLocal(name: string, options: LinkOptions, warn: (error: VarveError) => void): Promise<TableLink> {
  const store = await openStore(name, { ...options.store, create: options.createIfMissing === true });
  try {
    store.keepsJournalSmall = options.store?.journalMaxBytes === undefined;
    const logs = store.listLogs();
    if (logs.some(({ topic }) => topic !== LOCAL_TOPIC))
      throw new VarveError('DIRECTORY_MISMATCH', `${name} holds logs that are not a table's: choose another folder`);
    checkPresence(name, logs.length > 0, options);
    const log = await store.openOwnLog(LOCAL_TOPIC, 0, logSettingsOf(options));
    // Reserve disk space now, since on a full disk even the first deletion needs it.
    await store.keepHeadroom([LOCAL_TOPIC]);
    const environment = systemEnvironment;
    const machine = new TableMachine({
      name,
      environment,
      memory: { limitBytes: options.memoryLimitBytes ?? defaultMemoryLimitBytes(), alarm: undefined },
      segmentBytes: log.options.segmentBytes,
      growsSegments: options.segmentBytes === undefined,
      log,
      nodes: {
        ids: () => [LOCAL_NODE],
        ask: (_, request) => answerErasure({ store, topicId: log.topicId, log, isMember: true }, request),
      },
      // The only handle ends with the table, so it cannot leave pins behind.
      pinIdleMs: Infinity,
      onFailure: warn,
      keepHeadroom: () => store.keepHeadroom([LOCAL_TOPIC]),
    });
    const running = new RunningMachine(new EmbeddedMachineLog(log), machine, TABLE_MACHINE_OPTIONS, BACKGROUND);
    machine.attach(running);
    await running.whenLeading();
    void running.stopped.then((reason) => reason.code !== 'CLOSED' && warn(reason));
    // These are the sessions of a process that crashed, perhaps within a large batch. If the disk is full, they expire later.
    for (const { id, nonce } of running.sessions.rows) running.endSession([id, nonce]).catch(() => {});
    // Retries end once the store has failed, since a local table has no other replica that could take over.
    const mayRecover = (): boolean => running.ended === undefined && store.failed === undefined;
    const send = sender(name, environment, options, (request, encode) => machine.respond(request, encode), mayRecover);
    // While the log's time is ahead, the next run counts its downtime from the date of the last append, which only a checkpoint records.
    // A program may leave its table open. If the checkpoint fails, keys only live longer.
    const recordDate = (): void => void store.checkpoint().catch(() => {});
    // biome-ignore lint/style/noRestrictedGlobals: a local table runs only in a real process
    if (running.clock.leadMs > 0) process.once('beforeExit', recordDate);
    const close = async (): Promise<void> => {
      // biome-ignore lint/style/noRestrictedGlobals: a local table runs only in a real process
      process.off('beforeExit', recordDate);
      try {
        if (running.isLeading) await machine.beforeClose();
      } finally {
        running.close();
        await store.close();
      }
    };
    return { name, environment, isLocal: true, send, close };
  } catch (error) {
    await store.close();
    throw error;
  }
}

async function openOnNode(node: Node, name: string, options: LinkOptions): Promise<TableLink> {
  const { cluster, environment } = node;
  const wait = { timeoutMs: options.requestTimeoutMs ?? DEFAULT_TIMEOUT_MS };
  await cluster.sync(wait);
  checkPresence(name, cluster.view.topic(name) !== undefined, options);
  if (options.errorIfExists) await cluster.createTopic(name, topicOf(options), wait);
  checkUsable(await cluster.createIfMissing(name, topicOf(options), wait), options);
  const { route } = node.machine(name, 0);
  let isOpen = true;
  const attempt = async (_: Request, encode: () => Buffer, leftMs: number): Promise<unknown> => {
    cluster.closing.throwIfAborted();
    return unpack((await route.call(['table'], encode(), leftMs)) as Buffer);
  };
  const close = async (): Promise<void> => {
    isOpen = false;
  };
  const repeated = sender(name, environment, options, attempt, () => isOpen && route.diskFailure === undefined);
  const send: TableLink['send'] = (request, sendOptions) => repeated(request, sendOptions).catch(route.blameDisk);
  return { name, environment, send, close };
}

async function openAsClient(name: string, options: LinkOptions, runtime?: ClientRuntime): Promise<TableLink> {
  const resolved = resolveClientOptions(clientOptionsOf(options));
  const cluster = new ClusterClient(resolved, runtime);
  const { topicId } = await ensureTopic(cluster, name, options).catch((error: unknown) => {
    cluster.close();
    throw error;
  });
  const send: TableLink['send'] = async (
    request,
    { encode, onFailure, timeoutMs = resolved.requestTimeoutMs } = {},
  ) => {
    const bytes = encode?.() ?? packRequest(request);
    const header: MachineCallHeader = [name, 0, topicId, crcOf(bytes), ['table']];
    const ask = async (link: NodeLink, knownId: string, leftMs: number): Promise<Buffer | undefined> => {
      // Either the metadata is stale, or another table has taken the name.
      if (knownId !== topicId && (await listTopics(cluster, [name]))[0]?.topicId !== topicId) return undefined;
      try {
        return responseBytes(await link.request(FrameType.MachineCall, header, attemptMsWithin(leftMs), [bytes]));
      } catch (error) {
        onFailure?.(error as VarveError);
        throw error;
      }
    };
    const reply = await cluster.withLeader(name, 0, timeoutMs, ask, isOfSession(request));
    if (reply === undefined) throw new VarveError('UNKNOWN_TOPIC', `table "${name}" was deleted`);
    return unpack(reply) as never;
  };
  return { name, environment: cluster.environment, send, close: async () => cluster.close() };
}

function packRequest(request: Request): Buffer {
  return pack(request, 'request', true);
}

/** Only writes have a session. */
function isOfSession([kind, session]: Request): boolean {
  return kind === 'open' || kind === 'end' || (kind === 'calls' && session !== null);
}

async function ensureTopic(cluster: ClusterClient, name: string, options: LinkOptions): Promise<TopicSummary> {
  let [topic] = await listTopics(cluster, [name]);
  checkPresence(name, topic !== undefined, options);
  if (topic === undefined) {
    // The nodes of a new cluster may not all have joined yet.
    const when = ({ code }: VarveError): boolean => code === 'NOT_ENOUGH_NODES';
    const policy = { when, timeoutMs: options.requestTimeoutMs ?? DEFAULT_TIMEOUT_MS };
    await retry(cluster.environment, policy, () => createTopic(cluster, name, topicOf(options))).catch(
      (error: VarveError) => {
        if (error.code !== 'TOPIC_EXISTS' || options.errorIfExists) throw error;
      },
    );
    [topic] = await listTopics(cluster, [name]);
    if (topic === undefined) throw new VarveError('UNKNOWN_TOPIC', `table "${name}" was deleted`);
  }
  checkUsable(topic, options);
  await cluster.topic(name);
  return topic;
}

/** Builds `TableLink.send` from single attempts. */
function sender(
  name: string,
  environment: Environment,
  options: LinkOptions,
  attempt: (request: Request, encode: () => Buffer, leftMs: number) => Promise<unknown>,
  mayRecover: () => boolean,
): TableLink['send'] {
  // A write that waited for a full disk would hold back the deletions after it.
  const when = ({ code }: VarveError): boolean => REPEATABLE.has(code) && code !== 'DISK_FULL' && mayRecover();
  const { requestTimeoutMs = DEFAULT_TIMEOUT_MS } = options;
  return (request, { encode = () => packRequest(request), onFailure, timeoutMs = requestTimeoutMs } = {}) => {
    const timedOut = (cause: VarveError): VarveError => timeoutError(`table "${name}"`, timeoutMs, cause);
    return retryWithin(environment, { when, timeoutMs, timedOut }, async (leftMs) => {
      try {
        return await attempt(request, encode, leftMs);
      } catch (error) {
        onFailure?.(error as VarveError);
        throw error;
      }
    }) as never;
  };
}

function checkPresence(name: string, exists: boolean, { createIfMissing, errorIfExists }: LinkOptions): void {
  if (exists && errorIfExists) throw new VarveError('TOPIC_EXISTS', `table "${name}" exists, and errorIfExists is set`);
  if (!exists && !createIfMissing)
    throw new VarveError('UNKNOWN_TOPIC', `table "${name}" does not exist, and createIfMissing is false`);
}

function checkUsable(
  { name, settings, properties }: Pick<TopicSummary, 'name' | 'settings' | 'properties'>,
  { isRestore }: LinkOptions,
): void {
  if (settings.machine !== TABLE_MACHINE)
    throw new VarveError('INVALID_ARGUMENT', `topic "${name}" is not a table: choose another name`);
  if (properties[RESTORING_TABLE] === undefined || isRestore) return;
  const advice = 'Wait for "varve backup restore-topics", or repeat it if it was interrupted';
  throw new VarveError('CHANGE_FAILED', `table "${name}" is being restored. ${advice}`);
}

function logSettingsOf({ segmentBytes = DEFAULT_SEGMENT_BYTES }: LinkOptions): {
  segmentBytes: number;
  maxBatchBytes: number;
} {
  return { segmentBytes, maxBatchBytes: MAX_CALL_BYTES + 1024 };
}

function topicOf(options: LinkOptions): CreateTopicOptions {
  const { replicas, segmentBytes } = options;
  return {
    machine: TABLE_MACHINE,
    ...logSettingsOf(options),
    ...(replicas !== undefined && { replicas }),
    ...(segmentBytes === DEFAULT_SEGMENT_BYTES && { properties: { [FIXED_SEGMENTS]: 'true' } }),
  };
}

function clientOptionsOf(options: LinkOptions): ClientOptions {
  return Object.fromEntries(CLIENT_OPTIONS.filter((name) => name in options).map((name) => [name, options[name]]));
}
