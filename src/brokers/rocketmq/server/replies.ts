/**
 * Request-reply (request codes 324, 325). A request is an ordinary message. Its reply is not stored: it is pushed to
 * the connection that sent the request, on any node. Registering the request, rather than the client id, keeps others
 * from claiming that id to read its replies.
 */
import type { Channel, Node } from '../../../main.js';
import { quote, RemotingError, Request, Status } from '../protocol/codes.js';
import { CLUSTER_NAME, formatProperties, type Properties } from '../protocol/message.js';
import type { Client } from './client.js';

export const REPLY_TO = 'REPLY_TO_CLIENT';
/** Requests awaiting a reply, per connection. Beyond this, the oldest is forgotten. */
const MAX_AWAITED = 65_536;
/**
 * The minimum time for which a request awaits its reply. Its TTL cannot end the wait, since the Go client gives it in seconds and Java's
 * in milliseconds.
 */
const MIN_WAIT_MS = 300_000;
const ENTRY_BYTES = 200;

interface Reply {
  readonly key: string;
  readonly fields: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

export class Replies {
  /** The number of replies that were pushed to this node's clients. */
  count = 0;
  readonly close: () => void;
  readonly #node: Node;
  readonly #channel: Channel<Reply, boolean>;
  readonly #requesters = new Map<string, Client>();
  /** When each request may be forgotten, oldest first. */
  readonly #awaited = new Map<Client, Map<string, number>>();

  constructor(node: Node) {
    this.#node = node;
    this.#channel = node.channel('rocketmq-replies');
    this.close = this.#channel.serve((reply) => this.#push(reply));
  }

  /** Registers a request message as awaiting a reply, and adds the property from which a responder derives the reply's topic. */
  expect(client: Client, properties: Properties): void {
    properties.set('CLUSTER', CLUSTER_NAME);
    const key = keyOf(properties);
    if (this.#requesters.has(key) || client.transport.closed) return;
    const awaited = this.#awaited.get(client) ?? new Map<string, number>();
    const now = this.#node.environment.monotonic();
    for (const [oldest, until] of awaited) {
      if (awaited.size < MAX_AWAITED && until > now) break;
      this.#remove(client, oldest);
    }
    client.transport.retained.charge(bytesOf(key), 'the requests that await a reply');
    this.#awaited.set(client, awaited.set(key, now + Math.max(MIN_WAIT_MS, Number(properties.get('TTL')) || 0)));
    this.#requesters.set(key, client);
  }

  /** Forgets a client's pending requests. Call it when the connection has closed. */
  forget(client: Client): void {
    for (const key of this.#awaited.get(client)?.keys() ?? []) this.#requesters.delete(key);
    this.#awaited.delete(client);
  }

  /** @param fields the header fields of the push, without the properties @throws RemotingError */
  async deliver(properties: Properties, fields: Record<string, string>, body: Buffer): Promise<void> {
    const { environment, cluster } = this.#node;
    properties.set('PUSH_REPLY_TIME', String(environment.now()));
    const reply = { key: keyOf(properties), fields: { ...fields, properties: formatProperties(properties) }, body };
    if (this.#push(reply)) return;
    const { nodes, nodeId } = cluster.view;
    const tries = nodes
      .filter(({ id, isUp }) => isUp && id !== nodeId)
      .map(async ({ id }) => (await this.#channel.request(id, reply)) || Promise.reject());
    await Promise.any(tries).catch(({ errors }: AggregateError) => {
      const why = errors.find(Boolean)?.message ?? 'it has disconnected, is not reading, or has had its reply';
      throw new RemotingError(Status.SystemError, `cannot reply to ${quote(properties.get(REPLY_TO) ?? '')}: ${why}`);
    });
  }

  #push({ key, fields, body }: Reply): boolean {
    const client = this.#requesters.get(key);
    if (client === undefined || !client.transport.writable) return false;
    this.#remove(client, key);
    client.notify({ code: Request.PushReply, fields, body });
    this.count++;
    return true;
  }

  #remove(client: Client, key: string): void {
    this.#requesters.delete(key);
    this.#awaited.get(client)!.delete(key);
    client.transport.retained.release(bytesOf(key));
  }
}

function keyOf(properties: Properties): string {
  return JSON.stringify([properties.get(REPLY_TO), properties.get('CORRELATION_ID')]);
}

function bytesOf(key: string): number {
  return ENTRY_BYTES + 2 * key.length;
}
