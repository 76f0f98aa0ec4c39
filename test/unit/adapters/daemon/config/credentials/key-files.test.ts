/**
 * Tests that a running server re-reads a key file when it has changed, and only then.
 *
 * @module-tag alone
 */
import * as fs from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeEach, expect, test, vi } from "vitest";
import { createChangeDetector } from "../../../../../../adapters/daemon/config/values/change-detection.ts";
import {
  type LoadedKeyFiles,
  createKeyFilePoller,
  readKeyFiles,
} from "../../../../../../adapters/daemon/config/credentials/key-files.ts";
import { newKeyPair } from "../../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";

vi.mock("node:fs", { spy: true });

let home: string;
let mono: number;
let readChangedKeys: () => LoadedKeyFiles;
const pathOf = (name: string): string => join(home, name);
const write = (name: string): void => fs.writeFileSync(pathOf(name), `${newKeyPair("test").public}\n`);

/** Advances the clock by five seconds, polls the key files, and returns the result and the files that were opened. */
function poll(): { found: LoadedKeyFiles; opened: readonly unknown[] } {
  mono += 5_000;
  vi.mocked(fs.openSync).mockClear();
  const found = readChangedKeys();
  return { found, opened: vi.mocked(fs.openSync).mock.calls.map(([path]) => path) };
}

beforeEach(() => {
  home = fs.mkdtempSync(join(tmpdir(), "ciruela-keys-"));
  for (const directory of ["keys", "one", "two"]) fs.mkdirSync(pathOf(directory));
  for (const name of ["master.key", "keys/a.key", "keys/b.key", "one/c", "two/c"]) write(name);
  fs.symlinkSync("one", pathOf("data"));
  fs.symlinkSync("../data/c", pathOf("keys/c.key"));
  mono = 0;
  readChangedKeys = createKeyFilePoller(
    home,
    createChangeDetector(() => mono),
  );
  poll();
});
afterEach(() => fs.rmSync(home, { recursive: true }));

/** Busy-waits until the file system's timestamp clock has advanced. */
function waitForTimestampTick(): void {
  const touch = (): number => {
    write("one/clock");
    return fs.statSync(pathOf("one/clock")).ctimeMs;
  };
  for (const first = touch(); touch() === first;);
}

test("the key file poller reads a new file a second time, in case a write did not change its timestamp, and then caches it", () => {
  const { found, opened } = poll();
  expect(opened).toHaveLength(4);
  const next = poll();
  expect(next.opened).toEqual([]);
  expect(next.found).toBe(found);
});

test("the key file poller re-reads only the file that changed, even if its size and mtime are the same", () => {
  fs.utimesSync(pathOf("keys/a.key"), 1, 1);
  poll();
  const before = poll().found;
  waitForTimestampTick();
  write("keys/a.key");
  fs.utimesSync(pathOf("keys/a.key"), 1, 1);
  const { found, opened } = poll();
  expect(opened).toEqual([pathOf("keys/a.key")]);
  expect(found).toEqual(readKeyFiles(home));
  expect(found).not.toEqual(before);
});

test.each<[string, () => void]>([
  ["a file is removed", () => fs.rmSync(pathOf("keys/a.key"))],
  ["master.key is removed", () => fs.rmSync(pathOf("master.key"))],
  ["a file is emptied", () => fs.truncateSync(pathOf("master.key"))],
  ["a file is added", () => write("keys/d.key")],
  ["a file is renamed over another", () => fs.renameSync(pathOf("keys/a.key"), pathOf("keys/b.key"))],
  ["the keys directory is moved away", () => fs.renameSync(pathOf("keys"), pathOf("keys.old"))],
  [
    "the keys directory is copied to retired-keys",
    () => fs.cpSync(pathOf("keys"), pathOf("retired-keys"), { recursive: true }),
  ],
  ["the target of a link is written", () => write("one/c")],
  ["the target of a link is removed", () => fs.rmSync(pathOf("one/c"))],
  [
    "the symlink of a mounted secret is swapped",
    () => {
      fs.symlinkSync("two", pathOf("next"));
      fs.renameSync(pathOf("next"), pathOf("data"));
    },
  ],
])("the key file poller detects on its next poll that %s", (_, change) => {
  const before = poll().found;
  waitForTimestampTick();
  change();
  const { found } = poll();
  expect(found).toEqual(readKeyFiles(home));
  expect(found).not.toEqual(before);
});

test("the key file poller reads a file again after a read error, even though the file has not changed", () => {
  vi.mocked(fs.openSync).mockImplementationOnce(() => {
    throw Object.assign(new Error("too many open files"), { code: "EMFILE" });
  });
  expect(poll().found.problems).toHaveLength(1);
  expect(poll().found.problems).toEqual([]);
});
