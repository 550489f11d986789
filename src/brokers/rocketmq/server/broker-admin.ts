/**
 * What mqadmin, the dashboard and the exporter ask about one broker, by request code: its settings (26), status (28), rates (315) and
 * producers (328). The figures are those of this node's clients.
 */
import { quote, RemotingError, Status } from '../protocol/codes.js';
import { jsonBody } from '../protocol/command.js';
import { CLUSTER_NAME } from '../protocol/message.js';
import type { Handler } from './broker.js';
import { clusterBrokers } from './name-server.js';
import type { Figure, Meter, Period } from './traffic.js';

const THREAD_POOL_FIGURES = ['send', 'pull']
  .flatMap((pool) => [`${pool}ThreadPoolQueueSize`, `${pool}ThreadPoolQueueHeadWaitTimeMills`])
  .concat('pageCacheLockTimeMills');

/** RocketMQ's statistics that Varve has: what each one's key names, and its figure. */
const STATISTICS = new Map<string, readonly ['sent' | 'received' | 'topic' | 'subscription', Figure]>([
  ['BROKER_PUT_NUMS', ['sent', 'messages']],
  ['BROKER_GET_NUMS', ['received', 'messages']],
  ['TOPIC_PUT_NUMS', ['topic', 'messages']],
  ['TOPIC_PUT_SIZE', ['topic', 'bytes']],
  ['GROUP_GET_NUMS', ['subscription', 'messages']],
  ['GROUP_GET_SIZE', ['subscription', 'bytes']],
  ['SNDBCK_PUT_NUMS', ['subscription', 'sentBack']],
]);

export const brokerConfig: Handler = (broker, client) => {
  const { node, settings } = broker;
  const config = {
    brokerClusterName: CLUSTER_NAME,
    brokerName: clusterBrokers(broker, client).find(({ nodeId }) => nodeId === node.cluster.view.nodeId)!.name,
    autoCreateTopicEnable: settings.autoCreateTopics,
    autoCreateSubscriptionGroup: true,
    enablePropertyFilter: true,
    messageDelayLevel: settings.delayLevelsMs.map((ms) => `${ms / 1000}s`).join(' '),
    transactionTimeOut: settings.transactionTimeoutMs,
    transactionCheckInterval: settings.transactionCheckIntervalMs,
    transactionCheckMax: settings.transactionCheckMax,
  };
  const lines = Object.entries(config).map(([name, value]) => `${name}=${value}\n`);
  return { body: Buffer.from(lines.join('')) };
};

export const brokerStatus: Handler = ({ node, traffic: { sent, received, startedAt } }) => {
  const rates = (meter: Meter, figure: Figure): string =>
    (['tenSeconds', 'minute', 'tenMinutes'] as const).map((period) => meter.over(period, figure).tps).join(' ');
  const table = {
    brokerActive: true,
    brokerVersionDesc: 'Varve',
    nodeId: node.cluster.view.nodeId,
    bootTimestamp: startedAt,
    putTps: rates(sent, 'messages'),
    getTransferredTps: rates(received, 'messages'),
    getTotalTps: rates(received, 'pulls'),
    msgPutTotalTodayNow: sent.total.messages,
    msgPutTotalTodayMorning: sent.mornings.today,
    msgPutTotalYesterdayMorning: sent.mornings.yesterday,
    msgGetTotalTodayNow: received.total.messages,
    msgGetTotalTodayMorning: received.mornings.today,
    msgGetTotalYesterdayMorning: received.mornings.yesterday,
    // Varve has no thread pools, but mqadmin prints "null" for each of their figures that is missing.
    ...Object.fromEntries(THREAD_POOL_FIGURES.map((name) => [name, 0])),
  };
  return jsonBody({ table: Object.fromEntries(Object.entries(table).map(([name, value]) => [name, String(value)])) });
};

export const brokerStatistic: Handler = ({ traffic }, client, request) => {
  const [name, key] = [request.text('statsName'), request.text('statsKey')];
  const statistic = STATISTICS.get(name);
  if (statistic === undefined) throw new RemotingError(Status.NotSupported, `the statistic ${quote(name)} is not kept`);
  const [kind, figure] = statistic;
  const [topic, group] = key.split('@');
  const meter =
    kind === 'sent' || kind === 'received'
      ? traffic[kind]
      : traffic.find(client.topic(undefined, topic), kind === 'subscription' ? client.group(group) : undefined);
  // The tools take this code to mean that a broker has had no such traffic.
  if (meter === undefined) throw new RemotingError(Status.SystemError, `this node has no ${name} of ${quote(key)}`);
  const over = (period: Period): object => meter.over(period, figure);
  return jsonBody({ statsMinute: over('minute'), statsHour: over('hour'), statsDay: over('day') });
};

export const brokerProducers: Handler = ({ directory }, client) => {
  const groups = new Map<string, object[]>();
  for (const { producerGroups, transport, release } of directory.local) {
    for (const name of producerGroups) {
      if (!client.access.allows('produce', { type: 'transactionalId', name })) continue;
      if (!groups.has(name)) groups.set(name, []);
      const remoteIP = `${transport.remote.host}:${transport.remote.port}`;
      groups.get(name)!.push({ clientId: transport.name, remoteIP, ...release });
    }
  }
  return jsonBody({ data: Object.fromEntries(groups) });
};
