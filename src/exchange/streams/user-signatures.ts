/**
 * Keeps other producers of a topic from forging `user-id`, which AMQP consumers take for a validated login. The listener signs each
 * record that has one with the stream's secret, which is in the topology, where no client reads it. A producer can still repeat a
 * signed record, but not change it.
 *
 * A stream of an earlier release gets its secret late, and its records up to then are trusted as before.
 */
import { createHmac, timingSafeEqual } from 'node:crypto';
import { Pacer, type Record as TopicRecord, type Timer } from '../../main.js';
import type { Queue, Topology } from '../../queue/main.js';
import { isStream } from '../routing/queue-declaration.js';
import type { Router } from '../routing/router.js';
import { type StreamRecord, USER_ID, USER_SIGNATURE } from './records.js';
import { topicOf } from './topics.js';

const SWEEP_MS = 10_000;

/** The keys of a stream's topology entries: its secret, and each partition's first offset that must be signed. */
const secretKey = ({ id }: Queue): string => `stream-secret ${id}`;
const startsKey = ({ id }: Queue): string => `stream-signed-from ${id}`;

export function signed(topology: Topology, stream: Queue, record: StreamRecord): StreamRecord {
  const secret = hasUser(record) ? topology.entry(secretKey(stream)) : undefined;
  if (secret === undefined) return record;
  return { ...record, headers: [...record.headers, { key: USER_SIGNATURE, value: signatureOf(secret.value, record) }] };
}

/** Whether a record's `user-id` can be trusted: it is validly signed, or predates signing. @param stream undefined if deleted */
export function isUserGenuine(
  topology: Topology,
  stream: Queue | undefined,
  partition: number,
  record: TopicRecord,
): boolean {
  if (stream === undefined) return false;
  const starts = topology.entry(startsKey(stream))?.value as number[] | undefined;
  if (starts === undefined || record.offset < (starts[partition] ?? 0)) return true;
  const given = record.headers.at(-1)?.value as Buffer | null | undefined;
  const expected = signatureOf(topology.entry(secretKey(stream))!.value, {
    ...record,
    headers: record.headers.slice(0, -1),
  });
  return (
    record.headers.at(-1)?.key === USER_SIGNATURE &&
    given?.length === expected.length &&
    timingSafeEqual(given, expected)
  );
}

/** @param isNew true if the listener has written nothing to the stream yet */
export async function beginSigning(
  { node, engine: { topology } }: Router,
  stream: Queue,
  isNew: boolean,
): Promise<void> {
  await topology.add({
    key: secretKey(stream),
    value: node.environment.randomBytes(32).toString('hex'),
    queue: stream.id,
  });
  // Once the secret is added, every node signs its records, so the end offsets read below are safe start points.
  await node.cluster.sync();
  const topic = isNew ? undefined : topicOf(node.cluster.view, stream);
  const ends = topic?.partitions.map((_, index) =>
    node.partition(topic.name, index, { forward: true }).offsetFor('end'),
  );
  const starts = (await Promise.all(ends ?? [])).map(({ offset }) => offset);
  await topology.add({ key: startsKey(stream), value: starts, queue: stream.id });
}

/**
 * Starts signing for streams of earlier releases, and for those whose declaration was interrupted. Runs on the node that leads the
 * controller.
 */
export function signOlderStreams(router: Router, stopped: AbortSignal): void {
  const { cluster, environment } = router.node;
  const { topology } = router.engine;
  const isUnsigned = (queue: Queue): boolean => isStream(queue) && topology.entry(startsKey(queue)) === undefined;
  const sweep = async (): Promise<void> => {
    const queues = cluster.view.controller === cluster.view.nodeId ? topology.queues() : [];
    // After a failure, the next sweep tries again.
    for (const stream of await new Pacer(environment).filter(queues, isUnsigned))
      await beginSigning(router, stream, false).catch(() => {});
    if (!stopped.aborted) timer = schedule();
  };
  const schedule = (): Timer => {
    const next = environment.after(SWEEP_MS, () => void sweep());
    next.unref();
    return next;
  };
  let timer = schedule();
  stopped.addEventListener('abort', () => environment.cancel(timer));
}

function hasUser({ headers }: StreamRecord): boolean {
  return headers.some(({ key }) => key === USER_ID);
}

function signatureOf(secret: unknown, { key, value, headers }: StreamRecord | TopicRecord): Buffer {
  const hmac = createHmac('sha256', secret as string);
  for (const field of [key, value, ...headers.flatMap((header) => [header.key, header.value])])
    hmac.update(`${field === null ? -1 : Buffer.byteLength(field)} `).update(field ?? '');
  return Buffer.from(hmac.digest('base64'));
}
