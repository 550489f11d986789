/** A model client of RocketMQ's remoting protocol. It has one connection at a time, and gives it up at any outage. */
import { Status } from '../../src/brokers/rocketmq/protocol/codes.js';
import {
  type Command,
  decodeCommand,
  encodeHead,
  Flag,
  frameBytes,
} from '../../src/brokers/rocketmq/protocol/command.js';
import { readLong } from '../../src/brokers/rocketmq/protocol/message.js';
import { RunError } from '../outcome/outcome.js';
import { type ModelClient, type ModelConnection, Outage } from './model-client.js';

/** The default request timeout of the Java client. */
const TIMEOUT_MS = 3000;
const IDLE_MS = 600_000;

export type Fields = Readonly<Record<string, string | number>>;

export interface Delivered {
  readonly text: string;
  readonly offset: number;
  readonly physical: bigint;
  readonly reconsumeTimes: number;
}

/** Decodes the messages in a response. Assumes IPv4 host addresses. */
export function deliveredIn({ body }: Command): Delivered[] {
  const messages: Delivered[] = [];
  for (let at = 0; at < body.length; at += body.readInt32BE(at)) {
    messages.push({
      text: body.toString('utf8', at + 88, at + 88 + body.readInt32BE(at + 84)),
      offset: readLong(body, at + 20),
      physical: body.readBigInt64BE(at + 28),
      reconsumeTimes: body.readInt32BE(at + 72),
    });
  }
  return messages;
}

export class RocketmqClient {
  readonly model: ModelClient;
  /** Handles requests from the broker. */
  onRequest: (request: Command) => void = () => {};
  readonly #nodeIds: readonly number[];
  readonly #fail: (error: unknown) => void;
  readonly #waiting = new Map<number, (frame: Buffer | Outage) => void>();
  #connection: ModelConnection | undefined;
  #opaque = 0;

  constructor(model: ModelClient, nodeIds: readonly number[], fail: (error: unknown) => void) {
    this.model = model;
    this.#nodeIds = nodeIds;
    this.#fail = fail;
  }

  /** Connects if need be, and repeats the work after each outage. */
  retry<T>(work: () => Promise<T>): Promise<T> {
    return this.model.retry(async () => {
      if (this.#connection === undefined) {
        this.#connection = await this.model.connect(this.model.random.pick(this.#nodeIds), frameBytes);
        this.#read(this.#connection).catch(this.#fail);
      }
      return work();
    });
  }

  /** A one-way request. It is dropped if there is no connection. */
  notify(code: number, fields: Fields, text = '', flag: number = Flag.OneWay): void {
    const texts = Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, `${value}`]));
    const content = { code, fields: texts, body: Buffer.from(text) };
    const head = encodeHead(content, ++this.#opaque, flag, false) as string;
    this.#connection?.write(Buffer.concat([Buffer.from(head, 'latin1'), content.body]));
  }

  /** @param expected statuses besides success; @throws Outage, or RunError for a status that no fault explains */
  async call(code: number, fields: Fields, text = '', expected: readonly number[] = []): Promise<Command> {
    const connection = this.#connection;
    if (connection === undefined) throw new Outage('not connected');
    const { environment } = this.model;
    const timeoutMs = TIMEOUT_MS + Number(fields['suspendTimeoutMillis'] ?? 0);
    const timer = environment.after(timeoutMs, () => connection.close(`no answer to request ${code}`));
    this.notify(code, fields, text, 0);
    const frame = await new Promise<Buffer | Outage>((resolve) => this.#waiting.set(this.#opaque, resolve));
    environment.cancel(timer);
    if (frame instanceof Outage) throw frame;
    const response = decodeCommand(frame);
    if (response.code === Status.Success || expected.includes(response.code)) return response;
    const { remark = '' } = JSON.parse(frame.toString('utf8', 8, frame.length - response.body.length));
    const what = `request ${code} got status ${response.code} ${remark}`;
    if (response.code === Status.ServiceNotAvailable || remark.startsWith('OUTCOME_UNKNOWN'))
      throw connection.close(what);
    throw new RunError('correctness', `node ${connection.nodeId}: ${what}, for ${JSON.stringify(fields)}`);
  }

  async #read(connection: ModelConnection): Promise<void> {
    try {
      for (;;) {
        const frame = await connection.next(IDLE_MS);
        const command = decodeCommand(frame);
        if ((command.flag & Flag.Response) === 0) this.onRequest(command);
        else {
          this.#waiting.get(command.opaque)!(frame);
          this.#waiting.delete(command.opaque);
        }
      }
    } catch (error) {
      if (!(error instanceof Outage)) throw error;
      this.#connection = undefined;
      for (const end of this.#waiting.values()) end(error);
      this.#waiting.clear();
    }
  }
}
