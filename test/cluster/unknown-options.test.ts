import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { Node, type NodeEvent } from '../../src/main.js';
import { temporaryDirectory } from '../temporary-directory.js';

const options = () => ({
  nodeId: 1,
  clusterId: 'test',
  dataDirectory: join(temporaryDirectory(), 'data'),
  listen: { host: '127.0.0.1', port: 0 },
  formatIfMissing: true,
  store: { temporary: true },
});

test.each([
  ['accesFile', 'acl.yaml', 'accessFile'],
  ['access_file', 'acl.yaml', 'accessFile'],
  ['accessFiel', 'acl.yaml', 'accessFile'],
  ['aclFile', 'acl.yaml', 'accessFile'],
  ['authorise', () => false, 'authorize'],
  ['authorizer', () => false, 'authorize'],
  ['userFile', 'users.yaml', 'usersFile'],
  ['TLS', { certFile: 'a', keyFile: 'b', caFile: 'c' }, 'tls'],
])('a node does not start if ignoring %s would leave it unprotected', async (name, value, meant) => {
  const given = { ...options(), [name]: value };
  await expect(Node.start(given)).rejects.toMatchObject({
    code: 'INVALID_CONFIG',
    message: expect.stringContaining(`no option "${name}"; did you mean "${meant}"?`),
  });
  expect(existsSync(given.dataDirectory)).toBe(false);
});

test('unknown options that do not leave the node unprotected cause only a warning', async () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  onTestFinished(() => emitWarning.mockRestore());
  const events: NodeEvent[] = [];
  const unknown = { electionMS: 500, users: { a: 'b' }, ttl: 5, accessLogFile: 'log', authorizer: () => true };
  const known = { authorize: () => true, onEvent: (event: NodeEvent) => events.push(event) };
  const node = await Node.start({ ...options(), ...unknown, ...{ unset: undefined }, ...known });
  await node.close();

  const warned = events.filter(({ event }) => event === 'unknown-option');
  expect(warned.map(({ details }) => details['option'])).toEqual(Object.keys(unknown));
  expect(emitWarning).toHaveBeenCalledWith(
    'Node.start ignores the unknown option "electionMS"; did you mean "electionMs"?',
    { code: 'VARVE_UNKNOWN_OPTION' },
  );
});
