/** Delays the reply to a command that creates partitions until this node has opened its own replicas of them. */
import type { ControllerCommand } from '../../controller/commands.js';
import type { Environment } from '../../system/environment.js';
import { includes } from '../../raft/membership.js';
import type { Member } from '../../raft/types.js';
import type { Partitions } from '../replica/partitions.js';
import type { ControlPlane } from './control-plane.js';

/** The longest wait for replicas to open. The topic exists either way, and opening may be delayed for long, by a full disk for example. */
const MAX_WAIT_MS = 5000;

export interface OpenedReplicasOptions {
  readonly environment: Environment;
  readonly self: Member;
  readonly partitions: Pick<Partitions, 'find' | 'watchers'>;
  readonly plane: ControlPlane;
  readonly closing: AbortSignal;
}

/** Waits for the local replicas that a command created; never rejects. @param command a committed command */
export async function whenOpened(options: OpenedReplicasOptions, command: ControllerCommand): Promise<void> {
  if (command.type !== 'create-topic' && command.type !== 'add-partitions') return;
  const { environment, self, partitions, plane, closing } = options;
  const { topicId } = command;
  const deadline = environment.monotonic() + MAX_WAIT_MS;
  if ((plane.topicOf(topicId)?.partitions ?? 0) < command.partitions)
    await plane.controller.query(() => {}).catch(() => {});
  for (const [index, initialVoters] of (plane.topicOf(topicId)?.initialVoters ?? []).entries()) {
    const isSettled = (): boolean =>
      partitions.find(topicId, index) !== undefined || plane.topicOf(topicId) === undefined || closing.aborted;
    if (!includes(initialVoters, self) || isSettled()) continue;
    if (environment.monotonic() >= deadline) return;
    await new Promise<void>((resolve) => {
      const done = (): void => {
        environment.cancel(timer);
        unwatch();
        // Resolve in the next turn, since the replica's state machine is attached later in this one.
        environment.nextTurn(resolve);
      };
      const timer = environment.after(deadline - environment.monotonic(), done);
      const unwatch = partitions.watchers.of(topicId, index).add(() => isSettled() && done());
    });
  }
}
