/**
 * Tests that the first write to a file prefetches the rest of it, so that the file stays readable after the servers
 * drop its version.
 */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, test } from "vitest";
import { ROOT_INO } from "../../../../../adapters/mount/file-system-interface.ts";
import { createOverlayTree } from "../../../../../adapters/mount/tree/overlay-tree.ts";
import { withPrefetchOnWrite } from "../../../../../adapters/mount/tree/prefetch.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { withSignatureTimes, createInMemoryVersion } from "../../client/blocks/in-memory-version.ts";

test.each([
  ["prefetches a small file once, on its first write", 100, [0, 1, 2, 3, 4, 5, 6]],
  ["does not prefetch a large file when it is written", 17 * 1024 * 1024, []],
])("%s", (_, size, blocks) => {
  const changes = mkdtempSync(join(tmpdir(), "ciruela-whole-"));
  const blockBytes = size > 100 ? 1024 * 1024 : 16;
  const version = createInMemoryVersion({ log: { bytes: Buffer.alloc(size, "a") } }, 0, true, blockBytes);
  const tree = createOverlayTree({ ...withSignatureTimes(version), changes });
  const files = withPrefetchOnWrite(tree);
  const log = files.find(ROOT_INO, "log" as ByteString).ino;
  for (const line of ["one", "two"]) files.changes?.write(log, size, Buffer.from(line));
  expect(version.blocksRead).toEqual(blocks);
  tree.close();
  rmSync(changes, { recursive: true, force: true });
});
