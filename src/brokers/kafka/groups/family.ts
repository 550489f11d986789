/** Consumer groups under the classic protocol and under KIP-848, and their committed offsets. */
import type { Node } from '../../../main.js';
import { GROUP_TOPIC } from '../coordinator/coordinator-topic.js';
import * as apis from '../protocol/apis/groups.js';
import { TxnOffsetCommit } from '../protocol/apis/transactions.js';
import type { Family } from '../server/contract.js';
import { hangingTransactions } from '../transactions/hanging-transactions.js';
import { openTransactions } from '../transactions/open-transactions.js';
import { heartbeat, joinGroup, leaveGroup, syncGroup } from './classic-protocol.js';
import { ConsumerHeartbeats } from './consumer-protocol.js';
import { consumerGroupDescribe, deleteGroups, describeGroups, listGroups, offsetDelete } from './group-admin.js';
import { KafkaGroupStore } from './group-store.js';
import { GroupMachine } from './machine/group-machine.js';
import { ledMembers } from './members.js';
import { failedCommit, offsetCommit, txnOffsetCommit } from './offset-commit.js';
import { offsetFetch } from './offset-fetch.js';
import { ledCoordinators } from './pending-offsets.js';

/** The nodes that have a `GroupStore`. It reads the state machines, so it serves and outlives all listeners. */
const nodesWithStore = new WeakSet<Node>();

export const groups: Family = {
  machines: { [GROUP_TOPIC.machine]: () => new GroupMachine() },
  start(broker) {
    const consumers = new ConsumerHeartbeats(broker);
    broker.handle(apis.JoinGroup, [0, 9], joinGroup);
    broker.handle(apis.SyncGroup, [0, 5], syncGroup);
    broker.handle(apis.Heartbeat, [0, 4], heartbeat);
    broker.handle(apis.LeaveGroup, [0, 5], leaveGroup);
    broker.handle(apis.ConsumerGroupHeartbeat, [0, 1], (request, context) => consumers.handle(request, context));
    broker.handle(apis.OffsetCommit, [2, 10], offsetCommit, { failed: failedCommit });
    broker.handle(TxnOffsetCommit, [0, 6], txnOffsetCommit, { failed: failedCommit });
    broker.handle(apis.OffsetFetch, [1, 10], offsetFetch);
    broker.handle(apis.OffsetDelete, [0, 0], offsetDelete);
    broker.handle(apis.ListGroups, [0, 5], listGroups);
    broker.handle(apis.DescribeGroups, [0, 6], describeGroups);
    broker.handle(apis.ConsumerGroupDescribe, [0, 1], consumerGroupDescribe);
    broker.handle(apis.DeleteGroups, [0, 3], deleteGroups, { takesOverlongText: true });
    const { node } = broker;
    if (!nodesWithStore.has(node)) {
      node.addGroupStore(new KafkaGroupStore(node));
      node.addActivity({ members: () => ledMembers(node), transactions: () => openTransactions(node) });
    }
    nodesWithStore.add(node);
    broker.service(hangingTransactions).watch(() => ledCoordinators(broker.node));
    broker.feature('group.version', 1);
  },
};
