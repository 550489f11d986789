/**
 * MQTT on Varve: docs/reference/mqtt.md.
 * @module varve/mqtt
 */

export { type EmbeddedMqtt, type EmbeddedMqttOptions, startMqtt } from '../testing/embedded.js';
export type { ListenerOptions } from '../listener/kit.js';
export { listenMqtt, type MqttListener, mqttMachines } from '../brokers/mqtt/listener.js';
export type { MqttOptions } from '../brokers/mqtt/options.js';
