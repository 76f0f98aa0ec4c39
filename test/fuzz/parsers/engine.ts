/**
 * A coverage-guided fuzzing loop: mutate an input from the corpus, run the target on it, and add it to the corpus if it
 * reaches new code or has a new outcome.
 *
 * An exception is a crash, because targets throw when an invariant is violated. An input that exceeds the time limit
 * for its length is a hang, measured as the best CPU time of several tries.
 *
 * `MIN_TIME_LIMIT_MS` allows for the targets' own overhead: decoding an array of 65,536 items twice and encoding it again takes
 * 200 ms on a machine with slow memory.
 */
import type { CoverageTracker } from "./coverage.ts";
import { createFuzzRandom, type FuzzRandom } from "./random.ts";
import { inflate, type Mutator } from "./mutators/bytes.ts";

export type FuzzTarget = {
  readonly name: string;
  /** Describes the parser under test and the invariants that must hold for every input. */
  readonly about: string;
  /** File name suffixes or directory paths that select the code whose coverage is measured. */
  readonly files: readonly string[];
  /** Time limit per MiB of input. The limit scales with the input's length, but is never below `MIN_TIME_LIMIT_MS`. */
  readonly msPerMiB: number;
  /** Returns the seed inputs, which real programs produced. */
  readonly seeds: () => readonly Uint8Array[];
  readonly mutate: Mutator;
  /**
   * Runs the parser on one input, and throws if an invariant is violated.
   *
   * Returns a short outcome label with few distinct values, which starts with `ok` for a valid input. An input with a
   * new outcome joins the corpus.
   */
  readonly run: (input: Uint8Array) => string;
};

export type FuzzFinding = {
  readonly kind: "crash" | "hang";
  readonly input: Uint8Array;
  readonly detail: string;
};

export type Fuzzer = {
  /**
   * Runs this many mutated inputs and stops at the first finding. The first call runs the whole initial corpus
   * beforehand.
   */
  readonly batch: (inputs: number) => FuzzFinding | null;
  readonly executions: () => number;
  /** The in-memory corpus: the initial inputs and those added since. */
  readonly corpus: readonly Uint8Array[];
  /** The inputs that were added because they reached new code. */
  readonly reached: readonly Uint8Array[];
  readonly outcomes: ReadonlyMap<string, number>;
};

export const MIN_TIME_LIMIT_MS = 500;
const TIMING_TRIES = 3;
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
  target: FuzzTarget,
  corpus: readonly Uint8Array[],
  seed: number,
  coverage: CoverageTracker | null = null,
  announce: (input: Uint8Array) => void = () => {},
): Fuzzer {
  const random = createFuzzRandom(seed);
  const pool = corpus.length > 0 ? corpus.map((input) => Uint8Array.from(input)) : [new Uint8Array()];
  /** The valid inputs of the pool. Half of all mutations start from these, and so stay close to a valid input. */
  const validInputs: Uint8Array[] = [];
  const reached: Uint8Array[] = [];
  const outcomes = new Map<string, number>();
  let executions = 0;
  const initialCount = pool.length;
  let nextInitial = 0;

  function execute(input: Uint8Array, keep: boolean): FuzzFinding | null {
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
    const elapsedMs = performance.now() - start;
    if (elapsedMs > allowedMs(target, input.length)) {
      const best = bestCpuTimeMs(target, input);
      if (best > allowedMs(target, input.length))
        return { kind: "hang", input, detail: `${best.toFixed(0)} ms for ${input.length} bytes` };
    }
    const times = outcomes.get(outcome) ?? 0;
    outcomes.set(outcome, times + 1);
    if (keep && times === 0 && outcomes.size < KEPT_OUTCOMES_MAX && input.length <= INPUT_BYTES_MAX)
      add(input);
    if (isValidOutcome(outcome) && (times === 0 || !keep) && validInputs.length < CORPUS_MAX)
      validInputs.push(input.slice());
    return null;
  }

  function add(input: Uint8Array): void {
    if (pool.length < CORPUS_MAX) pool.push(input.slice());
  }

  /** Bisects a batch to find an input that reaches new code, and adds that input to the corpus. */
  function bisectNewCoverage(inputs: readonly Uint8Array[]): void {
    let suspects = inputs;
    while (suspects.length > 1) {
      const half = suspects.slice(0, suspects.length >> 1);
      for (const input of half) runIgnoringErrors(target, input);
      suspects = coverage?.peekNew() ? half : suspects.slice(half.length);
    }
    const [input] = suspects;
    if (input === undefined) return;
    runIgnoringErrors(target, input);
    if ((coverage?.recordNew() ?? 0) === 0 || input.length > INPUT_BYTES_MAX) return;
    add(input);
    if (isValidOutcome(runIgnoringErrors(target, input))) validInputs.push(input.slice());
    reached.push(input.slice());
  }

  return {
    corpus: pool,
    reached,
    outcomes,
    executions: () => executions,
    batch(count) {
      for (; nextInitial < initialCount; nextInitial++) {
        const finding = execute(pool[nextInitial] ?? new Uint8Array(), false);
        if (finding !== null) return finding;
        coverage?.recordNew();
      }
      const inputs: Uint8Array[] = [];
      while (inputs.length < count) {
        const input = nextInput(random, target, pool, validInputs);
        inputs.push(input);
        const finding = execute(input, true);
        if (finding !== null) return finding;
      }
      while (coverage?.peekNew()) {
        // A query resets V8's counters, so rerun and bisect the batch until it yields no more new coverage.
        const before = coverage.summary().covered;
        bisectNewCoverage(inputs);
        if (coverage.summary().covered === before) break;
        for (const input of inputs) runIgnoringErrors(target, input);
      }
      return null;
    },
  };
}

function nextInput(
  random: FuzzRandom,
  target: FuzzTarget,
  pool: readonly Uint8Array[],
  validInputs: readonly Uint8Array[],
): Uint8Array {
  const from = validInputs.length > 0 && random.oneIn(2) ? validInputs : pool;
  const [one, two, other] = [chooseInput(random, from), chooseInput(random, from), chooseInput(random, pool)];
  // Prefer short inputs, which run faster. Long ones are still chosen sometimes, for the bugs that only they can show.
  const input = one.length > two.length && !random.oneIn(4) ? two : one;
  if (random.oneIn(INFLATE_ONCE_IN)) {
    const large = inflate(random, input, random.pick(INFLATED_BYTES));
    return random.oneIn(2) ? large : target.mutate(random, large, other);
  }
  return target.mutate(random, input, other).subarray(0, INPUT_BYTES_MAX);
}

/** Picks an input, favouring recent additions because they are closest to unexplored code. */
function chooseInput(random: FuzzRandom, pool: readonly Uint8Array[]): Uint8Array {
  const recent = Math.min(pool.length, 32);
  return (
    pool[random.oneIn(3) ? pool.length - 1 - random.below(recent) : random.below(pool.length)] ??
    new Uint8Array()
  );
}

const isValidOutcome = (outcome: string): boolean => outcome.startsWith("ok");

function allowedMs(target: FuzzTarget, bytes: number): number {
  return Math.max(MIN_TIME_LIMIT_MS, (bytes / (1024 * 1024)) * target.msPerMiB);
}

/** Returns the lowest CPU time of several runs, so that other load on the machine is not mistaken for a hang. */
function bestCpuTimeMs(target: FuzzTarget, input: Uint8Array): number {
  const tries = Array.from({ length: TIMING_TRIES }, () => {
    const start = process.cpuUsage().user;
    target.run(input);
    return (process.cpuUsage().user - start) / 1_000;
  });
  return Math.min(...tries);
}

function runIgnoringErrors(target: FuzzTarget, input: Uint8Array): string {
  try {
    return target.run(input);
  } catch {
    return ""; // This input passed when it first ran. The main loop will report the crash if it recurs.
  }
}

/** Minimises a finding by removing ever smaller chunks of its input, as long as the same kind of finding remains. */
export function shrink(target: FuzzTarget, finding: FuzzFinding, milliseconds: number): FuzzFinding {
  const until = performance.now() + milliseconds;
  let best = finding;
  for (let chunkBytes = best.input.length >> 1; chunkBytes > 0; chunkBytes >>= 1) {
    for (let at = 0; at + chunkBytes <= best.input.length;) {
      if (performance.now() > until) return best;
      const input = new Uint8Array([...best.input.subarray(0, at), ...best.input.subarray(at + chunkBytes)]);
      const again = checkInput(target, input);
      if (again?.kind === best.kind) best = again;
      else at += chunkBytes;
    }
  }
  return best;
}

/** Runs a single input, and returns its finding or null. */
export function checkInput(target: FuzzTarget, input: Uint8Array): FuzzFinding | null {
  return createFuzzer(target, [input], 0).batch(0);
}
