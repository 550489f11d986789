/**
 * Chooses the transactional ids to retire when memory is short. The leader does this, so the policy can change between releases. Only ids
 * that were used once qualify: a producer that reuses its id is likely to come back, and the record of an abort must stay.
 */
import { Pacer, type RunningMachine } from '../../../main.js';
import { coordinatorMaxBytes } from '../coordinator/capacity.js';
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import { ORDINARY_LENGTH } from '../coordinator/short-names.js';
import type { Broker } from '../server/contract.js';
import { placeInSeries } from './retired-ids.js';
import { isUsedOnce, type TransactionMachine } from './transaction-machine.js';
import type { RetireCommand } from './types.js';
import { type LogTime, logTime, plusMs } from '../../../conventions/log-time.js';

/** This many of the latest ids in a numbered series are not retired, since they are likely to be in use. */
const RECENT_NUMBERS = 16;
const IDS_PER_COMMAND = 1000;
/** Retiring the ids of a numbered series loses nothing, so it begins at this state size, long before memory is short. */
const SERIES_FROM_BYTES = 1024 * 1024;
/**
 * The fraction of the coordinator's capacity at which ids outside a numbered series are retired too. Their producers lose them, so this
 * happens only when new ids are about to be refused.
 */
const SHORT_SHARE = 0.7;
const IDLE_MS = 3_600_000;
/** The minimum interval between searches for ids to retire, unless the state has grown by an eighth. */
const SEARCH_INTERVAL_MS = 10_000;

const lastSearches = new WeakMap<
  TransactionMachine,
  { readonly at: number; readonly isShort: boolean; bytes: number; readonly done: Promise<void> }
>();

/**
 * Retires transactional ids if necessary; call it before an id is added. It also updates the replicated id expiry to
 * this node's setting.
 * @throws KafkaError a coordinator error
 */
export async function makeRoom(broker: Broker, running: RunningMachine<TransactionMachine>): Promise<void> {
  const { node, options } = broker;
  const { machine } = running;
  const idExpiryMs = options.transactionalIdExpirationMs;
  if (machine.configuredExpiryMs !== idExpiryMs) {
    await running.submit({ type: 'configure', idExpiryMs }).catch((error: unknown) => {
      throw coordinatorError(error);
    });
  }
  const maxBytes = coordinatorMaxBytes(broker);
  if (machine.bytes < Math.min(SERIES_FROM_BYTES, maxBytes / 3)) return;
  const isShort = machine.bytes >= SHORT_SHARE * maxBytes;
  const [now, last] = [node.environment.now(), lastSearches.get(machine)];
  if (
    last?.isShort !== isShort ||
    machine.bytes > 1.125 * last.bytes ||
    Math.abs(now - last.at) >= SEARCH_INTERVAL_MS
  ) {
    const retire = async (): Promise<void> => {
      const idleBefore = isShort ? plusMs(machine.clock.now(), -IDLE_MS) : logTime(0);
      const commands = await planRetirement(machine, idleBefore, new Pacer(node.environment));
      // Errors are ignored: the client's own command then fails too, and reports the error.
      for (const command of commands) await running.submit(command).catch(() => {});
      search.bytes = machine.bytes;
    };
    const search = { at: now, isShort, bytes: Number.POSITIVE_INFINITY, done: retire() };
    lastSearches.set(machine, search);
  }
  if (machine.bytes >= maxBytes / 3) await lastSearches.get(machine)!.done;
}

/**
 * Chooses the ids to retire. Ids of a numbered series go first, since retiring them loses no information. If there are
 * few, the oldest other ids go, as if they had expired.
 * @param idleBefore ids outside a series qualify if they were last used before this time
 */
export async function planRetirement(
  machine: TransactionMachine,
  idleBefore: LogTime,
  pacer: Pacer,
): Promise<RetireCommand[]> {
  const latest = new Map<string, number>();
  const numbered: { readonly id: string; readonly series: string; readonly number: number }[] = [];
  const others: string[] = [];
  await pacer.each(machine.list(), (transaction) => {
    const { transactionalId: id, changedAt } = transaction;
    if (id.length > ORDINARY_LENGTH || !isUsedOnce(transaction)) return;
    if (changedAt < idleBefore) others.push(id);
    const place = placeInSeries(id);
    if (place === undefined) return;
    // Track the most recent number instead of the highest: a job that is restored from a savepoint counts again from there.
    latest.set(place.series, place.number);
    numbered.push({ id, ...place });
  });
  const superseded = numbered.filter(({ series, number }) => number + RECENT_NUMBERS <= latest.get(series)!);
  const inOrder = await pacer.sorted(superseded, (a, b) => a.number - b.number);
  const oldest = inOrder.length < others.length / 4 ? others.slice(0, Math.ceil(others.length / 2)) : [];
  const ids = [...inOrder.map(({ id }) => id), ...oldest];
  const commands: RetireCommand[] = [];
  while (ids.length > 0) commands.push({ type: 'retire', ids: ids.splice(0, IDS_PER_COMMAND) });
  return commands;
}
