/**
 * Coverage feedback for the fuzzer, from V8's precise block coverage. It keeps one state per character of each selected
 * file's compiled text.
 *
 * A query takes about a millisecond and resets V8's counters, so the fuzzer queries once per batch, not once per input.
 */
import { type Profiler, Session } from "node:inspector";

export type Coverage = {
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
export function createCoverage(isWanted: (url: string) => boolean): Coverage {
  const session = new Session();
  session.connect();
  post(session, "Profiler.enable");
  post(session, "Profiler.startPreciseCoverage", { callCount: true, detailed: true });
  const marks = new Map<string, Uint8Array>();

  function take(remember: boolean): number {
    let fresh = 0;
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
        const known = grown(marks.get(script.url), whole.endOffset);
        marks.set(script.url, known);
        fresh += freshOf(known, ranges, remember);
      }
    }
    return fresh;
  }
  return {
    recordNew: () => take(true),
    peekNew: () => take(false) > 0,
    summary() {
      let covered = 0;
      let total = 0;
      for (const known of marks.values()) {
        for (const mark of known) {
          if (mark !== OUTSIDE) total += 1;
          if (mark === RAN) covered += 1;
        }
      }
      return { covered, total, files: marks.size };
    },
    stop: () => session.disconnect(),
  };
}

function grown(known: Uint8Array | undefined, length: number): Uint8Array {
  if (known !== undefined && known.length >= length) return known;
  const longer = new Uint8Array(length);
  longer.set(known ?? []);
  return longer;
}

/**
 * Counts the newly covered characters of one function. V8 lists nested ranges outermost first, so the innermost range
 * decides.
 */
function freshOf(known: Uint8Array, ranges: readonly Profiler.CoverageRange[], remember: boolean): number {
  const [whole] = ranges;
  if (whole === undefined) return 0;
  const start = whole.startOffset;
  const ran = new Uint8Array(whole.endOffset - start);
  for (const { startOffset, endOffset, count } of ranges)
    ran.fill(count > 0 ? RAN : IDLE, startOffset - start, endOffset - start);
  let fresh = 0;
  for (let at = 0; at < ran.length; at++) {
    const mark = ran[at] ?? IDLE;
    if (known[start + at] === OUTSIDE) known[start + at] = IDLE;
    if (mark !== RAN || known[start + at] === RAN) continue;
    fresh += 1;
    if (remember) known[start + at] = RAN;
  }
  return fresh;
}

/**
 * Calls the inspector synchronously. The callback runs before `post` returns because the session belongs to this
 * thread.
 */
function post(session: Session, method: string, parameters: object = {}): unknown {
  let answer: unknown = null;
  session.post(method, parameters, (error, value) => {
    if (error !== null) throw error;
    answer = value;
  });
  return answer;
}
