/**
 * A coverage-guided fuzzing loop: mutate an input from the corpus, run the target on it, and add it to the corpus if it
 * reaches new code or has a new outcome.
 *
 * An exception is a crash, because targets throw when an invariant is violated. An input that exceeds the time limit
 * for its length is a hang, measured as the best CPU time of several tries.
 *
 * `FLOOR_MS` allows for the targets' own overhead: decoding an array of 65,536 items twice and encoding it again takes
 * 200 ms on a machine with slow memory.
 */
import type { Coverage } from "./coverage.ts";
import { createDice, type Dice } from "./dice.ts";
import { inflate, type Mutate } from "./mutate-bytes.ts";

export type Target = {
  readonly name: string;
  /** Describes the parser under test and the invariants that must hold for every input. */
  readonly about: string;
  /** File name suffixes or directory paths that select the code whose coverage is measured. */
  readonly files: readonly string[];
  /** Time limit per MiB of input. The limit scales with the input's length, but is never below `FLOOR_MS`. */
  readonly msPerMiB: number;
  /** Returns the seed inputs, which real programs produced. */
  readonly seeds: () => readonly Uint8Array[];
  readonly mutate: Mutate;
  /**
   * Runs the parser on one input, and throws if an invariant is violated.
   *
   * Returns a short outcome label with few distinct values, which starts with `ok` for a valid input. An input with a
   * new outcome joins the corpus.
   */
  readonly run: (input: Uint8Array) => string;
};

export type Finding = {
  readonly kind: "crash" | "hang";
  readonly input: Uint8Array;
  readonly detail: string;
};

export type Fuzzer = {
  /**
   * Runs this many mutated inputs and stops at the first finding. The first call runs the whole initial corpus
   * beforehand.
   */
  readonly batch: (inputs: number) => Finding | null;
  readonly executions: () => number;
  /** The in-memory corpus: the initial inputs and those added since. */
  readonly corpus: readonly Uint8Array[];
  /** The inputs that were added because they reached new code. */
  readonly reached: readonly Uint8Array[];
  readonly outcomes: ReadonlyMap<string, number>;
};

export const FLOOR_MS = 500;
const TRIES = 3;
const INPUT_BYTES_MAX = 1_024; // Longer inputs are truncated, unless they were inflated on purpose.
const INFLATED_BYTES = [16 * 1024, 64 * 1024, 256 * 1024];
const INFLATE_ONCE_IN = 5_000;
const CORPUS_MAX = 4_000;
const KEPT_OUTCOMES_MAX = 500;

/**
 * Creates a fuzzer for one target.
 * @param announce called before each input runs, so that a watchdog can identify the input that hangs
 */
export function createFuzzer(
  target: Target,
  corpus: readonly Uint8Array[],
  seed: number,
  coverage: Coverage | null = null,
  announce: (input: Uint8Array) => void = () => {},
): Fuzzer {
  const dice = createDice(seed);
  const pool = corpus.length > 0 ? corpus.map((input) => Uint8Array.from(input)) : [new Uint8Array()];
  /** The valid inputs of the pool. Half of all mutations start from these, and so stay close to a valid input. */
  const sound: Uint8Array[] = [];
  const reached: Uint8Array[] = [];
  const outcomes = new Map<string, number>();
  let executions = 0;
  const given = pool.length;
  let untried = 0;

  function execute(input: Uint8Array, keep: boolean): Finding | null {
    announce(input);
    executions += 1;
    const start = performance.now();
    let outcome: string;
    try {
      outcome = target.run(input);
    } catch (error) {
      return {
        kind: "crash",
        input,
        detail: error instanceof Error ? (error.stack ?? error.message) : "thrown",
      };
    }
    const took = performance.now() - start;
    if (took > allowedMs(target, input.length)) {
      const best = bestOf(target, input);
      if (best > allowedMs(target, input.length))
        return { kind: "hang", input, detail: `${best.toFixed(0)} ms for ${input.length} bytes` };
    }
    const times = outcomes.get(outcome) ?? 0;
    outcomes.set(outcome, times + 1);
    if (keep && times === 0 && outcomes.size < KEPT_OUTCOMES_MAX && input.length <= INPUT_BYTES_MAX)
      add(input);
    if (isSound(outcome) && (times === 0 || !keep) && sound.length < CORPUS_MAX) sound.push(input.slice());
    return null;
  }

  function add(input: Uint8Array): void {
    if (pool.length < CORPUS_MAX) pool.push(input.slice());
  }

  /** Bisects a batch to find an input that reaches new code, and adds that input to the corpus. */
  function blame(inputs: readonly Uint8Array[]): void {
    let suspects = inputs;
    while (suspects.length > 1) {
      const half = suspects.slice(0, suspects.length >> 1);
      for (const input of half) quietly(target, input);
      suspects = coverage?.peekNew() ? half : suspects.slice(half.length);
    }
    const [input] = suspects;
    if (input === undefined) return;
    quietly(target, input);
    if ((coverage?.recordNew() ?? 0) === 0 || input.length > INPUT_BYTES_MAX) return;
    add(input);
    if (isSound(quietly(target, input))) sound.push(input.slice());
    reached.push(input.slice());
  }

  return {
    corpus: pool,
    reached,
    outcomes,
    executions: () => executions,
    batch(count) {
      for (; untried < given; untried++) {
        const finding = execute(pool[untried] ?? new Uint8Array(), false);
        if (finding !== null) return finding;
        coverage?.recordNew();
      }
      const inputs: Uint8Array[] = [];
      while (inputs.length < count) {
        const input = next(dice, target, pool, sound);
        inputs.push(input);
        const finding = execute(input, true);
        if (finding !== null) return finding;
      }
      while (coverage?.peekNew()) {
        // A query resets V8's counters, so rerun and bisect the batch until it yields no more new coverage.
        const before = coverage.summary().covered;
        blame(inputs);
        if (coverage.summary().covered === before) break;
        for (const input of inputs) quietly(target, input);
      }
      return null;
    },
  };
}

function next(
  dice: Dice,
  target: Target,
  pool: readonly Uint8Array[],
  sound: readonly Uint8Array[],
): Uint8Array {
  const from = sound.length > 0 && dice.oneIn(2) ? sound : pool;
  const [one, two, other] = [choose(dice, from), choose(dice, from), choose(dice, pool)];
  // Prefer short inputs, which run faster. Long ones are still chosen sometimes, for the bugs that only they can show.
  const input = one.length > two.length && !dice.oneIn(4) ? two : one;
  if (dice.oneIn(INFLATE_ONCE_IN)) {
    const large = inflate(dice, input, dice.pick(INFLATED_BYTES));
    return dice.oneIn(2) ? large : target.mutate(dice, large, other);
  }
  return target.mutate(dice, input, other).subarray(0, INPUT_BYTES_MAX);
}

/** Picks an input, favouring recent additions because they are closest to unexplored code. */
function choose(dice: Dice, pool: readonly Uint8Array[]): Uint8Array {
  const recent = Math.min(pool.length, 32);
  return (
    pool[dice.oneIn(3) ? pool.length - 1 - dice.below(recent) : dice.below(pool.length)] ?? new Uint8Array()
  );
}

const isSound = (outcome: string): boolean => outcome.startsWith("ok");

function allowedMs(target: Target, bytes: number): number {
  return Math.max(FLOOR_MS, (bytes / (1024 * 1024)) * target.msPerMiB);
}

/** Returns the lowest CPU time of several runs, so that other load on the machine is not mistaken for a hang. */
function bestOf(target: Target, input: Uint8Array): number {
  const tries = Array.from({ length: TRIES }, () => {
    const start = process.cpuUsage().user;
    target.run(input);
    return (process.cpuUsage().user - start) / 1_000;
  });
  return Math.min(...tries);
}

function quietly(target: Target, input: Uint8Array): string {
  try {
    return target.run(input);
  } catch {
    return ""; // This input passed when it first ran. The main loop will report the crash if it recurs.
  }
}

/** Minimises a finding by removing ever smaller chunks of its input, as long as the same kind of finding remains. */
export function shrink(target: Target, finding: Finding, milliseconds: number): Finding {
  const until = performance.now() + milliseconds;
  let best = finding;
  for (let run = best.input.length >> 1; run > 0; run >>= 1) {
    for (let at = 0; at + run <= best.input.length; ) {
      if (performance.now() > until) return best;
      const input = new Uint8Array([...best.input.subarray(0, at), ...best.input.subarray(at + run)]);
      const again = judge(target, input);
      if (again?.kind === best.kind) best = again;
      else at += run;
    }
  }
  return best;
}

/** Runs a single input, and returns its finding or null. */
export function judge(target: Target, input: Uint8Array): Finding | null {
  return createFuzzer(target, [input], 0).batch(0);
}
