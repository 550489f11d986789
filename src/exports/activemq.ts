/**
 * ActiveMQ's protocols on Varve: docs/reference/activemq.md.
 * @module varve/activemq
 */

export type { ListenerOptions } from '../listener/listener.js';
export {
  type EmbeddedActiveMq,
  type EmbeddedActiveMqOptions,
  type EmbeddedStompOptions,
  startOpenWire,
  startStomp,
} from '../testing/embedded.js';
export {
  type ActiveMqListener,
  activeMqMachines,
  listenOpenWire,
  listenStomp,
  type StompOptions,
} from '../brokers/activemq/listener.js';
