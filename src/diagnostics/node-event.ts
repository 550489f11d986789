/** An event for the operator's log. */
export interface NodeEvent {
  readonly level: 'info' | 'warn' | 'error';
  /** What happened, in a word or two: `leadership`, `peer-down` … */
  readonly event: string;
  /** The event's fields. */
  readonly details: Readonly<Record<string, unknown>>;
}
