/** The MQTT scenes of devices-workload.ts: what a device does before, while and after its node is frozen or isolated. */
import type { IConnectPacket, Packet } from 'mqtt-packet';
import { encode, packetBytes } from '../../src/brokers/mqtt/packets.js';
import { BROKER_PORT, check, type ModelClient, unlessOutage } from './model-client.js';
import { ANSWER_MS, MqttSession } from './mqtt-session.js';
import { type Scene, type Stall, UNTIL_STALLED_MS } from './stall.js';

export const MQTT_PORT = BROKER_PORT + 1;
const RESUME = { clean: false, properties: { sessionExpiryInterval: 3600 } } as const;

function connect(
  client: ModelClient,
  nodeIds: readonly number[],
  fields: Partial<IConnectPacket>,
): Promise<MqttSession> {
  return MqttSession.open(client, nodeIds, fields, MQTT_PORT);
}

/** Connects to one of the nodes and runs `work`, repeating both after an outage. @returns the connection, which is still open */
function withSession(
  client: ModelClient,
  nodeIds: readonly number[],
  fields: Partial<IConnectPacket>,
  work: (session: MqttSession) => Promise<unknown>,
): Promise<MqttSession> {
  return client.retry(async () => {
    const session = await connect(client, nodeIds, fields);
    await work(session);
    return session;
  });
}

async function leave(session: MqttSession): Promise<void> {
  await session.ask({ cmd: 'disconnect', reasonCode: 0 }).catch(unlessOutage);
}

/** Publishes one message to each topic, from a second client that uses the nodes that are not stalled. */
async function command(client: ModelClient, { others }: Stall, topics: readonly string[]): Promise<void> {
  const publish = async (session: MqttSession): Promise<void> => {
    for (const topic of topics) session.publish(topic, 'command');
    for (const _ of topics) await session.answer();
  };
  await leave(await withSession(client, others, { clientId: `${client.name}-sender` }, publish));
}

/**
 * Sends a request to the stalled node, and waits a few seconds at most for the answer. Half of the time the socket then stays open, like
 * that of a device that has lost its network, so that only the device's next connection ends the old one.
 * @param request sends a packet
 */
async function giveUp(client: ModelClient, { world }: Stall, session: MqttSession, request: () => void): Promise<void> {
  request();
  const answer = await session.connection.poll(1000 + client.random.below(ANSWER_MS)).catch(unlessOutage);
  if (answer === undefined) world.count('requests given up');
  if (client.random.chance(0.5)) session.connection.close();
}

const cleanStart: Scene = async (client, stall) => {
  const { name } = client;
  const fresh = { ...RESUME, clean: true };
  await stall.begin();
  const first = await connect(client, [stall.node], fresh).catch(unlessOutage);
  if (first === undefined) stall.world.count('requests given up');
  await leave(await withSession(client, stall.others, fresh, (session) => session.subscribe(name)));
  await command(client, stall, [name]);
  await stall.settled;
  const session = await client.retry(() => connect(client, stall.others, RESUME));
  const message = await session.receive(ANSWER_MS);
  check(message !== undefined, `${name}: a CONNECT that was given up has deleted the later session`);
  await leave(session);
};

const retainedState: Scene = async (client, stall) => {
  const { name } = client;
  const device = { ...RESUME, will: { topic: name, payload: 'offline', qos: 1, retain: true } } as const;
  const first = await client.retry(() => connect(client, [stall.node], device));
  await stall.begin();
  await giveUp(client, stall, first, () => first.publish(name, client.random.pick(['old', '']), true));
  const second = await withSession(client, stall.others, device, (session) => {
    session.publish(name, 'new', true);
    return session.answer();
  });
  if (client.random.chance(0.5)) await leave(second);
  await stall.settled;
  const reader = await withSession(client, stall.others, { clientId: `${name}-reader` }, (session) =>
    session.subscribe(name),
  );
  const value = `${(await reader.receive(ANSWER_MS))?.payload}`;
  check(value === 'new', `${name}: a replaced connection has changed the retained message to "${value}"`);
  await Promise.all([leave(reader), leave(second)]);
};

/**
 * A device changes a subscription through the stalled node, reconnects elsewhere and changes it back. The first change must not take
 * effect late. In some runs the session has had no subscription, and so no queue, before.
 */
const subscription: Scene = async (client, stall) => {
  const { name, random } = client;
  const [topic, marker] = [`${name}/topic`, `${name}/marker`];
  const wantsTopic = random.chance(0.5);
  const first = await withSession(client, [stall.node], RESUME, async (session) => {
    if (wantsTopic) await session.subscribe(topic);
    else if (random.chance(0.5)) await session.subscribe(marker);
  });
  await stall.begin();
  await giveUp(client, stall, first, () => {
    if (wantsTopic) first.send({ cmd: 'unsubscribe', messageId: 100, unsubscriptions: [topic] });
    else first.send({ cmd: 'subscribe', messageId: 100, subscriptions: [{ topic, qos: 1 }] });
  });
  await leave(
    await withSession(client, stall.others, RESUME, (session) =>
      wantsTopic ? session.subscribe(topic) : session.unsubscribe(topic),
    ),
  );
  await stall.settled;
  const last = await withSession(client, stall.others, RESUME, (session) => session.subscribe(marker));
  await command(client, stall, [topic, marker]);
  const received = (await last.receive(ANSWER_MS))?.topic;
  const undone = wantsTopic ? 'removed the later subscription' : 'restored a subscription';
  check(received === (wantsTopic ? topic : marker), `${name}: a replaced connection has ${undone}`);
  await leave(last);
};

/**
 * A client may publish and close without waiting for its CONNACK. A node that was frozen meanwhile finds the socket closed, and must still
 * deliver the message.
 */
const hastyPublisher: Scene = async (client, stall) => {
  const topic = client.name;
  await leave(await withSession(client, stall.others, RESUME, (session) => session.subscribe(topic)));
  const connection = await client.retry(() => client.connect(stall.node, packetBytes, MQTT_PORT));
  await stall.begin();
  await client.sleep(UNTIL_STALLED_MS);
  const packets: Packet[] = [
    { cmd: 'connect', protocolVersion: 5, clientId: `${topic}-sender` },
    { cmd: 'publish', topic, payload: 'reading', qos: 0, retain: client.random.chance(0.5), dup: false },
    { cmd: 'disconnect', reasonCode: 0 },
  ];
  // Only a frozen node is sent the message. An isolated one would be allowed to lose it, since it is never acknowledged.
  if (stall.kind === 'frozen') connection.write(Buffer.concat(packets.map((packet) => encode(packet, 5))));
  connection.close();
  await stall.settled;
  const subscriber = await client.retry(() => connect(client, stall.others, RESUME));
  check(
    stall.kind !== 'frozen' || (await subscriber.receive(ANSWER_MS)) !== undefined,
    `${topic}: a freeze has lost the message`,
  );
  await leave(subscriber);
};

export const MQTT_SCENES: Readonly<Record<string, Scene>> = { cleanStart, retainedState, subscription, hastyPublisher };
