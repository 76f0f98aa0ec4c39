/** Identifies the configuration that `ciruela setup` last applied to a server. */
import type { Digest } from "./ids.ts";

export type AppliedConfig = { readonly generation: number; readonly digest: Digest };

export function isGeneration(value: number): boolean {
  return Number.isInteger(value) && value > 0 && value < 2 ** 31;
}
