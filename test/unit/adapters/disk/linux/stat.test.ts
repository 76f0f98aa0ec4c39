/** Tests the `statx` wrapper against Node's own `stat`. */
import * as fs from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { statAt, statOpen } from "../../../../../adapters/disk/linux/stat.ts";

const directory = fs.mkdtempSync(join(tmpdir(), "ciruela-stat-"));
const dir = fs.openSync(directory, fs.constants.O_RDONLY);
afterAll(() => {
  fs.closeSync(dir);
  fs.rmSync(directory, { recursive: true });
});

/** Creates a sparse 5 GiB file whose mtime is `seconds` after the epoch. */
function createSparseFile(name: string, seconds: number): string {
  const path = join(directory, name);
  const fd = fs.openSync(path, "w", 0o755);
  fs.ftruncateSync(fd, 5 * 2 ** 30 + 7);
  fs.futimesSync(fd, seconds, seconds);
  fs.closeSync(fd);
  return path;
}

test.each([1, 2 ** 31 + 5])(
  "reports a size above 4 GiB and an mtime of %i s without truncation",
  (seconds) => {
    const path = createSparseFile(`file${seconds}`, seconds);
    fs.linkSync(path, `${path}.link`);
    const real = fs.statSync(path, { bigint: true });
    const found = statAt(dir, `file${seconds}`);
    expect(found).toMatchObject({
      kind: "file",
      size: 5 * 2 ** 30 + 7,
      modified: Number(real.mtimeNs / 1_000_000_000n),
      links: 2,
      own: true,
    });
    expect(found.mode).toBe(Number(real.mode) & 0o7777);
    const fd = fs.openSync(path, "r");
    expect(statOpen(fd)).toEqual(found);
    fs.closeSync(fd);
  },
);

test("statAt distinguishes directories, symlinks and other files, without following symlinks", async () => {
  fs.mkdirSync(join(directory, "directory"));
  fs.symlinkSync("directory", join(directory, "link"));
  const server = createServer();
  await new Promise<void>((done) => server.listen(join(directory, "socket"), done));
  expect(["directory", "link", "socket"].map((name) => statAt(dir, name).kind)).toEqual([
    "directory",
    "link",
    "other",
  ]);
  server.close();
});

test("statAt detects timestamp changes of less than a second", () => {
  const path = join(directory, "changing");
  fs.writeFileSync(path, "a");
  const before = statAt(dir, "changing");
  fs.utimesSync(path, 1, 1.25);
  const after = statAt(dir, "changing");
  fs.utimesSync(path, 1, 1.5);
  expect(new Set([before.changed, after.changed, statAt(dir, "changing").changed]).size).toBe(3);
  expect(after.identity).toBe(before.identity);
  expect(statAt(dir, "link").identity).not.toBe(before.identity);
});
