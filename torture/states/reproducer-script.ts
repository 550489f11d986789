/**
 * The files with which a store's maintainer sees a failure without Varve (reproducer.ts). The script's check follows the rule of
 * harness/target/key-value-check.ts.
 */

import { IGNORE_SIZE_SIGNAL } from '../trace/size-limit.js';
import { DENIAL, DENIED_CALLS } from '../trace/strace.js';

/** reproduce.py. It needs only Python 3's standard library. */
export const SCRIPT = `#!/usr/bin/env python3
"""Shows a failure of a store by running only the store's own command, which scenario.json names.

  reproduce.py writes      sends the requests to a new store, crashes it, and reads it. Tests a fix to the write path.
  reproduce.py recovery    starts on the disk that the first crash left, writes, crashes again, and reads. Tests a fix to recovery.
  reproduce.py last-disk   does the same on the disk that the last crash left.

It first runs the store without any fault, as a control. That needs the store's command and its libraries.
A crash is kill -9, which with strace strikes at the recorded call.
With --power-cut, as root, the store runs on a loop device with ext4, and keeps only what has reached that device.
STORE names the directory in which the command runs, if this folder has moved. The saved disks are never changed.
Exit code: 0 if the store keeps what it owes, 1 if it does not, 2 if this script cannot tell.
"""
import itertools, json, os, queue, re, resource, shutil, signal, subprocess, sys, tempfile, threading, time, uuid

HERE = os.path.dirname(os.path.abspath(__file__))
with open(os.path.join(HERE, 'scenario.json')) as file: S = json.load(file)
CWD = os.environ.get('STORE') or os.path.join(HERE, S['directory'])
MODE, *FLAGS = sys.argv[1:] or S['default']
CUTS_POWER = '--power-cut' in FLAGS
# While the script waits for the recorded call, the load may go on for this many more writes than in the recording.
SPARE_WRITES = 15
PROMISES_MAX = 1000
running = []

class Failed(Exception): pass
class Ended(Failed): pass
class Missed(Exception): pass
class Late(Exception): pass

def run(*words): subprocess.run(words, check=True, stdout=subprocess.DEVNULL)

class Disk:
    def __init__(self, folder, saved):
        self.image, self.mount = os.path.join(folder, 'image'), os.path.join(folder, 'disk')
        self.data, self.boot_id = os.path.join(self.mount, 'data'), os.path.join(folder, 'boot-id')
        os.mkdir(self.mount)
        if CUTS_POWER:
            run('mkfs.ext4', '-q', '-F', self.image, '1G')
        self.boot()
        run('cp', '-a', os.path.join(HERE, saved), self.data)
        if CUTS_POWER: run('sync', '--file-system', self.data)

    def boot(self):
        if CUTS_POWER: run('mount', '-o', 'loop,commit=3600', self.image, self.mount)
        with open(self.boot_id, 'w') as file: print(uuid.uuid4(), file=file)

    def crash(self):
        kill_all()
        if not CUTS_POWER: return
        # A copy of the device lacks what is only in the file system's cache.
        run('cp', '--sparse=always', self.image, self.image + '.cut')
        run('umount', '--lazy', self.mount)
        os.replace(self.image + '.cut', self.image)
        self.boot()

    def start(self, role, wrapper=(), size_limit=None):
        words = [word.replace('{folder}', HERE).replace('{data}', self.data) for word in [*wrapper, *S['commands'][role]]]
        if S['readsBootId']:
            as_user = ['--map-current-user', '--keep-caps'] if os.getuid() else []
            bind = 'mount --bind "$0" /proc/sys/kernel/random/boot_id && exec "$@"'
            words = ['unshare', *as_user, '--mount', 'sh', '-c', bind, self.boot_id, *words]
        limit = None if size_limit is None else lambda: resource.setrlimit(resource.RLIMIT_FSIZE, (size_limit, size_limit))
        # Python ignores SIGXFSZ, and so must the store: a full disk sends no signal.
        running.append(subprocess.Popen([*words, self.data, S['setting']], cwd=CWD, stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            text=True, preexec_fn=limit, restore_signals=False, start_new_session=True, env={**os.environ, 'PYTHONUNBUFFERED': '1'}))
        return running[-1]

def kill_all():
    while running:
        process = running.pop()
        try: os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError: pass
        process.wait()

class Trap:
    """Has strace hold each call of the recorded kind for a moment, and kills the store while the recorded one is held."""
    def __init__(self, disk, hold_seconds):
        call = S['crashCall']
        self.path, self.call, self.is_over = os.path.join(os.path.dirname(disk.mount), 'trace'), None, False
        pattern = call['pattern'].replace('{data}', re.escape(disk.data))
        self.expression = re.compile(r'^(\\d+) +%s\\(.*%s' % (call['name'], pattern), re.M)
        self.wrapper = ['strace', '-f', '--seccomp-bpf', '-qq', '-y', '-s', '0', '-A', '-o', self.path,
            '-e', 'trace=%s,${DENIED_CALLS.map((name) => `?${name}`).join()}' % call['name'], '-e', '${DENIAL}',
            '-e', 'inject=%s:delay_enter=%d' % (call['name'], hold_seconds * 1e6)]
        open(self.path, 'w').close()
        self.watcher = threading.Thread(target=self.watch, daemon=True)
        self.watcher.start()

    def watch(self):
        text, position, count = '', 0, 0
        with open(self.path, errors='replace') as file:
            while not self.is_over:
                text += file.read()
                for match in self.expression.finditer(text, position):
                    position, count = match.end(), count + 1
                    if count < S['crashCall']['nth']: continue
                    self.call = match
                    for process in list(running):
                        if process.returncode is None: os.killpg(process.pid, signal.SIGKILL)
                    return
                time.sleep(0.001)

    def confirm(self):
        self.is_over = True
        self.watcher.join()
        if self.call is None: raise Missed()
        with open(self.path, errors='replace') as file: rest = file.read()[self.call.start():]
        if re.search(r'^%s .*\\) += -?\\d' % self.call[1], rest, re.M): raise Late()
        print('killed at the', S['crashCall']['text'])

def grace_seconds(): return S['graceSeconds']['power-cut' if CUTS_POWER else 'kill']

def await_promises():
    """Waits until the setting owes what it has acknowledged. Returns whether it ever does."""
    seconds = grace_seconds()
    time.sleep(seconds or 0)
    return seconds is not None

class Store:
    """A key-value store that speaks lines of JSON."""
    def __init__(self, disk, wrapper=()):
        self.process, self.lines = disk.start('open', wrapper), queue.Queue()
        threading.Thread(target=lambda: [self.lines.put(line) for line in itertools.chain(self.process.stdout, [''])], daemon=True).start()
        self.reply('the store does not open')

    def reply(self, what, seconds=S['patienceSeconds']):
        try: line = self.lines.get(timeout=seconds)
        except queue.Empty: raise Ended(what + ': it hangs')
        if line == '': raise Ended(what + ': it has exited')
        return json.loads(line)

    def send(self, *requests):
        try:
            for request in requests: print(json.dumps(request, separators=(',', ':')), file=self.process.stdin)
            self.process.stdin.flush()
        except BrokenPipeError: pass

    def call(self, request):
        self.send({'id': 1, **request})
        what = '%s of %s fails' % (request['type'], request['key'])
        reply = self.reply(what)
        if reply.get('error') is not None: raise Failed('%s: %s' % (what, reply['error']))
        return reply.get('value')

    def close(self):
        self.process.stdin.close()
        try: code = self.process.wait(S['patienceSeconds'])
        except subprocess.TimeoutExpired: code = 'none: it hangs'
        if code != 0: raise Failed('the store does not close (exit code %s)' % code)

def allowed_contents(rounds, owed, failed):
    """What a prefix of the rounds leaves, if it has every owed write. A write that failed may be there or not."""
    allowed, starts = [], [{}]
    for i, writes in enumerate(rounds):
        later, ends = {write['id'] for some in rounds[i + 1:] for write in some}, []
        for kept in (some for size in range(len(writes) + 1) for some in itertools.combinations(writes, size)):
            changes = {change['key']: change.get('value') for write in kept for change in write.get('changes', [write])}
            contents = [{**start, **changes} for start in starts]
            left_out = {write['id'] for write in writes if write not in kept}
            if not owed & (left_out | later): allowed += contents
            if left_out <= failed: ends += contents
        starts = ends
    return allowed or [{}]

def expect(store, keys, allowed, is_ordered=True):
    found = {key: store.call({'type': 'get', 'key': key}) for key in keys}
    for group in [keys] if is_ordered else [[key] for key in keys]:
        nearest = min(allowed, key=lambda content: sum(content.get(key) != found[key] for key in group))
        name = lambda value: 'no value' if value is None else '"%s..." (%d bytes)' % (value[:16], len(value))
        for key in group:
            if nearest.get(key) != found[key]: raise Failed('%s has %s instead of %s' % (key, name(found[key]), name(nearest.get(key))))
    return found

def read_rounds():
    with open(os.path.join(HERE, 'requests.jsonl')) as file: return [json.loads(line) for line in file]

def send_writes(disk, trap=None):
    rounds, sent, acknowledged, failed = read_rounds(), [], set(), set()
    limit = S.get('sizeLimit')
    wrapper, store = trap.wrapper if trap else S['wrapper'], None
    def limit_files(size): resource.prlimit(store.process.pid, resource.RLIMIT_FSIZE, (size, resource.RLIM_INFINITY))
    try:
        store = Store(disk, wrapper)
        for writes in rounds:
            if writes[0]['id'] > S['lastWrite'] + (SPARE_WRITES if trap else 0): break
            if writes[0]['id'] == S.get('reopenBefore') and not failed and not S['hasError']:
                store.close()
                store = Store(disk, wrapper)
            is_limited = limit and any(write['id'] == limit['write'] for write in writes)
            if is_limited: limit_files(limit['bytes'])
            sent.append(writes)
            for together in [writes] if S['isConcurrent'] else [[write] for write in writes]:
                store.send(*together[:2])
                # The third arrives during the sync of the others.
                if together[2:]: time.sleep(0.01)
                store.send(*together[2:])
                for _ in together:
                    reply = store.reply('a write does not finish', 5 if S['hasError'] else S['patienceSeconds'])
                    (acknowledged if reply.get('error') is None else failed).add(reply['id'])
            if is_limited and not limit['isLasting']: limit_files(resource.RLIM_INFINITY)
            if len(failed) >= 4: break
        if trap and S['canClose']: store.close()
    except (Failed, ProcessLookupError, BrokenPipeError) as failure:
        if not (trap and trap.call):
            if store is None: raise RuntimeError('before any write, %s' % failure)
            # A store may stop at an error of its disk.
            if not S['hasError']: raise
    if trap: trap.confirm()
    print('writes acknowledged: %d; failed: %s' % (len(acknowledged), sorted(failed) or 'none'))
    owed = acknowledged if await_promises() else set()
    disk.crash()
    expect(Store(disk), S['keys'], allowed_contents(sent, owed, failed), S['isOrdered'])

def recover(disk, saved):
    rounds = [writes for writes in read_rounds() if writes[0]['id'] <= saved['lastWrite']]
    store = Store(disk)
    content = expect(store, S['keys'], allowed_contents(rounds, set(saved['owed']), set(saved['failed'])), S['isOrdered'])
    expect(store, saved['owedProbes'], [S['probes']])
    for key, value in S['probes'].items(): store.call({'type': 'put', 'key': key, 'value': value})
    print('the store has recovered, and acknowledged three more writes')
    if not await_promises(): return
    disk.crash()
    content.update(S['probes'])
    store = Store(disk)
    expect(store, list(content), [content])
    if not S['canClose']: return
    store.close()
    expect(Store(disk), list(content), [content])

def run_check(disk, promises):
    check = disk.start('check')
    try: print(check.communicate(''.join(promises), S['patienceSeconds'])[0], end='')
    except subprocess.TimeoutExpired: raise Failed('the check hangs')
    if check.returncode != 0: raise Failed('the check fails (exit code %d)' % check.returncode)

def take_promises(workload, count):
    workload.stdin.close()
    timer = threading.Timer(S['patienceSeconds'], kill_all)
    timer.daemon = True
    timer.start()
    promises = [line for line in itertools.islice(workload.stdout, count) if line.endswith('\\n')]
    if 'exitPromise' in S and count > 0 and workload.wait() == 0: promises = [S['exitPromise']]
    timer.cancel()
    return promises

def run_workload(disk, trap=None):
    workload = disk.start('workload', trap.wrapper if trap else S['wrapper'], S.get('sizeLimit', {}).get('bytes'))
    promises = take_promises(workload, S['lastWrite'] + (SPARE_WRITES if trap else 0))
    if trap: trap.confirm()
    is_owed = await_promises()
    disk.crash()
    run_check(disk, promises if is_owed else [])

def recheck(disk, saved):
    run_check(disk, saved['promises'])
    disk.crash()
    run_check(disk, saved['promises'])

def control(disk):
    try:
        if 'open' in S['commands']:
            store, (key, value) = Store(disk), next(iter(S['probes'].items()))
            store.call({'type': 'put', 'key': key, 'value': value})
            return store.call({'type': 'get', 'key': key})
        workload = disk.start('workload')
        promises = take_promises(workload, PROMISES_MAX)
        has_ended = len(promises) < PROMISES_MAX
        if has_ended and workload.wait() != 0: raise Failed('the workload fails (exit code %d)' % workload.returncode)
        kill_all()
        run_check(disk, promises if has_ended else [])
    except Failed as failure: raise RuntimeError('the control fails too, without any fault: %s' % failure)

def on_disk(mode, test):
    disk = Disk(tempfile.mkdtemp(dir=folder), S['disks'][mode]['path'])
    try: test(disk)
    finally:
        kill_all()
        if CUTS_POWER: run('umount', '--lazy', disk.mount)

def crash_at_call(load):
    """Returns whether the load has met the recorded call."""
    call = S.get('crashCall')
    # A store with an injected error, or with time to keep its promises, is killed after a promise.
    if call is None or S['hasError'] or S['wrapper'] or grace_seconds(): return False
    if shutil.which('strace') is None:
        print('strace is missing, so the store is killed after a promise, and not at the %s' % call['text'])
        return False
    for factor in 1, 4, 16:
        try:
            on_disk('writes', lambda disk: load(disk, Trap(disk, factor * min(0.1, max(0.01, 2 / call['total'])))))
            return True
        except Late: pass
        except Missed:
            print('the %s does not come, as if a fix has removed that call, so the store is killed after a promise' % call['text'])
            return False
    raise RuntimeError('this machine is too busy to kill the store at the %s' % call['text'])

def main():
    on_disk('writes', control)
    is_key_value = 'open' in S['commands']
    load = send_writes if is_key_value else run_workload
    if MODE != 'writes': on_disk(MODE, lambda disk: (recover if is_key_value else recheck)(disk, S['disks'][MODE]))
    elif not crash_at_call(load): on_disk(MODE, load)

if MODE not in S['disks'] or set(FLAGS) - {'--power-cut'} or (CUTS_POWER and os.getuid() != 0):
    print(__doc__, file=sys.stderr)
    sys.exit(2)
if CUTS_POWER and 'HAS_OWN_MOUNTS' not in os.environ:
    os.execvpe('unshare', ['unshare', '--mount', sys.executable, *sys.argv], {**os.environ, 'HAS_OWN_MOUNTS': '1'})
signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
folder = os.path.realpath(tempfile.mkdtemp())
try:
    main()
    print('passed')
except Failed as failure:
    print('FAILED:', failure)
    sys.exit(1)
except Exception as error:
    print('cannot tell:', error if isinstance(error, RuntimeError) else repr(error), file=sys.stderr)
    sys.exit(2)
finally:
    shutil.rmtree(folder, ignore_errors=True)
`;

/** serve.mjs, which is the command of a store whose module has functions. */
export const MODULE_SERVER = String.raw`// Runs a function of a store's module as a command: node serve.mjs MODULE open|workload|check json|text DATA SETTING
import { readFileSync, writeSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { pathToFileURL } from 'node:url';

// A limit on the size of files sends a signal, which a full disk does not.
${IGNORE_SIZE_SIGNAL}
const [file, role, format, data, setting] = process.argv.slice(2);
console.log = console.info = console.error;
const target = (await import(pathToFileURL(file))).default;

if (role === 'workload') {
  await target.workload({ data, setting, promise: (value) => writeSync(1, (JSON.stringify(value) ?? null) + '\n') });
} else if (role === 'check') {
  const lines = readFileSync(0, 'utf8').split('\n').slice(0, -1);
  const promised = format === 'json' ? lines.map((line) => JSON.parse(line)) : lines;
  if ((await target.check({ data, setting, promised, promise() {} })) === false) process.exit(1);
} else {
  const print = (value) => process.stdout.write(JSON.stringify(value) + '\n');
  const store = await target.open({ data, setting });
  const serve = async ({ type, key, value, changes }) => {
    if (type === 'batch') await store.batch(changes);
    else if (type === 'put') await store.put(key, value);
    else if (type === 'del') await store.del(key);
    else {
      const found = await store.get(key);
      return found instanceof Uint8Array ? Buffer.from(found).toString() : found?.toString();
    }
  };
  print(['del', 'batch'].filter((method) => store[method]));
  const lines = createInterface({ input: process.stdin }).on('line', (line) => {
    const { id, ...request } = JSON.parse(line);
    serve(request).then((value) => print({ id, value }), (error) => print({ id, error: String(error) }));
  });
  await new Promise((resolve) => lines.on('close', resolve));
  await store.close?.();
}
process.exit(0);
`;
