/** The longest delay of a timer. Node.js fires a timer with a longer one at once. */
export const MAX_TIMER_MS = 0x7fff_ffff;
