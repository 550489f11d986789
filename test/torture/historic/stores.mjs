// How to open each JavaScript store of bugs.mjs, in both of its versions.
import fs from 'node:fs';
import { createRequire } from 'node:module';
import { promisify } from 'node:util';

const require = createRequire(import.meta.url);

export const STORES = {
  'write-file-atomic': (data) => ({
    get: (key) => (fs.existsSync(`${data}/${key}`) ? fs.readFileSync(`${data}/${key}`) : undefined),
    put: (key, value) => require('write-file-atomic').sync(`${data}/${key}`, value),
  }),
  async nedb(data) {
    const db = new (require('nedb'))({ filename: `${data}/db` });
    const call = (name, ...args) => promisify(db[name]).apply(db, args);
    await call('loadDatabase');
    return {
      get: async (_id) => (await call('findOne', { _id }))?.value,
      put: (_id, value) => call('update', { _id }, { _id, value }, { upsert: true }),
      close() {},
    };
  },
  conf(data) {
    const db = new (require('conf'))({ cwd: data });
    return { get: (key) => db.get(key), put: (key, value) => db.set(key, value) };
  },
  'node-localstorage'(data) {
    const db = new (require('node-localstorage').LocalStorage)(data);
    return { get: (key) => db.getItem(key), put: (key, value) => db.setItem(key, value) };
  },
  async lowdb(data) {
    const File = (await import('lowdb')).JSONFileSync ?? require('lowdb/adapters/FileSync');
    const file = new File(`${data}/db.json`);
    const content = file.read() ?? {};
    return { get: (key) => content[key], put: (key, value) => file.write(Object.assign(content, { [key]: value })) };
  },
};
