/** Fixture that `switches.test.ts` mutates. */
export { setActiveMutants } from "../../sim/cli/bugs/switched.ts";

const FACTOR = 10;
export const TABLE = { scaled };

function scaled(a: number, b: number): number {
  const sum = a + b;
  return sum * FACTOR;
}
