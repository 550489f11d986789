/**
 * Tests STOMP through @stomp/stompjs, and malformed frames through a plain socket. Arguments: the library's folder, the
 * address, and the name prefix. To show that a message is not delivered, a scenario waits for a later one.
 */
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { RawStomp } from './raw-stomp.mjs';

const [folder, address, prefix] = process.argv.slice(2);
const require = createRequire(join(folder, 'index.js'));
const { Client, Versions } = require('@stomp/stompjs');
const { TCPWrapper } = require('@stomp/tcp-wrapper');
const addresses = address.split(';')[1].split(',');
const SCENARIO_MS = 120_000;
let connections = 0;

const nextAddress = () => addresses[connections++ % addresses.length];
const bodies = (messages) => messages.map(({ body }) => body).join(' ');
const persistent = { persistent: 'true' };

/** The headers of a message, without the values that differ from run to run. */
function shown({ headers }) {
  const vague = ['message-id', 'ack', 'timestamp'];
  const entries = Object.entries(headers).map(([name, value]) =>
    vague.includes(name) ? name : `${name}=${JSON.stringify(value)}`,
  );
  return entries.sort().join(' ');
}

class Connection {
  #receipts = new Map();
  #count = 0;

  /** @returns undefined if the connection is refused */
  static open(version = '1.2', connectHeaders = {}, heartbeatMs = 0) {
    const [host, port] = nextAddress().split(':');
    const connection = new Connection();
    return new Promise((resolve) => {
      connection.client = new Client({
        webSocketFactory: () => new TCPWrapper(host, Number(port)),
        stompVersions: new Versions([version]),
        ...{ connectHeaders, reconnectDelay: 0, heartbeatIncoming: 0, heartbeatOutgoing: heartbeatMs },
        onConnect: ({ headers }) => resolve(Object.assign(connection, { headers })),
        onStompError({ headers }) {
          resolve(undefined);
          connection.#receipts.get(headers['receipt-id'])?.('ERROR');
        },
        onUnhandledReceipt: ({ headers }) => connection.#receipts.get(headers['receipt-id'])('RECEIPT'),
      });
      connection.client.activate();
    });
  }

  /** Calls `send` with the header that asks for a receipt. @returns the command of the answer */
  ask(send) {
    const receipt = `r${++this.#count}`;
    return new Promise((resolve) => {
      this.#receipts.set(receipt, resolve);
      send({ receipt });
    });
  }

  send(destination, body, headers = {}) {
    const content = typeof body === 'string' ? { body, skipContentLengthHeader: true } : { binaryBody: body };
    return this.ask((receipt) => this.client.publish({ destination, headers: { ...headers, ...receipt }, ...content }));
  }

  async fill(destination, texts, headers = persistent) {
    for (const text of texts.split(' ')) await this.send(destination, text, headers);
  }

  async subscribe(destination, headers = {}) {
    const messages = [];
    let wake = () => {};
    const onMessage = (message) => wake(messages.push(message));
    const id = `s${++this.#count}`;
    const answer = await this.ask((receipt) =>
      this.client.subscribe(destination, onMessage, { id, ...headers, ...receipt }),
    );
    const take = async (count = 1) => {
      while (messages.length < count) await new Promise((resolve) => (wake = resolve));
      return messages.splice(0, count);
    };
    const end = (more) => this.ask((receipt) => this.client.unsubscribe(id, { ...more, ...receipt }));
    return { answer, take, end, waiting: messages };
  }

  ack(message, headers, how = 'ack') {
    return this.ask((receipt) => message[how]({ ...headers, ...receipt }));
  }

  /** Takes all messages from a queue. */
  async drain(queue) {
    const subscription = await this.subscribe(queue);
    await this.send(queue, 'end', { ...persistent, priority: '0' });
    const messages = [];
    while (messages.at(-1)?.body !== 'end') messages.push(...(await subscription.take()));
    await subscription.end();
    return messages.slice(0, -1);
  }

  close() {
    return this.client.deactivate();
  }
}

/** Each scenario gets a connection of version 1.2, a unique name, and a function that records an observation. */
const scenarios = {
  async messages(_, name, say) {
    for (const version of ['1.0', '1.1', '1.2']) {
      const connection = await Connection.open(version);
      const queue = `/queue/${name}${version.at(-1)}`;
      say(`${version} connected`, `${connection.headers.version} ${connection.headers['heart-beat']}`);
      await connection.send(queue, 'grüße 😀', {
        ...persistent,
        colour: 'red',
        'content-type': 'text/plain',
        'message-id': 'mine',
      });
      await connection.send(queue, Buffer.of(0, 255, 10, 0), {
        ...persistent,
        'correlation-id': 'c',
        type: 't',
        'reply-to': '/topic/r',
      });
      await connection.send(queue, '', { ...persistent, odd: version === '1.0' ? ' a:b ' : ' a:b\\c\nd ' });
      const subscription = await connection.subscribe(queue, { ack: 'client' });
      const [text, bytes, empty] = await subscription.take(3);
      say(`${version} text`, `${text.body} ${shown(text)}`);
      say(`${version} bytes`, `${Buffer.from(bytes.binaryBody).toString('hex')} ${shown(bytes)}`);
      say(`${version} empty`, shown(empty));
      say(`${version} acknowledgements`, [
        await connection.ack(bytes),
        await connection.ack(text),
        await subscription.end(),
      ]);
      say(
        `${version} left`,
        (await connection.drain(queue)).map(({ headers }) => headers.redelivered),
      );
      await connection.close();
    }
  },

  async headers(connection, name, say) {
    const cases = {
      'a reply-to that is no destination': { 'reply-to': 'somewhere' },
      'a priority above 9': { priority: '12' },
      'a far expiry': { expires: '4102444800000' },
      'a group': { JMSXGroupID: 'g', JMSXGroupSeq: '2' },
      'declared as bytes': { 'amq-msg-type': 'bytes' },
    };
    const subscription = await connection.subscribe(name);
    for (const [label, headers] of Object.entries(cases)) {
      await connection.send(`/queue/${name}`, 'x', headers);
      say(label, shown((await subscription.take())[0]));
    }
    await connection.send(name, 'x', { timestamp: '12345' });
    say('a given timestamp', (await subscription.take())[0].headers.timestamp);
    say('an unknown type', await connection.send(name, 'x', { 'amq-msg-type': 'map' }));
    for (const body of ['é'.repeat(600_000), Buffer.alloc(1_200_000, 7)]) {
      await connection.send(name, body);
      const [{ binaryBody, headers }] = await subscription.take();
      say(`a large ${typeof body}`, `${Buffer.from(body).equals(binaryBody)} ${headers['content-length']}`);
    }
  },

  async individual(connection, name, say) {
    await connection.fill(name, 'a b c d');
    const subscription = await connection.subscribe(name, { ack: 'client-individual', 'activemq.prefetchSize': '2' });
    const [, b] = await subscription.take(2);
    await connection.send(`${name}-other`, '');
    say('beyond the prefetch', subscription.waiting.length);
    await connection.ack(b);
    say('after one acknowledgement', bodies(await subscription.take()));
    say('a second one', await connection.ack(b));
    await connection.close();
    const other = await Connection.open();
    say(
      'left',
      (await other.drain(name)).map(({ body, headers }) => `${body} ${headers.redelivered}`),
    );
    await other.close();
  },

  async nack(connection, name, say) {
    await connection.fill(name, 'a b c', { ...persistent, scenario: name });
    const subscription = await connection.subscribe(name, { ack: 'client-individual' });
    const [, b] = await subscription.take(3);
    say('answer', await connection.ack(b, {}, 'nack'));
    const dead = await connection.subscribe('/queue/ActiveMQ.DLQ', { selector: `scenario = '${name}'` });
    const [{ body, headers }] = await dead.take();
    say('dead letter', [
      body,
      headers.destination,
      headers['original-destination'],
      'dlqDeliveryFailureCause' in headers,
    ]);
    await subscription.end();
    say('left', bodies(await connection.drain(name)));
  },

  async transactions(connection, name, say) {
    const { client } = connection;
    const [input, output] = [`${name}-in`, `${name}-out`];
    await connection.fill(input, 'a b');
    const subscription = await connection.subscribe(input, { ack: 'client-individual' });
    const [a, b] = await subscription.take(2);
    for (const [message, end] of [
      [a, 'abort'],
      [b, 'commit'],
    ]) {
      const { id: transaction } = client.begin();
      await connection.send(output, message.body, { ...persistent, transaction });
      await connection.ack(message, { transaction });
      say(`before the ${end}`, bodies(await connection.drain(output)));
      client[end](transaction);
    }
    say('an unknown transaction', await connection.send(output, 'x', { transaction: 'none' }));
    await subscription.end();
    say('input', bodies(await connection.drain(input)));
    say('output', bodies(await connection.drain(output)));
    await connection.send(output, 'open', { ...persistent, transaction: client.begin().id });
    await connection.close();
    const other = await Connection.open();
    say('open at the end', bodies(await other.drain(output)));
    await other.close();
  },

  async selectors(connection, name, say) {
    const messages = [
      { n: '1', s: 'apple' },
      { n: '20', s: 'avocado', ok: 'true' },
      { s: 'pear', type: 'fruit' },
      { n: 'x' },
    ];
    const selectors = [
      'n > 5',
      'n = 1',
      "n = '1'",
      "s LIKE 'a%o'",
      'ok = TRUE',
      "JMSType = 'fruit'",
      'n IS NULL',
      "s NOT IN ('pear')",
      'n BETWEEN 1 AND 20',
    ];
    const topic = `/topic/${name}`;
    const subscriptions = [];
    for (const selector of selectors)
      subscriptions.push(await connection.subscribe(topic, { selector: `(${selector}) OR last = 'yes'` }));
    for (const [i, headers] of messages.entries()) await connection.send(topic, `${i}`, headers);
    await connection.send(topic, 'end', { last: 'yes' });
    for (const [i, subscription] of subscriptions.entries()) {
      const got = [];
      while (got.at(-1)?.body !== 'end') got.push(...(await subscription.take()));
      say(selectors[i], bodies(got));
    }
    for (const [i, headers] of messages.entries()) await connection.send(name, `${i}`, headers);
    const subscription = await connection.subscribe(name, { selector: "s = 'pear' OR n = 20" });
    say('on a queue', bodies(await subscription.take(2)));
    await subscription.end();
    say('left', bodies(await connection.drain(name)));
    say('malformed', (await connection.subscribe(name, { selector: 'n >' })).answer);
  },

  async topics(connection, name, say) {
    const other = await Connection.open();
    const wide = await other.subscribe(`/topic/${name}.>`);
    const foreign = await connection.subscribe(`/topic/${name}.*`, { 'activemq.noLocal': 'true' });
    await connection.send(`/topic/${name}.a.b`, 'deep');
    await connection.send(`/topic/${name}.a,/queue/${name}`, 'both');
    await other.send(`/topic/${name}.a`, 'theirs');
    say('wildcard', bodies(await wide.take(3)));
    say('no local', bodies(await foreign.take()));
    say('composite', bodies(await connection.drain(name)));
    await other.close();
  },

  async durable(connection, name, say) {
    const topic = `/topic/${name}`;
    const durable = { 'activemq.subscriptionName': 'sub' };
    const first = await Connection.open('1.2', { 'client-id': name });
    await first.subscribe(topic, durable);
    say('the same client id', await Connection.open('1.2', { 'client-id': name }));
    await first.close();
    await connection.fill(topic, 'a b');
    const second = await Connection.open('1.2', { 'client-id': name });
    const subscription = await second.subscribe(topic, durable);
    say('kept', bodies(await subscription.take(2)));
    say('delete while active, end, delete, again', [
      await subscription.end(durable),
      await subscription.end(),
      await subscription.end(durable),
      await subscription.end(durable),
    ]);
    say('on a queue', (await second.subscribe(`/queue/${name}`, durable)).answer);
    await second.close();
  },

  async replies(connection, name, say) {
    const server = await Connection.open();
    const requests = await server.subscribe(name);
    for (const type of ['queue', 'topic']) {
      const replies = await connection.subscribe(`/temp-${type}/replies`);
      await connection.send(name, 'question', { 'reply-to': `/temp-${type}/replies` });
      const [{ headers }] = await requests.take();
      await server.send(headers['reply-to'], 'answer');
      const [reply] = await replies.take();
      say(type, [headers['reply-to'].split('/')[1], reply.body, reply.headers.destination]);
    }
    await server.close();
  },

  async browsing(connection, name, say) {
    await connection.fill(name, 'a b c');
    const browser = await connection.subscribe(`/queue/${name}`, { browser: 'true' });
    const messages = await browser.take(4);
    say('messages', bodies(messages.slice(0, 3)));
    say('end', shown(messages[3]));
    await browser.end();
    say('left', bodies(await connection.drain(name)));
  },

  async time(connection, name, say) {
    await connection.send(name, 'expired', { expires: '1' });
    const sentAt = Date.now();
    await connection.send(name, 'delayed', { ...persistent, AMQ_SCHEDULED_DELAY: '1000' });
    const [{ body }] = await (await connection.subscribe(name)).take();
    say('first', [body, Date.now() - sentAt >= 990]);
  },

  async exclusive(connection, name, say) {
    const exclusive = { 'activemq.exclusive': 'true' };
    const [first, second] = [await connection.subscribe(name, exclusive), await connection.subscribe(name, exclusive)];
    await connection.fill(name, 'a b c');
    say('first', bodies(await first.take(3)));
    await first.end();
    await connection.fill(name, 'd');
    say('second', bodies(await second.take()));
  },

  async beats(_, __, say) {
    const silent = await RawStomp.open(nextAddress(), { 'heart-beat': '1000,500' });
    say('agreed', silent.connected.headers['heart-beat']);
    while ((await silent.next()).command !== 'closed');
    say('sent before a silent client is closed', silent.hasHeardBeats);
  },

  async frames(_, name, say) {
    const send = `SEND\nreceipt:r\ndestination:${name}\n`;
    const cases = {
      'carriage returns': `\r\n\n${send.replaceAll('\n', '\r\n')}\r\nx\0`,
      'a repeated header': `${send}receipt:other\n\nx\0`,
      'content-length in another frame': 'BEGIN\nreceipt:r\ntransaction:t\ncontent-length:9\n\n\0',
      'no destination': 'SEND\nreceipt:r\n\nx\0',
      'a subscription without an id': `SUBSCRIBE\nreceipt:r\ndestination:${name}\n\n\0`,
      'an unknown subscription': 'UNSUBSCRIBE\nreceipt:r\nid:none\n\n\0',
      'an unknown acknowledgement': 'ACK\nreceipt:r\nid:none\n\n\0',
      'a commit without a transaction': 'COMMIT\nreceipt:r\n\n\0',
      'a second connect': 'CONNECT\nreceipt:r\n\n\0',
      'an unknown command': 'HELLO\n\n\0',
      'a wrong content-length': `${send}content-length:1\n\nxy\0`,
      'a content-length that is no number': `${send}content-length:x\n\n\0`,
      'a content-length of 1 GB': `${send}content-length:1000000000\n\n`,
      'a long header': `${send}long:${'x'.repeat(11_000)}\n\n\0`,
    };
    for (const [label, text] of Object.entries(cases)) {
      const client = await RawStomp.open(nextAddress());
      client.write(text);
      const { command, headers } = await client.next();
      const then = await client.ask('BEGIN', { transaction: 'next' });
      say(label, [command, headers['receipt-id'], then.command === 'RECEIPT' ? 'goes on' : 'ends']);
      client.socket.destroy();
    }
    for (const versions of ['1.0,1.1', '1.2,1.0', '2.0']) {
      const { connected, socket } = await RawStomp.open(nextAddress(), { 'accept-version': versions });
      say(`versions ${versions}`, connected.command === 'ERROR' ? 'ERROR' : connected.headers.version);
      socket.destroy();
    }
    const early = new RawStomp(nextAddress());
    say('a send before the connect', (await early.ask('SEND', { destination: name })).command);
    early.socket.destroy();
    const old = new RawStomp(nextAddress());
    old.write(
      `CONNECT\n\n\0SUBSCRIBE\ndestination: /queue/${name}-old\nack:client\n\n\0SEND\ndestination:${name}-old\n\nx\0`,
    );
    const [connected, message] = [await old.next(), await old.next()];
    const answers = [
      await old.ask('ACK', { 'message-id': message.headers['message-id'] }),
      await old.ask('UNSUBSCRIBE', { destination: `/queue/${name}-old` }),
      await old.ask('DISCONNECT'),
    ];
    say('1.0 without ids', [connected.headers.version, shown(message), ...answers.map(({ command }) => command)]);
    old.socket.destroy();
  },
};

const results = Object.entries(scenarios).map(async ([title, scenario]) => {
  const lines = [];
  const say = (label, result) =>
    lines.push(
      `${title}, ${label}: ${Array.isArray(result) ? result.map(String).join(', ') : result === '' ? 'nothing' : result}`,
    );
  const late = sleep(SCENARIO_MS).then(() => say('timeout', 'it has not ended'));
  await Promise.race([Connection.open().then((connection) => scenario(connection, prefix + title, say)), late]);
  return lines.join('\n');
});
process.stdout.write(`${(await Promise.all(results)).join('\n')}\n`, () => process.exit(0));
