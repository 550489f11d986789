/**
 * Shared consumption of a partition, for Kafka's share groups and RocketMQ's gRPC consumers: a group acquires records for a time, and
 * then accepts, releases, renews or rejects each. The records stay in their log; a state machine keeps which are unfinished.
 */
import type { NodeOptions } from '../main.js';
import { ShareMachine } from './share-machine.js';
import { SHARE_MACHINE } from './share-shard.js';

export type { Offer } from './offer.js';
export type { Delivery, Settlement } from './share-state.js';
export type { AcquireOptions, Received, ReceiveOptions, SharedPartition, Start } from './shared-partition.js';
export { type ShareProgress, Shares } from './shares.js';

export const shareMachines: NonNullable<NodeOptions['machines']> = { [SHARE_MACHINE]: () => new ShareMachine() };
