/** Formats microseconds in script notation, such as `5ms` or `2s`. */
export function printTime(micros: number): string {
  if (micros % 1_000_000 === 0) return `${micros / 1_000_000}s`;
  return micros % 1_000 === 0 ? `${micros / 1_000}ms` : `${micros}us`;
}
