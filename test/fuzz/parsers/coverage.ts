/**
 * Coverage feedback for the fuzzer, from V8's precise block coverage. It keeps one state per character of each selected
 * file's compiled text.
 *
 * A query takes about a millisecond and resets V8's counters, so the fuzzer queries once per batch, not once per input.
 */
import { type Profiler, Session } from "node:inspector";

export type CoverageTracker = {
  /** Returns the number of characters that ran for the first time since the last query, and records them as covered. */
  readonly recordNew: () => number;
  /**
   * Returns true if new code ran since the last query, without recording it. The fuzzer uses this to bisect a batch.
   */
  readonly peekNew: () => boolean;
  readonly summary: () => { readonly covered: number; readonly total: number; readonly files: number };
  readonly stop: () => void;
};

/** States of a character: outside any function, in a function but never executed, or executed. */
const OUTSIDE = 0;
const IDLE = 1;
const RAN = 2;

/**
 * Starts collecting coverage. Call it before the target's files are loaded, so that code run at load time counts too.
 */
export function createCoverage(isWanted: (url: string) => boolean): CoverageTracker {
  const session = new Session();
  session.connect();
  post(session, "Profiler.enable");
  post(session, "Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  const statesByFile = new Map<string, Uint8Array>();

  function take(remember: boolean): number {
    let newlyCovered = 0;
    const { result } = post(
      session,
      "Profiler.takePreciseCoverage",
    ) as Profiler.TakePreciseCoverageReturnType;
    for (const script of result) {
      if (!isWanted(script.url)) continue;
      for (const { ranges } of script.functions) {
        const [whole] = ranges;
        // Skip the module's top level, which ran at load time.
        if (whole === undefined || whole.startOffset === 0) continue;
        const known = ensureLength(statesByFile.get(script.url), whole.endOffset);
        statesByFile.set(script.url, known);
        newlyCovered += countNewlyCovered(known, ranges, remember);
      }
    }
    return newlyCovered;
  }
  return {
    recordNew: () => take(true),
    peekNew: () => take(false) > 0,
    summary() {
      let covered = 0;
      let total = 0;
      for (const known of statesByFile.values()) {
        for (const state of known) {
          if (state !== OUTSIDE) total += 1;
          if (state === RAN) covered += 1;
        }
      }
      return { covered, total, files: statesByFile.size };
    },
    stop: () => session.disconnect(),
  };
}

function ensureLength(known: Uint8Array | undefined, length: number): Uint8Array {
  if (known !== undefined && known.length >= length) return known;
  const longer = new Uint8Array(length);
  longer.set(known ?? []);
  return longer;
}

/**
 * Counts the newly covered characters of one function. V8 lists nested ranges outermost first, so the innermost range
 * decides.
 */
function countNewlyCovered(
  known: Uint8Array,
  ranges: readonly Profiler.CoverageRange[],
  remember: boolean,
): number {
  const [whole] = ranges;
  if (whole === undefined) return 0;
  const start = whole.startOffset;
  const ran = new Uint8Array(whole.endOffset - start);
  for (const { startOffset, endOffset, count } of ranges)
    ran.fill(count > 0 ? RAN : IDLE, startOffset - start, endOffset - start);
  let newlyCovered = 0;
  for (let at = 0; at < ran.length; at++) {
    const state = ran[at] ?? IDLE;
    if (known[start + at] === OUTSIDE) known[start + at] = IDLE;
    if (state !== RAN || known[start + at] === RAN) continue;
    newlyCovered += 1;
    if (remember) known[start + at] = RAN;
  }
  return newlyCovered;
}

/**
 * Calls the inspector synchronously. The callback runs before `post` returns because the session belongs to this
 * thread.
 */
function post(session: Session, method: string, parameters: object = {}): unknown {
  let response: unknown = null;
  session.post(method, parameters, (error, value) => {
    if (error !== null) throw error;
    response = value;
  });
  return response;
}
