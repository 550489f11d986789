/**
 * The folder that `varve cluster init` writes. A file that exists is kept, so a second run completes an interrupted one or adds
 * hosts. Only the layout, the hosts' unedited copies of the users and ACLs and, on request, certificates, settings and the password are replaced.
 * A change of the number of nodes appends to the configurations, and deletes no key.
 *
 *   cluster.json                 the layout
 *   ca.key, ca.pem               the CA; its key goes to no host
 *   users.yaml, access.yaml      the administrator and its rights
 *   copied.sha256                the versions of those two that hosts' folders were given
 *   admin/                       its key, certificate and password, and the variables for a shell
 *   monitor/                     the same without a password, for a client that gets the right to monitor
 *   hosts/<host>/                all that one host needs
 *   hosts/<host>/versions.sha256 the versions that its YAML files have had, which install.sh may replace
 *   hosts/<host>/retired         the ids of the nodes that install.sh stops, once the cluster has removed them
 *   hosts/<host>/restored-from   the id of the cluster whose backup this one starts from
 */
import { createHash, createPrivateKey, randomBytes, X509Certificate } from 'node:crypto';
import { existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { basename, dirname, join, resolve } from 'node:path';
import { replaceFile } from '../../backup/files.js';
import { parseAccessRules } from '../../access/access-rules.js';
import { parseUsers } from '../../access/users.js';
import { VarveError } from '../../errors/errors.js';
import { shellWord } from '../../input/terminal-text.js';
import { readTextFile } from '../../input/text-file.js';
import { VARVE_PACKAGE } from '../../system/package-files.js';
import { nodeName } from '../../rpc/peer-certificate.js';
import { setFileUser } from '../brokers/users-file.js';
import { type Authority, issue, issueAuthority, missingHosts, newKey, reissue, type Subject } from './certificates.js';
import { editsOf, withSettings } from './config-edits.js';
import { hostFolder, type Layout, type PlannedNode, planNodes } from './layout.js';
import { addressOf, nodeConfig, sharingLines } from './node-config.js';

const ADMIN = 'admin';
const MONITOR = 'monitor';
const LAYOUT_FILE = 'cluster.json';

const COPIED_FILE = 'copied.sha256';
const VERSIONS_FILE = 'versions.sha256';
/** These files must be identical on all nodes. */
const SHARED_FILES = ['users.yaml', 'access.yaml'];

const ACCESS_RULES = `# Whatever no rule allows is denied. Give every node the same file; it is reloaded while they run.
# "varve acl add" stores further rules in the cluster.
rules:
  - who: [CN:${ADMIN}, User:${ADMIN}]
    may: [admin, produce, consume]
`;

export interface FolderOptions {
  readonly days: number;
  /** Whether to reissue the existing certificates, keeping their keys. */
  readonly renew: boolean;
  readonly newPassword: boolean;
}

export interface FolderChanges {
  /** The folder of the cluster that is being restored. */
  readonly former?: ClusterFolder | undefined;
  /** The settings to change in the configurations that exist. */
  readonly settings?: Layout['settings'] | undefined;
}

export class ClusterFolder {
  /** Paths written, relative to the folder. */
  readonly written: string[] = [];
  /** The shared files that were updated in the hosts' folders. */
  readonly updated = new Set<string>();
  /** Hosts' copies of shared files that may have been edited there, and were kept. */
  readonly differing: string[] = [];
  readonly #root: string;
  readonly #options: FolderOptions;

  constructor(root: string, options: FolderOptions) {
    this.#root = resolve(root);
    this.#options = options;
  }

  /** Reads the folder's cluster layout; undefined for a new cluster. @throws VarveError INVALID_CONFIG if the folder holds something else */
  readLayout(): Layout | undefined {
    if (!this.#has(LAYOUT_FILE)) {
      const names = existsSync(this.#root) ? readdirSync(this.#root) : [];
      if (names.every((name) => name === `${LAYOUT_FILE}.tmp`)) return undefined;
      throw invalid(`${this.#root} is not empty and has no ${LAYOUT_FILE}: choose another folder with --out`);
    }
    const text = readTextFile(join(this.#root, LAYOUT_FILE));
    try {
      const layout = JSON.parse(text) as Layout;
      const { clusterId, data, nodesPerHost, ports, hosts, roster, names = [] } = layout;
      if (
        clusterId.length > 0 &&
        data.length > 0 &&
        nodesPerHost > 0 &&
        ports['varve'] &&
        hosts.length > 0 &&
        (roster === undefined ||
          (roster.initialNodes > 0 &&
            roster.nodesWithOwnPorts > 0 &&
            roster.hosts.every((host) => hosts.flat().includes(host)))) &&
        [...hosts, names].every(Array.isArray)
      )
        return layout;
    } catch {
      // An unreadable layout file is reported below, like one with invalid contents.
    }
    throw invalid(`${join(this.#root, LAYOUT_FILE)} is damaged: restore it from a copy`);
  }

  /** The operator's changes to the configuration of the node that `successor` replaces: that of its host, or else the first. */
  editsOf(layout: Layout, successor: PlannedNode): Record<string, string> {
    const nodes = planNodes(layout);
    const onHost = nodes.filter(({ host }) => host === successor.host);
    const node = onHost.find(({ ports }) => ports['varve'] === successor.ports['varve']) ?? onHost[0] ?? nodes[0]!;
    const name = `${hostFolder(node.host)}/node-${node.id}.yaml`;
    if (!this.#has(name)) return {};
    const path = join(this.#root, name);
    return editsOf(nodeConfig(layout, node, nodes), readTextFile(path), path);
  }

  /** @param configs the configuration of each node */
  async write(layout: Layout, configs: ReadonlyMap<PlannedNode, string>, changes: FolderChanges = {}): Promise<void> {
    const { former, settings } = changes;
    // Load the existing CA before changing anything: the nodes would not trust a second one.
    const ownAuthority = ['ca.pem', 'admin', 'hosts'].some((name) => this.#has(name)) ? this.#authority() : undefined;
    const known = ownAuthority ?? (former === undefined ? undefined : former.#authority());
    this.#checkCopies(layout);
    mkdirSync(this.#root, { recursive: true, mode: 0o700 });
    await replaceFile(this.#root, LAYOUT_FILE, `${JSON.stringify(layout, null, 2)}\n`);
    this.#create('.gitignore', '*\n');
    if (former !== undefined) this.#inherit(former, layout);
    const ca = known ?? (await this.#createAuthority(layout.clusterId));
    await this.#writeAdministrator(ca, layout, [...configs.keys()]);
    await this.#recordSharedFiles();
    await this.#recordHostFiles(layout);
    for (const [{ id, host }, config] of configs) {
      const folder = hostFolder(host);
      const hosts = [...new Set([nodeName(id, layout.clusterId), host, ...(layout.names ?? [])])];
      await this.#certify(ca, `${folder}/node-${id}`, { commonName: `node-${id}`, hosts }, layout.names);
      this.#create(`${folder}/node-${id}.yaml`, config);
      await this.#appendMissing(`${folder}/node-${id}.yaml`, sharingLines(layout));
      if (settings !== undefined) {
        const path = join(this.#root, `${folder}/node-${id}.yaml`);
        await this.#replace(`${folder}/node-${id}.yaml`, withSettings(readTextFile(path), settings, path));
      }
    }
    for (const host of layout.hosts.flat()) {
      const folder = hostFolder(host);
      this.#create(`${folder}/ca.pem`, ca.certificate);
      for (const name of SHARED_FILES) this.#copy(name, `${folder}/${name}`);
      this.#writeInstaller(folder);
      if (layout.restoredFrom !== undefined) this.#create(`${folder}/restored-from`, `${layout.restoredFrom}\n`);
      const retired = [...configs.keys()].filter((node) => node.host === host && node.isRetired);
      // The list is emptied and not deleted, since the folder may be copied over an earlier copy.
      if (retired.length > 0 || this.#has(`${folder}/retired`))
        await this.#replace(`${folder}/retired`, retired.map(({ id }) => `${id}\n`).join(''));
    }
    await this.#recordHostFiles(layout);
  }

  async #recordHostFiles({ hosts }: Layout): Promise<void> {
    for (const folder of hosts.flat().map(hostFolder)) {
      if (!this.#has(folder)) continue;
      const list = `${folder}/${VERSIONS_FILE}`;
      const known = this.#has(list) ? this.#read(list).split('\n').filter(Boolean) : [];
      const names = readdirSync(join(this.#root, folder)).filter((name) => name.endsWith('.yaml'));
      const lines = new Set([...known, ...names.map((name) => `${this.#versionOf(`${folder}/${name}`)}  ${name}`)]);
      if (lines.size > known.length)
        await replaceFile(join(this.#root, folder), VERSIONS_FILE, `${[...lines].join('\n')}\n`);
    }
  }

  /** Takes over what clients depend on: the CA, the users and their rights. A host that stays keeps the files that were added for it. */
  #inherit(former: ClusterFolder, { hosts }: Layout): void {
    const isAdded = (name: string): boolean =>
      /\.(?:pem|key|yaml)$/.test(name) && !/^node-\d+\./.test(name) && !SHARED_FILES.includes(name);
    const added = hosts
      .flat()
      .map(hostFolder)
      .filter((folder) => former.#has(folder))
      .flatMap((folder) =>
        readdirSync(join(former.#root, folder)).flatMap((name) => (isAdded(name) ? `${folder}/${name}` : [])),
      );
    for (const name of ['ca.key', 'ca.pem', ...SHARED_FILES, 'admin/password', ...added])
      if (former.#has(name)) this.#create(name, readFileSync(join(former.#root, name)));
  }

  #writeInstaller(folder: string): void {
    const script = `${folder}/install.sh`;
    // The script of an earlier release is kept beside the new one, in case it was edited.
    if (this.#has(script) && !this.#read(script).includes('prepare-data.sh'))
      renameSync(join(this.#root, script), join(this.#root, `${script}.old`));
    for (const name of ['install.sh', 'prepare-data.sh', 'varve@.service', 'varve-started.service', 'varve.target']) {
      this.#create(`${folder}/${name}`, readFileSync(join(VARVE_PACKAGE!.root, 'deploy/systemd', name), 'utf8'));
    }
  }

  /** Appends the `key: value` lines whose keys a configuration lacks. */
  async #appendMissing(name: string, lines: readonly string[]): Promise<void> {
    if (lines.length === 0) return;
    const text = readTextFile(join(this.#root, name));
    const missing = lines.filter((line) => !text.includes(`\n${line.split(' ')[0]}`));
    if (missing.length > 0) await this.#replace(name, `${text}\n${missing.join('\n')}\n`);
  }

  async #replace(name: string, text: string): Promise<void> {
    if (this.#has(name) && this.#read(name) === text) return;
    await replaceFile(join(this.#root, dirname(name)), basename(name), text);
    this.written.push(name);
  }

  /**
   * Detects edited copies of the users and ACL files, so that a new host does not get an outdated password.
   * @throws VarveError INVALID_CONFIG
   */
  #checkCopies({ hosts }: Layout): void {
    const folders = hosts.flat().map(hostFolder);
    for (const name of SHARED_FILES.filter((each) => this.#has(each))) {
      const path = join(this.#root, name);
      (name === 'users.yaml' ? parseUsers : parseAccessRules)(readTextFile(path), path);
      const known = [...this.#copiedVersions(), this.#versionOf(name)];
      const copies = folders.map((folder) => `${folder}/${name}`);
      const edited = copies.filter((copy) => this.#has(copy) && !known.includes(this.#versionOf(copy)));
      if (edited.length > 0 && (this.#options.newPassword || !copies.every((copy) => this.#has(copy))))
        throw invalid(differenceOf(this.#root, edited[0]!));
      this.differing.push(...edited);
    }
  }

  #copiedVersions(): string[] {
    return this.#has(COPIED_FILE) ? this.#read(COPIED_FILE).trim().split(/\s+/) : [];
  }

  #versionOf(name: string): string {
    return createHash('sha256').update(this.#read(name)).digest('hex');
  }

  async #recordSharedFiles(): Promise<void> {
    const present = SHARED_FILES.filter((name) => this.#has(name));
    const versions = new Set([...this.#copiedVersions(), ...present.map((name) => this.#versionOf(name))]);
    await replaceFile(this.#root, COPIED_FILE, `${[...versions].join('\n')}\n`);
  }

  #copy(name: string, copy: string): void {
    const bytes = readFileSync(join(this.#root, name));
    if (this.#has(copy) && !this.differing.includes(copy) && this.#versionOf(copy) !== this.#versionOf(name)) {
      rmSync(join(this.#root, copy));
      this.updated.add(name);
    }
    this.#create(copy, bytes);
  }

  #authority(): Authority {
    const keyFile = join(this.#root, 'ca.key');
    const missing = ['ca.key', 'ca.pem'].find((name) => !this.#has(name));
    if (missing !== undefined)
      throw invalid(`${join(this.#root, missing)} is missing: put it back to issue certificates`);
    const ca = { certificate: this.#read('ca.pem'), key: this.#read('ca.key') };
    try {
      if (new X509Certificate(ca.certificate).checkPrivateKey(createPrivateKey(ca.key))) return ca;
    } catch {
      // The error's cause is dropped, since it may quote the private key.
    }
    throw invalid(`${keyFile} is not the key of ca.pem: restore both from a copy`);
  }

  async #createAuthority(clusterId: string): Promise<Authority> {
    this.#create('ca.key', newKey());
    this.#create('ca.pem', await issueAuthority(clusterId, this.#read('ca.key')));
    return this.#authority();
  }

  async #writeAdministrator(ca: Authority, { ports }: Layout, nodes: readonly PlannedNode[]): Promise<void> {
    for (const client of [ADMIN, MONITOR]) await this.#writeClient(ca, client, nodes);
    const { newPassword } = this.#options;
    if (newPassword) {
      // A folder of an earlier release has no record of the shared files' current version, so record it before it is replaced.
      await this.#recordSharedFiles();
      rmSync(join(this.#root, 'admin/password'), { force: true });
    }
    if (newPassword || !this.#has('users.yaml')) {
      this.#create('admin/password', `${randomBytes(16).toString('hex')}\n`);
      const password = async (): Promise<string> => this.#read('admin/password').trim();
      const signsRequests = Object.keys(ports).some((name) => name.startsWith('rocketmq'));
      await setFileUser(join(this.#root, 'users.yaml'), ADMIN, password, signsRequests);
      this.written.push('users.yaml');
    }
    this.#create('access.yaml', ACCESS_RULES);
  }

  /** Writes a certificate for the `varve` command, and the variables that make a shell use it. */
  async #writeClient(ca: Authority, name: string, nodes: readonly PlannedNode[]): Promise<void> {
    await this.#certify(ca, `${name}/${name}`, { commonName: name, hosts: [] });
    const variables = Object.entries({
      VARVE_BROKERS: nodes.map((node) => addressOf(node)).join(','),
      VARVE_TLS_CERT_FILE: join(this.#root, `${name}/${name}.pem`),
      VARVE_TLS_KEY_FILE: join(this.#root, `${name}/${name}.key`),
      VARVE_TLS_CA_FILE: join(this.#root, 'ca.pem'),
    });
    this.#create(`${name}/env`, variables.map(([key, value]) => `export ${key}=${shellWord(value)}\n`).join(''));
  }

  /**
   * Writes `<name>.key` and `<name>.pem`. A renewal needs only the old certificate, so keys may have been moved away.
   * @param required a certificate that lacks one of these names is renewed
   */
  async #certify(ca: Authority, name: string, subject: Subject, required: readonly string[] = []): Promise<void> {
    const { days, renew } = this.#options;
    const [key, pem] = [`${name}.key`, `${name}.pem`];
    if (!this.#has(pem)) {
      this.#create(key, newKey());
      this.#create(pem, await issue(ca, subject, this.#read(key), days));
    } else if (renew || (required.length > 0 && missingHosts(this.#read(pem), required).length > 0)) {
      await this.#replace(pem, await reissue(ca, this.#read(pem), subject.hosts, days));
    }
  }

  #create(name: string, text: string | Buffer): void {
    if (this.#has(name)) return;
    const path = join(this.#root, name);
    mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
    try {
      writeFileSync(path, text, { flag: 'wx', mode: 0o600, flush: true });
    } catch (error) {
      // Remove a partly written file, which the next run would otherwise keep.
      if ((error as NodeJS.ErrnoException).code !== 'EEXIST') rmSync(path, { force: true });
      throw error;
    }
    this.written.push(name);
  }

  #has(name: string): boolean {
    return existsSync(join(this.#root, name));
  }

  #read(name: string): string {
    return readFileSync(join(this.#root, name), 'utf8');
  }
}

export function differenceOf(root: string, copy: string): string {
  const original = join(root, basename(copy));
  return `${join(root, copy)} differs from ${original}. Put the current version in the latter, delete the hosts' copies, and run this again`;
}

function invalid(message: string): VarveError {
  return new VarveError('INVALID_CONFIG', message);
}
