/** Asks all nodes for their activity, without waiting long for one that is down or frozen. */
import { ACTIVITY_CHANNEL, type Activity, listActivity } from '../../cluster/activity.js';
import type { Node } from '../../cluster/node/node.js';
import type { OwnActivity } from '../../cluster/node/node-activity.js';
import { VarveError } from '../../errors/errors.js';
import type { Sampled } from './contract.js';

const ANSWER_MS = 2000;

type Kinds = Activity & OwnActivity;

export interface Survey<Item> extends Sampled {
  /** Answers by node id. */
  readonly answers: ReadonlyMap<number, readonly Item[]>;
}

export async function survey<Kind extends keyof Kinds>(node: Node, kind: Kind): Promise<Survey<Kinds[Kind]>> {
  const channel = node.channel(ACTIVITY_CHANNEL);
  const at = node.environment.now();
  const ask = async (id: number): Promise<Kinds[Kind][] | undefined> => {
    if (channel.silentMs(id) > ANSWER_MS + node.options.heartbeatMs) return undefined;
    const listed = listActivity<Kinds[Kind]>((to, request) => channel.request(to, request), id, kind);
    return within(node, ANSWER_MS, `node ${id}`, listed).catch((error: unknown) => {
      if (error instanceof VarveError) return undefined;
      throw error;
    });
  };
  const { nodes } = node.cluster.view;
  const lists = await Promise.all(nodes.map(({ id, isUp }) => (isUp ? ask(id) : undefined)));
  return {
    at,
    answers: new Map(nodes.flatMap(({ id }, i) => (lists[i] === undefined ? [] : [[id, lists[i]]]))),
    unreachable: nodes.filter((_, i) => lists[i] === undefined).map(({ id }) => id),
  };
}

export function itemsOf<Item>({ answers }: Survey<Item>): Item[] {
  return ([] as Item[]).concat(...answers.values());
}

/** Puts a time limit on a promise. Use it only for reads, since the work is not cancelled. @throws VarveError TIMEOUT */
export function within<T>({ environment }: Node, ms: number, what: string, work: Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const fail = (): void => reject(new VarveError('TIMEOUT', `${what} did not answer within ${ms} ms`));
    // Defer the failure, so that an answer that arrived while the event loop was blocked is read first.
    const timer = environment.after(ms, () => environment.nextTurn(fail));
    work.then(resolve, reject).finally(() => environment.cancel(timer));
  });
}
