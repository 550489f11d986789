/**
 * Browses and searches a queue in short steps, without consuming messages. As for topics, the steps keep no state on
 * the node:
 *
 *   ref    = queue id "." state "." key              key = two numbers: see `MessageKey`
 *   cursor = ref "." end "." how many came before
 */
import { decodeProperties } from '../../exchange/format/properties.js';
import { textOf } from '../../exchange/format/bytes.js';
import { plainTable } from '../../exchange/routing/descriptions.js';
import { toEnvelope } from '../../exchange/routing/envelope.js';
import { VarveError } from '../../errors/errors.js';
import { consumerId } from '../../queue/operators/activity.js';
import type { Engine } from '../../queue/engine/engine.js';
import type { Message, Queue } from '../../queue/main.js';
import { dueDateOf, type MessageKey } from '../../queue/shard/shard-machine.js';
import type { HeaderValue, MessageState, MessagesPage, MessagesRequest, QueueMessage } from './contract.js';
import { HttpError } from './failures.js';
import type { Call } from './handler.js';
import { invalid } from './parsers.js';
import { type Extent, matcherOf, type Parts, PREVIEW, STEP, shownPayload, WHOLE } from './payloads.js';
import { within } from './survey.js';

/** The most messages and bytes that are decoded before yielding to the event loop. */
export const SLICE = { messages: 512, bytes: 1024 * 1024 };
const LEADER_WAIT_MS = 10_000;

type InspectedMessages = Awaited<ReturnType<Engine['reader']['inspect']>>;

export interface Position {
  readonly state: MessageState;
  readonly after: MessageKey;
  readonly end: number;
  readonly seen: number;
}

const PARTS: Parts<Message> = {
  key: (message) => [message.id, routeOf(message)?.routingKey],
  body: ({ body }) => [body],
  headers: ({ properties = {}, correlationId, group, deadLetterDetail }) => [
    ...Object.entries(properties).flat().map(String),
    correlationId,
    group,
    deadLetterDetail,
  ],
};

export async function browse(queue: Queue, request: MessagesRequest, call: Call): Promise<MessagesPage> {
  const { state = 'ready', limit = STEP.defaultLimit } = request;
  const { environment } = call.data.node;
  const matches = matcherOf(request, PARTS);
  const until = environment.monotonic() + STEP.ms;
  const messages: QueueMessage[] = [];
  let position = request.cursor === undefined ? undefined : parseCursor(queue, request.cursor, state);
  let scanned = 0;
  for (;;) {
    // Read one extra message to detect the end.
    const count = matches === undefined ? limit - messages.length + 1 : SLICE.messages;
    const page = await inspect(queue, call, { state, ...position, limit: { ...SLICE, messages: count } });
    await call.data.slice(call.signal);
    for (const [i, after] of page.keys.entries()) {
      if (messages.length >= limit) return pageAt(position!, page.total);
      if (matches?.(page.messageAt(i).message) ?? true)
        messages.push(await shownMessage(queue, state, page, i, PREVIEW, call));
      position = { state, after, end: page.end, seen: (position?.seen ?? 0) + 1 };
      scanned++;
    }
    if (page.keys.length === 0) return { messages, cursor: null, scanned, remaining: 0, at: environment.now() };
    if (matches !== undefined && environment.monotonic() > until) return pageAt(position!, page.total);
  }

  function pageAt(next: Position, total: number): MessagesPage {
    return {
      messages,
      cursor: cursorOf(queue, next),
      scanned,
      remaining: Math.max(1, total - next.seen),
      at: environment.now(),
    };
  }
}

/** @throws HttpError 404 */
export async function messageAt(queue: Queue, ref: string, call: Call): Promise<QueueMessage> {
  const { state, key } = parseRef(queue, ref);
  const page = await find(queue, state, key, call);
  if (page === undefined) throw gone(state);
  return shownMessage(queue, state, page, 0, WHOLE, call);
}

/** Reads a page that holds only the given message. */
export async function find(
  queue: Queue,
  state: MessageState,
  [a, b]: MessageKey,
  call: Call,
): Promise<InspectedMessages | undefined> {
  const page = await inspect(queue, call, { state, after: [a, b - 1], limit: { ...SLICE, messages: 1 } });
  return page.keys[0]?.[0] === a && page.keys[0][1] === b ? page : undefined;
}

export async function inspect(
  queue: Queue,
  { data }: Call,
  inspection: Parameters<Engine['reader']['inspect']>[1],
): Promise<InspectedMessages> {
  const { engine } = await data.openQueues();
  return within(
    data.node,
    LEADER_WAIT_MS,
    `queue ${JSON.stringify(queue.name)}`,
    engine.reader.inspect(queue, inspection),
  );
}

export function gone(state: MessageState): HttpError {
  return new HttpError(404, 'NOT_FOUND', `the message is no longer ${state}: list the queue again`);
}

export function refOf(queue: Queue, state: MessageState, key: MessageKey): string {
  return [queue.id, state, ...key].join('.');
}

export function parseRef(queue: Queue, ref: string): { state: MessageState; key: MessageKey } {
  const [, id, state, a, b] = /^(\d{1,15})\.(ready|delayed|held)\.(\d{1,15})\.(\d{1,15})$/.exec(ref) ?? [];
  if (b === undefined) throw invalid('ref', ref, 'that of a listed message');
  if (Number(id) === queue.id) return { state: state as MessageState, key: [Number(a), Number(b)] };
  throw new VarveError(
    'UNKNOWN_QUEUE',
    `this is a message of another queue than ${JSON.stringify(queue.name)}: list it again`,
  );
}

export function cursorOf(queue: Queue, { state, after, end, seen }: Position): string {
  return [refOf(queue, state, after), end, seen].join('.');
}

export function parseCursor(queue: Queue, cursor: string, state: MessageState): Position {
  const [, ref, end, seen] = /^(\d+\.[a-z]+\.\d+\.\d+)\.(\d{1,15})\.(\d{1,15})$/.exec(cursor) ?? [];
  if (!ref?.includes(`.${state}.`)) throw invalid('cursor', cursor, 'that of the previous response');
  return { state, after: parseRef(queue, ref).key, end: Number(end), seen: Number(seen) };
}

async function shownMessage(
  queue: Queue,
  state: MessageState,
  page: InspectedMessages,
  index: number,
  extent: Extent,
  { data }: Call,
): Promise<QueueMessage> {
  const { message, storedAt, redeliveries } = page.messageAt(index);
  const { id, contentType, correlationId, replyTo, group, priority, ttlMs, deadLetterQueue } = message;
  const fields = { id, contentType, correlationId, replyTo, group, priority, ttlMs, ...routeOf(message) };
  const key = page.keys[index]!;
  let held: QueueMessage['held'] = null;
  if (state === 'held') {
    const [session, consumer, since] = page.holds[index]!;
    const [{ engine }, { byId }] = await Promise.all([data.openQueues(), data.consumers.get()]);
    held = { since, consumer: byId.get(consumerId(engine.shards.of(queue).index, session, consumer)) ?? null };
  }
  return {
    ref: refOf(queue, state, key),
    state,
    storedAt,
    redeliveries,
    protocol: message.protocol ?? null,
    body: shownPayload(message.body, extent.bodyBytes),
    headers: shownValues(headersOf(message), extent),
    properties: shownValues(fields, extent) as QueueMessage['properties'],
    dueAt: state === 'delayed' ? dueDateOf(page, index) : null,
    held,
    deadLetter:
      deadLetterQueue === undefined
        ? null
        : {
            queue: deadLetterQueue,
            reason: message.deadLetterReason ?? null,
            detail: message.deadLetterDetail ?? null,
          },
  };
}

function routeOf(message: Message): { exchange: string; routingKey: string } | undefined {
  if (message.protocol !== 'amqp') return undefined;
  const { exchange, routingKey } = toEnvelope(message, '');
  return { exchange, routingKey: textOf(routingKey) };
}

/** A message's headers. For AMQP the engine exposes only scalar ones, which excludes `x-death`, so decode them all. */
function headersOf(message: Message): Record<string, unknown> {
  const table = message.protocol === 'amqp' ? decodeProperties(toEnvelope(message, '').properties).headers : undefined;
  return { ...(table && plainTable(table)), ...message.properties };
}

/** Values that are not JSON scalars become text. */
function shownValues(values: Record<string, unknown>, { headers, headerBytes }: Extent): Record<string, HeaderValue> {
  const shown = (value: unknown): HeaderValue => {
    if (typeof value === 'boolean' || Number.isFinite(value)) return value as HeaderValue;
    const text = typeof value === 'object' ? JSON.stringify(value) : String(value);
    return text.length > headerBytes ? `${text.slice(0, headerBytes)}…` : text;
  };
  const entries = Object.entries(values).filter(([, value]) => value !== undefined);
  return Object.fromEntries(
    entries.slice(0, headers).map(([name, value]) => [name.slice(0, headerBytes), shown(value)]),
  );
}
