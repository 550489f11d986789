import { X509Certificate } from 'node:crypto';
import { appendFileSync, copyFileSync, readFileSync } from 'node:fs';
import { expect, onTestFinished, test, vi } from 'vitest';
import { kafkaMachines, listenKafka } from '../../src/exports/kafka.js';
import { NodeMetrics } from '../../src/metrics/node-metrics.js';
import { startCluster, until } from '../cluster/harness.js';
import { Authority } from '../security/authority.js';

const NAME = 'varve_certificate_expiry_timestamp_seconds';

/** Returns the metric series for the first certificate in `source`, as served from `file`. */
function seriesOf(source: string, file: string | null = source): string {
  const { subject, serialNumber, validTo } = new X509Certificate(readFileSync(source));
  const labels = file === null ? '' : `{file="${file}",subject="${subject}",serial="${serialNumber}"}`;
  return `${NAME}${labels} ${Date.parse(validTo) / 1000}`;
}

test('each served or trusted certificate has one metric series, which is updated when it is renewed', async () => {
  const [ours, theirs] = [new Authority(), new Authority()];
  const tls = ours.node(1);
  const { certFile, keyFile } = theirs.issue({ commonName: 'kafka', days: 3 });
  appendFileSync(certFile, readFileSync(theirs.caFile));
  const node = (await startCluster(1, { tls, machines: kafkaMachines })).node(1);
  const listener = await listenKafka(node, { tls: { certFile, keyFile, caFile: ours.caFile } });
  onTestFinished(() => listener.close());
  const metrics = new NodeMetrics(node);
  onTestFinished(() => metrics.close());
  const series = async () => (await metrics.text()).split('\n').filter((line) => line.startsWith(NAME));

  const own = [seriesOf(tls.certFile, null), seriesOf(ours.caFile)];
  expect(await series()).toEqual([...own, seriesOf(certFile), seriesOf(theirs.caFile, certFile)]);

  const renewed = theirs.issue({ commonName: 'kafka', days: 20 });
  copyFileSync(renewed.certFile, certFile);
  copyFileSync(renewed.keyFile, keyFile);
  node.reload();
  expect(await series()).toEqual([...own, seriesOf(renewed.certFile, certFile)]);
  await listener.close();
  expect(await series()).toEqual(own);
});

test('a node whose certificate has expired warns, and stays ready', async () => {
  const tls = new Authority().node(1);
  const node = (await startCluster(1, { tls })).node(1);
  await until('it is ready', () => node.status().health.reasons.length === 0);
  expect(node.status().health.warnings).toEqual([]);
  const later = vi.spyOn(Date, 'now').mockReturnValue(Date.now() + 2 * 86_400_000);
  const { health } = node.status();
  later.mockRestore();
  const warnings = ['the clock has jumped forward', `${tls.certFile} has expired`];
  expect(health).toMatchObject({ reasons: [], warnings: warnings.map((each) => expect.stringContaining(each)) });
});
