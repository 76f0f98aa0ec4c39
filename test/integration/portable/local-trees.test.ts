/**
 * Scans and writes trees with the storage that the client selects on this system. No server is needed.
 *
 * @module-tag client
 */
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { markExecutables } from "../../../adapters/client/local/executable-bits.ts";
import { buildIndex, scanDirectoryIndex } from "../../../adapters/client/local/local-index.ts";
import { createSourceStorage } from "../../../adapters/client/local/source-storage.ts";
import { createPathStager, UnstageablePath } from "../../../adapters/client/local/staged-paths.ts";
import { setExecutable } from "../../../adapters/disk/portable/file-modes.ts";
import { selectFileSystem } from "../../../adapters/disk/select-file-system.ts";
import { IS_WINDOWS } from "../../../adapters/process/platform.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../../../kernel/core/base/text.ts";
import { hashOfBlock, locateBlock, pathOf } from "../../../kernel/core/index/accessors.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
  type IndexBody,
} from "../../../kernel/core/index/builder.ts";
import { BLOCK_BYTES, KIND_EXECUTABLE, type PackedIndex } from "../../../kernel/core/index/packed.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { runRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { FileSystem, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { finishCopy } from "../../../kernel/storage/source/write-download.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";

const FILES: Readonly<Record<string, string>> = {
  "Zebra.txt": "",
  "index.html": "one\r\n",
  "año/niño/größe.txt": "ñ",
  "bin/run": "#!/bin/sh\n",
  "日本語/large.bin": "0123456789".repeat(10_000),
  "\u{1f600}.txt": "astral",
  "\uff21.txt": "wide",
};
/** The ID that the release before the portable adapter computes for `FILES` on Linux, with `bin/run` executable. */
const IMAGE = "c83923b4f64ccd8aa9e32b4f3e28796ef28e13b021445ae24cc509c39e82f868";

const directory = mkdtempSync(join(tmpdir(), "ciruela-trees-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
const newDirectory = (): RootName => mkdtempSync(join(directory, "case-")) as RootName;

const storage = await createSourceStorage(1);
const perform = (request: DiskRequest): Promise<DiskResult> =>
  new Promise((done) => storage.run(request, done));

async function scan(tree: string): Promise<PackedIndex> {
  const scanned = await scanDirectoryIndex(tree);
  if (!scanned.ok) throw new Error(scanned.detail);
  return scanned.value;
}

function writeTree(): string {
  const tree = newDirectory();
  for (const [name, content] of Object.entries(FILES)) {
    mkdirSync(dirname(join(tree, name)), { recursive: true });
    writeFileSync(join(tree, name), content);
  }
  setExecutable(join(tree, "bin/run"), true);
  return tree;
}

/** Returns a tree of empty files in the root directory. Names that end in `*` are executable. */
function flatTree(...names: readonly string[]): IndexBody {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true, { entries: 8, directories: 1, blocks: 0 });
  addDirectory(builder, "/" as ByteString);
  for (const name of names) addFile(builder, byteStringOfText(name.replace("*", "")), name.endsWith("*"), 0);
  return build(builder);
}

const executablesOf = (tree: IndexBody): readonly string[] =>
  [...tree.kinds.keys()].filter((at) => tree.kinds[at] === KIND_EXECUTABLE).map((at) => pathOf(tree, at));

test("a tree has the same image ID on every system, and so has a download of it", async () => {
  const index = await scan(writeTree());
  expect(index.image).toBe(IMAGE);
  const copy = { root: newDirectory(), name: "cópia", stage: "c1" };
  expect(await perform({ kind: "check_copy", ...copy, index })).toMatchObject({ ok: true });
  for (let block = 0; block < index.blockCount; block++) {
    const { entry, offset, length } = locateBlock(index, block);
    const file = pathOf(index, entry);
    const content = Buffer.from(FILES[textOfByteString(file)?.slice(1) ?? ""] ?? "");
    const data = {
      file,
      offset,
      hash: hashOfBlock(index, block),
      bytes: content.subarray(offset, offset + length),
    };
    expect(await perform({ kind: "copy_block", ...copy, ...data })).toMatchObject({ ok: true });
  }
  expect(await perform({ kind: "finish_copy", ...copy, index })).toMatchObject({ ok: true });
  expect(readdirSync(copy.root)).toEqual([copy.name]);
  expect((await scan(join(copy.root, copy.name))).image).toBe(IMAGE);
});

test("a download takes the type of each link from the index, because its target may not exist yet", async () => {
  const builder = createBuilder("blake2b/256", BLOCK_BYTES, true);
  addDirectory(builder, "/" as ByteString);
  const links = { current: "latest", latest: "v2", loop: "loop", page: "current/page" };
  for (const [name, target] of Object.entries(links))
    addLink(builder, name as ByteString, target as ByteString);
  addDirectory(builder, "/v2" as ByteString);
  addFile(builder, "page" as ByteString, false, 0);
  const fs = await selectFileSystem();
  const directoryLinks: string[] = [];
  const recording: FileSystem = {
    ...fs,
    perform(call) {
      if (call.call === "make_link" && call.isDirectory === true) directoryLinks.push(call.name);
      return fs.perform(call);
    },
  };
  const root = newDirectory();
  runRoutine(recording, finishCopy({ root, name: "copy", stage: "c1" }, await buildIndex(build(builder))));
  expect(directoryLinks).toEqual(["current", "latest"]);
  expect(readdirSync(join(root, "copy/current"))).toEqual(["page"]);
});

test("a download and a patch refuse names that differ only in case exactly where they would be merged", async () => {
  const root = newDirectory();
  writeFileSync(join(root, "probe"), "");
  const ignoresCase = existsSync(join(root, "PROBE"));
  const index = await buildIndex(flatTree("README", "readme"));
  expect((await perform({ kind: "check_copy", root, name: "copy", stage: "c1", index })).ok).toBe(
    !ignoresCase,
  );
  const stage = () => createPathStager(root)("/PROBE/file" as ByteString);
  if (ignoresCase) expect(stage).toThrow(UnstageablePath);
  else writeFileSync(stage(), "");
  expect(readFileSync(join(root, "probe"), "utf8")).toBe("");
});

test.each(["..\\..\\escaped", "C:escaped", "NUL"])(
  "never writes the name %s outside the download",
  async (name) => {
    const top = newDirectory();
    const root = join(top, "inner") as RootName;
    mkdirSync(root);
    const copy = { root, name: "copy", stage: "c1", index: await buildIndex(flatTree(name)) };
    expect((await perform({ kind: "check_copy", ...copy })).ok).toBe(!IS_WINDOWS);
    // The adapter refuses too, even if the check is skipped.
    expect((await perform({ kind: "finish_copy", ...copy })).ok).toBe(!IS_WINDOWS);
    await perform({ kind: "drop_copy", ...copy });
    const expected = IS_WINDOWS ? ["inner"] : ["inner", "inner/copy", `inner/copy/${name}`];
    expect(readdirSync(top, { recursive: true })).toEqual(expected);
  },
);

test("files inherit the executable bits of the replaced version, and the last matching pattern overrides them", () => {
  const source = flatTree("a.sh", "b.sh", "data", "kept", "new", "old");
  const replaced = [flatTree("data", "gone*", "kept*", "old*")];
  const marked = markExecutables(source, { patterns: ["*.sh", "!b.sh", "!/old", "*.py"], replaced });
  expect(executablesOf(marked.tree)).toEqual(["/a.sh", "/kept"]);
  expect(marked).toMatchObject({ undecided: ["/new"], unusedPatterns: ["*.py"] });
  expect(executablesOf(source)).toEqual([]);
});

test("a pattern can clear a bit inside a directory that an earlier pattern matched", async () => {
  const index = await scan(writeTree());
  const { tree } = markExecutables(index, { patterns: ["año/", "bin/", "!run"], replaced: null });
  expect(executablesOf(tree)).toEqual([byteStringOfText("/año/niño/größe.txt")]);
});
