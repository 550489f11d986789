/**
 * Divides a procedure into steps by what can be seen of it, so that a step which the product gains is enumerated too: the controller's
 * commands about the partition, its configurations and leaders, the middle of a copy, and the deletion of a replica.
 */
import { ControllerState } from '../../../src/controller/controller-state.js';
import type { Scene } from './scene.js';

const idsOf = (members) => members.map(({ id }) => id).join('');

function describe({ voters, outgoing, learners }) {
  const sets = Object.entries({ voters, outgoing, learners }).filter(([, members]) => members.length > 0);
  return sets.map(([name, members]) => `${name} ${idsOf(members)}`).join(' ');
}

/**
 * Calls back after each event in which something has happened for the first time.
 * @returns a function that ends the watch
 */
export function watchSteps(scene: Scene, onStep: (step: string) => void) {
  const { cluster } = scene;
  const { topicId } = scene.leader.log;
  const seen = new Set();
  const news = [];
  const see = (key, name = () => key) => {
    if (!seen.has(key)) news.push(name());
    seen.add(key);
  };
  // No node exposes the commands that it applies.
  const { apply } = ControllerState.prototype;
  ControllerState.prototype.apply = function (command, ...rest) {
    const isNew = command.topicId === topicId && !command.type.endsWith('-topic');
    if (isNew) see(JSON.stringify(command), () => `${command.type} is applied`);
    return apply.call(this, command, ...rest);
  };
  const filled = new WeakSet();
  const look = () => {
    for (const node of cluster.nodes) {
      const replica = scene.replicaOn(node);
      if (replica === undefined) continue;
      const { log, membership, isLeader, term } = replica;
      const last = log.configurations.at(-1)?.offset;
      if (last > 0)
        see(`written ${last} ${log.epochAt(last)}`, () => `${describe(replica.configurations.at(-1))} is written`);
      if (isLeader) see(term, () => `node ${node.id} leads`);
      if (isLeader && membership.committed)
        see(`committed ${membership.offset}`, () => `${describe(membership.configuration)} is committed`);
      if (log.durable >= scene.middle) {
        filled.add(log);
        see(node.directory, () => `node ${node.id} has copied half`);
      } else if (filled.has(log)) see(`node ${node.id} deletes its replica`);
    }
  };
  look();
  news.length = 0;
  cluster.onStep = () => {
    look();
    if (news.length > 0) onStep(news.splice(0).join(', '));
  };
  return () => {
    ControllerState.prototype.apply = apply;
    cluster.onStep = undefined;
  };
}
