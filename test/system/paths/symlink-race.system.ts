/**
 * Swaps an image's parent directory with a symlink a million times while images are stored and deleted under it.
 * Whatever the timing, nothing at the symlink's target may be created, modified or deleted. Requires root and the
 * Debian package gcc.
 */
import { execFileSync, spawn } from "node:child_process";
import {
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { setImmediate } from "node:timers/promises";
import { expect, test } from "vitest";
import { collectOutput, type ProcessResult } from "../../support/rig/child-processes.ts";
import {
  locationAt,
  populateTree,
  createRealWorld,
  runStartup,
  runDiskRequest,
  sealSource,
  runUpload,
} from "../../unit/kernel/storage/storage-fixtures.ts";

const FLIPS = 1_000_000;
const TMPFS_ROOT = "/dev/shm"; // Renames are fastest on tmpfs.
const SOURCE = new URL("flip.c", import.meta.url).pathname;

test("BF4 writes nothing outside the base directory while a parent is repeatedly swapped with a symlink", {
  timeout: 300_000,
}, async () => {
  const workDirectory = mkdtempSync(join(TMPFS_ROOT, "ciruela-races-"));
  const before = process.env["TMPDIR"];
  process.env["TMPDIR"] = workDirectory;
  const world = await createRealWorld();
  try {
    const flip = join(workDirectory, "flip");
    execFileSync("cc", ["-O2", "-o", flip, SOURCE]);
    const outside = join(workDirectory, "outside");
    mkdirSync(join(outside, "app"), { recursive: true });
    writeFileSync(join(outside, "app/file"), "theirs");
    const parentDirectory = join(world.roots.images, "group");
    const symlinkPath = join(world.roots.images, "other");
    mkdirSync(parentDirectory);
    symlinkSync(outside, symlinkPath);
    populateTree(world, world.roots.source, { file: "ours", "in/other": "ours, too" });
    const sealed = sealSource(world);
    const flipped: ProcessResult[] = [];
    void collectOutput(spawn(flip, [parentDirectory, symlinkPath, String(FLIPS)])).then((ended) =>
      flipped.push(ended),
    );
    let [stored, refused] = [0, 0];
    for (let nth = 0; flipped.length === 0; nth++) {
      try {
        runUpload(world, { place: locationAt(world), sealed, stage: `s${nth}`, mode: "replace" });
        stored += 1;
      } catch {
        refused += 1;
      }
      runDiskRequest(world, { kind: "delete_old", place: locationAt(world), stage: `s${nth}` });
      await setImmediate();
    }
    expect(flipped).toMatchObject([{ status: 0 }]);
    expect([stored > 0, refused > 0]).toEqual([true, true]);
    expect(readdirSync(outside)).toEqual(["app"]);
    expect(readdirSync(join(outside, "app"))).toEqual(["file"]);
    expect(readFileSync(join(outside, "app/file"), "utf8")).toBe("theirs");
    process.stdout.write(`${FLIPS} swaps, ${stored} images stored, ${refused} refused\n`);
    world.restart();
    expect(runStartup(world).unread).toEqual([]);
  } finally {
    world.restart();
    process.env["TMPDIR"] = before;
    if (before === undefined) delete process.env["TMPDIR"];
    rmSync(workDirectory, { recursive: true });
  }
});
