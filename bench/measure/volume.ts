/** `npm run measure -- volume`: how much of a slow volume goes to records, on three nodes with records of 1 KiB and acks=all. */
import { writeOutput } from '../../harness/output-paths.js';
import { count } from '../../harness/report/format.js';
import { script } from '../../harness/script.js';
import { argument, integerArgument } from '../../src/input/argument.js';
import { parseList } from '../../src/input/values.js';
import { inWorkspace, jsonText } from '../machine/workspace.js';
import { measureKafka, measureVarve, type VolumeResult } from './volume/volume-share.js';
import { emulatedVolumes, LIMITS, realVolumes } from './volume/volumes.js';

const flags = script('measure volume', 'how much of a slow volume goes to records')
  .option(
    '--partitions <list>',
    'partition counts',
    argument((text) => parseList(text).map(integerArgument(1, 1000))),
    [12, 100, 1000],
  )
  .option('--checkpoints <n>', 'the load runs until each partition has been in this many', integerArgument(1, 100), 4)
  .option('--real-device', 'ext4 on a limited loop device, not the emulation (needs root and libfuse 3)')
  .option('--kafka', 'also measure Kafka, with both systems on the real device (needs Java and Maven)')
  .option('--no-scrubber', "turn Varve's scrubber off, to show what it costs")
  .option('--json <file>', 'where the result goes as JSON')
  .parse()
  .opts<{
    partitions: number[];
    checkpoints: number;
    realDevice?: true;
    kafka?: true;
    scrubber: boolean;
    json?: string;
  }>();

const isReal = flags.realDevice === true || flags.kafka === true;
console.log(`${isReal ? 'real' : 'emulated'} volume of ${LIMITS.diskMiBps} MiB/s and ${count(LIMITS.iops)} IOPS`);
const { partitions, checkpoints } = flags;
const nodeFlags = flags.scrubber ? [] : ['--scrub-interval-ms', '0'];
const varve = await inWorkspace({}, (workspace) =>
  measureVarve(workspace, (isReal ? realVolumes : emulatedVolumes)(workspace), partitions, checkpoints, nodeFlags),
);
const kafka = flags.kafka && (await inWorkspace({}, (workspace) => measureKafka(workspace, varve)));
const result: VolumeResult = { checkpoints, varve, kafka };
if (flags.json !== undefined) writeOutput(flags.json, jsonText(result));
