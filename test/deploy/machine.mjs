/**
 * A stand-in for a host or a container: a writable copy of a clean root, with a network namespace on a common bridge. The caller
 * runs in mount and PID namespaces of its own, so nothing outlives it.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { appendFileSync, mkdirSync, openSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from './tools.mjs';

const PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';
const ip = (text) => run('ip', text.split(' '));
const machines = [];

export function createBridge() {
  mkdirSync('/run/netns', { recursive: true });
  run('mount', ['-t', 'tmpfs', 'tmpfs', '/run/netns']);
  ip('netns add bridge');
  ip('-n bridge link add br0 up type bridge');
}

export class Machine {
  /** @param layers the read-only file system layers, the uppermost first */
  constructor(folder, name, layers) {
    const number = machines.push(this);
    const [upper, work, root] = ['upper', 'work', 'root'].map((part) => join(folder, name, part));
    for (const each of [upper, work, root]) mkdirSync(each, { recursive: true });
    Object.assign(this, {
      name,
      root,
      layers: [upper, ...layers],
      namespace: `m${number}`,
      address: `10.0.0.${number}`,
    });
    this.log = join(folder, `${name}.log`);
    const options = `lowerdir=${layers.join(':')},upperdir=${upper},workdir=${work}`;
    run('mount', ['-t', 'overlay', '-o', options, 'overlay', root]);
    run('mount', ['-t', 'proc', 'proc', this.path('/proc')]);
    run('mount', ['-t', 'tmpfs', 'tmpfs', this.path('/dev/shm')]);

    ip(`netns add ${this.namespace}`);
    ip(`-n bridge link add v${number} up master br0 type veth peer eth0 netns ${this.namespace}`);
    for (const step of [`addr add ${this.address}/24 dev eth0`, 'link set eth0 up', 'link set lo up']) {
      ip(`-n ${this.namespace} ${step}`);
    }
    writeFileSync(this.path('/etc/hosts'), '127.0.0.1 localhost\n');
    for (const other of machines) {
      appendFileSync(this.path('/etc/hosts'), `${other.address} ${other.name}\n`);
      if (other !== this) appendFileSync(other.path('/etc/hosts'), `${this.address} ${name}\n`);
    }
  }

  path(inside) {
    return join(this.root, inside);
  }

  /** Gives the machine a folder on a real disk, which stays writable for a process with a read-only root. */
  mountVolume(inside, source = join(this.root, '..', 'volume')) {
    for (const each of [source, this.path(inside)]) mkdirSync(each, { recursive: true });
    run('mount', ['--bind', source, this.path(inside)]);
  }

  /** Runs a command to its end. @returns its output */
  run(words, options) {
    return run(...this.#command(words, options), { timeout: 300_000 });
  }

  shell(script, options) {
    return this.run(['sh', '-ec', script], options);
  }

  /** Starts a server. @returns a function that sends it SIGTERM, and resolves with its exit code */
  start(words, options) {
    const log = openSync(this.log, 'a');
    const child = spawn(...this.#command(words, options), { stdio: ['ignore', log, log] });
    child.on('exit', (code) => assert.ok(child.killed, `${words.join(' ')} ended on ${this.name} with ${code}`));
    return async () => child.kill() && (await once(child, 'exit'))[0];
  }

  /** With `isOnline`, the command uses the caller's network, which npm needs. */
  #command(words, { env = {}, user = '0:0', cwd = '/root', isReadOnly = false, isOnline = false } = {}) {
    const variables = Object.entries({ PATH, HOME: cwd, ...env }).map(([name, value]) => `${name}=${value}`);
    const all = [
      ...(isOnline ? [] : ['nsenter', `--net=/run/netns/${this.namespace}`]),
      ...(isReadOnly
        ? ['unshare', '--mount', 'sh', '-c', 'mount -o remount,bind,ro "$0" && exec "$@"', this.root]
        : []),
      ...['chroot', `--userspec=${user}`, this.root, '/usr/bin/env', '-i', '-C', cwd, ...variables, ...words],
    ];
    return [all[0], all.slice(1)];
  }
}

export function printLogs() {
  for (const { name, log } of machines) {
    const text = readFileSync(log, { encoding: 'utf8', flag: 'a+' });
    if (text !== '') console.log(`--- ${name}\n${text.split('\n').slice(-10).join('\n')}`);
  }
}
