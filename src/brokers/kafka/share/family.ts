/** Share groups (KIP-932). The group coordinator keeps their members, and src/share the state of their records. */
import { shareMachines } from '../../../share/main.js';
import { coordinatorError } from '../coordinator/coordinator-topic.js';
import * as apis from '../protocol/apis/share.js';
import type { Family } from '../server/contract.js';
import { shareGroupDescribe, shareGroupHeartbeat } from './heartbeat.js';
import { shareAcknowledge, shareFetch } from './share-fetch.js';
import { sharesOf } from './share-groups.js';
import { alterShareGroupOffsets, deleteShareGroupOffsets, describeShareGroupOffsets } from './share-offsets.js';

export const shareGroups: Family = {
  machines: shareMachines,
  start(broker) {
    const shares = sharesOf(broker.node);
    broker.handle(apis.ShareGroupHeartbeat, [1, 1], shareGroupHeartbeat);
    broker.handle(apis.ShareGroupDescribe, [1, 1], shareGroupDescribe);
    broker.handle(apis.ShareFetch, [1, 2], shareFetch, { quota: 'consume' });
    broker.handle(apis.ShareAcknowledge, [1, 2], shareAcknowledge);
    broker.handle(apis.DescribeShareGroupOffsets, [0, 1], describeShareGroupOffsets);
    broker.handle(apis.AlterShareGroupOffsets, [0, 0], alterShareGroupOffsets);
    broker.handle(apis.DeleteShareGroupOffsets, [0, 0], deleteShareGroupOffsets);
    broker.hooks.deleteShareState = (groupId, origin) =>
      shares.delete(groupId, undefined, origin).catch((error: unknown) => {
        throw coordinatorError(error);
      });
    broker.feature('share.version', 1);
  },
};
