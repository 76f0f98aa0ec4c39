/** Test helper that serialises an index and computes its image ID in one call. */
import type { ImageId } from "../../kernel/core/model/ids.ts";
import type { IndexBody } from "../../kernel/core/index/builder.ts";
import type { HashFunction } from "../../kernel/core/index/format/parse.ts";
import { printIndexWithoutFooter, writeIndexFooter } from "../../kernel/core/index/format/print.ts";
import { toHex } from "../../kernel/core/base/text.ts";

/** Returns the complete index text and the image ID, which is the hash of the index body. */
export function printIndex(
  index: IndexBody,
  digest: HashFunction,
): { readonly text: Uint8Array<ArrayBuffer>; readonly image: ImageId } {
  const { text, body } = printIndexWithoutFooter(index);
  const image = toHex(digest(index.hashName, body)) as ImageId;
  writeIndexFooter(text, image);
  return { text, image };
}
