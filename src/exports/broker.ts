/**
 * What a broker needs besides its protocol: a process, a port and ordered appends. See docs/guides/build-a-broker.md.
 * @module varve/broker
 */
export * from '../listener/kit.js';
export { MetricsServer } from '../metrics/metrics-server.js';
export type { BrokerProgram, SettingKind } from '../cli/brokers/table.js';
export { runBroker } from '../cli/run-broker.js';
