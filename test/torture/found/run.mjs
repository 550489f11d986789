// Reproduces the losses and the stall that the torture tool has found in other systems without the tool, by SIGKILL, a partition in memory,
// or a limit on the size of files, which stands in for a full disk. It installs each store in a temporary folder, and fails unless each loss occurs.
//
//   node test/torture/found/run.mjs [NAME…]
import assert from 'node:assert/strict';
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, mkdtempSync, rmSync, statSync } from 'node:fs';
import { createRequire } from 'node:module';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { createInterface } from 'node:readline';
import { setTimeout as delay } from 'node:timers/promises';

const RECORDS = 100;
const POLL_MS = 50;
const POLLS_MAX = 200;
/** MVStore's default retention time is 45 s. Without this wait, nothing is lost. */
const H2_RETENTION_MS = 50_000;
const VALUE = 'x'.repeat(1000);

const run = (program, ...words) => execFileSync(program, words, { encoding: 'utf8', stdio: 'pipe' });
const limitFiles = (pid, bytes) => run('prlimit', `--pid=${pid}`, `--fsize=${bytes}:`);

/** Installs a package in the current folder, and gives the `require` that finds it. */
function install(spec) {
  run('npm', 'install', '--prefix=.', '--ignore-scripts', spec);
  return createRequire(`${process.cwd()}/`);
}

/** Copies a folder of sources into the current one. */
const copySources = (name) => cpSync(`${import.meta.dirname}/${name}`, '.', { recursive: true });

/** Runs a function in a process of its own, where it sees nothing of this file. */
function inChild(action, ...prefix) {
  const [program, ...words] = [...prefix, process.execPath, '--eval', `(${action})(require)`];
  return spawnSync(program, words, { encoding: 'utf8' });
}

/** Gives `use` a new server, and kills it afterwards. `ask` gives the first line of the reply to a command. */
async function withBeanstalkd(use) {
  // With SIGXFSZ ignored, a write beyond the limit fails as it would on a broken disk.
  const command = "trap '' XFSZ; exec usr/bin/beanstalkd -l unix:socket -b data -f0";
  const server = spawn('sh', ['-c', command], { stdio: 'ignore' });
  const exited = once(server, 'exit');
  try {
    let socket;
    for (let i = 0; !socket || socket.destroyed; i++) {
      assert(i < POLLS_MAX, 'beanstalkd does not listen');
      await delay(POLL_MS);
      socket = connect('socket');
      await once(socket, 'connect').catch(() => {});
    }
    const lines = createInterface(socket)[Symbol.asyncIterator]();
    const ask = async (request) => {
      socket.write(`${request}\r\n`);
      const { value } = await lines.next();
      if (value.startsWith('FOUND')) await lines.next();
      return value;
    };
    return await use(ask, server.pid);
  } finally {
    server.kill('SIGKILL');
    await exited;
  }
}

/** Each function asserts its loss, and describes it. */
const LOSSES = {
  // One failed write turns the binlog off for good, and later jobs are acknowledged from memory.
  async beanstalkd() {
    run('apt-get', 'download', 'beanstalkd=1.12-*');
    run('sh', '-c', 'dpkg --extract beanstalkd_*.deb .');
    mkdirSync('data');
    const put = `put 0 0 60 ${VALUE.length}\r\n${VALUE}`;
    const ids = [];
    await withBeanstalkd(async (ask, pid) => {
      assert.equal(await ask(put), 'INSERTED 1');
      limitFiles(pid, 0);
      assert.doesNotMatch(await ask(put), /INSERTED/);
      limitFiles(pid, 'unlimited');
      for (let i = 0; i < RECORDS; i++) ids.push(/^INSERTED (\d+)/.exec(await ask(put))[1]);
    });
    await withBeanstalkd(async (ask) => {
      assert.match(await ask('peek 1'), /^FOUND/);
      for (const id of ids) assert.equal(await ask(`peek ${id}`), 'NOT_FOUND');
    });
    return `all ${RECORDS} jobs that were acknowledged after a failed write are lost`;
  },

  // The log goes on after a record that was written in part, and recovery drops what it cannot parse from there.
  async 'classic-level'() {
    const { ClassicLevel } = install('classic-level@3.0.0')('classic-level');
    const keys = Array.from({ length: RECORDS }, (_, i) => `key${i}`);
    const db = new ClassicLevel('data');
    await db.open();
    limitFiles(process.pid, VALUE.length / 2);
    await assert.rejects(db.put('refused', VALUE, { sync: true })).finally(() => limitFiles(process.pid, 'unlimited'));
    for (const key of keys) await db.put(key, VALUE, { sync: true });
    assert(!(await db.getMany(keys)).includes(undefined));
    await db.close();
    await db.open();
    const lost = (await db.getMany(keys)).filter((value) => value === undefined).length;
    await db.close();
    assert(lost > 0);
    return `${lost} of ${RECORDS} writes that were acknowledged after a failed write are lost`;
  },

  // Only the last line of each key is parsed, so a torn one hides the valid line before it.
  async 'jsonl-db'() {
    const { JsonlDB } = install('@alcalzone/jsonl-db@3.1.1')('@alcalzone/jsonl-db');
    const db = new JsonlDB('data', { ignoreReadErrors: true });
    await db.open();
    await db.set('key', 'saved').set('other', 'saved').close();
    const overwrite = async (require) => {
      const writer = new (require('@alcalzone/jsonl-db').JsonlDB)('data');
      await writer.open();
      await writer.set('key', 'x'.repeat(1000)).close();
    };
    assert.equal(inChild(overwrite, 'prlimit', '--fsize=500').signal, 'SIGXFSZ');
    await db.open();
    const values = [db.get('key'), db.get('other')];
    await db.close();
    assert.deepEqual(values, [undefined, 'saved']);
    await assert.rejects(new JsonlDB('data').open(), /Invalid data in line 3/);
    return 'after a torn update the file does not open, and with ignoreReadErrors the key has lost its saved value';
  },

  // A batch whose write to the journal fails does not poison the database, so later writes go behind its fragment.
  async fjall() {
    copySources('fjall');
    run('cargo', 'build');
    assert.equal(run('target/debug/witness', 'write').trim(), 'the batch fails; the later write is acknowledged');
    assert.equal(run('target/debug/witness', 'read').trim(), 'the later write is lost');
    return 'a write that was acknowledged after a failed batch is lost';
  },

  // The commit that fills a memtable is logged in that one's file, but applied to the next. The flush then deletes the file.
  async surrealkv() {
    copySources('surrealkv');
    run('cargo', 'build');
    assert.equal(spawnSync('target/debug/witness', ['write']).signal, 'SIGKILL');
    const lost = Number(run('target/debug/witness', 'read'));
    assert(lost > 0);
    return `a kill loses ${lost} of 30 commits that were synced`;
  },

  // The count that its one write returns is ignored, so the cut file is synced and renamed.
  async 'write-file-atomic'() {
    const writeFile = install('write-file-atomic@7.0.1')('write-file-atomic');
    await writeFile('data', 'old');
    // The library ends the process at this signal unless another listener has it. A full disk sends none.
    process.on('SIGXFSZ', () => {});
    limitFiles(process.pid, 4096);
    await writeFile('data', 'x'.repeat(10_000)).finally(() => limitFiles(process.pid, 'unlimited'));
    assert.equal(statSync('data').size, 4096);
    return 'a save of 10,000 bytes is acknowledged, and leaves 4,096';
  },

  async h2() {
    copySources('h2');
    run('mvn', '-q', '-B', 'dependency:copy', '-Dartifact=com.h2database:h2:2.5.252', '-DoutputDirectory=.');
    const step = (name) => run('java', '-cp', 'h2-2.5.252.jar', 'Witness.java', name).trim();
    step('fill');
    await delay(H2_RETENTION_MS);
    step('write');
    assert.equal(step('read'), '0 of 3');
    return 'all 3 commits that were synced between two kills are lost';
  },

  // The tail of 5 records is the control: it is shorter than TrailingLogs.
  async 'hashicorp-raft'() {
    copySources('hashicorp-raft');
    run('go', 'mod', 'init', 'witness');
    run('go', 'get', 'github.com/hashicorp/raft@v1.7.2');
    run('go', 'build', '-mod=mod', '-o', 'witness', '.');
    const lagAfter = (tail) => Number(run('./witness', `${tail}`));
    assert.equal(lagAfter(5), 0);
    const lag = lagAfter(60);
    assert(lag > 0);
    return `30 s after the partition has ended, the deposed leader still lacks ${lag} entries`;
  },

  // The structured adapter rewrites each collection's file in place, and loads a shortened one without an error.
  async lokijs() {
    const require = install('lokijs@1.5.12');
    const saveTwice = (require) => {
      const adapter = new (require('lokijs/src/loki-fs-structured-adapter'))();
      const db = new (require('lokijs'))('data', { adapter });
      const records = db.addCollection('records');
      for (let i = 0; i < 100; i++) records.insert({ i });
      db.saveDatabase((error) => {
        if (error) throw error;
        const size = () => require('node:fs').statSync('data.0').size;
        const savedBytes = size();
        const killOnceShorter = () =>
          size() < savedBytes ? process.kill(process.pid, 'SIGKILL') : setImmediate(killOnceShorter);
        records.insert({ i: 100 });
        db.saveDatabase(() => process.exit());
        killOnceShorter();
      });
    };
    assert.equal(inChild(saveTwice).signal, 'SIGKILL');
    const adapter = new (require('lokijs/src/loki-fs-structured-adapter'))();
    const db = new (require('lokijs'))('data', { adapter });
    assert.ifError(await new Promise((resolve) => db.loadDatabase({}, resolve)));
    const left = db.getCollection('records').count();
    assert(left < 100);
    return `${left} of 100 saved documents are left after a kill during the next save`;
  },
};

for (const name of process.argv.length > 2 ? process.argv.slice(2) : Object.keys(LOSSES)) {
  assert(name in LOSSES, `the names are ${Object.keys(LOSSES).join(', ')}`);
  const folder = mkdtempSync(`${tmpdir()}/varve-found-`);
  try {
    process.chdir(folder);
    console.log(`${name}: ${await LOSSES[name]()}`);
  } finally {
    process.chdir(tmpdir());
    rmSync(folder, { recursive: true });
  }
}
