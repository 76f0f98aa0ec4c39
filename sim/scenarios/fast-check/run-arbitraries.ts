/** Two ways to run fast-check that it does not offer itself: sampling without a promise, and checking without an exception. */
import * as fc from "fast-check";
import { xorshift128plus } from "pure-rand/generator/xorshift128plus";

const UINT32_RANGE = 2 ** 32;

/** Returns the values of `fc.sample` with the `unbiased` plugin. A seed must become a script synchronously. */
export function sampleUnbiased<Value>(arbitrary: fc.Arbitrary<Value>, seed: number, count: number): Value[] {
  const generator = xorshift128plus(seed ^ ((seed - (seed | 0)) * UINT32_RANGE));
  return Array.from({ length: count }, () => {
    generator.jump();
    return arbitrary.generate(new fc.Random(generator), undefined).value;
  });
}

/** Runs a property, and returns the details of its run, also if it fails. */
export async function checkProperty<Values>(
  property: fc.Property<Values>,
  { plugins = [], ...parameters }: fc.Parameters<Values>,
): Promise<fc.RunDetails<Values>> {
  const { promise, resolve } = Promise.withResolvers<fc.RunDetails<Values>>();
  const report: fc.Plugin<Values> = () => ({ onAllRunsComplete: resolve });
  await fc.assert(property, { ...parameters, noDefaultPlugins: true, plugins: [...plugins, report] });
  return promise;
}
