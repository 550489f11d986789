/** A node's handle on one partition of the internal topic. Its commands are applied once, in call order. */
import { NO_CLIENT, type Origin } from '../concurrency/change-origin.js';
import { type MachineHandle, type MachineSession, type Node, VarveError } from '../main.js';
import type { ShareAnswer, ShareCommand, ShareMachine, ShareQuestion, ShareRow } from './share-machine.js';

export const SHARE_TOPIC = '__share_group_state';
export const SHARE_MACHINE = 'share-groups';
/**
 * The number of shards. It is part of the stored format, like `hashOf`: with another number, groups would be looked up in the wrong
 * partition.
 */
export const SHARDS = 6;

/** FNV-1a, in 31 bits and never 0. */
export function hashOf(text: string): number {
  let hash = 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  return hash >>> 1 || 1;
}

export class ShareShard {
  readonly #node: Node;
  readonly #index: number;
  readonly #createTopic: () => Promise<void>;
  #handle: MachineHandle<ShareMachine> | undefined;
  #session: MachineSession<ShareMachine> | undefined;
  #isClosed = false;

  constructor(node: Node, index: number, createTopic: () => Promise<void>) {
    this.#node = node;
    this.#index = index;
    this.#createTopic = createTopic;
  }

  /** This node's replica, which may be behind. */
  get local(): ShareMachine | undefined {
    return this.#found?.local?.machine;
  }

  get isLeading(): boolean {
    return this.#found?.local?.isLeading === true;
  }

  /** The machine's handle; undefined until the internal topic exists. */
  get #found(): MachineHandle<ShareMachine> | undefined {
    if (this.#handle === undefined && this.#node.cluster.view.topic(SHARE_TOPIC)?.settings.machine === SHARE_MACHINE)
      this.#handle = this.#node.machine<ShareMachine>(SHARE_TOPIC, this.#index);
    return this.#handle;
  }

  /** @throws VarveError OVERLOADED if the state has no room for the command; otherwise the errors of a machine session */
  async submit(command: ShareCommand, origin: Origin): Promise<ShareAnswer> {
    const { alarm } = this.#node.memory;
    if (alarm !== undefined && (command.type === 'open' || command.type === 'reset')) {
      const rows = await this.ask<ShareRow[]>({ type: 'describe', group: command.group });
      if (!rows?.length) throw new VarveError('OVERLOADED', `a new group cannot start: ${alarm}`);
    }
    if (this.#found === undefined) await this.#createTopic();
    const answer = await this.#send(command, origin).catch((error: unknown) => {
      // An idle session learns of its expiry only when used. The command was not applied, so send it again.
      if (error instanceof VarveError && error.code === 'SESSION_EXPIRED') return this.#send(command, origin);
      throw error;
    });
    if (answer.outcome !== 'full') return answer;
    const advice = 'acknowledge pending records, or remove unused groups with "varve group delete"';
    throw new VarveError('OVERLOADED', `${SHARE_TOPIC}-${this.#index} is full: ${advice}`);
  }

  /** Asks the shard's leader. Returns undefined if no group has ever stored anything. */
  async ask<Answer>(question: ShareQuestion): Promise<Answer | undefined> {
    if (this.#found === undefined) await this.#node.cluster.sync();
    return (await this.#found?.ask(question)) as Answer | undefined;
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#session?.close();
  }

  #send(command: ShareCommand, origin: Origin): Promise<ShareAnswer> {
    if (this.#isClosed) return Promise.reject(new VarveError('CLOSED', 'the listener is closed'));
    // An administrator's change bypasses the session, which would resend it after its client has gone. It needs no order with other
    // commands.
    if (origin !== NO_CLIENT) return this.#found!.submitChange(command, origin);
    if (this.#session === undefined || this.#session.ended !== undefined) this.#session = this.#found!.session();
    return this.#session.submit(command);
  }
}
