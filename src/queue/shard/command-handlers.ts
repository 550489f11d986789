/** Maps each command of a shard's log to its effect on the state. */
import type { Entry } from '../../main.js';
import {
  cancel,
  changeHold,
  consume,
  flow,
  identify,
  makeWorkers,
  maySettle,
  resume,
  selectMatches,
  settle,
  takeOver,
  yieldConsumer,
} from './consuming.js';
import { decide, prepare } from './prepared-transactions.js';
import { hasAll, publicationOf, publish, publishJob, publishMessage, refuse } from './publishing.js';
import type { AnswerOf, CommandName, CommandOf, ShardCommand } from './shard-commands.js';
import { follows } from './shard-rules.js';
import type { Session, ShardState } from './shard-state.js';
import type { WorkerCommand, WorkerSession, WorkerStep } from './worker-sessions.js';

type Handler<Name extends CommandName> = (
  shard: ShardState,
  command: CommandOf<Name>,
  session: Session,
  entry: Entry,
) => AnswerOf<Name>;

const HANDLERS: { readonly [Name in Exclude<CommandName, 'worker'>]: Handler<Name> } = {
  declare: (shard, [, name, settings, owner, adjustment, shards = 0], session) =>
    shards < shard.shardCount && !shard.byName.has(name)
      ? null
      : shard.declare(session, name, settings, owner, adjustment),
  locate: (shard, [, name, shards]) => {
    shard.shardCount = Math.max(shard.shardCount, shards);
    return shard.byName.has(name);
  },
  adjust: (shard, [, queue, adjustment]) => shard.change(queue, (state) => void shard.adjust(state, adjustment)),
  revise: (shard, [, queue, revision]) => shard.change(queue, (state) => shard.revise(state, revision)),
  delete: (shard, [, queue, ifUnused, ifEmpty, owner]) =>
    shard.change(queue, (state) => {
      const isAdopted = owner !== undefined && (state.counters.adopter ?? owner) !== owner;
      return isAdopted ? 'QUEUE_IN_USE' : shard.deleteIf(state, ifUnused, ifEmpty);
    }),
  adopt: (shard, [, queue, owner, connection], session) =>
    shard.change(queue, (state) => shard.adopt(state, session, owner, connection)),
  purge: (shard, [, queue]) => shard.change(queue, (state) => state.purge()),
  touch: (shard, [, queue]) => shard.change(queue, (state) => shard.touch(state).stats),

  chunk: (_shard, [, index], session, { offset }) => {
    if (index === 0) session.chunks = [];
    session.chunks.push(offset);
  },
  publish: (shard, [, queues, envelope, needsQueues, reportsDuplicate, jobDigest], session, entry) => {
    const publication = publicationOf(session, queues, envelope, entry);
    if (publication !== undefined) {
      const answer =
        jobDigest !== undefined && follows(shard.level, 'job-queues')
          ? publishJob(shard, publication, jobDigest)
          : publishMessage(shard, publication, reportsDuplicate);
      if (needsQueues && !hasAll(shard, queues)) return 'UNKNOWN_QUEUE';
      return answer;
    }
    const [_chunks, _bodySize, _priority, _ttlMs, _delayMs, _group, _id, producer, sequence] = envelope;
    refuse(shard, queues, producer ?? '', sequence ?? 0);
    return false;
  },
  removeJob: (shard, [, queue, id]) => shard.change(queue, (state) => state.removeJob(id)),
  deposit: (shard, [, queue, envelope], session, entry) => {
    const publication = publicationOf(session, [queue], envelope, entry);
    return shard.change(queue, (state) => {
      const ticket = state.counters.nextSeq;
      return publication && state.enqueue({ ...publication, id: '', producer: '' }, entry.time, true) ? ticket : 0;
    });
  },
  move: (shard, [, queues, envelope, letter, needsQueue, withinLimits, isJob], session, entry) => {
    const publication = publicationOf(session, queues, envelope, entry);
    if (publication === undefined) return false;
    for (const id of isJob && follows(shard.level, 'job-queues') ? queues : [])
      if (shard.queues.has(id)) shard.markAsJobQueue(shard.queues.get(id)!);
    const isUnroutable = needsQueue && !queues.some((id) => shard.queues.has(id));
    if (isUnroutable && follows(shard.level, 'moves-need-a-queue')) return 'UNKNOWN_QUEUE';
    const isLimited = withinLimits === true && follows(shard.level, 'moves-within-limits');
    const isFull = (id: number): boolean => shard.queues.get(id)?.lacksRoom(1, publication.bodySize) === true;
    if (isLimited && needsQueue && queues.some(isFull) && !shard.outbox.has(letter)) return 'QUEUE_FULL';
    if (shard.outbox.admit(letter)) publish(shard, publication, !isLimited || needsQueue === true);
    return true;
  },
  refuse: (shard, [, queues, producer, sequence]) => refuse(shard, queues, producer, sequence),
  forget: (shard, [, queues], _, { time }) => {
    for (const id of queues) shard.change(id, ({ producers }) => producers.forgetExpired(time));
  },

  attach: (shard, _, session, { offset }) => ({ session: session.id, offset, after: shard.last.delivery }),
  quota: (_shard, [, quota], { holds }) => {
    holds.quota = quota;
  },
  consume: (shard, [, queue, consumer, settings], session) =>
    shard.change(queue, (state) => consume(shard, state, session, consumer, settings)),
  work: (shard, [, id], { consumers }) => {
    if (!follows(shard.level, 'job-queues')) return false;
    makeWorkers(shard, consumers.has(id) ? [consumers.get(id)!] : []);
    return true;
  },
  identify: (shard, [, consumer, client], session) => identify(shard, session.consumers.get(consumer), client),
  takeOver: (shard, [, queue, client]) => shard.change(queue, (state) => void takeOver(shard, state, client)),
  flow: (shard, [, consumer, prefetch, limit], session) =>
    flow(shard, session.consumers.get(consumer), prefetch, limit),
  cancel: (shard, [, consumer, lastSeen, handsOver = false, isInterrupted = false], session) =>
    cancel(shard, session, consumer, lastSeen, handsOver, isInterrupted),
  yield: (shard, [, consumer, lastSeen], session) => yieldConsumer(shard, session.consumers.get(consumer), lastSeen),
  resume: (shard, [, consumer], session) => resume(shard, session.consumers.get(consumer)),
  select: (shard, [, consumer, priority, checked, matches], session, { offset }) => {
    selectMatches(shard, session.consumers.get(consumer), priority, checked, matches);
    return offset;
  },
  get: (shard, [, queue, consumer, place, client], session, { time }) =>
    shard.change(queue, (state) => {
      const delivery = state.get({ session: session.id, id: consumer, client }, time, place);
      return delivery === undefined ? null : { delivery, ready: state.ready };
    }),
  settle: (shard, [, settlements, answersEach], session) => {
    const missed = settle(shard, settlements, (hold) => maySettle(session, hold));
    return answersEach ? missed : undefined;
  },
  reject: (shard, [, delivery], session, { offset, body, time }) =>
    changeHold(shard, session, delivery, (hold) =>
      hold.queue.endHold(hold, 'reject', time, { offset, size: body!.length }),
    ),
  extend: (shard, [, delivery, ms], session, { time }) =>
    changeHold(shard, session, delivery, (hold) => hold.queue.extend(hold, ms, time)),
  redeem: (shard, [, queue, ticket, outcome], _, { time }) =>
    shard.change(queue, (state) => state.redeem(ticket, outcome, time)),

  stage: (shard, [, queues, envelope, needsQueues], session, entry) => {
    const publication = publicationOf(session, queues, envelope, entry);
    if (publication !== undefined && (!needsQueues || hasAll(shard, queues))) session.staged.push(publication);
  },
  prepare: (shard, [, id, shards, staged, settlements], session) =>
    prepare(shard, session, id, shards, staged, settlements),
  decide: (shard, [, id, commit]) => decide(shard, shard.transactions.get(id), commit),
  finish: (shard, [, id, commit]) => {
    decide(shard, shard.transactions.get(id), commit);
    shard.transactions.delete(id);
  },

  noticed: (shard, [, last]) => {
    shard.notices = shard.notices.filter(([number]) => number > last);
  },
  seal: (shard, [, queue, first, proposed]) => shard.outbox.seal(queue, first, proposed),
  moved: (shard, [, queue, last]) => shard.outbox.removeUpTo(queue, last),
  defer: (shard, [, queue, last, waiting]) => shard.defer(queue, last, new Set(waiting)),
  retry: (shard, [, queue, waiting]) => shard.change(queue, (state) => void shard.retry(state, waiting)),
  copy: (_shard, [, original], session, { offset }) => void session.copies.set(original, offset),
  relocate: (shard, [, upTo], session) => shard.relocate(session.copies, upTo),
};

export function runCommand(
  shard: ShardState,
  command: Exclude<ShardCommand, CommandOf<'worker'>>,
  session: Session,
  entry: Entry,
): unknown {
  shard.sender = session.id;
  shard.archive.expire(entry.time);
  const name = command[0];
  if (!Object.hasOwn(HANDLERS, name)) throw new Error(`unknown command ${String(name)}`);
  return (HANDLERS[name] as Handler<CommandName>)(shard, command as never, session, entry);
}

export function stepWorker(shard: ShardState, key: string, step: WorkerStep, entry: Entry): unknown {
  if (step[0] === 'open') return void shard.session(shard.workers.open(key, entry.offset, step[1], step[2]).id);
  const worker = shard.workers.get(key);
  if (worker === undefined) return 'ended';
  const session = shard.sessions.get(worker.id)!;
  shard.workers.changed.add(worker.id);
  if (step[0] === 'run') return runForWorker(shard, step[1], worker, session, entry);
  if (step[0] === 'deny') {
    const [, consumer, lastSent] = step;
    if (session.consumers.has(consumer)) worker.ended.push([consumer, 'denied']);
    return cancel(shard, session, consumer, lastSent, false, false);
  }
  worker.isAway = step[0] !== 'back';
  for (const consumer of session.consumers.values()) consumer.isAway = worker.isAway;
  const changed = new Set(Array.from(session.consumers.values(), ({ queue }) => shard.queues.get(queue)!));
  for (const hold of step[0] === 'back' || session.holds.size === 0 ? [] : shard.holds.values(step[1] + 1)) {
    if (hold.session !== session.id) continue;
    hold.queue.endHold(hold, 'unseen', entry.time);
    changed.add(hold.queue);
  }
  // A snapshot does not keep the order of a session's consumers, and every replica must give the deliveries the same numbers.
  for (const state of [...changed].sort((a, b) => a.queue.id - b.queue.id)) shard.changed(state);
  if (step[0] !== 'end') return undefined;
  shard.workers.delete(worker);
  return shard.endSession(worker.id, entry);
}

function runForWorker(
  shard: ShardState,
  command: WorkerCommand,
  worker: WorkerSession,
  session: Session,
  entry: Entry,
): unknown {
  if (command[0] === 'cancel') worker.ended = worker.ended.filter(([consumer]) => consumer !== command[1]);
  if (command[0] === 'consume' && session.consumers.has(command[2])) return null;
  if ((command[0] === 'cancel' || command[0] === 'yield') && !session.consumers.has(command[1]))
    recallFromRemoved(shard, session, command[1], command[2]);
  return runCommand(shard, command, session, entry);
}

/** A consumer that was denied keeps the deliveries that its client has received. If it stops, it returns those that no handler has got. */
function recallFromRemoved(shard: ShardState, session: Session, consumer: number, lastSeen: number): void {
  const holds = session.holds.size === 0 ? [] : [...shard.holds.values(lastSeen + 1)];
  const unseen = holds.filter((hold) => hold.session === session.id && hold.id === consumer);
  settle(shard, [['unseen', unseen.map(({ number }) => number)]], () => true);
}
