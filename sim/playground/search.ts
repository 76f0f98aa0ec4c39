/**
 * The searches behind the playground's buttons: one for a script that violates an invariant, and one for a smaller script
 * with the same violation. Neither knows which bug is planted.
 */
import { keyedPrng, type Prng, randomBelow } from "../../kernel/core/base/prng.ts";
import { isSameViolation } from "../runner/checking/same-violation.ts";
import { shrinkScript } from "../runner/checking/shrink.ts";
import { castOf } from "../runner/protocols/active-protocol.ts";
import { type RunFailure, runScript } from "../runner/run.ts";
import { printScript, type Script, serverNames } from "../scenarios/script/script.ts";
import type { Crypto } from "../world/determinism/cached-crypto.ts";
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import { deploymentLines, linesAt, rateLine } from "./actions.ts";
import { checkScript, endOf } from "./limits.ts";

/** `script` is the best result so far. The page may terminate the worker at any time, and then uses the last one. */
export type SearchProgress = { readonly runs: number; readonly script: string | null };

type SearchOptions = { readonly crypto: Crypto; readonly onRun: (progress: SearchProgress) => void };

const ROUNDS_MAX = 4;
/** Most faults should fall into the deployment of their round, or just after it. */
const FAULT_DELAY_MS_MAX = 2_500;
const ROUND_MICROS = 4 * SECOND;

/** Generates a few deployments, each with up to two of the faults that a visitor can cause by clicking. */
export function generateSmallScript(seed: number): string {
  const random = keyedPrng(seed, "playground");
  const servers = serverNames(2 + randomBelow(random, 2));
  const rounds = 2 + randomBelow(random, ROUNDS_MAX - 1);
  const steps: [at: number, verbs: readonly string[]][] = [[0, servers.map(rateLine)]];
  for (let round = 1; round <= rounds; round++) {
    const [start, client] = [SECOND + (round - 1) * ROUND_MICROS, `c${round}`];
    const size = `files=${1 + randomBelow(random, 4)} bytes=${pick(random, [200, 40_000])}`;
    steps.push([start, deploymentLines(client, round, pick(random, servers), size)]);
    for (let faults = randomBelow(random, 3); faults > 0; faults--) {
      const server = pick(random, servers);
      const other = pick(random, [client, ...servers.filter((name) => name !== server)]);
      const [fault, repair] = pick<readonly [string, string?]>(random, [
        [`crash ${server}`, `start ${server}`],
        [`crash ${server}`, `start ${server}`],
        [`cut ${server} *`, `heal ${server} *`],
        [`cut ${other} ${server}`, `heal ${other} ${server}`],
        [`crash ${client}`],
      ]);
      const at = start + (randomBelow(random, FAULT_DELAY_MS_MAX + 500) - 500) * MILLISECOND;
      steps.push([at, [fault]]);
      if (repair !== undefined) steps.push([at + (1 + randomBelow(random, 6)) * SECOND, [repair]]);
    }
  }
  const lines = steps.toSorted(([a], [b]) => a - b).map((step) => linesAt(...step));
  const end = (rounds + 2) * ROUND_MICROS;
  return `seed ${seed}\ncluster ${servers.length}\nlink *>* delay=50ms..80ms\n${lines.join("")}run until ${end / SECOND}s\n`;
}

function pick<Item>(random: Prng, items: readonly Item[]): Item {
  return items[randomBelow(random, items.length)] as Item;
}

/** Runs the scripts of consecutive seeds until one fails, or `runsMax` have passed. */
export function searchForFailure(firstSeed: number, runsMax: number, { crypto, onRun }: SearchOptions): void {
  for (let runs = 1; runs <= runsMax; runs++) {
    const text = generateSmallScript(firstSeed + runs - 1);
    const checked = checkScript(text);
    if (!checked.ok) throw new Error(checked.reason);
    const fails = findFailure(checked.script, crypto) !== null;
    onRun({ runs, script: fails ? text : null });
    if (fails) return;
  }
}

/** Every candidate ends when the original does, because the stage shows nothing after the last line. */
export function reduceFailure(script: Script, { crypto, onRun }: SearchOptions): void {
  const failure = findFailure(script, crypto);
  if (failure === null) return;
  const end = { at: endOf(script), verb: { kind: "run" } } as const;
  const lines = script.lines.filter(({ verb }) => verb.kind !== "run");
  let progress: SearchProgress = { runs: 0, script: null };

  function fails(smaller: Script, host: string | null): boolean {
    const candidate = { ...smaller, lines: [...smaller.lines, end] };
    const found = findFailure(candidate, crypto);
    const isSame = failure !== null && found !== null && isSameViolation({ ...failure, host }, found);
    progress = { runs: progress.runs + 1, script: isSame ? printScript(candidate) : progress.script };
    onRun(progress);
    return isSame;
  }
  shrinkScript({ seed: script.seed, cluster: script.cluster, lines }, fails, Infinity, failure.host);
}

function findFailure(script: Script, crypto: Crypto): RunFailure | null {
  return runScript(script, castOf({}), { crypto, counted: true }).failure;
}
