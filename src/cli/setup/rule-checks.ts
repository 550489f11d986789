/** Reports the ACL rules and policies that match nothing. */
import type { AccessDescription } from '../../access/access-listing.js';
import { ClusterClient } from '../../client/cluster-client.js';
import { resolveClientOptions } from '../../client/resolved-options.js';
import { VarveError } from '../../errors/errors.js';
import { FrameType } from '../../rpc/protocol.js';
import type { Target } from './cluster-checks.js';
import { type Finding, warning } from './findings.js';

export async function checkRules({ brokers, tls, timeoutMs }: Target): Promise<Finding[]> {
  const cluster = new ClusterClient(
    resolveClientOptions({ brokers, requestTimeoutMs: timeoutMs, ...(tls && { tls }) }),
  );
  try {
    const { body } = await cluster.requestAny('the ACL rules', FrameType.DescribeAccess, ['unmatched']);
    const { unmatched = [] } = JSON.parse(body.toString()) as Pick<AccessDescription, 'unmatched'>;
    return unmatched.map((flaw) => warning('rules', flaw, 'See "varve acl list" and "varve policy list".'));
  } catch (error) {
    if (!(error instanceof VarveError)) throw error;
    return [warning('rules', `the ACL rules and policies were not checked: ${error.message}`, 'Run this again later.')];
  } finally {
    await cluster.close();
  }
}
