/**
 * A response as one line that two correct brokers agree on. It leaves out defaults, error messages and the fields that
 * an error makes meaningless, sorts lists, and masks what a broker is free to choose: ids, epochs, placement and time.
 */
import { describeBatches, T0 } from './batches.mjs';
import { decode, Errors, parseFields } from './protocol.mjs';

const ERROR_NAMES = new Map(Object.entries(Errors).map(([name, code]) => [code, name]));
const IGNORED =
  /^(throttleTimeMs|errorMessage|acknowledgeErrorMessage|batchIndexErrorMessage|documentation|nodeEndpoints)$/;
const KEPT_ON_ERROR =
  /^(name|topic|topicId|index|partition(Index|Id)?|key|user|groupId|memberId|transactionalId|resourceName|records)$/;
const CHOSEN_IF_NOT_NEGATIVE =
  /^(leaderId|nodeId|controllerId|port|(committedL|l)eaderEpoch|epoch|coordinatorEpoch|producerId)$/;
const CHOSEN_IF_POSITIVE = /^((member|group|assignment)Epoch|sessionId|partitionSize|(total|usable)Bytes)$/;
const CHOSEN_TEXT = /^(clusterId|logDir)$/;
const TIME = /^(logAppendTimeMs|timestamp|lastTimestamp|transactionStartTimeMs)$/;
/** The cases' own member ids are at most this long; longer ones were made by the broker. */
const OWN_MEMBER_ID_MAX = 8;

export class Renderer {
  /** Names for topic ids and member ids. */
  aliases = new Map();
  #members = 0;

  /** @param omit names of further fields to leave out */
  struct(fields, value, omit = []) {
    const defaults = decode(fields, -1, Buffer.alloc(0));
    const parts = [];
    for (const { name, type, isArray } of parseFields(fields)) {
      const item = value[name];
      if (IGNORED.test(name) || omit.includes(name)) continue;
      if (
        value.errorCode &&
        name !== 'errorCode' &&
        !KEPT_ON_ERROR.test(name) &&
        !(isArray && typeof type === 'object')
      )
        continue;
      const one = (element) =>
        typeof type === 'object' ? `{${this.struct(type, element, omit)}}` : this.#scalar(name, type, element);
      const all = (found) => {
        if (found === null) return 'null';
        return isArray ? `[${found.map(one).sort().join(' ')}]` : one(found);
      };
      const text = all(item);
      // These are 0 by default, which is also a valid choice.
      const isAlwaysShown = /^(producerId|leaderId|nodeId)$/.test(name) && item >= 0;
      if (text !== all(defaults[name]) || isAlwaysShown)
        parts.push(/errorCode$/i.test(name) ? text : `${name}=${text}`);
    }
    return parts.join(' ');
  }

  #scalar(name, type, value) {
    if (/errorCode$/i.test(name)) return ERROR_NAMES.get(value) ?? `error ${value}`;
    if (type === 'records') return describeBatches(value);
    if (type === 'bytes') return `"${value.toString('latin1').replace(/[^ -~]/g, '.')}"`;
    if (type === 'uuid') return /^0+$/.test(value) ? 'none' : (this.aliases.get(value) ?? '*');
    if (/^(memberId|leader)$/.test(name) && value.length > OWN_MEMBER_ID_MAX) {
      if (!this.aliases.has(value)) this.aliases.set(value, `member${++this.#members}`);
      return this.aliases.get(value);
    }
    if (CHOSEN_IF_NOT_NEGATIVE.test(name) && value >= 0) return '*';
    if (CHOSEN_IF_POSITIVE.test(name) && value > 0) return '*';
    if (CHOSEN_TEXT.test(name) && value !== '') return '*';
    if (TIME.test(name) && value >= T0) return value < T0 + 1e6 ? `T0+${value - T0}` : 'now';
    if (typeof value !== 'string') return String(value);
    if (value.length > 200) return `(long text)`;
    return /^[\w.-]+$/.test(value) ? value : JSON.stringify(value);
  }
}
