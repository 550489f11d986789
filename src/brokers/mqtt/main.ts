/**
 * MQTT on Varve: docs/reference/mqtt.md.
 * @module varve/mqtt
 */

export { type EmbeddedMqtt, type EmbeddedMqttOptions, startMqtt } from '../../testing/embedded.js';
export type { ListenerOptions } from '../shared/kit.js';
export { listenMqtt, type MqttListener, mqttMachines } from './listener.js';
export type { MqttOptions } from './options.js';
