/** Memoisation of pure functions whose recent inputs recur, such as a small file that several steps of an upload read. */
import { dropOldest } from "./bounded-map.ts";
import { byteString } from "./text.ts";

const RESULTS_MAX = 16;
const INPUT_BYTES_MAX = 2_048;

/** Remembers the results for the latest small inputs. Callers share a result, so they must not modify or transfer it. */
export function memoiseByContent<T extends object | string>(
  compute: (bytes: Uint8Array) => T,
): (bytes: Uint8Array) => T {
  const results = new Map<string, T>();
  return (bytes) => {
    if (bytes.length > INPUT_BYTES_MAX) return compute(bytes);
    const key = byteString(bytes);
    const known = results.get(key);
    if (known !== undefined) return known;
    const result = compute(bytes);
    dropOldest(results.set(key, result), RESULTS_MAX);
    return result;
  };
}
