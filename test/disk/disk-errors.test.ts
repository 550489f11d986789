import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { diskError } from '../../src/disk/disk-errors.js';
import { fileCalls } from '../../src/disk/file-calls.js';
import { openStore } from '../../src/main.js';
import { temporaryDirectory } from '../temporary-directory.js';

const systemError = (code: string, syscall: string, message: string): Error =>
  Object.assign(new Error(message), { code, syscall });

test("the system's error text appears in the message once", async () => {
  const path = join(tmpdir(), 'varve, nowhere', 'file');
  const error = await open(path).catch((reason: unknown) => diskError(reason, path));
  expect(error).toMatchObject({
    code: 'DISK_FAILED',
    message: `open of ${path} failed: ENOENT: no such file or directory`,
  });
});

test.each([
  [undefined, 'UNSUPPORTED_PLATFORM', 'without --permission'],
  ['FileSystemWrite', 'DISK_FAILED', '--allow-fs-write'],
])("a call that Node.js' permission model refuses (%s) does not blame the path", async (permission, code, advice) => {
  const denied = Object.assign(new Error('disabled'), { code: 'ERR_ACCESS_DENIED', permission });
  const spy = vi.spyOn(fileCalls, 'openDirectory').mockRejectedValue(denied);
  onTestFinished(() => spy.mockRestore());
  const opening = openStore(join(temporaryDirectory(), 'new'), { create: true });
  await expect(opening).rejects.toMatchObject({ code, message: expect.stringContaining(advice) });
});

test.each<[string, string, string, RegExp]>([
  [
    'EACCES',
    'open',
    'DISK_FAILED',
    /EACCES: permission denied; the user running this process needs read and write permission/,
  ],
  ['ENOSPC', 'mkdir', 'DISK_FULL', /ENOSPC: permission denied; nothing was changed, free some space/],
  ['ENOSPC', 'write', 'DISK_FAILED', /write of \/d failed: ENOSPC: permission denied$/],
])('the error %s of %s is reported as %s, with advice', (code, syscall, expected, message) => {
  const error = diskError(systemError(code, syscall, `${code}: permission denied, ${syscall} '/d'`), '/d');
  expect(error).toMatchObject({ code: expected, message: expect.stringMatching(message) });
});

test('an error without a system call is reported unchanged', () => {
  expect(diskError(new Error('odd, very'), '/d').message).toBe('operation of /d failed: unknown error: odd, very');
});
