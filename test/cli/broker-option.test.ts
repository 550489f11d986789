// Only the flags are parsed here: no test may connect to the default address.
import { Command } from 'commander';
import { afterEach, expect, test, vi } from 'vitest';
import { withBroker } from '../../src/cli/broker-command.js';
import { statusCommand } from '../../src/cli/status-command.js';

afterEach(() => vi.unstubAllEnvs());

function brokersOf(variable: string | undefined, ...args: string[]) {
  vi.stubEnv('VARVE_BROKERS', variable);
  const command = withBroker(new Command())
    .exitOverride()
    .configureOutput({ writeErr: () => {} });
  return command.parse(args, { from: 'user' }).opts()['broker'];
}

test('--broker overrides VARVE_BROKERS, which overrides the default', () => {
  expect(brokersOf(undefined)).toEqual(['127.0.0.1:9101']);
  expect(brokersOf('a:1, [::1]:2')).toEqual(['a:1', '[::1]:2']);
  expect(brokersOf('not an address', '--broker', 'b:2')).toEqual(['b:2']);
});

test.each(['', ' ', 'localhost'])('VARVE_BROKERS=%j is refused, not replaced by the default', (variable) => {
  expect(() => brokersOf(variable)).toThrow(/VARVE_BROKERS/);
});

test('varve status chooses its broker by the same precedence', () => {
  expect(statusCommand().options.find(({ long }) => long === '--broker')).toMatchObject({
    envVar: 'VARVE_BROKERS',
    defaultValue: ['127.0.0.1:9101'],
  });
});
