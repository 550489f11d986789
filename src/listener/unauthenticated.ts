/** The connections that a full listener may close to make room. A client that opens many displaces only its own. */
export class Unauthenticated<Client> {
  readonly #addresses = new Map<Client, string>();
  /** The clients of each address, oldest first. */
  readonly #byAddress = new Map<string, Set<Client>>();
  /** Entry `i` holds the addresses with more than `i` clients. Invariant: no entry is empty. */
  readonly #levels: Set<string>[] = [];

  add(client: Client, address: string): void {
    this.delete(client);
    const clients = this.#byAddress.get(address) ?? new Set();
    this.#levels[clients.size] = (this.#levels[clients.size] ?? new Set<string>()).add(address);
    this.#byAddress.set(address, clients.add(client));
    this.#addresses.set(client, address);
  }

  delete(client: Client): void {
    const address = this.#addresses.get(client);
    if (address === undefined) return;
    const clients = this.#byAddress.get(address)!;
    this.#addresses.delete(client);
    clients.delete(client);
    if (clients.size === 0) this.#byAddress.delete(address);
    this.#levels[clients.size]!.delete(address);
    if (this.#levels.at(-1)!.size === 0) this.#levels.pop();
  }

  /** Takes out the oldest client of the address that has the most. */
  take(): Client | undefined {
    const [address] = this.#levels.at(-1) ?? [];
    if (address === undefined) return undefined;
    const [oldest] = this.#byAddress.get(address)!;
    this.delete(oldest!);
    return oldest;
  }
}
