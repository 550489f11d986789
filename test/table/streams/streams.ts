/** Short forms for the tests of a table's streams, and their model. */
import type { Prng } from '../../../harness/prng.js';

export const to = (stream, ...values) => ({ stream, values });
export const numbersOf = (records) => records.map(({ number }) => number);

export const withoutIds = (records) =>
  records.map(({ position, stream, number, value }) => ({ position, stream, number, value }));

export async function namesOf(streams, options?) {
  const names = [];
  for await (const name of streams.list(options)) names.push(name);
  return names;
}

/** Takes records from a follower, and leaves it open. */
export async function take(follower, count: number) {
  const records = [];
  while (records.length < count) records.push((await follower.next()).value);
  return records;
}

/** A stream as the model has it. `values[0]` is record 1, and those before `first` are deleted. */
export interface ModelStream {
  readonly values: string[];
  first: number;
  /** Known once the table has answered. */
  streamId?: number;
}

/** Answers of one reply settle in any order. So the first that names a stream's id sets it, and all others must agree. */
function isIdOf(stream: ModelStream | undefined, streamId: number): boolean {
  if (stream === undefined) return streamId === 0;
  stream.streamId ??= streamId;
  return streamId > 0 && streamId === stream.streamId;
}

/** The calls of one handle take effect in order, so arrays predict each answer when the call is made. */
export class StreamsProgram {
  readonly model = new Map<string, ModelStream>();
  /** Every stream that has existed, with its name. */
  readonly everCreated: [string, ModelStream][] = [];
  /** All records that were ever appended, by position. Empty unless the set is ordered. */
  readonly order: { name: string; stream: ModelStream; number: number }[] = [];
  readonly #isOrdered: boolean;
  readonly #table;
  readonly #streams;
  readonly #random: Prng;
  readonly #names: string[];
  #plain: string | undefined;
  #written = 0;
  #answers: Promise<{ call: string; seen: unknown; expected: unknown }>[] = [];

  constructor(table, random: Prng, names: string[], ordered = false) {
    this.#table = table;
    this.#streams = table.streams('events', { ordered });
    this.#isOrdered = ordered;
    this.#random = random;
    this.#names = names;
  }

  call() {
    const random = this.#random;
    const choice = random.below(100);
    const name = this.#name();
    const stream = this.model.get(name);
    const last = stream?.values.length ?? 0;
    if (choice < 60) return this.#append();
    if (choice < 75) {
      const [after, limit, reverse] = [random.below(last + 2), random.below(5), random.chance(0.5)];
      return this.read(name, { after, limit, reverse });
    }
    if (choice < 80) return this.#expect('the plain key', this.#table.get('plain'), this.#plain);
    if (choice < 96) {
      const before = random.below(last + 4);
      if (stream !== undefined) stream.first = Math.max(stream.first, Math.min(before, last + 1));
      return this.#expect(`deleteBefore ${name} ${before}`, this.#streams.deleteBefore(name, before), undefined);
    }
    this.model.delete(name);
    this.#expect(`delete ${name}`, this.#streams.delete(name), undefined);
  }

  read(name: string, options = {}) {
    const { after = 0, limit = Infinity, reverse = false } = options;
    const stream = this.model.get(name);
    const all = (stream?.values ?? []).map((value, i) => [i + 1, value.slice(0, 20), value.length]);
    const kept = all.slice(Math.max(after, (stream?.first ?? 1) - 1));
    const seen = this.#streams
      .read(name, options)
      .then((records) => records.map(({ number, value }) => [number, value.slice(0, 20), value.length]));
    this.#expect(`read ${name} ${JSON.stringify(options)}`, seen, (reverse ? kept.reverse() : kept).slice(0, limit));
    const end = this.#streams.end(name).then(({ last, streamId }) => [last, isIdOf(stream, streamId)]);
    this.#expect(`end ${name}`, end, [all.length, true]);
    // With options, the end takes a second request, which an election may refuse.
    const both = this.#streams.readWithEnd(name).then(({ records, last }) => [numbersOf(records), last]);
    this.#expect(`readWithEnd ${name}`, both, [
      all.slice((stream?.first ?? 1) - 1).map(([number]) => number),
      all.length,
    ]);
  }

  /** The records of the order that are not deleted, as `readAll` gives them, without their ids. */
  get keptOrder() {
    return this.order.flatMap(({ name, stream, number }, i) =>
      this.model.get(name) === stream && number >= stream.first
        ? [{ position: i + 1, stream: name, number, value: stream.values[number - 1] }]
        : [],
    );
  }

  /** @returns the calls whose answers differ from the model's */
  async differences() {
    const answers = await Promise.all(this.#answers.splice(0));
    return answers.filter(({ seen, expected }) => JSON.stringify(seen) !== JSON.stringify(expected));
  }

  #append() {
    const random = this.#random;
    const lengths = new Map([...this.model].map(([name, { values }]) => [name, values.length]));
    let holds = true;
    const appends = Array.from({ length: 1 + random.below(3) }, () => {
      const stream = this.#name();
      const last = lengths.get(stream) ?? 0;
      const expectedLast = random.chance(0.5) ? undefined : random.chance(0.9) ? last : random.below(last + 2);
      const values = Array.from({ length: random.below(4) }, () => this.#value());
      holds &&= (expectedLast ?? last) === last;
      lengths.set(stream, last + values.length);
      return { stream, values, expectedLast };
    });
    const plain = random.chance(0.3) ? this.#value() : undefined;
    const operations = plain === undefined ? [] : [{ type: 'put', key: 'plain', value: plain }];
    const conditions = random.chance(0.1) ? [{ key: 'plain', revision: 0 }] : [];
    holds &&= conditions.length === 0 || this.#plain === undefined;
    if (holds) this.#plain = plain ?? this.#plain;
    const changed = holds ? appends.map(({ stream, values }) => this.#add(stream, values)) : [];
    const seen = this.#streams.append(appends, { conditions, operations }).then((ends) => {
      if (ends === false) return ends;
      return ends.map(({ last, streamId }, i) => [last, isIdOf(changed[i]?.stream, streamId)]);
    });
    this.#expect(
      `append ${appends.map(({ stream }) => stream)}`,
      seen,
      holds && changed.map(({ last }) => [last, true]),
    );
  }

  #add(name: string, values: string[]) {
    if (!this.model.has(name) && values.length > 0) {
      this.model.set(name, { values: [], first: 1 });
      this.everCreated.push([name, this.model.get(name)]);
    }
    const stream = this.model.get(name);
    for (const i of this.#isOrdered ? values.keys() : [])
      this.order.push({ name, stream, number: stream.values.length + i + 1 });
    return { stream, last: stream?.values.push(...values) ?? 0 };
  }

  /** The first names are used more often, so that the records of the others grow old enough to be copied. */
  #name(): string {
    return this.#names[Math.floor(this.#names.length * this.#random.next() ** 3)];
  }

  #value(): string {
    return `<${this.#written++}>`.padEnd(this.#random.pick([0, 100, 12_000]), '.');
  }

  #expect(call: string, answer: Promise<unknown>, expected: unknown) {
    this.#answers.push(answer.catch((error) => error.message).then((seen) => ({ call, seen, expected })));
  }
}
