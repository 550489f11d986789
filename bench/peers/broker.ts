/** A peer that consists of servers and a load driver, such as kafka.ts or nats.ts. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { RecordSource } from '../payload/record-source.js';
import type { DriverPackage } from './driver-build.js';
import { DriverProcess, type Fields, type Reply } from './driver-process.js';
import { install, installedFolder, missingProgram, type Package } from './install.js';
import type { Contender, EmptyLog, MissingPeer, Peer, PeerContext, RunningLoad, Subject } from './peer.js';
import { type ServerProcess, untilReady } from '../../harness/server-process.js';
import type { LatencyMs } from '../result/result.js';

/** Drivers cycle through this many bytes of records. */
const RECORDS_FILE_BYTES = 4 * 1024 * 1024;
/** Servers that the user runs are expected to be up already. */
const EXTERNAL_READY_MS = 10_000;

export interface Row extends Pick<Contender, 'name' | 'ack' | 'settings' | 'isDefault'> {
  /** Options for the driver's `create`. */
  readonly options?: Fields;
}

/** Servers that share one configuration. */
export interface Deployment {
  /** The address for the driver's `connect`. */
  readonly address: string;
  /** The other nodes' addresses, for a client that does not discover them. */
  readonly otherAddresses?: readonly string[];
  /** The server processes, one per node. Empty if the user runs the servers. */
  readonly servers: readonly ServerProcess[];
  /** A command prefix for the load driver, for servers that can only be reached from their network namespace. */
  readonly launcher?: readonly string[];
  /** The server's version, for systems whose protocol does not report it. */
  readonly version?: string | undefined;
  /** The index of the server that leads the topics under load, where the driver cannot ask. */
  leader?(): Promise<number>;
  /** @param info the driver's reply to `connect` */
  rows(info: Reply): readonly Row[];
}

export interface Broker {
  readonly name: string;
  /** The system's role in the comparison. Default: 'peer'. */
  readonly role?: Contender['role'];
  readonly addressHelp?: string;
  /** The server package that `--install` installs. Undefined for Varve's own listeners. */
  readonly server?: Package;
  /** Help text on how to use a server that was not installed by `--install`. */
  readonly alternative?: string;
  readonly driver: () => DriverPackage;
  /** @see Contender.warmUpFactor */
  readonly warmUpFactor: number;
  /** The server's path, to pass to `start`; undefined if the server is not installed. */
  find(): string | undefined;
  /** Starts the servers. They need not be ready when it resolves. */
  start(path: string, context: PeerContext): Promise<readonly Deployment[]>;
  /** Describes a deployment of servers that the user runs. */
  external(address: string): Deployment;
}

/** A topic that is written and read through a load driver process. */
export interface DriverLog extends EmptyLog {
  readonly topic: string;
  /** @param shape the fields of the load driver's `start` request */
  start(shape: Fields, source: RecordSource): Promise<RunningLoad>;
  /** Reads the whole topic repeatedly. @param fields the fields of the load driver's `consume` request */
  consume(fields: Fields): Promise<RunningLoad>;
  /** Starts a load that keeps running during faults. @param rate records per second */
  track(rate: number, source: RecordSource): Promise<void>;
  /** Sends any other request about this topic to the load driver. */
  request(name: string, fields?: Fields): Promise<Reply>;
}

/** A deployment and the driver that is connected to it. */
export class BrokerSession {
  readonly deployment: Deployment;
  readonly #driver: DriverProcess;
  readonly #folder: string;
  readonly #recordFiles = new Map<number, string>();
  #topics = 0;

  constructor(deployment: Deployment, driver: DriverProcess, folder: string) {
    this.deployment = deployment;
    this.#driver = driver;
    this.#folder = folder;
  }

  subject(row: Pick<Row, 'name' | 'options'>): Omit<Subject, 'open'> & { open(): Promise<DriverLog> } {
    const processes = (): number[][] => this.deployment.servers.map((server) => server.pids);
    return { name: row.name, processes, clientPid: this.#driver.pid, open: () => this.open(row) };
  }

  /** Waits until all nodes have joined and a topic can be created. Call it again after a restart. */
  connect(): Promise<Reply> {
    const { address, otherAddresses = [], servers, rows } = this.deployment;
    const attempt = async () => {
      const info = await this.#driver.request('connect', { address: [address, ...otherAddresses].join(' ') });
      if (Number(info['nodes']) < servers.length) throw new Error(`only ${info['nodes']} nodes have joined`);
      await (await this.open(rows(info)[0] as Row)).remove();
      return info;
    };
    return untilReady('the servers', servers, attempt, servers.length === 0 ? EXTERNAL_READY_MS : undefined);
  }

  async open({ options }: Pick<Row, 'options'>): Promise<DriverLog> {
    this.#topics += 1;
    const topic = `varve-bench-${process.pid}-${this.#topics}`;
    const request = (name: string, fields?: Fields) => this.#driver.request(name, { topic, ...fields });
    await request('create', options);
    return {
      topic,
      start: async (shape, source) => {
        await request('start', { ...shape, ...this.#records(source) });
        return runningLoad(this.#driver);
      },
      consume: async (fields) => {
        await request('consume', fields);
        return runningLoad(this.#driver);
      },
      track: async (rate, source) => void (await request('track', { rate, ...this.#records(source) })),
      request,
      probe: async (count, source) => {
        const { spans = '' } = await request('probe', { count, ...this.#records(source) });
        return spans.split(',').map((span) => {
          const [start, end] = span.split('-');
          return { start: Number(start) / 1000, end: Number(end) / 1000 };
        });
      },
      stored: async () => Number((await request('count'))['records']),
      remove: async () => void (await request('delete')),
    };
  }

  #records(source: RecordSource): Fields {
    const { recordBytes } = source;
    let records = this.#recordFiles.get(recordBytes);
    if (records === undefined) {
      const count = Math.ceil(RECORDS_FILE_BYTES / recordBytes);
      const bytes = Buffer.alloc(count * recordBytes);
      for (let i = 0; i < count; i += 1) source.fill(bytes.subarray(i * recordBytes, (i + 1) * recordBytes), 0, i);
      records = join(this.#folder, `records-${recordBytes}`);
      writeFileSync(records, bytes);
      this.#recordFiles.set(recordBytes, records);
    }
    return { records, recordBytes };
  }
}

function runningLoad(driver: DriverProcess): RunningLoad {
  return {
    async measure(ms) {
      const reply = await driver.request('measure', { ms: Math.round(ms) });
      return { records: Number(reply['records']), seconds: Number(reply['seconds']) };
    },
    async stop() {
      const { acknowledged, ...figures } = await driver.request('stop');
      const latency = Object.fromEntries(Object.entries(figures).map(([name, value]) => [name, Number(value)]));
      return { acknowledged: Number(acknowledged), latency: latency as unknown as LatencyMs };
    },
  };
}

/** Compiles the driver if necessary, starts the servers, and starts a driver for each deployment. */
export async function startSessions(broker: Broker, context: PeerContext): Promise<BrokerSession[]> {
  mkdirSync(context.folder, { recursive: true });
  const driver = broker.driver();
  const command = driver.command(install(driver, context.say));
  const deployments =
    context.address === undefined
      ? await broker.start(broker.find() as string, context)
      : [broker.external(context.address)];
  return deployments.map((deployment, i) => {
    const folder = join(context.folder, `driver-${i + 1}`);
    mkdirSync(folder);
    const launched = [...(deployment.launcher ?? []), ...command] as [string, ...string[]];
    return new BrokerSession(deployment, new DriverProcess(launched, join(folder, 'log'), context.cleanup), folder);
  });
}

export function missingPart(broker: Broker, isExternal: boolean): MissingPeer | undefined {
  if (!isExternal && broker.server !== undefined && broker.find() === undefined) {
    const { toolchain } = broker.server;
    const first = missingProgram(toolchain) === undefined ? '' : `${toolchain.install}, then `;
    const command = `varve bench peers ${broker.name} --install`;
    return { reason: 'its server is not installed', install: `${first}run "${command}"; or ${broker.alternative}` };
  }
  const driver = broker.driver();
  const program = installedFolder(driver) === undefined ? missingProgram(driver.toolchain) : undefined;
  return program === undefined
    ? undefined
    : { reason: `its client needs ${program}`, install: driver.toolchain.install };
}

export function brokerPeer(broker: Broker): Peer {
  const { name, role = 'peer', addressHelp, warmUpFactor } = broker;
  return {
    name,
    ...(addressHelp !== undefined && { addressHelp }),
    missing: (isExternal) => missingPart(broker, isExternal),
    install(say) {
      for (const item of [broker.server, broker.driver()]) if (item !== undefined) install(item, say);
    },
    async start(context) {
      const sessions = await startSessions(broker, context);
      const contenders: Contender[] = [];
      let version = 'unknown';
      for (const session of sessions) {
        const { deployment } = session;
        const info = await session.connect();
        version = deployment.version ?? info['version'] ?? version;
        for (const row of deployment.rows(info)) {
          contenders.push({ ...row, role, warmUpFactor, ...session.subject(row) });
        }
      }
      return { version, client: broker.driver().client, contenders };
    },
  };
}
