/** Runs commands on the hosts of hosts.sh, takes commands from the manual, and keeps account of the acknowledged records. */
import assert from 'node:assert/strict';
import { copyFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually, read, run } from '../tools.mjs';

export const PASSWORD = 'lab-password';
const TIMEOUT_MS = 900_000;
const KCAT = `kcat -b host1:9093,host2:9093,host3:9093,host4:9093 -t orders -X security.protocol=sasl_ssl -X ssl.ca.location=ca.pem \
  -X sasl.mechanism=SCRAM-SHA-512 -X sasl.username=shop -X sasl.password=${PASSWORD}`;

export const hosts = (...args) =>
  run('bash', [join(import.meta.dirname, 'hosts.sh'), ...args], { timeout: TIMEOUT_MS });
export const on = (host, script) => hosts('on', host, `set -e\n${script}`);

/** Runs commands as the administrator. Any that fails ends them, unless a loop or a list of the manual goes on after it. */
export const sre = (script) => hosts('sre', `set -e; PASSWORD=${PASSWORD}\n${script}`);

/** The text of a guide's section, such as "hosts.md#Replace a disk". */
function section(place) {
  const [page, heading] = place.split('#');
  const [, text] = read(`docs/guides/${page}`).split(`\n## ${heading}\n`);
  assert.ok(text, `the manual lacks ${place}`);
  return text.split('\n## ')[0];
}

/** The code blocks of a section. A failure in a list is made to end a loop, so that none goes unnoticed. */
export function blocks(place) {
  return Array.from(section(place).matchAll(/```\w+\n(.*?)```/gs), ([, text]) =>
    text.replaceAll('|| break', '|| exit 1').replace(/^( {2}scp .*&&.*[^&1])$/gm, '$1 || exit 1'),
  );
}

/** The command in a section's text or table that begins with these words. */
export function command(place, start) {
  const found = Array.from(section(place).matchAll(/`([^`\n]+)`/g), ([, text]) => text).find((it) =>
    it.startsWith(start),
  );
  assert.ok(found, `${place} lacks "${start}"`);
  return found;
}

export const forHosts = (block, names) => block.replaceAll('host1 host2 host3', names);

/** Leaves this tarball as the only one in the administrator's folder. */
export function giveTarball(path) {
  copyFileSync(path, join(process.env.LAB, 'admin/home/sre/varve-lab.tgz'));
}

/** The count is kept on the administrator's machine, so that a later run can go on with the same hosts. */
const countAcknowledged = () => Number(sre('cat acknowledged 2>/dev/null || echo 0'));

/** Writes records with the application's password, and its first copy of ca.pem. */
export function write() {
  const acknowledged = countAcknowledged();
  sre(
    `[ -e ca.pem ] || cp varve-cluster/ca.pem .; seq ${acknowledged + 1} ${acknowledged + 600} | ${KCAT} -P -X acks=all -X sticky.partitioning.linger.ms=0`,
  );
  sre(`echo ${acknowledged + 600} >acknowledged`);
}

export async function checkRecords() {
  const acknowledged = countAcknowledged();
  await eventually(() => {
    const values = new Set(sre(`timeout 60 ${KCAT} -Ceq`).trim().split('\n').map(Number));
    const missing = Array.from({ length: acknowledged }, (_, i) => i + 1).filter((value) => !values.has(value));
    assert.equal(missing.length, 0, `${missing.length} of ${acknowledged} acknowledged records are missing`);
  });
  return acknowledged;
}

export const untilHealthy = () => eventually(() => sre('varve partition list --unhealthy && varve doctor'));

/** The failures and warnings of a host's own checks. */
export function hostProblems(host) {
  const report = JSON.parse(on(host, 'varve doctor --no-cluster --json || true'));
  return report.host.flatMap(({ level, message }) => (level === 'ok' ? [] : `${level}: ${message}`)).join('\n');
}
