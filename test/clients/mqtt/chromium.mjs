/** MQTT.js and @stomp/stompjs in a browser, from a page on localhost and from one of another site. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { chromium } from 'playwright-core';
import { findProgram } from '../../../dist/harness/programs.js';

const [folder, address, prefix] = process.argv.slice(2);
const [, , mqttNodes, stompNodes] = address.split(';').map((list) => list.split(',').map((node) => `ws://${node}/ws`));
const pages = createServer((_, response) => response.end('<!doctype html>')).listen(0, '127.0.0.1');
await once(pages, 'listening');
const args = ['--disable-gpu', '--disable-quic', '--host-resolver-rules=MAP other.test 127.0.0.1', '--no-proxy-server'];
const browser = await chromium.launch({ executablePath: findProgram('chromium'), args });
const page = await browser.newPage();
await page.goto(`http://localhost:${pages.address().port}`);
await page.addScriptTag({ path: join(import.meta.dirname, '../../../node_modules/mqtt/dist/mqtt.min.js') });
await page.addScriptTag({ path: join(folder, 'node_modules/@stomp/stompjs/bundles/stomp.umd.min.js') });

async function overMqtt([urls, topic, protocolVersion]) {
  const open = (url) => window.mqtt.connectAsync(url, { protocolVersion });
  const [subscriber, publisher] = [await open(urls[0]), await open(urls.at(-1))];
  await subscriber.subscribeAsync(topic, { qos: 1 });
  const received = new Promise((resolve) => subscriber.on('message', (_, payload) => resolve(payload.toString())));
  await publisher.publishAsync(topic, 'ü'.repeat(300_000), { qos: 1 });
  return (await received) === 'ü'.repeat(300_000);
}

function overStomp([brokerURL, destination]) {
  const client = new window.StompJs.Client({ brokerURL, connectHeaders: { login: 'guest', passcode: 'guest' } });
  return new Promise((resolve) => {
    const bodies = [];
    client.onConnect = () => {
      client.subscribe(destination, ({ body }) => bodies.push(body) === 2 && resolve([bodies[0], bodies[1].length]));
      for (const body of ['grüß', 'x'.repeat(300_000)]) client.publish({ destination, body });
    };
    client.activate();
  });
}

function opens([url, protocol]) {
  return new Promise((resolve) =>
    Object.assign(new WebSocket(url, protocol), { onopen: () => resolve(true), onerror: () => resolve(false) }),
  );
}

for (const version of [4, 5])
  console.log(`MQTT.js ${version}:`, await page.evaluate(overMqtt, [mqttNodes, prefix + version, version]));
console.log('stompjs:', JSON.stringify(await page.evaluate(overStomp, [stompNodes[0], `/queue/${prefix}q`])));
await page.goto(`http://other.test:${pages.address().port}`);
console.log(
  'another site:',
  await page.evaluate(opens, [mqttNodes[0], 'mqtt']),
  await page.evaluate(opens, [stompNodes[0], 'v12.stomp']),
);
await browser.close();
process.exit();
