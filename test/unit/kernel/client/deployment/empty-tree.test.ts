/** Tests which replacements count as emptying a path, for a deployment and for a mount's commit. */
import { expect, test } from "vitest";
import { emptiesPath, emptinessOf } from "../../../../../kernel/client/deployment/empty-tree.ts";
import { filePathsOf, findRefusedEmptying } from "../../../../../kernel/client/update/change-guards.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../../../kernel/core/index/builder.ts";
import { lookupIn } from "../../../../../kernel/storage/source/link-resolution.ts";

/** Takes the sorted entries of the root, each as `FILE` or `LINK>TARGET`. */
function treeOf(entries: string): IndexBody {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  for (const entry of entries.match(/\S+/g) ?? []) {
    const [name, target] = entry.split(">") as [ByteString, ByteString?];
    if (target === undefined) addFile(builder, name, false, 0);
    else addLink(builder, name, target);
  }
  return build(builder);
}

test.each([
  ["file", "", true],
  ["a>../x", "", true],
  ["", "", false],
  ["file", "a>../x", true],
  ["file", "a>b b>a c>missing d>../x", true],
  ["file link>file", "link>file", true],
  ["file", "a>../x file", false],
  ["file", "a>../x b>/etc/hostname", false],
  ["file", "a>.", false],
  ["a>../x", "a>../y", false],
  ["a>/etc/hostname", "a>../y", false],
  ["", "a>../y", false],
])("replacing %j with %j empties the path: %j", (old, next, expected) => {
  const [before, after] = [treeOf(old), treeOf(next)];
  const emptiness = emptinessOf(after);
  expect(emptiness !== null && emptiesPath(emptiness, before)).toBe(expected);
  const inMount = findRefusedEmptying("mount", before, () => filePathsOf(after), lookupIn(after));
  expect(inMount !== null).toBe(expected);
});
