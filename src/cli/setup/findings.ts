/** The findings that `varve doctor` reports, and the checks shared by its host and cluster modes. */
import type { X509Certificate } from 'node:crypto';
import { isIP } from 'node:net';

export interface Finding {
  /** The finding's severity. 'failure' means that a node or a client cannot work, or that data is already at risk. */
  readonly level: 'ok' | 'warning' | 'failure';
  /** The check's stable name, for scripts. */
  readonly check: string;
  readonly message: string;
  readonly advice?: string;
}

export const ok = (check: string, message: string): Finding => ({ level: 'ok', check, message });

export function warning(check: string, message: string, advice: string): Finding {
  return { level: 'warning', check, message, advice };
}

export function failure(check: string, message: string, advice: string): Finding {
  return { level: 'failure', check, message, advice };
}

/** Returns `findings`, or a single 'ok' finding if there are none. */
export function orOk(check: string, message: string, findings: readonly Finding[]): readonly Finding[] {
  return findings.length > 0 ? findings : [ok(check, message)];
}

const DAY_MS = 86_400_000;
const EXPIRY_WARNING_DAYS = 30;
const SLOW_FSYNC_MS = 20;
export const SET_CLOCK = 'Synchronize the clock, for example with "timedatectl set-ntp true".';

export function judgeFsync(where: string, medianMs: number): Finding {
  const message = `${where}: the median fsync takes ${medianMs.toFixed(1)} ms`;
  if (medianMs <= SLOW_FSYNC_MS) return ok('fsync', message);
  return warning('fsync', message, 'Every durable write waits for it. Use an SSD that nothing else keeps busy.');
}

/** Checks a certificate's validity period. There is no finding unless it is invalid now or expires soon. */
export function judgeValidity(what: string, { validFrom, validTo }: X509Certificate): Finding[] {
  const renew = 'Renew it. "varve cluster init --renew" does so for all but the CA, if that command made them.';
  const days = Math.floor((Date.parse(validTo) - Date.now()) / DAY_MS);
  if (Date.parse(validFrom) > Date.now())
    return [failure('certificates', `${what} is not valid before ${validFrom}`, SET_CLOCK)];
  if (days < 0) return [failure('certificates', `${what} expired on ${validTo}`, renew)];
  return days < EXPIRY_WARNING_DAYS ? [warning('certificates', `${what} expires on ${validTo}`, renew)] : [];
}

/** Checks that a certificate covers `host`. Third-party clients verify the host name; Varve's own do not. */
export function judgeHostName(what: string, certificate: X509Certificate, host: string): Finding[] {
  if ((isIP(host) === 0 ? certificate.checkHost(host) : certificate.checkIP(host)) !== undefined) return [];
  const advice = `Add ${host} to its subject alternative names, or advertise a name that it has.`;
  return [failure('certificates', `${what} is not valid for the advertised host ${host}`, advice)];
}
