/** The topic that holds MQTT's replicated state, and the operations on that state that need no listener. */
import type { Node } from '../../main.js';
import type { MqttMachine } from './machine.js';

export const MACHINE_KIND = 'mqtt';
export const TOPIC = '__mqtt';

/** Deletes the sessions, wills and retained messages of a virtual host. Call it once its connections have been closed. */
export async function deleteMqttState(node: Node, vhost: string): Promise<void> {
  if (node.options.machines[MACHINE_KIND] === undefined || node.cluster.view.topic(TOPIC) === undefined) return;
  await node.machine<MqttMachine>(TOPIC, 0).submit(['delete-vhost', vhost]);
}
