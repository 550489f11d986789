/** Performs the steps of programs in a Java process, which all programs of a run share. Driver.java has the protocol. */
import { delimiter, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { install, runTool } from '../../../dist/bench/peers/install.js';

/** These runs are too short for the optimizing compiler to pay off. */
export const JVM_FLAGS = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-Xmx1g'];

/**
 * @param source a file with the class `Programs`
 * @returns a function that opens the session of a program
 */
export function connectJava(source, client, { addresses, launcher = [] }, { folder, cleanup, say }) {
  const jars = join(install(client, say), 'libs', '*');
  const sources = [source, join(import.meta.dirname, 'Driver.java')];
  runTool(
    'javac',
    [...JVM_FLAGS.map((flag) => `-J${flag}`), '-proc:none', '-cp', jars, '-d', folder, ...sources],
    folder,
  );
  const properties = [`-Duser.home=${folder}`, '-Dorg.slf4j.simpleLogger.defaultLogLevel=off'];
  const java = ['java', ...JVM_FLAGS, ...properties, '-cp', jars + delimiter + folder, 'Programs', ...addresses];
  const [command, ...args] = [...launcher, ...java];
  const child = cleanup.spawn(command, args, { stdio: ['pipe', 'pipe', 'inherit'] });
  const waiting = new Map();
  createInterface(child.stdout).on('line', (line) => {
    const [program, result] = line.split('\t');
    waiting.get(program)?.resolve(result);
  });
  const exited = new Promise((resolve) => child.once('exit', resolve));
  void exited.then(() => {
    for (const { reject } of waiting.values()) reject(new Error(`${source} has exited`));
  });
  const call = (program, step) =>
    new Promise((resolve, reject) => {
      waiting.set(program, { resolve, reject });
      child.stdin.write(`${[program, ...Object.entries(step).map((field) => field.join('='))].join('\t')}\n`);
    });
  return (program) => new JavaSession((step) => call(program, step));
}

class JavaSession {
  #call;
  #step;
  #result;

  constructor(call) {
    this.#call = call;
  }

  /** Only a query may be asked again. */
  get isFinal() {
    return !this.#step.isQuery;
  }

  async perform(step, { quietMs, waitMs, patienceMs }, expected) {
    const isMessageDue = expected !== undefined && !expected.endsWith('none');
    this.#step = { ...step, waitMs: isMessageDue ? patienceMs : expected === undefined ? waitMs : quietMs };
    if (!step.isQuery) this.#result = await this.#call(this.#step);
    // What a broker pushes into a client's buffer cannot be seen, so it is given time.
    if (step.settles) await sleep(quietMs);
  }

  look() {
    return this.#step.isQuery ? this.#call(this.#step) : this.#result;
  }

  forget() {}

  close() {
    return this.#call({ op: 'end' });
  }
}
