/**
 * The edit that a `change` client makes. It adds the file `change-N-K`, where N is its content number and K counts the
 * files of that number, so a tree shows how often each change has been applied.
 */
import { keyedPrng, nextUint32 } from "../../../../kernel/core/base/prng.ts";
import type { Content } from "./generated-trees.ts";

export function withChangeFile(
  before: Content,
  { content, bytes }: { readonly content: number; readonly bytes: number },
): Content {
  const name = `change-${content}-${countChangeFiles(before, content) + 1}`;
  const stream = keyedPrng("change", name);
  const data = Uint8Array.from({ length: bytes }, () => nextUint32(stream) & 0xff);
  return new Map(before).set(name, { kind: "file", bytes: data, executable: false });
}

/** Returns how often the change with this content number has been applied to a tree. */
export function countChangeFiles(tree: Content, content: number): number {
  let count = 0;
  while (tree.has(`change-${content}-${count + 1}`)) count += 1;
  return count;
}
