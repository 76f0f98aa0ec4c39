/** Test helper that serialises an index and computes its image ID in one call. */
import type { ImageId } from "../kernel/ids.ts";
import type { IndexBody } from "../kernel/index/builder.ts";
import type { DigestBytes } from "../kernel/index/parse.ts";
import { printUnsealed, seal } from "../kernel/index/print.ts";
import { toHex } from "../kernel/text.ts";

/** Returns the complete index text and the image ID, which is the hash of the index body. */
export function printIndex(
  index: IndexBody,
  digest: DigestBytes,
): { readonly text: Uint8Array<ArrayBuffer>; readonly image: ImageId } {
  const { text, body } = printUnsealed(index);
  const image = toHex(digest(index.hashName, body)) as ImageId;
  seal(text, image);
  return { text, image };
}
