/**
 * The group machine under crashes, partitions and power cuts, with members that stall, are evicted and restart.
 *
 * Each owner of a partition reads its committed offset, and then commits the next one, again and again. If a partition had two
 * owners, a fenced member could commit, or a commit was lost, an offset would be acknowledged twice or read too low. Under KIP-848
 * a partition must also not be handed over while a member of the group still consumes it.
 */
import assert from 'node:assert/strict';
import { expect, test } from 'vitest';
import { computeTargets } from '../../../../src/brokers/kafka/groups/assignors.js';
import { listOf } from '../../../../src/brokers/kafka/groups/machine/commands.js';
import { GroupMachine } from '../../../../src/brokers/kafka/groups/machine/group-machine.js';
import { Errors } from '../../../../src/brokers/kafka/protocol/errors.js';
import { VarveError } from '../../../../src/main.js';
import { simulateMachine } from '../../../../torture/main.js';

const SEEDS = Number(process.env.GROUP_SEEDS ?? 1);
const TOPIC = { name: 't', topicId: 'a'.repeat(32), partitions: 4 };
const KEYS = Array.from({ length: TOPIC.partitions }, (_, i) => `${TOPIC.topicId}:${i}`);
const REBALANCE_MS = 600;
const CLIENT = { clientId: 'c', clientHost: 'h', rebalanceTimeoutMs: REBALANCE_MS };

/** The simulator takes whole snapshots. */
class WholeMachine extends GroupMachine {
  snapshot() {
    return [...this.snapshotParts()];
  }
  restore(parts) {
    this.clear();
    for (const part of parts) this.restorePart(part);
  }
}

class Member {
  /** The next offset of each partition that it believes to own. */
  positions = new Map();
  epoch = 0;

  constructor(client, group, acknowledged, memberId) {
    Object.assign(this, { client, group, acknowledged, memberId });
    acknowledged.members.set(memberId, this);
    this.instanceId = client.number > 4 ? `static-${client.number}` : null;
  }

  get claim() {
    return { group: this.group, memberId: this.memberId, instanceId: this.instanceId, epoch: this.epoch };
  }

  async retry(call) {
    for (;;) {
      try {
        return await call();
      } catch (error) {
        if (!(error instanceof VarveError)) throw error;
        await this.client.sleep(50);
      }
    }
  }

  submit(command) {
    return this.retry(() => this.client.submit({ ...this.claim, ...command }));
  }

  query(read) {
    return this.retry(() => this.client.query(read));
  }

  async own(keys) {
    for (const key of this.positions.keys()) if (!keys.includes(key)) this.positions.delete(key);
    for (const key of keys.filter((each) => !this.positions.has(each))) {
      const highest = Math.max(0, ...this.acknowledged.get(key));
      const offset = await this.query(
        (machine) => machine.groups.get(this.group).offsets.committed.get(key)?.offset ?? 0,
      );
      assert(offset >= highest, `${this.group}: offset ${highest} was acknowledged, but ${offset} is read`);
      this.positions.set(key, offset + 1);
    }
  }

  async work() {
    const { random, sleep } = this.client;
    await sleep(random.chance(0.04) ? 2 * REBALANCE_MS : random.below(60));
    if (random.chance(0.03)) await this.evictSomebody();
    const batch = [...this.positions];
    if (batch.length === 0) return;
    const partitions = batch.map(([key, offset]) => [KEYS.indexOf(key), offset, -1, '']);
    const topics = [{ topicId: TOPIC.topicId, topic: TOPIC.name, partitions }];
    if ((await this.submit({ type: 'commit', topics })) !== Errors.NONE) return;
    for (const [key, offset] of batch) {
      assert(
        !this.acknowledged.get(key).includes(offset),
        `${this.group}: two members have committed offset ${offset}`,
      );
      this.acknowledged.get(key).push(offset);
      this.positions.set(key, offset + 1);
    }
  }

  /** What the leader does when a session has expired. */
  async evictSomebody() {
    const ids = await this.query((machine) => [...machine.groups.get(this.group).membership.members.keys()]);
    if (ids.length > 0)
      await this.submit({ type: 'leave', members: [{ memberId: this.client.random.pick(ids), instanceId: null }] });
  }

  /** A process may also end without a word. */
  get goesOn() {
    return !this.client.isStopped() && !this.client.random.chance(0.01);
  }
}

async function classicMember(member) {
  const { memberId, group: id, client } = member;
  const profile = { ...CLIENT, sessionTimeoutMs: 6000, protocols: [{ name: 'range', metadata: Buffer.alloc(0) }] };
  const waitWhile = async (isWaiting, read) => {
    for (;;) {
      const result = await member.query((machine) =>
        isWaiting(machine.classic(id)) ? 'wait' : read(machine.classic(id)),
      );
      if (result !== 'wait') return result;
      await client.sleep(30);
    }
  };
  for (let isNew = true; member.goesOn; isNew = false) {
    await member.own([]);
    if (await member.submit({ type: 'join', isNew, protocolType: 'consumer', profile, initialDelayMs: 50 })) return;
    const joined = await waitWhile(
      (group) => group.members.get(memberId)?.hasJoined,
      (group) => ({ generation: group.generation, ids: [...group.members.keys()] }),
    );
    member.epoch = joined.generation;
    const assignments = joined.ids.map((each, i) => [
      each,
      Buffer.from([...KEYS.keys()].filter((p) => p % joined.ids.length === i)),
    ]);
    if (await member.submit({ type: 'sync', protocolType: null, protocolName: null, assignments })) continue;
    const assigned = await waitWhile(
      (group) => group.checkCurrent(member.claim) === Errors.NONE && group.state !== 'Stable',
      (group) => (group.checkCurrent(member.claim) ? [] : [...group.members.get(memberId).assignment]),
    );
    await member.own(assigned.map((partition) => KEYS[partition]));
    do {
      await member.work();
      if (!member.goesOn) return;
    } while ((await member.query((machine) => machine.classic(id).checkCurrent(member.claim))) === Errors.NONE);
  }
}

async function consumerMember(member) {
  const { memberId, group: id } = member;
  const profile = { ...CLIENT, rackId: null, topicNames: [TOPIC.name], regex: '', matched: [], assignor: null };
  if (await member.submit({ type: 'subscribe', owned: [], profile })) return member.evictSomebody();
  while (member.goesOn) {
    const assign = await member.query((machine) => {
      const group = machine.consumer(id);
      return group.state === 'Assigning' && { epoch: group.epoch, targets: computeTargets(group, [TOPIC]) };
    });
    if (assign) await member.submit({ type: 'assign', topics: [TOPIC], ...assign });
    if (await member.submit({ type: 'reconcile', owned: listOf(member.positions.keys()) })) return;
    const { told, heldByOthers } = await member.query((machine) => {
      const { members } = machine.consumer(id);
      const others = [...members.keys()].filter((each) => each !== memberId);
      return {
        told: structuredClone(members.get(memberId)),
        heldByOthers: others.flatMap((each) => [...member.acknowledged.members.get(each).positions.keys()]),
      };
    });
    if (told === undefined) return;
    assert(!heldByOthers.some((key) => key in told.assigned), 'a member gets a partition that another still consumes');
    // Giving a partition up takes a while, and the member goes on committing meanwhile.
    await member.work();
    member.epoch = told.epoch;
    await member.own(Object.keys(told.assigned));
    await member.work();
  }
  await member.own([]);
  await member.submit({ type: 'reconcile', owned: [], epoch: member.instanceId === null ? -1 : -2 });
}

test.each(Array.from({ length: SEEDS }, (_, i) => i + 1))(
  'no partition has two owners and no commit is lost, seed %i',
  async (seed) => {
    const newRecord = () => Object.assign(new Map(KEYS.map((key) => [key, []])), { members: new Map() });
    const acknowledged = { classic: newRecord(), consumer: newRecord() };
    const trial = {
      create: () => new WholeMachine(),
      clients: 6,
      async client(client) {
        const [group, run] = client.number % 2 === 0 ? ['classic', classicMember] : ['consumer', consumerMember];
        for (let life = 1; !client.isStopped(); life++) {
          await run(new Member(client, group, acknowledged[group], `${client.number}.${life}`));
          await client.sleep(20);
        }
      },
      check(machine) {
        const members = [...(machine.consumer('consumer')?.members.values() ?? [])];
        const owned = members.flatMap(({ assigned, revoking }) => [...Object.keys(assigned), ...Object.keys(revoking)]);
        assert.equal(new Set(owned).size, owned.length, 'a partition has two owners');
      },
      checkEnd(machine) {
        for (const [group, offsets] of Object.entries(acknowledged)) {
          const { committed } = machine.groups.get(group).offsets;
          for (const [key, all] of offsets)
            assert((committed.get(key)?.offset ?? 0) >= Math.max(0, ...all), 'a commit is lost');
        }
      },
    };
    await simulateMachine(seed, trial, { simulatedMs: 12_000, faultEveryMs: 3000, nodes: 3 });
    for (const offsets of Object.values(acknowledged)) expect([...offsets.values()].flat().length).toBeGreaterThan(0);
  },
);
