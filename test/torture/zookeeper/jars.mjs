// Fetches a version of ZooKeeper with Maven, once.
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const CACHE = join(import.meta.dirname, '../../../node_modules/.cache/zookeeper');
/** The server needs the first two, but does not declare them. */
const LIBRARIES = [
  'io.dropwizard.metrics:metrics-core:4.1.12.1',
  'org.xerial.snappy:snappy-java:1.1.10.5',
  'org.slf4j:slf4j-api:1.7.36',
  'org.slf4j:slf4j-simple:1.7.36',
];

function dependencyOf(name) {
  const [group, artifact, version] = name.split(':');
  return `<dependency><groupId>${group}</groupId><artifactId>${artifact}</artifactId><version>${version}</version></dependency>`;
}

export function classPathOf(version) {
  const folder = join(CACHE, version);
  if (!existsSync(folder)) {
    const dependencies = [`org.apache.zookeeper:zookeeper:${version}`, ...LIBRARIES].map(dependencyOf).join('');
    const project =
      '<modelVersion>4.0.0</modelVersion><groupId>x</groupId><artifactId>x</artifactId><version>1</version>';
    mkdirSync(CACHE, { recursive: true });
    writeFileSync(join(CACHE, 'pom.xml'), `<project>${project}<dependencies>${dependencies}</dependencies></project>`);
    const flags = [`-DoutputDirectory=${folder}.part`, '-DexcludeGroupIds=ch.qos.logback'];
    execFileSync('mvn', ['-q', '-B', 'dependency:copy-dependencies', ...flags], { cwd: CACHE });
    renameSync(`${folder}.part`, folder);
  }
  return `${folder}/*`;
}
