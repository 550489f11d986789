/** DescribeProducers and WriteTxnMarkers, with which `kafka-transactions.sh` finds and aborts a hanging transaction (KIP-664). */
import { partitionOf, topicNamed } from '../data/topics.js';
import { DescribeProducers, WriteTxnMarkers } from '../protocol/apis/transactions.js';
import { Errors, errorCodeOf, errorFieldsOf, KafkaError } from '../protocol/errors.js';
import type { Item, RequestOf, ResponseOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';

type Marker = Item<RequestOf<typeof WriteTxnMarkers>['markers']>;
type Described = Item<Item<ResponseOf<typeof DescribeProducers>['topics']>['partitions']>;

const PRODUCER_BYTES = 256;
const MARKER_STEPS = 20;

export function serveDescribeProducers(broker: Broker): void {
  broker.handle(DescribeProducers, [0, 0], async ({ topics }, context) => ({
    topics: await context.map(topics, async ({ name, partitionIndexes }) => ({
      name,
      partitions: await context.map(partitionIndexes, (index) => describe(name, index, context)),
    })),
  }));

  broker.handle(WriteTxnMarkers, [1, 2], async (request, context) => {
    const markers = [];
    for (const marker of request.markers) {
      const topics = [];
      for (const { name, partitionIndexes } of marker.topics) {
        const partitions = [];
        for (const partitionIndex of partitionIndexes) {
          await context.budget.pace(MARKER_STEPS);
          const errorCode = await abort(marker, name, partitionIndex, context).then(() => Errors.NONE, errorCodeOf);
          partitions.push({ partitionIndex, errorCode });
        }
        topics.push({ name, partitions });
      }
      markers.push({ producerId: marker.producerId, topics });
    }
    return { markers };
  });
}

async function describe(topic: string, partitionIndex: number, context: RequestContext): Promise<Described> {
  try {
    const producers = partitionOf(context.node, topicNamed(context, 'read', topic), partitionIndex).producers();
    context.budget.charge(producers.length * PRODUCER_BYTES, 'the list of producers');
    await context.budget.pace(producers.length);
    const activeProducers = producers.map(({ transactionStart, ...producer }) => ({
      ...producer,
      currentTxnStartOffset: transactionStart,
    }));
    return { partitionIndex, activeProducers };
  } catch (error) {
    return { partitionIndex, ...errorFieldsOf(error) };
  }
}

/** Aborts a hanging transaction. Coordinators do not use WriteTxnMarkers, so it only has to serve an operator. */
async function abort(marker: Marker, topic: string, index: number, context: RequestContext): Promise<void> {
  if (!context.allowed('alter', 'cluster')) throw new KafkaError('CLUSTER_AUTHORIZATION_FAILED');
  if (marker.transactionResult) throw new KafkaError('INVALID_REQUEST', 'only a coordinator commits a transaction');
  const { producerId, producerEpoch } = marker;
  const partition = partitionOf(context.node, topicNamed(context, 'describe', topic), index);
  // Use the partition's current coordinator epoch: a higher one would fence the producer's real coordinator.
  const current = partition.producer(producerId)?.coordinatorEpoch ?? -1;
  if (marker.coordinatorEpoch < current) throw new KafkaError('TRANSACTION_COORDINATOR_FENCED');
  await partition.endTransaction({
    producerId,
    producerEpoch,
    coordinatorEpoch: Math.max(current, 0),
    result: 'abort',
  });
}
