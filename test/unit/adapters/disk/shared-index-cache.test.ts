/** Tests the cache of parsed indexes that storage threads share through shared memory. */
import { expect, test } from "vitest";
import {
  indexSizeBytes,
  createSharedIndexCache,
  shareIndex,
} from "../../../../adapters/disk/shared-index-cache.ts";
import type { ImageId, UnixMs, VPath } from "../../../../kernel/core/model/ids.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../kernel/core/index/builder.ts";
import type { PackedIndex } from "../../../../kernel/core/index/packed.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../../kernel/storage/disk-requests.ts";
import type { ByteString } from "../../../../kernel/core/base/text.ts";

const IMAGE = "1".repeat(64) as ImageId;

test("moves an index into shared memory unchanged, and frees the original buffers", () => {
  const index = indexOf(["a", "b"]);
  const copy = structuredClone(index);
  const shared = shareIndex(index);
  expect(shared).toEqual(copy);
  for (const field of Object.values(shared))
    if (ArrayBuffer.isView(field)) expect(field.buffer).toBeInstanceOf(SharedArrayBuffer);
  expect(indexSizeBytes(shared)).toBe(indexSizeBytes(copy));
  expect(indexSizeBytes(index)).toBe(0);
  expect(shareIndex(shared)).toEqual(copy);
});

test("the shared index cache passes a cached index only to disk requests that need the whole index", () => {
  const indexes = createSharedIndexCache();
  const index = indexOf(["a"]);
  const location = { path: "/site/a" as VPath, root: "/srv" as RootName };
  const commit: DiskRequest = {
    kind: "commit",
    place: location,
    image: IMAGE,
    stage: "1",
    mode: "append",
    wall: 0 as UnixMs,
  };
  expect(indexes.forRequest(commit)).toEqual([]);
  indexes.add({ index, around: "header" });
  expect(indexes.forRequest(commit)[0]?.index).toBe(index);
  expect(indexes.forRequest({ ...commit, image: "2".repeat(64) as ImageId })).toEqual([]);
  const sources = [{ path: location.path, image: IMAGE }];
  const next = {
    kind: "prepare_stage",
    place: location,
    image: "2".repeat(64) as ImageId,
    stage: "2",
    afresh: false,
  } as const;
  expect(indexes.forRequest({ ...next, sources })).toEqual([{ index, around: "header" }]);
  expect(indexes.forRequest({ kind: "drop_index", image: IMAGE })).toEqual([]);
});

function indexOf(names: readonly string[]): PackedIndex {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/" as ByteString);
  for (const name of names) builder.hashes.fill(7, addFile(builder, name as ByteString, false, 5) * 32);
  return { ...build(builder), image: IMAGE, textBytes: 200 };
}
