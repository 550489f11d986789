/**
 * The calls from a `MachineHandle` to a machine's leader, in this process or in a MachineCall frame. A call is an operation and
 * bytes:
 *
 *   operation               bytes                                         result
 *   ['request', ...tag]     a batch that begins with a request record     the encoded answers, 'gap' or 'ended'
 *   ['open', ...owner]      none                                          the session id
 *   ['end', id, nonce]      none                                          null
 *   ['ask']                 the encoded question                          the encoded answer
 *   ['table']               a request of a table's handle                 its reply: table-state/table-calls.ts
 */
import { VarveError } from '../../errors/errors.js';
import { isRequest, type RequestTag, type SessionKey, type SessionOwner } from '../../machine/machine-record.js';
import type { RunningMachine } from '../../machine/running-machine.js';
import type { AnyStateMachine } from '../../machine/state-machine.js';
import { pack, unpack } from '../../machine/values.js';
import { unpackHeader } from '../../rpc/frame.js';
import { MAX_BATCH_BYTES } from '../../rpc/protocol.js';
import type { Authorize } from '../../table-leader/authorize.js';
import { TableMachine } from '../../table-leader/table-machine.js';
import { crcOf } from './call-replies.js';

export type MachineOperation =
  | readonly ['request', ...RequestTag]
  | readonly ['open', ...SessionOwner]
  | readonly ['end', ...SessionKey]
  | readonly ['ask']
  | readonly ['table'];

export type MachineResult = Buffer | 'gap' | 'ended' | number | null;

export type MachineCallHeader = [topic: string, index: number, topicId: string, crc: number, MachineOperation];
/** The reply to a MachineCall. A Buffer result is sent as the frame's body instead of in `result`. */
export type MachineCallReplyHeader = [crc: number, result?: Exclude<MachineResult, Buffer>];

const isInteger: (value: unknown) => boolean = Number.isSafeInteger;
const isString = (value: unknown): boolean => typeof value === 'string';
const ARGUMENT_TESTS: ReadonlyMap<unknown, readonly ((value: unknown) => boolean)[]> = new Map([
  ['request', [isInteger, isInteger, isInteger, isInteger]],
  ['open', [isInteger, isInteger, isString]],
  ['end', [isInteger, isInteger]],
  ['ask', []],
  ['table', []],
]);

/**
 * Runs a call on a state machine. Calls take effect in order, and the bytes have been copied when this returns.
 * @throws VarveError as `RunningMachine.submit`, perhaps at once
 */
export function callMachine(
  running: RunningMachine<AnyStateMachine>,
  operation: MachineOperation,
  bytes: Buffer,
  authorize: Authorize = () => {},
): Promise<MachineResult> {
  if (running.machine instanceof TableMachine !== (operation[0] === 'table'))
    throw new VarveError('INVALID_ARGUMENT', 'a table, and no other state machine, is used through "varve/table"');
  const fields: readonly unknown[] = operation.slice(1);
  switch (operation[0]) {
    case 'table':
      return (running.machine as TableMachine).serve(Buffer.from(bytes), authorize);
    case 'request':
      return running.request(bytes, fields as RequestTag);
    case 'open':
      return running.openSession(fields as SessionOwner);
    case 'end':
      return running.endSession(fields as SessionKey).then(() => null);
    case 'ask':
      return ask(running, Buffer.from(bytes));
  }
}

async function ask(running: RunningMachine<AnyStateMachine>, question: Buffer): Promise<Buffer> {
  return await running.query((machine) => answer(machine, question));
}

/** Runs a read-only query. The machine's `answer` changes no state, so an exception fails only this call. */
async function answer(machine: AnyStateMachine, question: Buffer): Promise<Buffer> {
  try {
    if (machine.answer === undefined) throw new Error('it has no answer() method');
    const reply = machine.answer(unpack(question) as never);
    // A plain reply is encoded at once, since it may share objects with the state.
    const bytes = pack(reply instanceof Promise ? await reply : reply, 'answer');
    if (bytes.length > MAX_BATCH_BYTES) throw new Error(`the answer exceeds ${MAX_BATCH_BYTES} bytes`);
    return bytes;
  } catch (cause) {
    const reason = String(cause).slice(0, 1000);
    throw new VarveError('INVALID_ARGUMENT', `the state machine did not answer: ${reason}`, { cause });
  }
}

/** @throws VarveError INVALID_ARGUMENT */
export function encodeQuestion(question: unknown): Buffer {
  const bytes = pack(question, 'question');
  if (bytes.length <= MAX_BATCH_BYTES) return bytes;
  throw new VarveError('INVALID_ARGUMENT', `a question of ${bytes.length} bytes exceeds ${MAX_BATCH_BYTES}`);
}

/** @throws VarveError PROTOCOL_ERROR; CONNECTION_LOST if the body was damaged in transit */
export function machineCallHeader(bytes: Buffer, body: Buffer): MachineCallHeader {
  const header = unpackHeader(bytes);
  const [topic, index, topicId, crc, operation] = header;
  const malformed = (): VarveError => new VarveError('PROTOCOL_ERROR', 'malformed machine call');
  if (!isString(topic) || !isInteger(index) || !isString(topicId) || !isOperation(operation)) throw malformed();
  if (crc !== crcOf(body)) throw new VarveError('CONNECTION_LOST', 'a machine call was corrupted in transit');
  if (operation[0] === 'request' && !isRequest(body)) throw malformed();
  return header as MachineCallHeader;
}

function isOperation(operation: unknown): operation is MachineOperation {
  if (!Array.isArray(operation)) return false;
  const tests = ARGUMENT_TESTS.get(operation[0]);
  return tests?.length === operation.length - 1 && tests.every((test, i) => test(operation[i + 1]));
}
