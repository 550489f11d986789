/** What each release does with a table, before and after it raises the version. */
import { loadPackage, ROOT } from '../release.mjs';
import { pack } from './machine-log.mjs';

const LIMITS = [2 ** 28, 2 ** 20, true];
/** More than one page of a `clear`. */
const MANY = 4100;
const bytes = (text) => Buffer.from(text, 'latin1');

export function tableScript(log) {
  if ((log.machine.version ?? 1) > log.version) {
    write(log);
    log.upgrade();
  }
  write(log);
}

function write(log) {
  const call = (each) => log.submit(['calls', LIMITS], { body: pack(['calls', [1, 1, 0], [each]]) });
  const name = `${log.level}/${log.version}`;
  call([
    'write',
    [
      [bytes(`kept ${name}`), bytes('value')],
      [bytes(`expiring ${name}`), bytes('value'), 1000],
    ],
    [],
  ]);
  call(['write', [[bytes(`kept ${name}`), bytes('refused')]], [[bytes(`kept ${name}`), 0]]]);
  if (log.version <= 2) {
    call(['write', Array.from({ length: MANY }, (_, i) => [bytes(`many ${i}`), bytes('')]), []]);
    for (const _ of [1, 2]) call(['clear', [bytes('many'), bytes('manz'), false, Number.MAX_SAFE_INTEGER]]);
  }
  if (log.version >= 2) {
    call(['stage', 0, [[bytes(`staged ${name}`), bytes('')]]]);
    call(['piece', 1, bytes('piece')]);
    call(['commit', 2, []]);
  }
  if (log.version >= 3) appendToStreams(log, call, name);
  if (log.version >= 4) log.submit(['forget', 0]);
  call(['scan', [bytes(''), null, false, 100], false]);
  // The history of changes is dropped after some minutes, which keeps the pinned state small.
  log.wait(3_600_000);
  log.endSession(1);
  log.pin(`version ${log.version}`);
}

function appendToStreams(log, call, name) {
  const { linkKeyOf, orderBaseOf } = loadPackage(ROOT, './dist/src/table-state/order-keys.js');
  const { ROOT: STREAMS } = loadPackage(ROOT, './dist/src/table-state/stream-keys.js');
  const set = `${STREAMS}s${name}\0`;
  const append = (prefix, ...rest) =>
    call(['append', [], [], bytes(prefix), 7, [[bytes('stream'), [bytes('record')]]], ...rest]);
  append(set);
  // A dump brings an order's keys as plain puts, whatever the table's version.
  const mark = linkKeyOf(orderBaseOf(set), { position: 1, orderId: 7, streamId: 0, count: 0, last: 0 });
  call(['write', [[bytes(mark), bytes('')]], []]);
  append(set);
  call(['trim', bytes(set), bytes('stream'), 2, bytes('\0')]);
  if (log.version >= 4) append(`${STREAMS}ordered\0`, true);
}
