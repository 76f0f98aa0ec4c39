/**
 * Single-entry memoisation. A running server polls the same files every few seconds, and should parse them only when
 * they change.
 */

/** Returns a function that calls `make` only if `input` differs from the previous call's input. */
export function rememberLast<Result>(): (input: string, make: () => Result) => Result {
  let last: { readonly input: string; readonly result: Result } | null = null;
  return (input, make) => {
    if (last?.input !== input) last = { input, result: make() };
    return last.result;
  };
}
