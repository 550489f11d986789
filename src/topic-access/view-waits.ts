/** Waiting for a change in a node's view of the cluster. */
import type { Node } from '../main.js';

/** Resolves when the view shows a leader for every partition of a new topic, or the topic is gone, or the time is up. */
export function whenLeadersKnown(node: Node, name: string, timeoutMs: number): Promise<void> {
  const { view } = node.cluster;
  return whenInView(node, timeoutMs, () => view.topic(name)?.partitions.some(({ leader }) => leader === 0) !== true);
}

/** Resolves when a condition on the view holds, or the time is up. */
export function whenInView({ cluster, environment }: Node, timeoutMs: number, holds: () => boolean): Promise<void> {
  return new Promise((resolve) => {
    const finish = (): void => {
      environment.cancel(timer);
      unwatch();
      resolve();
    };
    const check = (): void => {
      if (holds()) finish();
    };
    const timer = environment.after(timeoutMs, finish);
    timer.unref();
    const unwatch = cluster.watch(check);
    check();
  });
}
