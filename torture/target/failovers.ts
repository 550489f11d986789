/** Plays a generated schedule (torture/failover) as one fault of a run, and enters what it does in the run's history. */
import { Player } from '../failover/player.js';
import { faulted } from '../processes/arena.js';
import { bothWays, others } from '../processes/network-nemeses.js';
import type { Strike } from '../processes/plan.js';
import type { TargetArena } from './faults.js';

/**
 * @param begin when the nodes stopped working, if they were paused first
 * @param away the nodes that do not work afterwards. If they are a majority, the kill may lose what one of a majority may
 */
export async function kill(
  { target, striker, history, count }: TargetArena,
  nodes: readonly number[],
  begin = performance.now(),
  away = nodes,
): Promise<void> {
  await target.kill(nodes);
  history.add({ op: 'fault', fault: 'kill', nodes: away, begin });
  await striker.proveDead(nodes);
  count('kills', nodes.length);
}

export async function failover(arena: TargetArena, { forMs }: Strike): Promise<void> {
  const { target, cluster, load, history, count, giveWay, schedule } = arena;
  const player = new Player(
    target,
    load,
    {
      start: (ids) => target.start(ids),
      kill: (ids, away, begin) => kill(arena, ids, begin, away),
      async stop(ids) {
        await faulted(history, 'other', ids, async () => void (await Promise.all(ids.map((id) => cluster.stop(id)))));
        count('clean restarts', ids.length);
      },
      // On a busy machine a thread can take long to stop, which is not the broker's fault.
      pause: (id) =>
        target
          .node(id)
          .freeze()
          .catch(() => {}),
      cutOff(id) {
        const begin = performance.now();
        const heal = cluster.network.impose(bothWays([id], others(target.nodeIds, [id])), { isCut: true });
        count('partitions');
        return () => {
          heal();
          history.add({ op: 'fault', fault: 'network', nodes: [id], begin });
        };
      },
      onPauseEnd: (id, begin) => history.add({ op: 'fault', fault: 'pause', nodes: [id], begin }),
      hasFailed: arena.hasFailed,
    },
    forMs,
  );
  arena.watch(player);
  await player.play(schedule);
  count('failover rounds', player.rounds.length);
  for (const what of player.notTried) giveWay('weaker-failover', what);
  if (schedule.some(({ ending }) => ending.moment === 'tail' && ending.isLong))
    giveWay(
      'weaker-failover',
      `a leader that takes more than ${forMs / 1000} s to give up on its followers: raise --outage`,
    );
  if (player.whyNoMajority === undefined) return;
  // All nodes run again. If one is still stuck, the load must not be what frees it.
  if (!load.isQueue && load.losses.windowMs({ kind: 'other', nodes: 1 }) === 0) await load.readAll();
  giveWay('no-majority', `a majority did not work without the other nodes: ${player.whyNoMajority}`);
}
