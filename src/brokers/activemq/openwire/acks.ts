/**
 * `MessageAck`. It names a range of a consumer's dispatches by its first and last message, and gives their count.
 *
 * After a failover, a client may name messages that it got from another node, and that have not been dispatched here,
 * or in another order. A range is applied only if its count agrees, since it would otherwise cover messages that nobody
 * has seen.
 */
import type { Consumer, Dispatch } from '../jms/consumer.js';
import { unsupported } from '../jms/errors.js';
import type { Ids } from '../jms/ids.js';
import type { Transaction } from '../jms/transaction.js';
import { AckType, type Structure } from './commands.js';
import { isNamedBy } from './messages.js';

/** The length limit of a failure cause, which is stored with each message of the acknowledged range. */
const MAX_CAUSE_LENGTH = 4096;

type Ack = Structure<'MessageAck'>;

/** Applies an acknowledgement. @returns whether the resulting settlement was committed, if there is one */
export function applyAck(
  ack: Ack,
  consumer: Consumer,
  ids: Ids,
  transaction?: Transaction,
): Promise<boolean> | undefined {
  const { ackType, firstMessageId, messageCount, poisonCause } = ack;
  if (ackType < AckType.Delivered || ackType > AckType.Expired) throw unsupported(`acknowledgement type ${ackType}`);
  // The client library redelivers these messages itself.
  if (ackType === AckType.Redelivered) return undefined;
  const last = find(consumer, ids, ack.lastMessageId);
  if (ackType === AckType.Delivered || consumer.isBrowser) {
    const isAlone = firstMessageId === undefined && messageCount === 1;
    if (last !== undefined) consumer.markSeen(isAlone ? [last] : upTo(consumer.unseen(), last));
    return undefined;
  }
  const isSingle = ackType === AckType.Individual || messageCount === 1;
  const first = isSingle ? last : find(consumer, ids, firstMessageId);
  let range = last === undefined ? [] : isSingle ? [last] : upTo(consumer.pending(), last);
  if (!isSingle) range = range.slice(first === undefined ? 0 : range.indexOf(first) >>> 0);
  if (range.length === 0 || (!isSingle && range.length !== messageCount)) {
    if (ackType === AckType.Standard || ackType === AckType.Individual) {
      transaction?.fail('it acknowledges messages that this consumer does not hold');
    }
    range = [...new Set([first, last])].filter((dispatch) => dispatch !== undefined);
  }
  if (ackType === AckType.Expired) return consumer.deadLetter(range, 'expired');
  if (ackType === AckType.Poison) {
    return consumer.deadLetter(
      range,
      'rejected',
      poisonCause && `${poisonCause.className}: ${poisonCause.message}`.slice(0, MAX_CAUSE_LENGTH),
    );
  }
  return transaction === undefined ? consumer.ack(range) : void transaction.ack(consumer, range);
}

function find(consumer: Consumer, ids: Ids, id: Structure<'MessageId'> | undefined): Dispatch | undefined {
  if (id === undefined) return undefined;
  const known = consumer.find(id.brokerSequenceId);
  if (known !== undefined && isNamedBy(known, id, ids)) return known;
  for (const dispatch of consumer.pending()) if (isNamedBy(dispatch, id, ids)) return dispatch;
  return undefined;
}

/** The dispatches up to and including `last`; empty if `last` is not among them. */
function upTo(dispatches: Iterable<Dispatch>, last: Dispatch): Dispatch[] {
  const range: Dispatch[] = [];
  for (const dispatch of dispatches) {
    range.push(dispatch);
    if (dispatch === last) return range;
  }
  return [];
}
