import { expect, test } from 'vitest';
import { SharedCalls } from '../../src/disk/shared-calls.js';

/** Fake calls that finish when the test says so. */
function scripted() {
  const open: { readonly name: string; readonly end: (error?: Error) => void }[] = [];
  const begun: string[] = [];
  const calls = new SharedCalls((name) => {
    begun.push(name);
    return new Promise<void>((resolve, reject) => {
      open.push({ name, end: (error) => (error === undefined ? resolve() : reject(error)) });
    });
  });
  return { calls, begun, end: (error?: Error) => open.shift()!.end(error) };
}

test('callers that arrive during a call share the next call, not the current one', async () => {
  const { calls, begun, end } = scripted();
  const settled: string[] = [];
  const ask = (who: string) => calls.run('a').then(() => settled.push(who));
  const first = ask('first');
  const others = [ask('second'), ask('third')];
  expect(begun).toEqual(['a']);
  end();
  await first;
  expect(settled).toEqual(['first']);
  await Promise.resolve();
  expect(begun).toEqual(['a', 'a']);
  end();
  await Promise.all(others);
  expect(settled).toEqual(['first', 'second', 'third']);
});

test('calls for different keys do not wait for each other', () => {
  const { calls, begun } = scripted();
  void calls.run('a');
  void calls.run('b');
  expect(begun).toEqual(['a', 'b']);
});

test('a failed call rejects all callers that share it, and the next call is still made', async () => {
  const { calls, begun, end } = scripted();
  const first = calls.run('a');
  const second = calls.run('a');
  end(new Error('no'));
  await expect(first).rejects.toThrow('no');
  await Promise.resolve();
  expect(begun).toEqual(['a', 'a']);
  end();
  await second;
});
