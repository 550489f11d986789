/** The embedded fixtures. `varve` is the release when they are written, and the current code when they are tested. */
import {
  CODECS,
  comparable,
  FIRST_TIMESTAMP,
  Ledger,
  LOG_OPTIONS,
  largeRecord,
  readLedger,
  STORE_OPTIONS,
  variedRecords,
  writeLedger,
} from './workload.mjs';

const LOGS = {
  codecs: {},
  async: { flush: 'async' },
  none: { flush: 'none' },
  segments: {},
  compacted: { cleanup: 'compact' },
  producers: {},
  replica: { replicated: true },
  ledger: {},
};

/** Producer ids. `open` leaves a transaction open; `fenced` has moved to epoch 1. */
export const PRODUCERS = { idempotent: 1, committed: 2, aborted: 3, fenced: 4, open: 5 };

export async function openEmbedded(varve, directory, create = false) {
  const store = await varve.openStore(directory, { ...STORE_OPTIONS, create, directFlushBytes: 200_000 });
  const logs = {};
  for (const [name, options] of Object.entries(LOGS)) {
    logs[name] = await store.openLog(name, 0, { ...LOG_OPTIONS, ...options });
  }
  const ledger = varve.runMachine(logs.ledger, new Ledger());
  await ledger.whenLeading();
  const produce = (log, value, producer, epoch) => {
    const builder = new varve.BatchBuilder();
    builder.append(FIRST_TIMESTAMP, null, value);
    const batch = builder.finish(producer && { producerEpoch: 0, ...producer });
    return log.appendProduced(batch, 0, batch.length, epoch);
  };
  const close = () => {
    ledger.close();
    return store.close();
  };
  return { store, logs, ledger, produce, close };
}

/**
 * Writes the embedded fixture. Round 0 ends in a checkpoint, so a store that is killed after round 1 has each kind of
 * change in the journal too.
 */
export async function writeEmbedded(embedded) {
  await writeRound(embedded, 0);
  await embedded.store.checkpoint();
  await writeRound(embedded, 1);
}

export async function writeRound(embedded, round) {
  const { store, logs, ledger } = embedded;
  for (const label of 'abcde') await logs.segments.append([{ value: label }, largeRecord(label)]);
  // The new log start lies inside a batch.
  await logs.segments.deleteBefore(logs.segments.start + 7 - (logs.segments.start % 2));

  for (const key of ['a', 'b', 'a', 'c']) {
    const records = [key, `once-${round}-${logs.compacted.end}`].map((each) => ({ key: each, value: key.repeat(99) }));
    await logs.compacted.append(records, { compression: key === 'a' ? 'zstd' : 'none' });
  }
  await logs.compacted.append([{ key: 'a', value: 'replaced whole' }]);
  await logs.compacted.append([{ key: 'b', value: null }]);
  await logs.compacted.append([{ key: 'a', value: `round ${round}` }]);
  await logs.compacted.compact();
  await logs.compacted.append([{ key: `tail-${round}`, value: 'not compacted yet' }]);

  await writeProducers(embedded, round);
  await writeReplica(embedded, round);
  await writeLedger(ledger, round);

  const deleted = await store.openLog(`deleted-${round}`, 0, LOG_OPTIONS);
  await deleted.append([{ value: 'gone' }]);
  await deleted.delete();

  for (const compression of CODECS) {
    for (const log of [logs.async, logs.none, logs.codecs]) {
      await log.append(variedRecords(compression, round), { compression });
    }
  }
  for (const log of Object.values(logs)) await log.flush();
}

async function writeProducers({ logs: { producers: log }, produce }, round) {
  const transactional = (name) =>
    produce(log, name, { producerId: PRODUCERS[name], baseSequence: round, transactional: true });
  for (let i = 0; i < 3; i++)
    produce(log, 'idempotent', { producerId: PRODUCERS.idempotent, baseSequence: round * 3 + i });
  produce(log, 'fenced', { producerId: PRODUCERS.fenced, producerEpoch: round, baseSequence: 0 });
  transactional('committed');
  transactional('aborted');
  log.appendMarker(PRODUCERS.aborted, 0, 'abort', 7);
  // The segment rolls inside a transaction, which writes a producer snapshot and a transaction index.
  for (const label of 'abcd') await log.append([largeRecord(label)]);
  log.appendMarker(PRODUCERS.committed, 0, 'commit', 7);
  if (round === 1) produce(log, 'open', { producerId: PRODUCERS.open, baseSequence: 0, transactional: true });
}

/** Applies Raft's operations on a follower's log: a reset, a vote, a truncation and a new leader epoch. */
async function writeReplica({ logs: { replica: log }, produce }, round) {
  const epoch = round * 2 + 1;
  log.reset(log.end + 100, epoch - 1, undefined);
  await new Promise((resolve) => log.saveHardState({ ...log.hardState, term: epoch + 1, vote: 3 }, resolve));
  produce(log, 'kept', undefined, epoch);
  log.truncate(produce(log, 'truncated', undefined, epoch).baseOffset);
  log.advanceHighWatermark(log.end);
  produce(log, 'from the next leader', undefined, epoch + 1);
  await log.flush();
}

export async function readRecords(log, isolation = 'read_uncommitted') {
  const all = [];
  const end = isolation === 'read_committed' ? log.lastStableOffset : log.highWatermark;
  for (let offset = log.start; offset < end; ) {
    const { records, nextOffset } = await log.read(offset, { isolation });
    all.push(...records.map(comparable));
    offset = nextOffset;
  }
  return all;
}

export async function readEmbedded({ store, logs, ledger }) {
  logs.replica.advanceHighWatermark(logs.replica.end);
  const contents = {
    identity: [store.clusterId, store.nodeId, store.directoryId],
    names: store
      .listLogs()
      .map(({ topic, partition, topicId }) => `${topic}-${partition} ${topicId}`)
      .sort(),
    ledger: await readLedger(ledger),
    logs: {},
  };
  for (const [name, log] of Object.entries(logs)) {
    const { start, end, highWatermark, lastStableOffset, lastEpoch, hardState, compaction } = log;
    contents.logs[name] = {
      start,
      end,
      highWatermark,
      lastStableOffset,
      lastEpoch,
      vote: [hardState.term, hardState.vote],
      compaction: [compaction.compactedTo, compaction.tombstonesRemovedTo],
      offsetForTimestamp: (await log.offsetForTimestamp(FIRST_TIMESTAMP + 1006))?.offset ?? null,
      records: await readRecords(log),
      readCommitted: (await readRecords(log, 'read_committed')).map(({ offset }) => offset),
    };
  }
  return contents;
}
