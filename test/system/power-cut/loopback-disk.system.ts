/** Checks the test disk while a second mount keeps its file system alive, as any new mount namespace on the machine does. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { makeDiskImage, mountDiskImage, mountDiskImageCopy } from "../rig/loopback-disk.ts";

function mountTwice() {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-rig-"));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const [image, second] = [join(directory, "disk.img"), join(directory, "second")];
  makeDiskImage(image);
  const disk = mountDiskImage(image, join(directory, "disk"));
  mkdirSync(second);
  execFileSync("mount", ["--bind", disk.root, second]);
  onTestFinished(() => void execFileSync("umount", [second]));
  return { directory, image, disk };
}

test("keeps only synced data through two power cuts while the disk is mounted elsewhere", () => {
  const { disk } = mountTwice();
  onTestFinished(() => disk.end());
  for (const text of ["first", "second"]) {
    writeFileSync(join(disk.root, "synced"), text, { flush: true });
    writeFileSync(join(disk.root, "unsynced"), text);
    disk.cut("lost");
    expect(readFileSync(join(disk.root, "synced"), "utf8")).toBe(text);
    expect(() => readFileSync(join(disk.root, "unsynced"))).toThrow("ENOENT");
  }
});

test("flushes the image at the end while the disk is mounted elsewhere", () => {
  const { directory, image, disk } = mountTwice();
  writeFileSync(join(disk.root, "file"), "text");
  disk.end();
  const copy = mountDiskImageCopy(image, join(directory, "copy"));
  onTestFinished(() => copy.end());
  expect(readFileSync(join(copy.root, "file"), "utf8")).toBe("text");
});
