/**
 * Tells whether full disks keep a partition from committing records: health/commit-watch.ts. State machines are left out, since a full node
 * may still store the commands that free its disk.
 */
import { majority } from '../../raft/quorum.js';
import type { NodeId } from '../../raft/types.js';
import { isInternalTopic } from '../../conventions/topic-name.js';
import type { Replica } from './replica.js';

type Group = Pick<Replica, 'log' | 'host' | 'isMachine' | 'membership'>;

/** The full voters, which may include this node; undefined unless they are a majority. */
export function fullVotersOf(replica: Group, except: NodeId = 0): NodeId[] | undefined {
  const nodes = replica.host.fullNodes();
  if (nodes.size === 0 || replica.isMachine || isInternalTopic(replica.log.topic)) return undefined;
  const { voters } = replica.membership.configuration;
  const full = voters.map(({ id }) => id).filter((id) => id !== except && nodes.has(id));
  return full.length >= majority(voters.length) ? full.sort((a, b) => a - b) : undefined;
}

/** The full followers; undefined unless they are a majority, and so could elect one of themselves. */
export function fullFollowersOf(leader: Group): NodeId[] | undefined {
  return fullVotersOf(leader, leader.host.self.id);
}
