/** DescribeUserScramCredentials and AlterUserScramCredentials (KIP-554). */
import { type AccessChange, checkAccessChange, type ScramMechanism, type UserDescription } from '../../../main.js';
import { outcomeOf, repeated, requireOnCluster } from '../admin/requests.js';
import { AlterUserScramCredentials, DescribeUserScramCredentials } from '../protocol/apis/security.js';
import { KafkaError } from '../protocol/errors.js';
import type { RequestOf } from '../protocol/schema.js';
import type { Broker, RequestContext } from '../server/contract.js';
import { store } from './acl-admin.js';

/** SCRAM mechanisms, indexed by Kafka's code for them. */
const MECHANISMS: readonly (ScramMechanism | undefined)[] = [undefined, 'SCRAM-SHA-256', 'SCRAM-SHA-512'];

type Request = RequestOf<typeof AlterUserScramCredentials>;
type Alteration = Request['deletions'][number] | Request['upsertions'][number];

export function serveScramAdmin(broker: Broker): void {
  const failed = (_request: unknown, errorCode: number, errorMessage: string | null) => ({ errorCode, errorMessage });

  broker.handle(
    DescribeUserScramCredentials,
    [0, 0],
    async ({ users }, context) => {
      requireOnCluster(context, 'describe');
      const known = await usersWithScram(context);
      const names = users?.length ? users.map(({ name }) => name) : [...known.keys()];
      const results = await context.map(names, async (user) => ({
        user,
        ...(await outcomeOf(async () => {
          if (!known.has(user)) throw new KafkaError('RESOURCE_NOT_FOUND', 'The user has no SCRAM credential.');
          const credentialInfos = Object.entries(known.get(user)!.scram).map(([mechanism, iterations]) => {
            return { mechanism: MECHANISMS.indexOf(mechanism as ScramMechanism), iterations };
          });
          return { credentialInfos };
        })),
      }));
      return { errorMessage: null, results };
    },
    { failed },
  );

  broker.handle(
    AlterUserScramCredentials,
    [0, 0],
    async (request, context) => {
      requireOnCluster(context, 'alter');
      const known = await usersWithScram(context);
      // Each user's alterations succeed or fail together.
      const results = await context.map([...byUser(request)], async ([user, alterations]) => {
        const checked = await outcomeOf(async () => ({ changes: await changesOf(alterations, known.get(user)) }));
        return { user, ...(checked.changes === undefined ? checked : await store(checked.changes, context)) };
      });
      return { results };
    },
    {
      failed: (request, errorCode, errorMessage) => ({
        results: Array.from(byUser(request).keys(), (user) => ({ user, errorCode, errorMessage })),
      }),
    },
  );
}

async function usersWithScram({ node }: RequestContext): Promise<Map<string, UserDescription>> {
  const { users } = await node.access.describe();
  return new Map(users.filter(({ scram }) => Object.keys(scram).length > 0).map((user) => [user.name, user]));
}

/** Groups alterations by user. Deletions come last, so that replacing a user's only credential does not remove the user. */
function byUser({ deletions, upsertions }: Request): Map<string, Alteration[]> {
  const users = new Map<string, Alteration[]>();
  for (const alteration of [...upsertions, ...deletions]) {
    if (!users.has(alteration.name)) users.set(alteration.name, []);
    users.get(alteration.name)!.push(alteration);
  }
  return users;
}

/** @throws KafkaError */
async function changesOf(alterations: Alteration[], user: UserDescription | undefined): Promise<AccessChange[]> {
  if (repeated(alterations.map(({ mechanism }) => mechanism)).size > 0)
    throw new KafkaError('DUPLICATE_RESOURCE', 'The request changes one credential twice.');
  const changes: AccessChange[] = [];
  for (const { name, mechanism: code, ...rest } of alterations) {
    const mechanism = MECHANISMS[code];
    if (mechanism === undefined) throw new KafkaError('UNSUPPORTED_SASL_MECHANISM', 'Unknown SCRAM mechanism.');
    const credential = 'salt' in rest ? rest : null;
    if (credential === null && user?.scram[mechanism] === undefined)
      throw new KafkaError('RESOURCE_NOT_FOUND', `The user has no ${mechanism} credential.`);
    const change = { type: 'set-scram', name, mechanism, credential } as const;
    await checkAccessChange(change).catch(({ message }: Error) => {
      throw new KafkaError('UNACCEPTABLE_CREDENTIAL', message);
    });
    changes.push(change);
  }
  return changes;
}
