/**
 * Erases a person from any amount of data, by purging only a small table that has an encryption key for each person.
 *   npx tsc --ignoreConfig --module nodenext --types node erasure.ts
 */
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto';
import type { Table } from 'varve/table';

const NONCE_BYTES = 12;
const TAG_BYTES = 16;

/** The table must have `valueEncoding: 'buffer'`. A person's id is not encrypted, so it must say nothing about them. */
export function openKeys(keys: Table<string, Buffer>) {
  return {
    async encrypt(personId: string, text: string): Promise<Buffer> {
      let key = await keys.get(personId);
      for (; key === undefined; key = await keys.get(personId))
        await keys.batchIf([{ key: personId, revision: 0 }], [{ type: 'put', key: personId, value: randomBytes(32) }]);
      const nonce = randomBytes(NONCE_BYTES);
      const cipher = createCipheriv('aes-256-gcm', key, nonce);
      return Buffer.concat([nonce, cipher.update(text), cipher.final(), cipher.getAuthTag()]);
    },

    /** @returns undefined once the person is erased. Never use the id again, since a new key cannot decrypt the old data */
    async decrypt(personId: string, bytes: Buffer): Promise<string | undefined> {
      const key = await keys.get(personId);
      if (key === undefined) return undefined;
      const decipher = createDecipheriv('aes-256-gcm', key, bytes.subarray(0, NONCE_BYTES));
      decipher.setAuthTag(bytes.subarray(-TAG_BYTES));
      return Buffer.concat([decipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)), decipher.final()]).toString();
    },

    async erase(personId: string): Promise<void> {
      await keys.del(personId);
      await keys.purge();
    },
  };
}
