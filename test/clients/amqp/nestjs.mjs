/** A NestJS microservice and its client, over the RMQ transport. Requests use direct reply-to. */
import assert from 'node:assert/strict';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';

const [folder, addresses, prefix] = process.argv.slice(2);
const isFailover = process.argv.includes('--failover');
const load = (name) => import(pathToFileURL(createRequire(join(folder, 'index.js')).resolve(name)));
await load('reflect-metadata');
const { Controller, Module } = await load('@nestjs/common');
const { NestFactory } = await load('@nestjs/core');
const { ClientProxyFactory, EventPattern, MessagePattern, RpcException, Transport } =
  await load('@nestjs/microservices');
const { defer, firstValueFrom, lastValueFrom, of, retry, timeout, toArray } = await load('rxjs');

let onEvent;
const event = new Promise((resolve) => (onEvent = resolve));

class Calculator {
  sum(numbers) {
    return numbers.reduce((a, b) => a + b);
  }
  each(numbers) {
    return of(...numbers);
  }
  fail() {
    throw new RpcException('refused');
  }
  note(text) {
    onEvent(text);
  }
}
class App {}

const patterns = { sum: MessagePattern, each: MessagePattern, fail: MessagePattern, note: EventPattern };
for (const [name, pattern] of Object.entries(patterns)) {
  pattern(name)(Calculator.prototype, name, Object.getOwnPropertyDescriptor(Calculator.prototype, name));
}
Controller()(Calculator);
Module({ controllers: [Calculator] })(App);

const urls = addresses.split(',').map((address) => `amqp://${address}`);
const transport = (urls) => ({ transport: Transport.RMQ, options: { urls, queue: `${prefix}calculator` } });
const service = await NestFactory.createMicroservice(App, { ...transport(urls), logger: false });
await service.listen();
const client = ClientProxyFactory.create(transport(isFailover ? urls : urls.toReversed()));

async function call() {
  const sums = await Promise.all([1, 2, 3].map((n) => firstValueFrom(client.send('sum', [n, n]))));
  console.log(`requests: ${sums}`);
  console.log(`stream: ${await lastValueFrom(client.send('each', [1, 2, 3]).pipe(toArray()))}`);
  console.log(`error: ${await firstValueFrom(client.send('fail', 0)).catch(({ message }) => message)}`);
  client.emit('note', 'noted');
  console.log(`event: ${await event}`);
}

/** The failover mode (failover.mjs). Nest fails requests in flight when a connection ends, so the caller retries. */
async function carryOn() {
  const ask = () => defer(() => client.send('sum', [20, 22])).pipe(timeout(10_000), retry({ delay: 100 }));
  const answered = async () => assert.equal(await firstValueFrom(ask()), 42);
  const kills = createInterface({ input: process.stdin })[Symbol.asyncIterator]();
  for (;;) {
    await answered();
    console.log('busy');
    if ((await kills.next()).done) return;
    await answered();
    console.log('a new request was answered');
  }
}

await (isFailover ? carryOn() : call());
await client.close();
await service.close();
