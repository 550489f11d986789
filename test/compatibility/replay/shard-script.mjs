/** What each release does with a shard: the cases in which the shard's versions differ, and each form of a command that has grown. */
const BODY = Buffer.from('m');
/** More than any limit on the work of one entry or millisecond. */
const MANY = 20_100;
const CONSUMER = { prefetch: 0, priority: 0, isExclusive: false, limit: 100 };
const DEAD_LETTER = { deadLetter: { router: 'r' } };

export function shardScript(log) {
  const sinceLevel13 = log.level >= 13 ? [jobs] : [];
  // A release takes commands before it has raised the version, too.
  const hasNewVersion = (log.machine.version ?? 1) > log.version;
  if (hasNewVersion) {
    runCases(log, [deadLetters, singleConsumers, priorities, expiry, shapes, ...sinceLevel13]);
    log.upgrade();
  }
  runCases(log, [deadLetters, singleConsumers, priorities, expiry, shapes, producers, ...sinceLevel13]);
  if (hasNewVersion && log.version <= 4) runCases(log, [work]);
}

function runCases(log, cases) {
  for (const each of cases) {
    const ids = [];
    const declare = (settings = {}, session = 1) => {
      const owner = session === 1 ? undefined : 'owner';
      ids.push(log.submit(['declare', `q${ids.length}`, settings, owner], { session }).queue.id);
      return ids.at(-1);
    };
    const publish = (queues, { priority, id, producer, sequence } = {}, ...rest) =>
      log.submit(['publish', queues, [0, 1, priority, null, 0, 0, id, producer, sequence], ...rest], { body: BODY });
    each(log, { declare, publish });
    log.pin(each.name);
    for (const id of ids) log.submit(['delete', id, false, false]);
    for (const id of ids) log.submit(['moved', id, Number.MAX_SAFE_INTEGER]);
    log.submit(['noticed', Number.MAX_SAFE_INTEGER]);
    log.endSession(1);
    log.wait(3_600_000);
  }
}

function deadLetters(log, { declare, publish }) {
  const full = declare({ maxLength: 1, overflow: 'reject' });
  publish([full]);
  const move = (queues, number, ...rest) =>
    log.submit(['move', queues, [0, 1], [full + 1, number, 0, 0], ...rest], { body: BODY });
  move([999 * 256], 1, true);
  move([full], 2, false, true);
  move([full], 3, true, true);
  move([full], 4);
}

function jobs(log, { declare, publish }) {
  const queue = declare({ maxLength: 2 });
  const publishJob = (id, digest) => publish([queue], { id }, true, true, digest);
  for (const [id, digest] of [
    ['a', 1],
    ['a', 1],
    ['a', 2],
    ['b', 3],
    ['c', 4],
  ])
    publishJob(id, digest);
  log.submit(['settle', [[1000, [log.submit(['get', queue, 1]).delivery], true]]]);
  log.submit(['revise', queue, { revision: 1, maxLength: 5 }]);
  if (log.version >= 7) log.submit(['removeJob', queue, 'b']);
}

function singleConsumers(log, { declare, publish }) {
  const queue = declare({ singleActiveConsumer: true });
  log.submit(['consume', queue, 1, { ...CONSUMER, isSingle: true }]);
  log.submit(['consume', queue, 2, { ...CONSUMER, isSingle: true, priority: 5 }]);
  publish([queue]);
}

function priorities(_log, { declare, publish }) {
  const queue = declare({ maxPriority: 2, maxLength: 2 });
  for (const priority of [0, 1, 2]) publish([queue], { priority });
}

function expiry(log, { declare, publish }) {
  const [held, settled] = [declare({ expiresMs: 1000 }), declare({ expiresMs: 1000 })];
  publish([held, settled]);
  log.submit(['get', held, 1]);
  const { delivery } = log.submit(['get', settled, 2]);
  log.wait(600);
  log.submit(['settle', [['ack', [delivery]]]]);
  log.wait(600);
  log.submit(['touch', held]);
  log.submit(['touch', settled]);
}

function producers(log, { declare, publish }) {
  const [gaps, full, crowded] = [declare(), declare({ maxLength: 1, overflow: 'reject' }), declare()];
  for (const sequence of [5, 3, 5]) publish([gaps], { producer: 'p', sequence });
  for (const sequence of [1, 2]) publish([full], { producer: 'p', sequence });
  log.pin('a refused sequence number');
  if (log.level > 5) return;
  // The queue keeps 1,024 producers, so the first is archived or forgotten.
  for (let i = 0; i <= 1024; i++) publish([crowded], { producer: `${i}`, sequence: 1 });
  publish([crowded], { producer: '0', sequence: 1 });
  log.submit(['purge', crowded]);
}

/** The short forms of commands, and the long ones from the level that added them. */
function shapes(log, { declare, publish }) {
  const gone = 999 * 256;
  const cancel = (settings, ...rest) => {
    const queue = declare(settings);
    log.submit(['consume', queue, queue, CONSUMER]);
    publish([queue]);
    log.submit(['cancel', queue, Number.MAX_SAFE_INTEGER, ...rest]);
    log.submit(['get', queue, 1]);
  };
  const stage = (...rest) => {
    log.submit(['stage', [queue, gone], [0, 1], ...rest], { body: BODY });
    log.submit(['prepare', 'transaction', [0], 1, []]);
  };
  const queue = declare({ deduplicationMs: 1000 });
  publish([queue, gone], { id: 'once' });
  publish([queue], { id: 'once' });
  log.submit(['settle', [['ack', [Number.MAX_SAFE_INTEGER]]]]);
  cancel({ singleActiveConsumer: true });
  cancel({ autoDelete: true });
  stage();
  if (log.level < 10) return;
  publish([queue, gone], {}, true);
  log.submit(['settle', [['ack', [Number.MAX_SAFE_INTEGER]]], true]);
  cancel({ singleActiveConsumer: true }, true);
  cancel({ autoDelete: true }, false, true);
  stage(true);
  const exclusive = declare({}, 2);
  log.submit(['adopt', exclusive, 'adopter', 2]);
  log.submit(['delete', exclusive, false, false, 'owner']);
  if (log.level >= 11) {
    log.submit(['consume', queue, 1, CONSUMER]);
    log.submit(['identify', 1, { id: 'client', connection: 1 }]);
  }
  if (log.level >= 12) publish([queue], { id: 'once' }, false, true);
}

/** The limits on the work of an entry. The answers to `touch` show how far it has come. */
function work(log, { declare, publish }) {
  const expiring = [1, 2, 3].map(() => declare({ ttlMs: 1000 }));
  const shortened = declare();
  const waiting = declare({ maxLength: 0, ...DEAD_LETTER }, 2);
  const other = declare({}, 2);
  for (let i = 0; i < MANY; i++) publish([...expiring, shortened, waiting]);
  const letters = log.machine.state.outbox.last;
  log.submit(['defer', waiting, letters, Array.from({ length: MANY }, (_, i) => letters - i)]);
  log.wait(1);
  log.submit(['adjust', shortened, { maxLength: 1 }]);
  log.submit(['touch', shortened]);
  log.submit(['purge', shortened]);
  log.wait(1);
  log.endSession(2);
  log.submit(['touch', other]);
  for (let i = 0; i < 10; i++) log.wait(1);
  log.submit(['moved', waiting, Number.MAX_SAFE_INTEGER]);
  log.wait(1000);
  for (const queue of expiring) log.submit(['touch', queue]);
  for (const queue of expiring) log.submit(['purge', queue]);
}
