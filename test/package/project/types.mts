import type { Producer } from 'varve';
import { producer } from './types.cjs';

export type * as ActiveMq from 'varve/activemq';
export type * as Amqp from 'varve/amqp';
export type * as Kafka from 'varve/kafka';
export type * as Queue from 'varve/queue';
export type * as Broker from 'varve/broker';
export type * as Mqtt from 'varve/mqtt';
export type * as Rocketmq from 'varve/rocketmq';
export type * as Torture from 'varve/torture';

// The class has private fields, so only the very same declaration is assignable.
export const same: Producer = producer;
