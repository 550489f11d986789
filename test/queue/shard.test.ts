/**
 * Runs random commands on one shard's state machine, without a log, and compares it with a model. A second replica is
 * repeatedly restored from snapshots.
 */
import { isDeepStrictEqual } from 'node:util';
import { expect, test } from 'vitest';
import { Prng } from '../../harness/prng.js';
import { pack, unpack } from '../../src/machine/values.js';
import type { QueueSettings } from '../../src/queue/main.js';
import { LetterOutbox } from '../../src/queue/shard/letter-outbox.js';
import { liveBytes } from '../../src/queue/shard/log-space.js';
import { MessageList } from '../../src/queue/shard/message-list.js';
import type { MessageRef } from '../../src/queue/shard/message-ref.js';
import { SequenceArchive } from '../../src/queue/shard/sequence-archive.js';
import type { ShardCommand } from '../../src/queue/shard/shard-commands.js';
import { ShardMachine } from '../../src/queue/shard/shard-machine.js';
import { ModelledShard, ShardOracle } from '../../torture/queue/modelled-shard.js';
import { seedsOf, sized } from '../size.js';

const { QUEUE_SEEDS = sized(2, 5) } = process.env;
/** With this seed, a queue expires under version 5 although a delivery was settled shortly before, under version 4. */
const EXPIRY_AFTER_UPGRADE = 1_295_310_608;

/** Applies entries as a running machine does. */
class Driver {
  time = 1_700_000_000_000;
  offset = 0;
  version = 1;
  readonly bodies = new Map<number, Buffer>();
  constructor(readonly machines: ShardMachine[]) {}

  apply(command: ShardCommand, session = 1, body?: Buffer) {
    if (body !== undefined) this.bodies.set(this.offset + 1, body);
    return this.entry(session, body, (machine, entry) => machine.apply(unpack(pack(command)) as ShardCommand, entry));
  }

  entry(id: number, body: Buffer | undefined, action) {
    const entry = {
      offset: ++this.offset,
      time: this.time,
      version: this.version,
      body,
      session: { id, node: 1 },
      effect() {},
    };
    return this.machines.map((machine) => {
      while (machine.wakeAt()! <= this.time) machine.wake(entry);
      return action(machine, entry);
    })[0];
  }

  /** @returns how many pieces were copied */
  reclaim(): number {
    const { space, state } = this.machines[0]!;
    const { offsets, upTo } = space.toCopy(state);
    for (const offset of offsets) this.apply(['copy', offset], 1, this.bodies.get(offset));
    this.apply(['relocate', upTo]);
    return offsets.length;
  }
}

/** Declares one queue on a new shard. */
function oneQueue(settings: QueueSettings = {}) {
  const machine = new ShardMachine(0, 1 << 30);
  const driver = new Driver([machine]);
  return { machine, driver, id: driver.apply(['declare', 'q', settings, undefined]).queue.id };
}

async function restore(machine: ShardMachine, from = machine): Promise<number> {
  const parts = Array.from(from.snapshotParts(), (part) => pack(part));
  await machine.restoreParts(
    (async function* () {
      for (const part of parts) yield unpack(part) as never;
    })(),
  );
  return parts.reduce((sum, { length }) => sum + length, 0);
}

function randomSettings(random: Prng, forJobs: boolean): QueueSettings {
  const all: QueueSettings = {
    ttlMs: random.pick([0, 50, 500]),
    maxPriority: 2,
    maxLength: random.pick([0, 3, 20]),
    maxBytes: 300,
    overflow: random.pick(['drop-head', 'reject', 'reject-dead-letter'] as const),
    dropsByPriority: true,
    ackTimeoutMs: 150,
    backoffMs: [0, 30, 80],
    maxDeliveries: 3,
    singleActiveConsumer: true,
    deduplicationMs: 200,
    stickyGroups: true,
    tickets: true,
    autoDelete: true,
    expiresMs: 400,
  };
  const deadLetter = forJobs ? random.pick([undefined, { queue: 'failed' }]) : { router: 'r' };
  return { deadLetter, ...Object.fromEntries(Object.entries(all).filter(() => random.chance(forJobs ? 0.2 : 0.3))) };
}

test('random commands have the effect that the model says, also after snapshots', {
  timeout: 60_000 * +QUEUE_SEEDS,
}, async () => {
  for (const seed of [...seedsOf(QUEUE_SEEDS), EXPIRY_AFTER_UPGRADE]) {
    const random = new Prng(seed);
    const oracle = new ShardOracle(0);
    const driver = new Driver([new ModelledShard(oracle, 1024), new ModelledShard(oracle, 1024)]);
    const [machine, shadow] = driver.machines as [ShardMachine, ShardMachine];
    let [firstSession, consumers, moves] = [1, 0, 0];
    // A scan takes effect some commands later.
    const scans: (() => unknown)[] = [];
    for (let step = 0; step < 1500; step++) {
      if (step === 125) driver.version = 2;
      if (step === 250) driver.version = 3;
      if (step === 375) driver.version = 4;
      if (step === 450) driver.version = 5;
      if (step === 600) driver.version = 6;
      if (step === 750) driver.version = 7;
      const isRemote = () => driver.version >= 5 && random.chance(0.6);
      const client = () => ({ id: random.pick(['a', 'b']), connection: random.below(3) });
      const owner = () => random.pick(['owner', 'successor']);
      // The flags of jobs are sent before their version has begun, as during a rolling upgrade.
      const hasJobs = step >= 650;
      const { state } = machine;
      const session = firstSession + random.below(2);
      const some = <T>(items: Iterable<T>) => [...items].filter(() => random.chance(0.5));
      const queue = () => random.pick([0, ...state.queues.keys()]);
      const consumer = () => random.pick([0, ...(state.sessions.get(session)?.consumers.keys() ?? [])]);
      const maybe = (max: number) => (random.chance(0.25) ? random.below(max) : 0);
      const envelope = () =>
        [
          0,
          random.below(60),
          random.below(4),
          maybe(200) || null,
          maybe(100),
          hasJobs ? random.below(4) : maybe(4),
          `${(hasJobs ? random.below(6) : maybe(9)) || ''}`,
          `${maybe(3) || ''}`,
          Math.max(0, step - random.below(30)),
        ] as const;
      const own = [...state.holds.values()].filter((hold) => hold.session === session || random.chance(0.05));
      const outcome = () =>
        random.pick([
          'ack',
          'ack',
          'release',
          'postpone',
          'reject',
          'unseen',
          40,
          isRemote() ? 'interrupted' : 'ack',
        ] as const);
      const settlements = () => some(own).map(({ number }) => [outcome(), [number]] as [never, number[]]);
      const transaction = () => random.pick(['none', ...state.transactions.keys()]);
      const body = Buffer.alloc(random.pick([10, 10, 5000]));
      const run = (command: ShardCommand, bytes?: Buffer) => () => driver.apply(command, session, bytes);
      const move = () => {
        // Pick a new entry from another shard's outbox, or repeat one that was sent before.
        const number = moves === 0 || random.chance(0.5) ? ++moves : moves - random.below(Math.min(moves, 6));
        return run(
          [
            'move',
            [queue()],
            envelope(),
            [1 + 256 * (number % 3), number, number - 2, number - 4],
            false,
            random.chance(0.5),
          ],
          body,
        )();
      };
      const scan = () => {
        const filtered = [...(state.sessions.get(session)?.consumers.values() ?? [])].filter((each) => each.selection);
        if (filtered.length === 0) return;
        const { id, queue } = random.pick(filtered);
        const rows = machine.scan({ queue, session, consumer: id, offset: 0 }).slice(0, 1 + random.below(9));
        const checked = rows.map((row) => row[4]);
        const matches = checked.filter((seq) => (seq + id) % 3 > 0);
        if (rows.length > 0) scans.push(run(['select', id, rows[0]![3], checked, matches]));
      };
      const ticketed = random.pick([
        0,
        ...[...state.queues.values()].flatMap(({ queue }) => (queue.settings.tickets ? queue.id : [])),
      ]);
      const recent = (id: number) => (state.queues.get(id)?.counters.nextSeq ?? 0) - random.below(9);
      const from = queue();
      const source = random.pick([0, ...state.outbox.sources.keys()]);
      const numbers = (letters: Iterable<MessageRef> = []) => some(letters).map(({ seq }) => seq);
      const pinned = own.filter((hold) => hold.isPinned).map((hold) => hold.number);
      const unfiltered = [...(state.sessions.get(session)?.consumers.values() ?? [])].flatMap(({ id, selection }) =>
        selection ? [] : id,
      );
      const lastSeen = Math.max(state.last.delivery - random.below(4), ...pinned);
      const weighted: [number, () => unknown][] = [
        [30, run(['publish', some(state.queues.keys()), envelope()], body)],
        ...(hasJobs
          ? [
              [
                25,
                run(
                  ['publish', some(state.queues.keys()), envelope(), false, random.chance(0.5), random.below(2)],
                  body,
                ),
              ],
              [3, run(['removeJob', queue(), `${random.below(6)}`])],
              [3, run(['settle', [[random.pick([0, 30]), some(own).map(({ number }) => number), true]]])],
              [1, run(['work', random.pick([0, ...unfiltered])])],
            ]
          : []),
        [10, scan],
        [10, () => scans.shift()?.()],
        [3, run(['deposit', ticketed, envelope()], body)],
        [3, run(['redeem', ticketed, recent(ticketed), random.pick(['ack', 'reject'] as const)])],
        [2, run(['get', from, ++consumers, [maybe(3), recent(from)]])],
        [12, run(['settle', settlements()])],
        [
          4,
          run([
            'declare',
            `q${random.below(4)}`,
            randomSettings(random, hasJobs && random.chance(0.8)),
            random.chance(0.2) ? 'owner' : undefined,
          ]),
        ],
        [
          3,
          run([
            'consume',
            queue(),
            ++consumers,
            {
              prefetch: random.below(4),
              priority: maybe(2),
              isExclusive: random.chance(0.1),
              isSingle: random.chance(0.2),
              ...(hasJobs && random.chance(0.6) ? { isWorker: true } : { isFiltered: random.chance(0.4) }),
              limit: 9,
              ...(isRemote() && { client: client(), awaited: random.chance(0.3) ? [firstSession] : [] }),
            },
          ]),
        ],
        [4, run(['flow', consumer(), random.below(4), random.below(99)])],
        [2, run(['cancel', consumer(), lastSeen, isRemote(), isRemote()])],
        [4 * Number(isRemote()), run(['takeOver', queue(), client()])],
        [2 * Number(isRemote()), run(['adopt', queue(), owner(), random.below(3)])],
        [2, run(['yield', consumer(), lastSeen])],
        [4, run(['resume', consumer()])],
        [4, run(['get', queue(), ++consumers, undefined, isRemote() ? client() : undefined])],
        [
          1,
          run(
            random.pick([
              ['purge', queue()],
              ['touch', queue()],
              ['delete', queue(), random.chance(0.5), random.chance(0.5), isRemote() ? owner() : undefined],
            ] as const),
          ),
        ],
        [3, move],
        [
          3,
          run(
            ['move', some(state.queues.keys()), envelope(), [2, 1 + (step >> 4), 0, 0], true, random.chance(0.7)],
            body,
          ),
        ],
        [3, run(['stage', [queue()], envelope()], body)],
        [
          3,
          run([
            'prepare',
            `t${step}`,
            random.pick([[0], [0, 1]]),
            state.sessions.get(session)?.staged.length ?? 0,
            settlements(),
          ]),
        ],
        [4, run([random.pick(['decide', 'finish'] as const), transaction(), random.chance(0.6)])],
        [6, run(['moved', random.pick([0, ...state.outbox.sources.keys()]), state.outbox.last - maybe(5)])],
        [
          3 * Math.sign(driver.version - 1),
          run(['defer', source, state.outbox.last - maybe(5), numbers(state.outbox.sources.get(source)?.letters)]),
        ],
        [2 * Math.sign(driver.version - 1), run(['retry', from, numbers(state.queues.get(from)?.waiting)])],
        [2, run(['refuse', some(state.queues.keys()), `${1 + random.below(2)}`, step - random.below(9)])],
        [1, () => driver.reclaim()],
        [1, () => driver.entry(firstSession++, undefined, (each, entry) => each.sessionEnded(entry.session, entry))],
        [3, () => restore(shadow)],
      ];
      if (random.chance(0.4)) driver.time += random.below(25);
      try {
        await random.pick(weighted.flatMap(([weight, action]) => Array(weight).fill(action)))();
      } catch (error) {
        throw new Error(`seed ${seed}: ${(error as Error).message}`, { cause: error });
      }
    }
    expect(machine.state.last.delivery).toBeGreaterThan(0);
    for (const id of [...machine.state.queues.keys()]) driver.apply(['delete', id, false, false], firstSession);
    for (const id of [...machine.state.outbox.sources.keys()]) driver.apply(['moved', id, 1e9], firstSession);
    for (const { state } of driver.machines) {
      expect([state.memoryBytes, state.session(firstSession).holds.bytes]).toEqual([state.archive.memoryBytes, 0]);
    }
  }
});

test('a list of many blocks keeps its order through insertion, expiry, relocation and a snapshot', () => {
  const random = new Prng(1);
  let list = new MessageList({ expires: true });
  let model: MessageRef[] = [];
  const taken: MessageRef[] = [];
  for (let seq = 1, now = 1; seq <= sized(2100, 4200); seq++, now++) {
    const back = random.chance(0.3) ? taken.splice(random.below(taken.length), 1)[0] : undefined;
    const message = back ?? {
      ...{
        seq,
        interruptions: seq % 3,
        due: 0,
        offset: 2 ** 40 + seq,
        chunks: seq % 50 ? [] : [seq, seq + 1],
        size: random.below(9999),
        bodySize: 1,
      },
      ...{ storedAt: now, expiresAt: random.chance(0.3) ? now + random.below(3000) : 0, failures: 0, priority: 0 },
      ...{ group: random.below(2 ** 32), reason: 0 },
    };
    list.add({ ...message });
    model.splice(model.findLastIndex((each) => each.seq < message.seq) + 1, 0, message);
    if (back !== undefined) expect(list.first.seq).toBe(model[0].seq);
    if (seq % sized(1000, 2000) === 0) taken.push(...model.splice(0, 600).map(() => list.shift()));
    if (seq % 100 !== 0) continue;
    while (list.expiry <= now) list.expire(now);
    model = model.filter(({ expiresAt }) => expiresAt === 0 || expiresAt > now);
    if (seq % 700 !== 0) continue;
    const moved = random.pick(model);
    list.relocate(new Map([[moved.offset, moved.offset + 2 ** 20]]), moved.offset);
    moved.offset += 2 ** 20;
    const blocks = [...list.snapshot()];
    list = new MessageList({ expires: true });
    for (const block of blocks) list.restore(block);
  }
  const fields = (messages: MessageRef[]) => messages.map((message) => ({ ...message }));
  expect(isDeepStrictEqual(fields([...list]), fields(model))).toBe(true);
  expect([list.length, list.size]).toEqual([model.length, model.reduce((sum, { size }) => sum + size, 0)]);
});

test('reclaiming the log copies a lone old message once for all its queues, but not a backlog, which takes a few bytes a message', async () => {
  const machine = new ShardMachine(0, 1 << 18);
  const driver = new Driver([machine]);
  const [a, b, backlog] = ['a', 'b', 'backlog'].map((name) => driver.apply(['declare', name, {}, undefined]).queue.id);
  const body = Buffer.alloc(100);
  driver.apply(['publish', [a, b], [0, 90]], 1, body);
  for (let i = 0; i < 5000; i++) driver.apply(['publish', [backlog], [0, 90]], 1, body);
  expect(await restore(machine)).toBeLessThan(5000 * 4);
  expect([driver.reclaim(), machine.releaseTo()]).toEqual([0, 4]);
  driver.apply(['purge', backlog]);
  expect([driver.reclaim(), machine.releaseTo()]).toEqual([1, driver.offset - 1]);
  expect(driver.reclaim()).toBe(0);
});

test.each([
  ['its oldest messages', 6, {}, [4, 9]],
  ['from the highest priority with dropsByPriority', 6, { dropsByPriority: true }, [0, 1]],
  ['from the highest priority before version 6, as the replicas of older releases do', 5, {}, [0, 1]],
])('a full queue drops %s', (_, version, settings, kept) => {
  const { machine, driver, id } = oneQueue({ maxLength: 2, maxPriority: 9, ...settings });
  driver.version = version;
  for (const priority of [1, 0, 4, 9]) driver.apply(['publish', [id], [0, 1, priority]], 1, Buffer.from('m'));
  const messages = machine.state.queues.get(id).lanes.flatMap((lane) => [...lane]);
  expect(messages.map(({ priority }) => priority)).toEqual(kept);
});

test('reclaiming the log copies a backlog with random delays once and at most one round more, and identically on every replica', async () => {
  const [machine, shadow] = [new ShardMachine(0, 1 << 20), new ShardMachine(0, 1 << 20)];
  const driver = new Driver([machine, shadow]);
  driver.version = 3;
  const [a, b, other] = ['a', 'b', 'other'].map((name) => driver.apply(['declare', name, {}, undefined]).queue.id);
  const random = new Prng(1);
  // One round copies 4,096 pieces and the rest of their blocks. These counts leave few for the last round, which is the worst case.
  const count = sized(8400, 12_000);
  for (let i = 0; i < count; i++) {
    const envelope = [0, 4, 0, null, 1 + random.below(1e6)];
    driver.apply(['publish', i % 10 === 0 ? [a, b] : [a], envelope], 1, Buffer.from(`${i}`));
  }
  const bodiesOf = ({ state }) =>
    [a, b].map((id) => Array.from(state.queues.get(id).delayed, ({ offset }) => `${driver.bodies.get(offset)}`));
  const before = bodiesOf(machine);
  const large = Buffer.alloc(100_000);
  for (let i = 0; i < count / 200; i++) driver.apply(['publish', [other], [0, large.length]], 1, large);
  driver.apply(['purge', other]);
  const garbageEnd = driver.offset;

  const rounds: number[] = [];
  do {
    if (rounds.length === 1) await restore(shadow);
    rounds.push(driver.reclaim());
  } while (rounds.at(-1) > 0 && rounds.length < 100);
  expect(rounds.length).toBeLessThan(count / 2000);
  // Every tenth message is copied for both queues, and the last round fills up with messages that have just moved.
  const copied = rounds.slice(0, -2).reduce((sum, pieces) => sum + pieces);
  expect(copied).toBeLessThanOrEqual(1.1 * count);
  expect(Math.max(...rounds)).toBeLessThanOrEqual(4096 + 256);
  expect(machine.releaseTo()).toBeGreaterThan(garbageEnd);
  expect(isDeepStrictEqual(bodiesOf(machine), before)).toBe(true);
  expect(isDeepStrictEqual([...shadow.snapshotParts()], [...machine.snapshotParts()])).toBe(true);
});

test.each([25_000, 45_000])(
  'expiring %i messages at once is spread over several log entries, and delivery then resumes',
  (count) => {
    const { machine, driver, id } = oneQueue();
    const body = Buffer.of(1);
    for (let i = 0; i <= count; i++)
      driver.entry(1, body, (each, entry) => each.apply(['publish', [id], [0, 1, 0, i < count ? 5 : null]], entry));
    driver.time += 10;
    driver.apply(['consume', id, 1, { prefetch: 0, priority: 0, isExclusive: false, limit: 9 }]);
    if (count > 30_000) expect(machine.state.holds.size).toBe(0);
    for (; machine.wakeAt() !== undefined; driver.time++) driver.apply(['attach']);
    expect(Array.from(machine.state.holds.values(), ({ message }) => message.expiresAt)).toEqual([0]);
  },
);

test('a message that matches a filter is delivered when the unchecked message before it is dropped', () => {
  const { machine, driver, id } = oneQueue({ maxLength: 2 });
  const publish = () => driver.apply(['publish', [id], [0, 1]], 1, Buffer.of(1));
  publish();
  publish();
  const { delivery } = driver.apply(['get', id, 1]);
  driver.apply(['consume', id, 2, { prefetch: 0, priority: 0, isExclusive: false, isFiltered: true, limit: 9 }]);
  driver.apply(['settle', [['release', [delivery]]]]);
  driver.apply(['select', 2, 0, [2], [2]]);
  expect(machine.state.holds.size).toBe(0);
  publish();
  expect(machine.state.holds.size).toBe(1);
});

test('a range of dead letters keeps the first producer id that it is sealed with, also after a snapshot, and other ranges are refused', async () => {
  const { machine, driver, id } = oneQueue({ ttlMs: 0, deadLetter: { router: 'r' } });
  for (let i = 0; i < 4; i++) driver.apply(['publish', [id], [0, 1]], 1, Buffer.of(1));
  const seal = (first: number, last: number, producerId: number) =>
    driver.apply(['seal', id, first, { producerId, producerEpoch: 0, last }])?.producerId;
  expect(seal(1, 2, 7)).toBe(7);
  await restore(machine);
  expect([seal(1, 2, 8), seal(1, 3, 8)]).toEqual([7, undefined]);
  driver.apply(['moved', id, 2]);
  expect([seal(1, 4, 8), seal(3, 4, 9)]).toEqual([undefined, 9]);
});

test('a target shard refuses duplicate dead letters with little state, even while those of one queue are held up', () => {
  const outbox = new LetterOutbox();
  const [held, flowing] = [1, 257];
  for (let number = 2; number < 100; number++) expect(outbox.admit([flowing, number, number, 1])).toBe(true);
  expect(outbox.arrived.get(flowing).numbers.size).toBe(1);
  expect([outbox.admit([flowing, 50, 50, 1]), outbox.admit([held, 1, 1, 1])]).toEqual([false, true]);
  expect(outbox.admit([513, 100, 100, 100])).toBe(true);
  expect([...outbox.arrived.keys()]).toEqual([513]);
  expect([outbox.admit([flowing, 99, 99, 1]), outbox.admit([held, 1, 1, 1])]).toEqual([false, false]);
});

test('the pieces of a message that was never published do not become part of the next one', () => {
  const { driver, id } = oneQueue();
  const publish = (sent: number, chunks: number) => {
    for (let i = 0; i < sent; i++) driver.apply(['chunk', i]);
    return driver.apply(['publish', [id], [chunks, 1]], 1, Buffer.of(1));
  };
  driver.apply(['chunk', 0]);
  expect(publish(0, 0)).toBe(true);
  driver.apply(['chunk', 0]);
  expect([publish(2, 2), publish(0, 1)]).toEqual([true, false]);
  expect(driver.machines[0]!.answer(['peek', id, 9]).map(([pieces]) => pieces)).toEqual([[3], [5, 6, 7]]);
});

test('the archive of sequence numbers is bounded, evicts the oldest first, and survives a snapshot', () => {
  const [archive, restored] = [new SequenceArchive(5000), new SequenceArchive(5000)];
  for (let i = 0; i < 12_000; i++) archive.add(1, `p${i}`, { from: 2, sequence: 4, until: i });
  for (const rows of archive.snapshot()) restored.restore(unpack(pack(rows)) as Float64Array);
  for (const each of [archive, restored]) {
    expect(each.length).toBe(5000);
    expect([1, 2, 4, 5].map((sequence) => each.search(1, 'p7000', sequence, 0))).toEqual([4, 'stored', 'stored', 4]);
    expect([each.search(1, 'p6999', 3, 0), each.search(2, 'p7000', 3, 0), each.search(1, 'p7000', 3, 7000)]).toEqual([
      -1, -1, -1,
    ]);
    each.expire(11_998);
    expect([each.length, each.search(1, 'p11999', 3, 11_998)]).toEqual([1, 'stored']);
  }
});

test.each([1, 2])(
  'shard version %i deduplicates by its own rules: only version 2 remembers over 1,024 producers and accepts a late resend',
  (version) => {
    const driver = Object.assign(new Driver([new ShardMachine(0, 1024)]), { version });
    const send = (producer: string, sequence: number, session = 1) =>
      driver.apply(['publish', [256], [0, 0, 0, null, 0, 0, '', producer, sequence]], session, Buffer.of(0));
    const ready = () => driver.machines[0]!.state.queues.get(256)!.ready;
    driver.apply(['declare', 'q', {}, undefined]);
    for (let i = 0; i <= 1024; i++) send(`${i}`, 1);
    send('0', 1);
    expect(ready()).toBe(version === 1 ? 1026 : 1025);
    driver.apply(['purge', 256]);
    // The second piece was lost with its session.
    send('p', 1);
    send('p', 3, 2);
    send('p', 2, 2);
    expect(ready()).toBe(version === 1 ? 2 : 3);
  },
);

test("a policy's settings survive a snapshot, and so do the declared ones beneath them", async () => {
  const [machine, restored] = [new ShardMachine(0, 1024), new ShardMachine(0, 1024)];
  const driver = Object.assign(new Driver([machine]), { version: 2 });
  const readyAfterFive = () => {
    for (let i = 0; i < 5; i++) driver.apply(['publish', [256], [0, 1]], 1, Buffer.of(0));
    return restored.state.queues.get(256)!.ready;
  };
  driver.apply(['declare', 'q', { maxLength: 3 }, undefined]);
  driver.apply(['adjust', 256, { maxLength: 1, deadLetter: { queue: 'dead' } }]);
  await restore(restored, machine);
  driver.machines[0] = restored;
  expect([readyAfterFive(), restored.state.outbox.sources.get(256)!.letters.length]).toEqual([1, 4]);
  driver.apply(['adjust', 256, undefined]);
  expect([readyAfterFive(), restored.state.outbox.sources.get(256)!.letters.length]).toEqual([3, 4]);
});

test("a worker's deliveries from several queues get the same numbers on a replica that was restored from a snapshot", async () => {
  const machines = [new ShardMachine(0, 1024), new ShardMachine(0, 1024)];
  const driver = Object.assign(new Driver(machines), { version: 6 });
  const ids = ['first', 'second'].map((name) => driver.apply(['declare', name, {}, undefined]).queue.id);
  const settings = { prefetch: 1, priority: 0, isExclusive: false, limit: 9 };
  driver.apply(['worker', 'key', ['open', '', 1000]]);
  for (const id of ids.toReversed()) driver.apply(['worker', 'key', ['run', ['consume', id, id, settings]]]);
  await restore(machines[1], machines[0]);
  driver.apply(['worker', 'key', ['away', 0]]);
  driver.apply(['publish', ids, [0, 1]], 1, Buffer.of(0));
  driver.apply(['worker', 'key', ['back']]);
  const delivered = machines.map(({ state }) => Array.from(state.holds.values(), ({ queue }) => queue.queue.name));
  expect(delivered).toEqual(machines.map(() => ['first', 'second']));
});

/** Creates queues with `count` messages each, on two replicas of the given shard version. */
function filled(version: number, queues: number, count: number, settings: QueueSettings = {}) {
  const machines = [new ShardMachine(0, 1 << 30), new ShardMachine(0, 1 << 30)];
  const driver = Object.assign(new Driver(machines), { version });
  const ids = Array.from(
    { length: queues },
    (_, i) => driver.apply(['declare', `q${i}`, settings, undefined]).queue.id,
  );
  const body = Buffer.alloc(1);
  for (let i = 0; i < count; i++) driver.entry(1, body, (each, entry) => each.apply(['publish', ids, [0, 1]], entry));
  /**
   * Returns the messages left on each replica after each millisecond. The second replica is repeatedly restored from snapshots.
   */
  const countdown = async (ms: number) => {
    const left: number[] = [];
    for (; left.length < ms; driver.time++) {
      driver.apply(['noticed', 0]);
      await restore(machines[1]);
      driver.apply(['noticed', 0]);
      const [ready, other] = machines.map(({ state }) => ids.reduce((sum, id) => sum + state.queues.get(id).ready, 0));
      expect(other).toBe(ready);
      left.push(ready);
    }
    return left;
  };
  return { driver, ids, countdown };
}

test.each([
  [2, [5, 5]],
  [3, [1000, 5]],
])('under version %i, a policy shortens a long queue to %j', async (version, left) => {
  const { driver, ids, countdown } = filled(version, 1, 11_000);
  driver.apply(['adjust', ids[0], { maxLength: 5 }]);
  expect(await countdown(2)).toEqual(left);
});

test.each([
  [2, [0, 0]],
  [3, [5000, 0]],
])(
  'under version %i, when messages of many queues expire at once, successive log entries leave %j messages',
  async (version, left) => {
    const { driver, countdown } = filled(version, 25, 1000, { ttlMs: 10 });
    driver.time += 10;
    expect(await countdown(2)).toEqual(left);
  },
);

test.each([
  [2, [21_000, 21_000]],
  [3, [20_000, 21_000]],
])(
  'under version %i, when a session ends, successive entries make %j of its deliveries ready',
  async (version, ready) => {
    const { driver, ids, countdown } = filled(version, 21, 1000);
    for (const id of ids) driver.apply(['consume', id, id, { prefetch: 0, priority: 0, limit: 2000 }], 2);
    driver.apply(['declare', 'exclusive', {}, 'owner'], 2);
    driver.entry(2, undefined, (each, entry) => each.sessionEnded(entry.session, entry));
    expect(driver.machines[0].feed({ session: 2, offset: 0, after: 0 })).toBe('ended');
    expect(await countdown(2)).toEqual(ready);
    for (const machine of driver.machines)
      expect([machine.state.sessions.has(2), machine.state.queues.size, machine.wakeAt()]).toEqual([
        false,
        21,
        undefined,
      ]);
  },
);

test.each([
  [3, [0, 0]],
  [4, [980, 0]],
])('under version %i, commands of one millisecond that shorten queues leave %j messages', async (version, left) => {
  const { driver, ids, countdown } = filled(version, 30, 200);
  for (const id of ids.slice(0, 27)) driver.apply(['adjust', id, { maxLength: 0 }]);
  await restore(driver.machines[1]);
  for (const id of ids.slice(27)) driver.apply(['adjust', id, { maxLength: 0 }]);
  expect(await countdown(2)).toEqual(left);
});

test.each([
  [3, [6000, 6000]],
  [4, [5000, 6000]],
])(
  'under version %i, successive entries return %j waiting dead letters of a deleted queue to the outbox',
  async (version, returned) => {
    const settings = { maxLength: 0, autoDelete: true, deadLetter: { router: 'r' } };
    const { driver, ids } = filled(version, 1, 6000, settings);
    const offsetsIn = ({ state }) => Array.from(state.outbox.sources.get(ids[0]).letters, ({ offset }) => offset);
    const offsets = offsetsIn(driver.machines[0]);
    driver.apply(['defer', ids[0], 6000, offsets.map((_, i) => i + 1)]);
    driver.time++;
    driver.apply(['consume', ids[0], 1, { prefetch: 0, priority: 0, limit: 9 }]);
    driver.apply(['cancel', 1, 0]);
    for (const count of returned) {
      await restore(driver.machines[1]);
      driver.apply(['noticed', 0]);
      for (const machine of driver.machines) {
        expect(offsetsIn(machine)).toEqual(offsets.slice(0, count));
        expect(liveBytes(machine.state)).toBe(6000 * 49);
      }
      driver.time++;
    }
    driver.apply(['moved', ids[0], 12_000]);
    for (const machine of driver.machines) expect([machine.memoryBytes(), machine.wakeAt()]).toEqual([0, undefined]);
  },
);

test('many short queues are stored compactly, keep their order, and give all their memory back', async () => {
  const machine = new ShardMachine(0, 1 << 30, 0);
  const driver = Object.assign(new Driver([machine]), { version: 3 });
  const ids = Array.from({ length: 50 }, (_, i) => driver.apply(['declare', `q${i}`, {}, undefined]).queue.id);
  for (let i = 0; i < 200; i++) driver.apply(['publish', ids, [0, i]], 1, Buffer.alloc(i));
  expect(machine.state.blocks.bytes / 10_000).toBeLessThan(20);
  const sizes = Array.from(machine.state.queues.get(ids[7]).lanes[0], ({ size }) => size);
  expect(sizes).toEqual([...Array(200).keys()]);
  for (const id of ids) driver.apply(['get', id, id]);
  await restore(machine);
  for (const id of ids) driver.apply(['delete', id, false, false]);
  expect([machine.memoryBytes(), machine.state.session(1).holds.bytes]).toEqual([0, 0]);
});

test('the memory of message ids and producers is counted until they expire, also in a queue that gets no more messages', () => {
  const { driver, ids } = filled(3, 1, 1, { deduplicationMs: 1000, maxLength: 0 });
  const [machine] = driver.machines;
  const empty = machine.memoryBytes();
  for (let i = 0; i < 100; i++)
    driver.apply(['publish', ids, [0, 1, 0, null, 0, 0, `id${i}`, `p${i}`, 1]], 1, Buffer.alloc(1));
  driver.apply(['forget', ids]);
  expect(machine.memoryBytes() - empty).toBeGreaterThan(100 * 250);
  driver.time += 600_000;
  driver.apply(['forget', ids]);
  expect(machine.memoryBytes()).toBe(empty);
});
