/** FindCoordinator, for groups and transactional ids. Version 1 adds the key type; from version 4 a request has many keys. */
import { whenElected } from '../data/elections.js';
import { FindCoordinator } from '../protocol/apis/groups.js';
import { errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, ResponseOf } from '../protocol/schema.js';
import type { Family, Handler } from '../server/contract.js';
import { CoordinatorTopic, GROUP_TOPIC, TRANSACTION_TOPIC } from './coordinator-topic.js';

type Found = Item<ResponseOf<typeof FindCoordinator>['coordinators']>;

/** The kinds of coordinator, indexed by the request's key type. */
const KEY_TYPES = [
  { spec: GROUP_TOPIC, resource: 'group', refusal: 'GROUP_AUTHORIZATION_FAILED' },
  { spec: TRANSACTION_TOPIC, resource: 'transactionalId', refusal: 'TRANSACTIONAL_ID_AUTHORIZATION_FAILED' },
] as const;

export const coordinators: Family = {
  start(broker) {
    const types = KEY_TYPES.map((type) => ({ ...type, topic: new CoordinatorTopic(broker.node, type.spec) }));
    for (const { topic } of types) topic.growWithNodes();
    const handler: Handler<typeof FindCoordinator> = async (request, context) => {
      const find = async (key: string): Promise<Found> => {
        try {
          const type = types[request.keyType];
          if (type === undefined) throw new KafkaError('INVALID_REQUEST', `unsupported key type ${request.keyType}`);
          if (!context.allowed('describe', type.resource, key)) throw new KafkaError(type.refusal);
          await type.topic.ensure();
          const index = await type.topic.indexOf(key);
          await whenElected(broker.node, [broker.node.cluster.view.topic(type.spec.name)], index);
          const nodeId = type.topic.handle(index).leader;
          const address = broker.addressOf(nodeId, context.listener);
          if (address === undefined) throw new KafkaError('COORDINATOR_NOT_AVAILABLE');
          return { key, nodeId, ...address, errorMessage: null };
        } catch (error) {
          return { key, nodeId: -1, port: -1, ...errorFieldsOf(error) };
        }
      };
      if (context.version < 4) return find(request.key);
      return { coordinators: await context.map(request.coordinatorKeys, find) };
    };
    broker.handle(FindCoordinator, [0, 6], handler, { takesOverlongText: true });
  },
};
