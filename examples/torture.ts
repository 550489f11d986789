/**
 * Tests a custom state machine in a simulated cluster whose nodes are killed, partitioned, paused and lose power.
 * No seat may be sold twice, and no confirmed reservation may be lost. docs/reference/machines.md explains every part.
 *
 *   npx tsc --ignoreConfig --types node --module nodenext --target es2023 torture.ts
 *   node torture.js [first seed] [last seed]
 *
 * In a clone run this in examples/; in a project of your own, whose package.json has "type": "module", after
 * `npm install -D typescript @types/node`.
 */
import { buggify, type StateMachine, VarveError } from 'varve';
import { type MachineTrial, SimulationError, simulateMachine } from 'varve/torture';

const SEATS = 200;

interface Reservation {
  readonly seat: number;
  readonly customer: string;
}

/** Reserves seats. Each command returns the customer who holds the seat afterwards. */
class SeatPlan implements StateMachine<Reservation, string, [number, string][]> {
  #customers = new Map<number, string>();

  apply({ seat, customer }: Reservation): string {
    const other = this.#customers.get(seat);
    if (other === undefined) this.#customers.set(seat, customer);
    return other ?? customer;
  }

  customerOf(seat: number): string | undefined {
    return this.#customers.get(seat);
  }

  snapshot(): [number, string][] {
    return [...this.#customers];
  }

  restore(customers: [number, string][]): void {
    this.#customers = new Map(customers);
  }
}

/** Creates the trial for one run, and the map of the reservations that were confirmed to customers. */
function seatTrial(): { trial: MachineTrial<SeatPlan>; told: Map<number, string> } {
  const told = new Map<number, string>();
  const trial: MachineTrial<SeatPlan> = {
    create: () => new SeatPlan(),
    async client({ number, random, isStopped, sleep, submit }) {
      for (let order = 0; !isStopped(); order++) {
        const reservation = { seat: random.below(SEATS), customer: `customer ${number}.${order}` };
        for (;;) {
          try {
            const customer = await submit(reservation);
            if (customer === reservation.customer) told.set(reservation.seat, customer);
            // Simulate a lost response, which makes the customer retry.
            if (buggify('answer-lost')) continue;
            break;
          } catch (error) {
            // The outcome is unknown, but retrying the same reservation is safe.
            if (!(error instanceof VarveError)) throw error;
            await sleep(100);
          }
        }
        await sleep(random.below(200));
      }
    },
    checkEnd(plan) {
      for (const [seat, customer] of told) {
        const holder = plan.customerOf(seat);
        if (holder !== customer) throw new Error(`${customer} was given seat ${seat}, and ${holder} has it`);
      }
    },
  };
  return { trial, told };
}

const [first = 1, last = process.argv.length > 2 ? first : 5] = process.argv.slice(2).map(Number);
if (!(first <= last)) throw new RangeError('give the first and the last seed');
for (let seed = first; seed <= last; seed++) {
  const { trial, told } = seatTrial();
  try {
    const { struck, failpoints } = await simulateMachine(seed, trial);
    const lost = failpoints['answer-lost'] ?? 0;
    console.log(
      `seed ${seed}: ${told.size} seats given out, ${struck.length} faults, ${lost} answers lost: all is well`,
    );
  } catch (error) {
    if (!(error instanceof SimulationError)) throw error;
    console.log(`${error.message}\nplay it again: node torture.js ${seed} ${seed}`);
    process.exitCode = 1;
    break;
  }
}
