/** Creates the steps of a script: the context in which each operation or fault chooses its server, path and clients. */
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import type { ClientHistory } from "./client-history.ts";
import { randomOf, type Step } from "./generator-context.ts";

export type StepTarget = Partial<Pick<Step, "server" | "path">>;

export type StepScope = Pick<Step, "servers" | "levels" | "hasFeature"> & {
  /** The servers that a step may act on. */
  readonly core: readonly string[];
  /** The highest number of any server that the script names already. */
  readonly lastServer: number;
  readonly history: ClientHistory;
};

export function pathInSite(levels: number, name: string): string {
  return `/site${"/x".repeat(levels - 1)}/${name}`;
}

/** Returns a function that creates the next step. Each step has its own random streams. */
export function createSteps(seed: number, scope: StepScope): (timeMs: number, target?: StepTarget) => Step {
  const { servers, core, levels, history, hasFeature } = scope;
  const pathOf = (name: string): string => pathInSite(levels, name);
  let steps = 0;
  let { lastServer } = scope;
  return (timeMs, target = {}) => {
    const random = randomOf(keyedPrng(seed, "script", String(++steps)));
    const paths = [...new Set([pathOf("a"), ...history.versions.map(({ path }) => path)])];
    const { server = random.pick(...core), path = random.pick(pathOf("a"), random.pick(...paths)) } = target;
    const others = servers.filter((name) => name !== server);
    return {
      ...random,
      ...history.linesFor(random, server, path),
      // A shuffle draws one number per item, so it must not share the stream of the other decisions.
      shuffled: randomOf(keyedPrng(seed, "script", String(steps), "shuffle")).shuffled,
      timeMs,
      servers,
      server,
      others,
      path,
      paths,
      pathOf,
      other: random.pick(...(others.length > 0 ? others : servers)),
      newServer: () => `n${++lastServer}`,
      levels,
      hasFeature,
    };
  };
}
