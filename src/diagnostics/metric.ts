/** Metrics as Prometheus models them. */

/** One series. `suffix` is for the parts of a histogram: `_bucket`, `_sum` and `_count`. */
export type Sample = readonly [value: number, labels?: Readonly<Record<string, string | number>>, suffix?: string];

/** A metric and its current series. */
export interface Metric {
  /** The metric's name, including the unit, as in `varve_queue_oldest_age_seconds`. */
  readonly name: string;
  readonly type: 'gauge' | 'counter' | 'histogram';
  /** The help text, on one line. */
  readonly help: string;
  readonly samples: readonly Sample[];
}

/** A function that reports metrics: see `Node.addMetrics`. Several sources may report one name, with different labels. */
export type MetricSource = () => readonly Metric[] | Promise<readonly Metric[]>;
