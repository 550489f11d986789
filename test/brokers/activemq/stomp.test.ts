/**
 * STOMP on one embedded node, and messages between protocols. Scenarios that also run against ActiveMQ are in
 * test/clients/activemq.
 */
import { deflateSync } from 'node:zlib';
import amqp from 'amqplib';
import { expect, onTestFinished, test } from 'vitest';
import { Prng } from '../../../harness/prng.js';
import { decodeProperties, encodeProperties } from '../../../src/brokers/activemq/openwire/properties.js';
import { listenStomp, startStomp } from '../../../src/exports/activemq.js';
import { listenAmqp } from '../../../src/exports/amqp.js';
import { MAX_BODY_BYTES } from '../../../src/queue/main.js';
import { RawStomp } from '../../clients/activemq/raw-stomp.mjs';
import { sized } from '../../size.js';
import { queue as queueOf } from './openwire-client.js';
import { sharedBroker } from './shared-broker.js';

// Anonymous clients have all rights.
const broker = sharedBroker({
  authorize: ({ names, resource }) => names.length === 0 || resource?.name === 'permitted',
});

async function serve(listen: typeof listenStomp, options = {}): Promise<number> {
  const listener = await listen(broker.node, { authenticationTimeoutMs: 120_000, frameTimeoutMs: 120_000, ...options });
  onTestFinished(() => listener.close());
  return listener.port;
}

async function open(port: number, headers = {}): Promise<RawStomp> {
  const client = await RawStomp.open(`127.0.0.1:${port}`, headers);
  onTestFinished(() => void client.socket.destroy());
  return client;
}

test('startStomp starts a broker that accepts a connection', async () => {
  const embedded = await startStomp();
  onTestFinished(() => embedded.close());
  expect((await open(embedded.port)).connected.headers).toMatchObject({ version: '1.2', server: 'Varve' });
});

test('a map message arrives as JSON, and a body without a form in STOMP arrives unchanged with an error', async () => {
  const [sender, client] = [await broker.openWire(), await broker.stomp()];
  const list = Buffer.from('0c00000002090001610500000001', 'hex').toString('base64');
  const properties = { name: '12', count: 5, id: 2n ** 53n + 1n, isNew: true };
  const map = encodeProperties({ properties, encodings: { list, none: 'AA==', bytes: 'CgAAAAIBAg==' } });
  const json =
    '{"map":{"entry":[{"string":["name","12"]},{"string":"count","int":5},{"string":"id","long":9007199254740993},' +
    '{"string":"isNew","boolean":true},{"string":"list","list":{"string":"a","int":1}},{"string":"none","null":""},' +
    '{"string":"bytes","byte-array":"AQI="}]}}';
  const converted = { transformation: 'jms-map-json' };
  await client.ask('SUBSCRIBE', { id: 1, destination: '/queue/maps', ...converted });
  for (const [fields, headers, body] of [
    [{ type: 'MapMessage', content: map }, converted, json],
    [{ type: 'MapMessage', content: deflateSync(map), compressed: true }, converted, json],
    [{ type: 'MapMessage', content: undefined }, converted, '{"map":""}'],
    [{ type: 'MapMessage' }, { 'transformation-error': expect.any(String) }, 'raw'],
    [{ type: 'ObjectMessage' }, { 'transformation-error': expect.stringContaining('object messages') }, 'raw'],
    [{ type: 'StreamMessage' }, { 'transformation-error': expect.stringContaining('stream messages') }, 'raw'],
  ]) {
    await sender.send(queueOf('maps'), 'raw', fields);
    expect(await client.next()).toMatchObject({ headers, body });
  }
});

test('users log in, and have only their rights', async () => {
  const port = await serve(listenStomp, { users: { ann: 'a:\\c' } });
  for (const headers of [{}, { login: 'ann', passcode: 'wrong' }]) {
    const client = await open(port, headers);
    expect([client.connected.headers.message, (await client.next()).command]).toEqual([
      expect.stringContaining('is invalid'),
      'closed',
    ]);
  }
  const ann = await open(port, { login: 'ann', passcode: 'a:\\c' });
  expect((await ann.ask('SEND', { destination: 'secret' })).headers.message).toContain('not authorized');
  expect((await ann.ask('SUBSCRIBE', { id: 1, destination: 'secret' })).headers.message).toContain('not authorized');
  expect((await ann.ask('SEND', { destination: 'permitted' })).command).toBe('RECEIPT');

  const stranger = new RawStomp(`127.0.0.1:${port}`);
  stranger.write(`CONNECT\n\n${'x'.repeat(70_000)}`);
  expect((await stranger.next()).headers.message).toContain('too large');
});

test('pipelined frames are stored and answered in order, up to the DISCONNECT', async () => {
  const client = await broker.stomp();
  const destination = 'pipelined';
  // Text frames have no content-length, and those above 64 KiB are read by another code path.
  const texts = ['a', 'b'.repeat(65_480), 'c'.repeat(300_000), 'd', 'e'.repeat(70_000), 'f'.repeat(70_000)];
  client.socket.cork();
  for (const [receipt, text] of texts.entries()) client.send('SEND', { destination, receipt }, text);
  client.send('SEND', { receipt: 'refused' });
  client.send('BEGIN', { transaction: 't', receipt: 'begun' });
  client.send('SEND', { destination, transaction: 't', 'reply-to': '/temp-queue/x' }, 'g');
  client.send('COMMIT', { transaction: 't' });
  client.send('SEND', { destination }, 'h');
  client.send('DISCONNECT', { receipt: 'bye' });
  client.send('SEND', { destination }, 'late');
  client.socket.uncork();
  const answers: string[] = [];
  for (let frame = await client.next(); frame.command !== 'closed'; frame = await client.next()) {
    answers.push(`${frame.command[0]}${frame.headers['receipt-id']}`);
  }
  expect(answers.join(' ')).toBe('R0 R1 R2 R3 R4 R5 Erefused Rbegun Rbye');
  expect((await broker.contents(destination)).join() === [...texts, 'g', 'h'].join()).toBe(true);
});

test('an unterminated text frame is refused at the size limit, and its memory is released', async () => {
  const port = await serve(listenStomp, { maxTotalBytes: 20 * 2 ** 20 });
  const client = await open(port);
  client.write('SEND\ndestination:endless\n\n');
  client.socket.write(Buffer.alloc(MAX_BODY_BYTES + 70_000, 'x'));
  expect((await client.next()).headers.message).toContain('too large');
  expect((await (await open(port)).ask('SEND', { destination: 'endless' }, 'x'.repeat(100_000))).command).toBe(
    'RECEIPT',
  );
  expect((await broker.stats('endless')).ready).toBe(1);
});

test('a transaction with a refused frame cannot commit', async () => {
  const client = await broker.stomp();
  await client.ask('BEGIN', { transaction: 't' });
  await client.ask('SEND', { destination: 'spoiled', transaction: 't' });
  expect((await client.ask('SEND', { destination: 'spoiled', transaction: 't', priority: 'high' })).command).toBe(
    'ERROR',
  );
  expect((await client.ask('COMMIT', { transaction: 't' })).headers.message).toContain('rolled back');
  expect((await broker.stats('spoiled')).ready).toBe(0);
});

test('with automatic acknowledgement, each message is either delivered or stays queued when a client unsubscribes', async () => {
  const client = await broker.stomp();
  for (let i = 0; i < 200; i++) client.send('SEND', { destination: 'auto' }, `${i}`);
  expect((await client.ask('SUBSCRIBE', { id: 1, destination: 'auto', 'activemq.prefetchSize': 7 })).command).toBe(
    'RECEIPT',
  );
  const bodies = [(await client.next()).body];
  for (
    let frame = await client.ask('UNSUBSCRIBE', { id: 1 });
    frame.command === 'MESSAGE';
    frame = await client.next()
  ) {
    bodies.push(frame.body);
  }
  bodies.push(...(await broker.contents('auto')));
  expect(bodies).toEqual(Array.from({ length: 200 }, (_, i) => `${i}`));
});

test.each(['1.0', '1.1', '1.2'])('in %s, well-formed frames with random headers are all answered', async (version) => {
  const random = new Prng(Number(process.env.PROPERTY_SEED ?? 1));
  const client = await broker.stomp({ 'accept-version': version });
  const places = [
    `r${version}`,
    '/topic/r.>',
    '/topic/r.a',
    '/temp-queue/t',
    '/temp-topic/t,/topic/r.a',
    '/remote-temp-queue/x',
    '/queue/',
    ',',
  ];
  const odd = ['', '1', '-1', 'true', 'client', 'client-individual', '99999999999999999999', "a = 'b'", '\xff'];
  const names = [
    'ack',
    'selector',
    'browser',
    'priority',
    'expires',
    'persistent',
    'JMSXGroupID',
    '__proto__',
    'AMQ_SCHEDULED_DELAY',
  ];
  names.push('activemq.prefetchSize', 'activemq.subscriptionName', 'activemq.exclusive');
  const commands = ['SEND', 'SEND', 'SEND', 'SUBSCRIBE', 'UNSUBSCRIBE', 'ACK', 'NACK', 'BEGIN', 'COMMIT', 'ABORT'];
  let last = {};
  const answers = new Set<string>();
  for (let receipt = 0; receipt < Number(process.env.VARVE_FUZZ_RUNS ?? sized(500, 1000)) / 10; receipt++) {
    const command = random.pick(commands);
    const headers = { receipt, id: random.below(3), destination: random.pick(places), ack: 'client' };
    if (command.endsWith('ACK')) Object.assign(headers, last, { id: last['ack'] });
    if (random.chance(0.2) || commands.indexOf(command) > 6) headers['transaction'] = random.below(2);
    if (random.chance(0.2)) headers['reply-to'] = random.pick(places);
    let frame = await client.ask(command, { ...headers, [random.pick(names)]: random.pick(odd) });
    for (; frame.command === 'MESSAGE'; frame = await client.next()) last = frame.headers;
    expect(frame.headers['receipt-id'], `${command}: ${frame.headers.message}`).toBe(`${receipt}`);
    answers.add(frame.command);
  }
  expect([...answers].sort()).toEqual(['ERROR', 'RECEIPT']);
  expect((await client.ask('BEGIN', { transaction: 'last' })).command).not.toBe('closed');
});

/** The message fields that all three protocols support. */
interface Letter {
  readonly isText: boolean;
  readonly body: Buffer;
  readonly colour: unknown;
  readonly correlationId: string;
  readonly replyTo: string;
}

interface Peer {
  send(queue: string, letter: Letter): Promise<unknown>;
  receive(queue: string): Promise<Letter>;
}

async function stompPeer(): Promise<Peer> {
  const client = await broker.stomp();
  return {
    send(queue, { isText, body, colour, correlationId, replyTo }) {
      const headers = {
        destination: `/queue/${queue}`,
        colour,
        'correlation-id': correlationId,
        'reply-to': `/queue/${replyTo}`,
      };
      return client.ask(
        'SEND',
        isText ? headers : { ...headers, 'content-length': body.length },
        body.toString('latin1'),
      );
    },
    async receive(queue) {
      await client.ask('SUBSCRIBE', { id: queue, destination: `/queue/${queue}` });
      const { headers, body } = await client.next();
      return {
        ...{ isText: !('content-length' in headers), body: Buffer.from(body, 'latin1'), colour: headers.colour },
        ...{ correlationId: headers['correlation-id'], replyTo: headers['reply-to']?.replace('/queue/', '') },
      };
    },
  };
}

async function amqpPeer(): Promise<Peer> {
  const connection = await amqp.connect(`amqp://127.0.0.1:${await serve(listenAmqp, { allowAnonymous: true })}`);
  onTestFinished(() => connection.close());
  const channel = await connection.createConfirmChannel();
  return {
    async send(queue, { isText, body, colour, correlationId, replyTo }) {
      await channel.assertQueue(queue);
      channel.sendToQueue(queue, body, {
        contentType: isText ? 'text/plain' : undefined,
        headers: { colour },
        correlationId,
        replyTo,
      });
      await channel.waitForConfirms();
    },
    async receive(queue) {
      // Applications declare a queue even if another protocol has created it.
      await channel.assertQueue(queue);
      const { content, properties } = await channel.get(queue, { noAck: true });
      const { contentType, headers, correlationId, replyTo } = properties;
      return { isText: contentType === 'text/plain', body: content, colour: headers.colour, correlationId, replyTo };
    },
  };
}

async function openWirePeer(): Promise<Peer> {
  const client = await broker.openWire();
  // Java's modified UTF-8 encodes a character beyond 16 bits as its two surrogates.
  const [standard, java] = ['f09f9880', 'eda0bdedb880'];
  const swap = (bytes: Buffer, from: string, to: string) => Buffer.from(bytes.toString('hex').replace(from, to), 'hex');
  return {
    send(name, { isText, body, colour, correlationId, replyTo }) {
      const text = swap(body, standard, java);
      const content = isText ? Buffer.concat([Buffer.of(0, 0, 0, text.length), text]) : body;
      const type = isText ? 'TextMessage' : 'BytesMessage';
      return client.send(queueOf(name), '', {
        type,
        content,
        correlationId,
        replyTo: queueOf(replyTo),
        properties: { colour },
      });
    },
    async receive(name) {
      const [{ message }] = await (await client.consume(queueOf(name))).take(1);
      const { type, content, properties, correlationId, replyTo } = message;
      const isText = type === 'TextMessage';
      if (isText) expect(content.toString('hex')).toContain(java);
      const { colour } = decodeProperties(properties).properties;
      const body = isText ? swap(content.subarray(4), java, standard) : content;
      return { isText, body, colour, correlationId, replyTo: replyTo?.name };
    },
  };
}

test('text and bytes messages pass between STOMP, OpenWire and AMQP in every direction', async () => {
  const peers = Object.entries({ stomp: await stompPeer(), openwire: await openWirePeer(), amqp: await amqpPeer() });
  const fields = { colour: 'red', correlationId: 'request 7', replyTo: 'replies' };
  const letters = [
    { isText: true, body: Buffer.from('grüße 😀'), ...fields },
    { isText: false, body: Buffer.of(0, 255, 10, 0xc0, 0x80), ...fields },
  ];
  for (const [from, sender] of peers) {
    for (const [to, receiver] of peers) {
      for (const letter of letters) {
        const queue = `${from}.${to}.${letter.isText}`;
        await sender.send(queue, letter);
        expect(await receiver.receive(queue), queue).toEqual(letter);
      }
    }
  }
});

test('text that is not UTF-8 arrives unchanged, as bytes', async () => {
  const [stomp, rabbit, java] = [await stompPeer(), await amqpPeer(), await openWirePeer()];
  const letter = {
    isText: true,
    body: Buffer.from('grüße', 'latin1'),
    colour: 'red',
    correlationId: 'c',
    replyTo: 'r',
  };
  for (const [i, sender] of [stomp, rabbit].entries()) {
    await sender.send(`latin${i}`, letter);
    expect(await java.receive(`latin${i}`)).toEqual({ ...letter, isText: false });
  }
});
