/** A simulated cluster with one partition that is written to all the time, and that takes seconds to copy. */
import { Prng } from '../../../harness/prng.js';
import { Consumer, Producer, VarveError } from '../../../src/main.js';
import { ModelClient } from '../../../torture/brokers/model-client.js';
import { Site } from '../../../torture/brokers/outage-accidents.js';
import { Bucket } from '../../../torture/brokers/outage-bucket.js';
import { RemedyOperator } from '../../../torture/brokers/remedy-operator.js';
import type { PartitionCopies } from '../../../torture/sim/partition-copies.js';
import type { SimNode } from '../../../torture/sim/sim-node.js';
import type { SimulatedCluster } from '../simulated-cluster.js';

export const TOPIC = 'orders';
/** Each of the first records travels in a message of its own. */
const FIRST_RECORDS = 6;
const FIRST_RECORD_BYTES = 8000;
const LINK_BYTES_PER_MS = 25;
const WRITE_EVERY_MS = 700;
/** The record that a corruption hits. A copy that is half done has it. */
const CORRUPTED = 1;
const READ_MS = 5000;

export class Scene {
  readonly cluster: SimulatedCluster;
  readonly isHealing: boolean;
  readonly site: Site;
  readonly operator: RemedyOperator;
  /** The disks that the first fault has taken out, by node. */
  readonly oldDisks = new Map();
  readonly acknowledged: { key: string; offset: number; epoch: number }[] = [];
  /** The partition's nodes before the first fault, its leader first. */
  holders: SimNode[];
  copies: PartitionCopies;
  /** The acknowledged records whose loss a dry run has announced before the procedure began. */
  givenUp = [];
  isInterrupted = false;
  isWriting = true;
  #producer: Producer;
  #sent = 0;

  constructor(cluster: SimulatedCluster, isHealing: boolean) {
    this.cluster = cluster;
    this.isHealing = isHealing;
    const [, { environment, transport }] = cluster.client();
    this.site = new Site(cluster.nodes, new Bucket(environment));
    const world = {
      get now() {
        return cluster.now;
      },
      nodeIds: cluster.nodes.map(({ id }) => id),
      simNode: (id) => cluster.sim(id),
      referee: cluster.referee,
      count() {},
      note: (line) => this.note(line),
      fail: (error) => cluster.fail(error),
    };
    const client = new ModelClient('operator', environment, transport, new Prng(1));
    this.operator = new RemedyOperator(world, this.site, client, { isCareful: true, lookMs: 1000, limitMs: 45_000 });
  }

  note(line: string) {
    if (process.env['TRACE']) process.stderr.write(`${this.cluster.now.toFixed().padStart(6)} ${line}\n`);
  }

  async prepare(replicas: number) {
    const { cluster } = this;
    const admin = cluster.admin();
    for (const node of cluster.nodes) node.maxAppendBytes = FIRST_RECORD_BYTES;
    await admin.createTopic(TOPIC, { replicas, offsets: 'sparse' });
    cluster.referee.expectReplicas(TOPIC, replicas);
    await cluster.until(() => this.leader);
    this.copies = cluster.referee.copiesOf(this.leader.log);
    this.#producer = new Producer(...cluster.client({ idempotence: false }));
    for (let i = 0; i < FIRST_RECORDS; i++) await this.write(FIRST_RECORD_BYTES);
    await admin.close();
    const { host, membership } = this.leader;
    const ids = new Set([host.self, ...membership.configuration.voters].map(({ id }) => id));
    this.holders = [...ids].map((id) => cluster.sim(id));
    for (const from of cluster.nodes)
      for (const to of cluster.nodes) cluster.link(from.id, to.id).narrowBytesPerMs = LINK_BYTES_PER_MS;
    this.#keepWriting().catch((error) => cluster.fail(error));
  }

  /** A copy that ends at or after this offset is half done. */
  get middle() {
    return this.acknowledged[FIRST_RECORDS / 2].offset;
  }

  get leader() {
    return this.cluster.nodes.map((node) => this.replicaOn(node)).find((replica) => replica?.mayRead);
  }

  replicaOn({ node }: SimNode) {
    return node?.replicas.find(({ log }) => log.topic === TOPIC);
  }

  /** @returns whether the record was acknowledged */
  async write(bytes = 10) {
    const key = `record ${this.#sent++}.`;
    const sent = await this.#producer.send({ topic: TOPIC, key, value: Buffer.alloc(bytes) }).catch(unlessRefused);
    if (sent === undefined) return false;
    const { offset } = sent;
    const { epoch } = this.copies.acknowledged.findLast(({ from, to }) => from <= offset && offset < to);
    this.acknowledged.push({ key, offset, epoch });
    return true;
  }

  async #keepWriting() {
    for (; this.isWriting; await this.cluster.sleep(WRITE_EVERY_MS)) await this.write();
  }

  /** Those of the records that a consumer does not get at their offsets. */
  async unreadable(records) {
    if (this.leader === undefined) return records;
    const keys = new Map();
    for (const { offset } of records) {
      if (keys.has(offset)) continue;
      const consumer = new Consumer(...this.cluster.client({ topic: TOPIC, partition: 0, from: offset }));
      const deadline = this.cluster.now + READ_MS;
      let polled = [];
      while (polled?.length === 0 && this.cluster.now < deadline)
        polled = await Promise.race([consumer.poll().catch(unlessRefused), this.cluster.sleep(READ_MS)]);
      for (const record of polled ?? []) keys.set(record.offset, `${record.key}`);
      await consumer.close();
    }
    return records.filter(({ key, offset }) => keys.get(offset) !== key);
  }

  /** Where the record that a corruption hits is in the node's files, if its log holds it. */
  findBatch({ id, machine: { fileSystem } }: SimNode) {
    const record = this.acknowledged[CORRUPTED];
    if (!this.copies.intactCopies(record).some(({ volume }) => volume.nodeId === id)) return undefined;
    for (const path of fileSystem.sizes().keys()) {
      if (!path.includes(`${TOPIC}-0`) || !path.endsWith('.log')) continue;
      const position = Buffer.from(fileSystem.file(path, 'read').bytes).indexOf(record.key);
      if (position >= 0) return { path, position };
    }
  }

  corrupt(node: SimNode) {
    const { path, position } = this.findBatch(node) ?? {};
    if (path === undefined) return;
    const byte = () => node.machine.fileSystem.find(path, 'read')?.bytes[position];
    node.machine.fileSystem.flipBits(path, position, 1);
    const flipped = byte();
    const { offset } = this.acknowledged[CORRUPTED];
    // A repair writes a new file, and the old one stays for a while.
    const seen = this.cluster.events.length;
    const isRepair = (each) => each.event === 'repaired' && each.node === node.id;
    const isRepaired = () => byte() !== flipped || this.cluster.events.slice(seen).some(isRepair);
    node.damaged(`${TOPIC}-0`, { from: offset, to: offset + 1, isRepaired });
  }

  /** Runs an operator's command of the procedure. It may fail only because of a second fault. */
  async command(call) {
    const admin = this.cluster.admin();
    const result = await call(admin).catch((error) => {
      if (!this.isInterrupted) throw error;
      unlessRefused(error);
    });
    await admin.close();
    await this.unlessInterrupted();
    return result;
  }

  async recover(allow, lost: SimNode[]) {
    const without = lost.map(({ id }) => id);
    let plan = null;
    while (plan?.outcome !== 'planned') {
      await this.cluster.sleep(1000);
      [plan] = await this.command((admin) => admin.recoverPartitions({ topic: TOPIC, without }));
    }
    if (!plan.isLossless) this.givenUp = this.acknowledged.filter(({ offset }) => offset >= plan.lostFrom);
    const results = await this.command((admin) => admin.recoverPartitions({ topic: TOPIC, allow, without }));
    this.note(`varve partition recover: ${JSON.stringify(results)}`);
  }

  /** Whether the partition has exactly its number of replicas, all in sync, and no move is left. */
  get isWhole() {
    const { leader } = this;
    if (leader?.membership.committed !== true) return false;
    const { voters, outgoing, learners } = leader.membership.configuration;
    const { moves } = this.cluster.sim(leader.host.self.id).node;
    return (
      voters.length === this.holders.length &&
      voters.every(({ id, directory }) => this.cluster.sim(id).node && this.cluster.sim(id).directory === directory) &&
      leader.inSyncReplicas.length === voters.length &&
      outgoing.length + learners.length === 0 &&
      !moves.some(({ topic }) => topic === TOPIC)
    );
  }

  untilWhole() {
    return this.#until(() => this.isWhole);
  }

  untilWholeOr(limitMs: number) {
    const deadline = this.cluster.now + limitMs;
    return this.cluster.until(() => this.isWhole || this.cluster.now > deadline);
  }

  untilEmptied(node: SimNode) {
    return this.#until(() => this.isWhole && this.replicaOn(node)?.log.end === 0);
  }

  /** Never resolves after a second fault. */
  unlessInterrupted() {
    return this.#until(() => true);
  }

  async #until(condition) {
    await this.cluster.until(() => this.isInterrupted || condition());
    if (this.isInterrupted) await new Promise(() => {});
  }
}

function unlessRefused(error): undefined {
  if (!(error instanceof VarveError) || ['INVARIANT_BROKEN', 'INVALID_ARGUMENT'].includes(error.code)) throw error;
}
