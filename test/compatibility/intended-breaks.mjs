/**
 * What the last release promised, and this version breaks on purpose.
 *
 * Each key is a name that the changelog's first section must have, in the upgrade step: `npm run release` checks that. Its value lists the
 * beginnings of the pinned facts that no longer hold, as public-surface.test.ts prints them. A change of behavior breaks no fact.
 * @type {Record<string, string[]>}
 */
export const INTENDED_BREAKS = {
  read_uncommitted: [],
  'unknown-option': [],
  BROKER_SAFETY_LEVEL: ['export varve BROKER_SAFETY_LEVEL', 'type BROKER_SAFETY_LEVEL'],
  '--repeats': ['command varve bench --repeats'],
  '--accept': [],
  QUEUE_FULL: [],
  DUPLICATE_ID: [],
  'queue-settings-differ': [],
  ensureTopic: [],
  FullClientAccess: [
    'type FullClientAccess',
    'type TokenLogin.accessAt(): FullClientAccess',
    'type amqp:ExchangeAccess.route(5): FullClientAccess',
    'type broker:BrokerConnection.access: FullClientAccess',
    'type new broker:ClientQuota(2).access: FullClientAccess',
  ],
  FullBrokerSecurity: ['type FullBrokerSecurity', 'type Node.security: FullBrokerSecurity'],
  FullQueueEngine: ['type queue:FullQueueEngine'],
  NodeQueues: [
    'type queue:NodeQueues',
    'type queue:openQueues()<>: queue:NodeQueues',
    // QueueEngine has taken over the wider signatures of these calls.
    'type queue:QueueEngine.peek()<><>: queue:QueuedMessage',
    'type queue:QueueEngine.publish(2): queue:Message',
    'type queue:QueueEngine.publish(3): queue:PublishOptions',
  ],
  ExtendableDelivery: [
    'type queue:ExtendableDelivery',
    'type queue:ConsumeOptions.onDelivery(1): queue:ExtendableDelivery',
    'type queue:QueueEngine.get()<>.delivery: queue:ExtendableDelivery',
  ],
  DrainableConsumer: ['type queue:DrainableConsumer', 'type queue:QueueEngine.consume()<>: queue:DrainableConsumer'],
  'QueueEngine.settle': ['type queue:QueueEngine has settle', 'type queue:QueueEngine.settle'],
  '`Job`': ['Job', 'ListedMessage', 'QueuedMessage', 'QueueOwner', 'Topology'].map(
    (name) => `type queue:${name}{} requires`,
  ),
  '`Queues`': ['type queue:Queues{} requires'],
  '`Log`': ['type Store.openLog()<>{} requires'],
};
