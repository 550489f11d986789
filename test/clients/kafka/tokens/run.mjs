/**
 * The Java client and librdkafka fetch short-lived tokens from `oidc-provider`, and produce and consume while those expire and the
 * issuer replaces its key. Each client must read back all that it wrote, without a failed login.
 */
import assert from 'node:assert/strict';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { openSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { install, runTool } from '../../../../dist/bench/peers/install.js';
import { kafka } from '../../../../dist/bench/peers/kafka.js';
import { Cleanup } from '../../../../dist/harness/cleanup.js';
import { launchCluster } from '../../../../dist/harness/cluster/launcher.js';
import { untilReady } from '../../../../dist/harness/server-process.js';
import { Admin } from '../../../../dist/src/main.js';
import { CONFLUENT } from '../suite.mjs';

const OIDC_PROVIDER = {
  folder: 'oidc-provider-8.8.1',
  toolchain: { programs: ['npm'], install: 'install npm' },
  build: (folder) => runTool('npm', ['install', '--prefix', '.', 'oidc-provider@8.8.1'], folder),
};
const TOKEN_SECONDS = 10;
const CLIENTS = ['java', 'librdkafka'];

const modules = join(install(OIDC_PROVIDER, console.log), 'node_modules');
const { default: Provider } = await import(join(modules, 'oidc-provider/lib/index.js'));
const jars = kafka.find() ?? join(install(kafka.server, console.log), 'libs');
const python = install(CONFLUENT, console.log);
const cleanup = new Cleanup();
const folder = cleanup.folder();

let serve;
const server = createServer((request, response) => serve(request, response));
await once(server.listen(0, '127.0.0.1'), 'listening');
const issuer = `http://127.0.0.1:${server.address().port}`;
/** When each client got its tokens. */
const issued = new Map(CLIENTS.map((client) => [client, []]));

function newKey(kid) {
  return { ...generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey.export({ format: 'jwk' }), kid };
}

/** @param keys the keys to publish, of which the first signs tokens */
function useKeys(...keys) {
  const credentials = { client_secret: 'secret', grant_types: ['client_credentials'], response_types: [] };
  const resource = { scope: 'kafka', audience: 'varve', accessTokenFormat: 'jwt' };
  const provider = new Provider(issuer, {
    jwks: { keys },
    clients: CLIENTS.map((id) => ({ client_id: id, redirect_uris: [], ...credentials })),
    ttl: { ClientCredentials: TOKEN_SECONDS },
    extraTokenClaims: () => ({ groups: ['apps'] }),
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: { defaultResource: () => 'urn:varve', getResourceServerInfo: () => resource },
    },
  });
  provider.on('grant.success', ({ oidc }) => issued.get(oidc.client.clientId).push(performance.now()));
  serve = provider.callback();
}

/** Resolves when every client has got a token, and has fetched another after that one expired. */
async function outliveToken(programs) {
  const since = performance.now();
  const hasOutlived = (times) => times.at(-1) > times.find((time) => time > since) + 1000 * TOKEN_SECONDS;
  while (![...issued.values()].every(hasOutlived)) {
    for (const { exitCode, spawnfile } of programs) assert.equal(exitCode, null, `${spawnfile} has ended`);
    await sleep(100);
  }
}

cleanup.keepFolders = true;
try {
  const [first, second] = [newKey('first'), newKey('second')];
  useKeys(first);
  const flags = ['--tokens', `issuer=${issuer},audience=varve`];
  const { nodes, brokers, listeners } = await launchCluster({ folder, cleanup, nodes: 1, listener: 'kafka', flags });
  const admin = new Admin({ brokers });
  const ruleOn = (on) => ({ type: 'add-rule', rule: { who: 'Group:apps', may: 'all', on, name: '', isPrefix: true } });
  await untilReady('Varve', nodes, () => admin.changeAccess(['topic', 'group'].map(ruleOn)));
  for (const name of CLIENTS) await admin.createTopic(name, { replicas: 1 });
  await admin.close();

  const endpoint = `${issuer}/token`;
  const jvm = [
    '-XX:TieredStopAtLevel=1',
    '-XX:+UseSerialGC',
    `-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=${endpoint}`,
  ];
  const programs = [
    ['java', ...jvm, '-cp', join(jars, '*'), join(import.meta.dirname, 'TokenClient.java')],
    ['env', `PYTHONPATH=${python}`, 'python3', join(import.meta.dirname, 'token_client.py')],
  ].map(([command, ...args], i) => {
    const stdio = ['pipe', 'pipe', openSync(join(folder, `${CLIENTS[i]}.log`), 'a')];
    return cleanup.spawn(command, [...args, listeners[0], endpoint], { stdio });
  });
  const outputs = programs.map(({ stdout }) => text(stdout));
  await outliveToken(programs);
  useKeys(second, first);
  await outliveToken(programs);
  useKeys(second);
  await outliveToken(programs);
  for (const { stdin } of programs) stdin.end();

  for (const [i, client] of CLIENTS.entries()) {
    const result = JSON.parse(await outputs[i]);
    console.log(`${client}: ${issued.get(client).length} tokens, ${JSON.stringify(result)}`);
    assert.ok(result.written > 0 && result.read === result.written, `${client} has not read what it wrote`);
    assert.ok(result.reauthentications > 0 && result.failures === 0, `${client} has not renewed its logins`);
  }
  const log = readFileSync(nodes[0].logFile, 'utf8');
  assert.doesNotMatch(log, /eyJ|login-failed/);
  assert.match(log, /token-keys-renewed.*token-keys-renewed/s);
  cleanup.keepFolders = false;
} finally {
  if (cleanup.keepFolders) console.log(`logs: ${folder}`);
  server.close();
  server.closeAllConnections();
  await cleanup.finish();
}
