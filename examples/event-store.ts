/**
 * An event store on a table: aggregates with an expected version, commands that are safe to repeat, and a projection with a checkpoint.
 *   npx tsc --ignoreConfig --module nodenext --types node event-store.ts
 */
import type { OrderFollowOptions, Table } from 'varve/table';

interface Booking {
  readonly commandId: string;
  readonly amount: number;
}

/** The table must have `valueEncoding: 'json'`. */
export function openBank(table: Table<string, unknown>) {
  const accounts = table.streams<Booking>('accounts', { ordered: true });

  /**
   * Runs a command: `decide` gets the account's balance, and returns the amounts to book, or throws. The events carry the command's id, so
   * after TIMEOUT or OUTCOME_UNKNOWN any process may repeat the command with the same id.
   */
  async function handle(account: string, commandId: string, decide: (balance: number) => number[]): Promise<void> {
    for (;;) {
      const { records, last, streamId } = await accounts.readWithEnd(account);
      if (records.some(({ value }) => value.commandId === commandId)) return;
      const balance = records.reduce((sum, { value }) => sum + value.amount, 0);
      const values = decide(balance).map((amount) => ({ commandId, amount }));
      // This gives false if the account has changed since the read, perhaps by an earlier attempt of this command.
      if (await accounts.append([{ stream: account, values, expectedLast: last, expectedStreamId: streamId }])) return;
    }
  }

  /**
   * Keeps the sum of all accounts in the key `total`. Call it again after any error. The checkpoint is written together with the result,
   * so a crash neither skips nor repeats an event. Its revision is the condition of that write, so of two projectors only one goes on.
   * @returns when the table is closed, or another projector has taken over
   */
  async function project(signal?: AbortSignal): Promise<void> {
    const stored = await table.getEntry('checkpoint');
    let revision: number | false = stored?.revision ?? 0;
    let total = ((await table.get('total')) as number | undefined) ?? 0;
    const checkpoint = stored?.value as OrderFollowOptions | undefined;
    for await (const { position, orderId, value } of accounts.followAll({ ...checkpoint, signal })) {
      total += value.amount;
      revision = await table.batchIf(
        [{ key: 'checkpoint', revision }],
        [
          { type: 'put', key: 'total', value: total },
          { type: 'put', key: 'checkpoint', value: { after: position, orderId } },
        ],
      );
      if (revision === false) return;
    }
  }

  return {
    project,
    deposit: (account: string, commandId: string, amount: number) => handle(account, commandId, () => [amount]),
    withdraw: (account: string, commandId: string, amount: number) =>
      handle(account, commandId, (balance) => {
        if (balance < amount) throw new Error('insufficient funds');
        return [-amount];
      }),
  };
}
