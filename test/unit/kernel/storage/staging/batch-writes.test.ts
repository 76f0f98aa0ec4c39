/** Tests that a batch of small files is written like single files, on the real and the simulated disk. */
import { describe, expect, test } from "vitest";
import { digestBytes } from "../../../../support/reference-hashes.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import * as calls from "../../../../../kernel/storage/io/syscalls.ts";
import { SENTINEL_MTIME_SECONDS } from "../../../../../kernel/storage/staging/block-io.ts";
import {
  entriesBelow,
  expectedEntriesOf,
  fileName,
  inDirectory,
  locationAt,
  populateTree,
  resultCodeOf,
  runDiskRequest,
  STORAGE_WORLDS,
  useFreshWorld,
  withFailingCalls,
} from "../storage-fixtures.ts";

const STAGE = "group/.tmp.app.s1";
const FILES = { a: "one", b: "two", c: "three", d: "four", e: "five" };

describe.each(STORAGE_WORLDS.slice(0, 2))("$world", ({ make }) => {
  const world = useFreshWorld(make);
  const staged = () => entriesBelow(world.tree(world.roots.images), STAGE);

  function writeRequest(
    existing: Record<string, string> = {},
    offsets = [0, 0, 0, 0, 0],
  ): DiskRequest<"write_blocks"> {
    populateTree(world, world.roots.images, existing, STAGE.split("/"));
    const blocks = Object.values(FILES).map((text) => Buffer.from(text));
    return {
      kind: "write_blocks",
      place: locationAt(world),
      stage: "s1",
      files: Object.keys(FILES).map((name) => `/${name}` as ByteString),
      offsets,
      lengths: blocks.map(({ length }) => length),
      hashes: Buffer.concat(blocks.map((block) => digestBytes("blake2b/256", block))),
      bytes: Buffer.concat(blocks),
    };
  }

  test("a batch creates new files, continues existing ones, and gives all of them the sentinel time", () => {
    const request = writeRequest({ b: "...rest", d: "start " }, [0, 0, 0, 6, 0]);
    expect(resultCodeOf(runDiskRequest(world, request))).toBe("fine");
    expect(staged()).toEqual(expectedEntriesOf({ ...FILES, b: "tworest", d: "start four" }));
    const timeOf = (name: string): number =>
      inDirectory(world, world.roots.images, STAGE, (dir) => calls.statName(dir, fileName(name))).modified;
    expect(new Set(Object.keys(FILES).map(timeOf))).toEqual(new Set([SENTINEL_MTIME_SECONDS]));
  });

  test("a batch with one wrong block writes nothing, and names the file", () => {
    const request = writeRequest();
    request.bytes[6] = 0;
    expect(runDiskRequest(world, request)).toEqual({ ok: false, code: "block_hash_mismatch", detail: "/c" });
    expect(staged().size).toBe(0);
  });

  test("a batch does not write into a file that has another hard link", () => {
    const request = writeRequest({ shared: "keep" });
    inDirectory(world, world.roots.images, STAGE, (dir) =>
      calls.using(calls.openFile(dir, fileName("shared")), (file) => calls.link(file, dir, fileName("c"))),
    );
    expect(resultCodeOf(runDiskRequest(world, request))).toBe("stage_linked");
    expect(staged().get("shared")).toBe("644 keep");
  });

  test("files are written one by one when the batched calls fail", () => {
    const failing = withFailingCalls(world, ({ call }) => call === "write_names" || call === "digest_ranges");
    expect(resultCodeOf(runDiskRequest(failing, writeRequest()))).toBe("fine");
    expect(staged()).toEqual(expectedEntriesOf(FILES));
  });
});
