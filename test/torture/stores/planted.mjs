// A key-value store in one file of JSON lines. Each setting but "correct", "prefix" and "late-header" plants a bug.
import fs from 'node:fs';

export default {
  settings: {
    ...{ correct: {}, 'late-header': {}, 'splits-batches': {}, 'deletion-not-synced': {}, 'ignores-enospc': {} },
    ...{ prefix: { flush: 'none' }, buffers: { flush: 'none' } },
    ...{ 'never-flushes': { flush: 'async', flushMs: 1 }, 'keeps-torn-tail': {} },
  },
  open({ data, setting }) {
    // Like LMDB, this one syncs its header with the first write, and does not open without it.
    const header = setting === 'late-header' ? `${data}/header` : undefined;
    if (header && !fs.existsSync(header)) fs.writeFileSync(header, '1');
    if (header) JSON.parse(fs.readFileSync(header, 'utf8'));
    const fd = fs.openSync(`${data}/log`, 'a+');
    const text = fs.readFileSync(fd, 'latin1').split('\0')[0];
    if (setting !== 'keeps-torn-tail') fs.ftruncateSync(fd, text.lastIndexOf('\n') + 1);
    fs.fsyncSync(fs.openSync(data));
    const changes = text
      .split('\n')
      .slice(0, -1)
      .filter((line) => setting !== 'keeps-torn-tail' || line.lastIndexOf('[') === 0)
      .flatMap((line) => JSON.parse(line));
    const syncs = !this.settings[setting].flush;
    let buffered = '';
    const append = (some) => {
      try {
        if (header) fs.fsyncSync(fs.openSync(header));
        if (setting === 'buffers') buffered += `${JSON.stringify(some)}\n`;
        else fs.writeFileSync(fd, `${JSON.stringify(some)}\n`);
        if (syncs && (setting !== 'deletion-not-synced' || some[0].value)) fs.fdatasyncSync(fd);
      } catch ({ code }) {
        if (setting !== 'ignores-enospc' || code !== 'ENOSPC') process.exit(1);
      }
    };
    return {
      get: (wanted) => changes.findLast(({ key }) => key === wanted)?.value,
      put: (key, value) => append([{ key, value }]),
      del: (key) => append([{ key }]),
      batch: (some) => (setting === 'splits-batches' ? some.map((one) => append([one])) : append(some)),
      // A clean restart would give the torn tail away.
      close: setting === 'keeps-torn-tail' ? undefined : () => fs.writeFileSync(fd, buffered),
    };
  },
};
