/** Runs franz-go's own tests of share groups, and prints the verdict of each. */
import { spawnSync } from 'node:child_process';

const { stdout, stderr, status } = spawnSync(
  'go',
  ['test', '-C', 'go', '-vet=off', '-count=1', '-v', '-run', '^TestShareGroup', 'github.com/twmb/franz-go/pkg/kgo'],
  {
    env: {
      KGO_TEST_RECORDS: '10000',
      KGO_TEST_RF: '3',
      KGO_LOG_LEVEL: 'none',
      ...process.env,
      KGO_SEEDS: process.argv[2],
    },
    encoding: 'utf8',
    maxBuffer: 1 << 28,
  },
);
const verdicts = Array.from(stdout.matchAll(/^--- (\w+): (\w+)/gm), ([, verdict, name]) => `${name}: ${verdict}`);
console.log(verdicts.sort().join('\n'));
console.error(stdout, stderr);
process.exitCode = status ?? 1;
