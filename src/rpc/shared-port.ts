/**
 * A TCP port on which several nodes of one host listen. The kernel gives each new connection to one of them (SO_REUSEPORT).
 *
 * The kernel admits any process of the same user, so two clusters with the same port would each get some of the other's clients. Nodes
 * therefore publish *claims*, as names of abstract Unix sockets:
 *
 *   varve-port/PORT/IP/SUBJECT/DIGEST/RANDOM
 *
 * Like the port, such a name belongs to the network namespace and ends with its process, and it can be read while that is frozen. All
 * claims on one port and subject must have the same digest. A node publishes its claim before it reads the others, so of two rivals
 * that start together, at least one sees the other.
 */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { closeSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { getSystemErrorName, promisify } from 'node:util';
import { addon, optionalAddon } from '../disk/addon.js';
import { systemEnvironment } from '../system/environment.js';
import { invariant, VarveError } from '../errors/errors.js';
import { lookup } from '../system/host-names.js';

/** What the nodes on a port must agree on, and who the other party is if they do not. */
const RIVALS = {
  listener: 'a node of another cluster, or a listener of another name',
  founding: 'a node of another cluster with the same cluster id',
  // The kernel prefers a specific address to a wildcard, so some nodes would get no clients.
  address: 'a node that listens on an overlapping address',
};
type Subject = keyof typeof RIVALS;

const CLAIM = /@varve-port\/(\d+)\/([^/\s]+)\/(\w+)\/(\w+)\//g;

export interface PortOwner {
  readonly clusterId: string;
  readonly listener: string;
  /** What tells the cluster from others with the same id. Undefined until a new node has learned it from its peers. */
  founding(): string | undefined;
}

export class SharedPort {
  readonly #ip: string;
  readonly #port: number;
  readonly #owner: PortOwner;
  readonly #claims = new Map<Subject, Server>();

  private constructor(ip: string, port: number, owner: PortOwner) {
    this.#ip = ip;
    this.#port = port;
    this.#owner = owner;
  }

  /**
   * Checks that the port can be shared, and keeps other clusters from sharing it. No connection arrives yet.
   * @returns undefined without the addon
   * @throws VarveError INVALID_CONFIG; an error with the `code` of the system call
   */
  static async reserve(host: string, port: number, owner: PortOwner): Promise<SharedPort | undefined> {
    if (optionalAddon() === null) return undefined;
    const ip = (await promisify(lookup)(host, {})) as string;
    const shared = new SharedPort(ip, port, owner);
    try {
      closeSync(shared.#socket());
      await shared.#claim('listener', `${owner.clusterId} ${owner.listener}`);
      await shared.#claim('address', ip);
    } catch (error) {
      shared.release();
      throw error;
    }
    return shared;
  }

  /** False until the node knows its founding. A claim without it would make rivals of the nodes of its own cluster. */
  get canBind(): boolean {
    return this.#owner.founding() !== undefined;
  }

  /** @returns the file descriptor of a bound socket, for the caller to listen on @throws as `reserve` */
  async bind(): Promise<number> {
    const founding = this.#owner.founding();
    invariant(founding !== undefined, 'a shared port is bound only once the founding is known');
    await this.#claim('founding', founding);
    return this.#socket();
  }

  /** Withdraws the claims. Call it when the socket is closed. */
  release(): void {
    for (const claim of this.#claims.values()) claim.close();
    this.#claims.clear();
  }

  #socket(): number {
    const result = addon().bindSharedPort(this.#ip, this.#port);
    if (result >= 0) return result;
    const code = getSystemErrorName(result);
    throw Object.assign(new Error(`bind ${code}`), { code });
  }

  async #claim(subject: Subject, value: string): Promise<void> {
    if (this.#claims.has(subject)) return;
    const digest = createHash('sha256').update(value).digest('hex').slice(0, 16);
    const unique = systemEnvironment.randomBytes(6).toString('hex');
    const path = `\0varve-port/${this.#port}/${this.#ip}/${subject}/${digest}/${unique}`;
    const claim = createServer((socket) => socket.destroy()).unref();
    await once(claim.listen({ path, exclusive: true }), 'listening');
    // Only the name matters, so a failure to accept a connection is harmless.
    claim.on('error', () => {});
    try {
      await this.#checkRivals(subject, digest);
    } catch (error) {
      claim.close();
      throw error;
    }
    this.#claims.set(subject, claim);
  }

  async #checkRivals(ownSubject: Subject, ownDigest: string): Promise<void> {
    const sockets = await readFile('/proc/self/net/unix', 'latin1');
    for (const [, port, ip, subject, digest] of sockets.matchAll(CLAIM)) {
      const isSamePort = Number(port) === this.#port && (covers(ip!, this.#ip) || covers(this.#ip, ip!));
      if (!isSamePort || subject !== ownSubject || digest === ownDigest) continue;
      throw new VarveError(
        'INVALID_CONFIG',
        `${this.#owner.listener} listener: port ${port} of ${ip} is in use by ${RIVALS[ownSubject]}. Stop that, or choose another port`,
      );
    }
  }
}

/** Whether a socket that is bound to `bound` receives connections to `ip`. */
function covers(bound: string, ip: string): boolean {
  return bound === ip || bound === '::' || (bound === '0.0.0.0' && !ip.includes(':'));
}
