/** Adds each send of the history to the checker's tables. */
import { entryOf } from './columns.js';
import { acksNumber, type HistoryState, OK, OUTCOMES, type Partition } from './history-state.js';
import type { Name, Send } from './operation.js';

const SENDS_MAX = 1000;

/** Thrown when values do not identify records uniquely. */
export class SameValueError extends Error {
  constructor(value: string) {
    super(
      `value "${value.slice(0, 80)}" was sent more than ${SENDS_MAX} times: a value is the identity of one record, and the same only when that record is tried again`,
    );
  }
}

/** Adds a send to the tables, and returns its number. @throws SameValueError */
export function takeSend(state: HistoryState, send: Send, partition: Partition, line: number): number {
  const { sends } = state;
  const values = send.values ?? [send.value as Name];
  const number = addSend(state, send, partition, line);
  sends.start.push(sends.members.length);
  sends.count.push(values.length);
  for (let index = 0; index < values.length; index += 1) {
    const record = addRecord(state, send, partition, number, index, String(values[index]));
    sends.members.push(record);
    if (send.offset !== undefined) acknowledge(state, partition, send.offset + index, number);
  }
  if (send.epoch !== undefined) state.permittedLoss.addEpoch(partition.name, send.epoch);
  return number;
}

function addSend(state: HistoryState, send: Send, partition: Partition, line: number): number {
  const { sends, producers, producerIds, transactions, nodes } = state;
  sends.partition.push(partition.number);
  sends.producer.push(producers.number(send.producer));
  sends.begin.push(send.begin ?? send.time);
  sends.time.push(send.time);
  sends.offset.push(send.offset ?? -1);
  sends.epoch.push(send.epoch ?? -1);
  sends.node.push(send.node === undefined ? -1 : nodes.number(send.node));
  sends.acks.push(acksNumber(send.acks));
  sends.outcome.push(send.outcome === undefined ? OK : OUTCOMES.indexOf(send.outcome));
  sends.attempts.push(send.attempts ?? 1);
  sends.producerId.push(send.producerId === undefined ? -1 : producerIds.number(send.producerId));
  sends.producerEpoch.push(send.producerEpoch ?? -1);
  sends.sequence.push(send.sequence ?? -1);
  sends.transaction.push(send.transaction === undefined ? -1 : transactions.number(send.transaction));
  sends.duplicate.push(send.duplicate === true ? 1 : 0);
  sends.tombstone.push(send.tombstone === true ? 1 : 0);
  return sends.line.push(line);
}

function addRecord(
  state: HistoryState,
  send: Send,
  partition: Partition,
  number: number,
  index: number,
  value: string,
): number {
  const { records, keys } = state;
  const record = entryOf(partition.values, value, () => records.add(partition.number, value));
  if (records.send.at(record) >= 0) {
    const more = entryOf(records.moreSends, record, () => []);
    if (more.length >= SENDS_MAX) throw new SameValueError(value);
    more.push({ send: number, index });
    return record;
  }
  records.send.set(record, number);
  records.index.set(record, index);
  const key = send.keys === undefined ? send.key : send.keys[index];
  if (key !== undefined) records.key.set(record, keys.number(key));
  const timestamp = send.timestamps === undefined ? send.timestamp : send.timestamps[index];
  if (timestamp !== undefined) records.timestamp.set(record, timestamp);
  return record;
}

/** Records the first send acknowledged at an offset, and later conflicts with it. */
function acknowledge({ sends }: HistoryState, partition: Partition, offset: number, send: number): void {
  const earlier = partition.acknowledgedAt.get(offset);
  if (earlier < 0) {
    partition.acknowledgedAt.set(offset, send);
    return;
  }
  const recordOf = (one: number): number => sends.record(one, offset - sends.offset.at(one));
  if (recordOf(earlier) !== recordOf(send)) partition.acknowledgedConflicts.push({ offset, earlier, later: send });
}
