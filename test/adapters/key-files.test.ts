/** Tests that a running server re-reads a key file when it has changed, and only then. */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createStamps } from "../../adapters/config/file-stamps.ts";
import { type FoundKeyFiles, followKeyFiles, readKeyFiles } from "../../adapters/config/key-files.ts";
import { newKeyPair } from "../../adapters/keys/pair.ts";

vi.mock("node:fs", { spy: true });

let home: string;
let mono: number;
let follow: () => FoundKeyFiles;
const at = (name: string): string => join(home, name);
const write = (name: string): void => fs.writeFileSync(at(name), `${newKeyPair("test").public}\n`);

/** Advances the clock by five seconds, polls the key files, and returns the result and the files that were opened. */
function look(): { found: FoundKeyFiles; opened: readonly unknown[] } {
  mono += 5_000;
  vi.mocked(fs.openSync).mockClear();
  const found = follow();
  return { found, opened: vi.mocked(fs.openSync).mock.calls.map(([path]) => path) };
}

beforeEach(() => {
  home = fs.mkdtempSync(join(tmpdir(), "ciruela-keys-"));
  for (const folder of ["keys", "one", "two"]) fs.mkdirSync(at(folder));
  for (const name of ["master.key", "keys/a.key", "keys/b.key", "one/c", "two/c"]) write(name);
  fs.symlinkSync("one", at("data"));
  fs.symlinkSync("../data/c", at("keys/c.key"));
  mono = 0;
  follow = followKeyFiles(
    home,
    createStamps(() => mono),
  );
  look();
});
afterEach(() => fs.rmSync(home, { recursive: true }));

/** Busy-waits until the file system's timestamp clock has advanced. */
function tick(): void {
  const touch = (): number => {
    write("one/clock");
    return fs.statSync(at("one/clock")).ctimeMs;
  };
  for (const first = touch(); touch() === first; );
}

test("re-reads new files once, in case a write fell within the same timestamp, and then uses the cache", () => {
  const { found, opened } = look();
  expect(opened).toHaveLength(4);
  const next = look();
  expect(next.opened).toEqual([]);
  expect(next.found).toBe(found);
});

test("re-reads only the changed file, even if its size and mtime are unchanged", () => {
  fs.utimesSync(at("keys/a.key"), 1, 1);
  look();
  const before = look().found;
  tick();
  write("keys/a.key");
  fs.utimesSync(at("keys/a.key"), 1, 1);
  const { found, opened } = look();
  expect(opened).toEqual([at("keys/a.key")]);
  expect(found).toEqual(readKeyFiles(home));
  expect(found).not.toEqual(before);
});

test.each<[string, () => void]>([
  ["a file is removed", () => fs.rmSync(at("keys/a.key"))],
  ["master.key is removed", () => fs.rmSync(at("master.key"))],
  ["a file is emptied", () => fs.truncateSync(at("master.key"))],
  ["a file is added", () => write("keys/d.key")],
  ["a file is renamed over another", () => fs.renameSync(at("keys/a.key"), at("keys/b.key"))],
  ["the keys directory is moved away", () => fs.renameSync(at("keys"), at("keys.old"))],
  [
    "the keys directory is copied to retired-keys",
    () => fs.cpSync(at("keys"), at("retired-keys"), { recursive: true }),
  ],
  ["the target of a link is written", () => write("one/c")],
  ["the target of a link is removed", () => fs.rmSync(at("one/c"))],
  [
    "the symlink of a mounted secret is swapped",
    () => {
      fs.symlinkSync("two", at("next"));
      fs.renameSync(at("next"), at("data"));
    },
  ],
])("detects on the next poll that %s", (_, change) => {
  const before = look().found;
  tick();
  change();
  const { found } = look();
  expect(found).toEqual(readKeyFiles(home));
  expect(found).not.toEqual(before);
});

test("retries a file after a read error even though it has not changed", () => {
  vi.mocked(fs.openSync).mockImplementationOnce(() => {
    throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
  });
  expect(look().found.problems).toHaveLength(1);
  expect(look().found.problems).toEqual([]);
});
