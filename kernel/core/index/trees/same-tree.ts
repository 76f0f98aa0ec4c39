/** Tests two trees for equality without serialising them. */
import { equalBytes } from "../../base/text.ts";
import type { IndexBody } from "../builder.ts";

const PACKED_ARRAY_FIELDS = [
  "kinds",
  "directories",
  "directoryStarts",
  "directoryOf",
  "names",
  "nameStarts",
  "targets",
  "targetStarts",
  "sizes",
  "hashes",
] as const;

/** Compares two trees by their packed arrays, which are identical exactly when the trees are equal. */
export function isSameTree(a: IndexBody, b: IndexBody): boolean {
  return PACKED_ARRAY_FIELDS.every((name) => {
    const [one, other] = [a[name], b[name]];
    return equalBytes(
      new Uint8Array(one.buffer, one.byteOffset, one.byteLength),
      new Uint8Array(other.buffer, other.byteOffset, other.byteLength),
    );
  });
}
