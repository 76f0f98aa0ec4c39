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
import { endOf, type Ended } from "../../rig/process.ts";
import { placeAt, plant, realWorld, started, run, seal, upload } from "../../storage/world.ts";
import { expectNeeds } from "../rig/needs.ts";

const FLIPS = 1_000_000;
const IN_MEMORY = "/dev/shm"; // Renames are fastest on tmpfs.
const SOURCE = new URL("flip.c", import.meta.url).pathname;

test("BF4 writes nothing outside the base directory while a parent is repeatedly swapped with a symlink", {
  timeout: 300_000,
}, async () => {
  expectNeeds("cc");
  const place = mkdtempSync(join(IN_MEMORY, "ciruela-races-"));
  const before = process.env["TMPDIR"];
  process.env["TMPDIR"] = place;
  const world = await realWorld();
  try {
    const flip = join(place, "flip");
    execFileSync("cc", ["-O2", "-o", flip, SOURCE]);
    const outside = join(place, "outside");
    mkdirSync(join(outside, "app"), { recursive: true });
    writeFileSync(join(outside, "app/file"), "theirs");
    const folder = join(world.roots.images, "group");
    const other = join(world.roots.images, "other");
    mkdirSync(folder);
    symlinkSync(outside, other);
    plant(world, world.roots.source, { file: "ours", "in/other": "ours, too" });
    const sealed = seal(world);
    const flipped: Ended[] = [];
    void endOf(spawn(flip, [folder, other, String(FLIPS)])).then((ended) => flipped.push(ended));
    let [stored, refused] = [0, 0];
    for (let nth = 0; flipped.length === 0; nth++) {
      try {
        upload(world, { place: placeAt(world), sealed, stage: `s${nth}`, mode: "replace" });
        stored += 1;
      } catch {
        refused += 1;
      }
      run(world, { kind: "delete_old", place: placeAt(world), stage: `s${nth}` });
      await setImmediate();
    }
    expect(flipped).toMatchObject([{ status: 0 }]);
    expect([stored > 0, refused > 0]).toEqual([true, true]);
    expect(readdirSync(outside)).toEqual(["app"]);
    expect(readdirSync(join(outside, "app"))).toEqual(["file"]);
    expect(readFileSync(join(outside, "app/file"), "utf8")).toBe("theirs");
    process.stdout.write(`${FLIPS} swaps, ${stored} images stored, ${refused} refused\n`);
    world.restart();
    expect(started(world).unread).toEqual([]);
  } finally {
    world.restart();
    process.env["TMPDIR"] = before;
    if (before === undefined) delete process.env["TMPDIR"];
    rmSync(place, { recursive: true });
  }
});
