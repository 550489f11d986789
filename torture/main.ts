/**
 * The public API of `varve/torture`, with which broker authors run fault injection on their own logs.
 * @module varve/torture
 */

export {
  ANOMALIES,
  type Anomaly,
  type AnomalyName,
  type PermitReason,
  type Permitted,
} from './checker/anomaly.js';
export { type CheckOptions, checkHistory, HistoryChecker, type Verdict } from './checker/history-checker.js';
export { checkHistoryFile, checkHistoryStream } from './checker/history-file.js';
export type * from './checker/operation.js';
export { VarveError } from '../src/errors/errors.js';
export {
  cutPower,
  FILE_SYSTEMS,
  type FileSystem,
  PoweredDisk,
  type PoweredMachine,
  whyNoPowerCut,
} from '../harness/power/powered-disk.js';
export type { Conditions, Direction, NodePlace } from '../harness/cluster/cluster-network.js';
export { PacketNetwork, whyNoPackets } from '../harness/cluster/packet-network.js';
export { FAULTS as faults, type Fault as SimulatedFault, type FaultCounts } from './sim/cluster-faults.js';
export type { SimulationOptions, SimulationReport } from './sim/cluster-simulation.js';
export type { FailureKind } from './outcome/outcome.js';
export type { MachineTrial, SeededRandom, TrialClient } from './sim/machine-trial.js';
export {
  type FailedRun,
  type MachineReport,
  type RunOptions,
  SIMULATION_DEFAULTS,
  SimulationError,
  simulate,
  simulateMachine,
} from './simulate.js';
export type * from '../harness/target/target.js';
export type * from '../harness/target/store-target.js';
export type * from './target/options.js';
export { tortureTarget } from './torture-target.js';
