/** Fixture that `runtime-switches.test.ts` mutates. */
export { setActiveMutants } from "../../../sim/cli/mutation/active-mutants.ts";

const FACTOR = 10;
export const TABLE = { scaled };

function scaled(a: number, b: number): number {
  const sum = a + b;
  return sum * FACTOR;
}
