/**
 * Single-entry memoisation. A running server polls the same files every few seconds, and should parse them only when
 * they change.
 */

/** Returns a function that calls `compute` only if `input` differs from the previous call's input. */
export function memoiseLast<Result>(): (input: string, compute: () => Result) => Result {
  let last: { readonly input: string; readonly result: Result } | null = null;
  return (input, compute) => {
    if (last?.input !== input) last = { input, result: compute() };
    return last.result;
  };
}
