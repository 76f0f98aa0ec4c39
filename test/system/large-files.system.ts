/** Updates a large file on real ext4, XFS and Btrfs, and checks its content, its disk space and the repair of shared damage. */
import { execFileSync } from "node:child_process";
import { createHash, randomBytes } from "node:crypto";
import * as fs from "node:fs";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";
import { FILE_SYSTEMS, type LoopbackDisk, makeDiskImage, mountDiskImage } from "./rig/loopback-disk.ts";

const MIB = 1024 * 1024;
const FILE_BYTES = 64 * MIB + 1_234;
const DISK_MEGABYTES = 512;
const DEST = "/site/index";

const digestOf = (bytes: Uint8Array): string => createHash("sha256").update(bytes).digest("hex");

beforeAll(() => build(), 120_000);

describe.each(FILE_SYSTEMS)("on %s", { timeout: 120_000 }, (type) => {
  const canClone = type !== "ext4";
  let rig: ClusterRig;
  let disk: LoopbackDisk;
  let content: Buffer;

  const liveFile = (): string => join(rig.rootOf(1), "index/data");
  const isLive = (bytes: Buffer): boolean => {
    try {
      return digestOf(fs.readFileSync(liveFile())) === digestOf(bytes);
    } catch {
      return false; // Btrfs refuses to read damaged data.
    }
  };
  function usedBytes(): number {
    execFileSync("sync", ["-f", disk.root]);
    const { blocks, bfree, bsize } = fs.statfsSync(disk.root);
    return (blocks - bfree) * bsize;
  }
  function changePages(count: number): void {
    content = Buffer.from(content);
    for (let page = 0; page < count; page++) randomBytes(4_096).copy(content, (7 + page * 701) * 4_096);
  }
  async function deploy(): Promise<void> {
    fs.mkdirSync(rig.path("source"), { recursive: true });
    fs.writeFileSync(rig.path("source/data"), content);
    const source = `${rig.path("source")}:${DEST}`;
    const result = await rig.sync("--replace", source, "--confirm", "all", rig.addressOf(1));
    expect(result, result.stderr).toMatchObject({ status: 0 });
    expect(isLive(content)).toBe(true);
  }
  /** Flips a bit underneath the file system, in the only copy of a block. */
  async function damageSharedBlock(...serverOptions: readonly string[]): Promise<void> {
    await rig.stop(1);
    disk.end();
    const [image, sample] = [fs.readFileSync(rig.path("disk.img")), content.subarray(MIB, MIB + 64)];
    const at = image.indexOf(sample);
    expect([at > 0, image.lastIndexOf(sample)]).toEqual([true, at]);
    const file = fs.openSync(rig.path("disk.img"), "r+");
    fs.writeSync(file, Uint8Array.of((image[at] ?? 0) ^ 1), 0, 1, at);
    fs.closeSync(file);
    disk = mountDiskImage(rig.path("disk.img"), rig.rootOf(1), type);
    expect(isLive(content)).toBe(false);
    await rig.start(1, ...serverOptions);
  }

  beforeEach(async () => {
    rig = await ClusterRig.create("127.0.155");
    for (const server of [1, 2]) {
      rig.configure(server, [1, 2]);
      fs.appendFileSync(join(rig.configOf(server), "server.yaml"), "keep-versions: 5\n");
    }
    makeDiskImage(rig.path("disk.img"), DISK_MEGABYTES, type);
    disk = mountDiskImage(rig.path("disk.img"), rig.rootOf(1), type);
    await Promise.all([rig.start(1), rig.start(2)]);
    content = randomBytes(FILE_BYTES);
    await deploy();
  }, 120_000);
  afterEach(async () => {
    await rig.stop(1);
    disk.end();
    await rig.close();
  });

  test("an update fetches what changed, and takes the space of its changed blocks or of one copy", async () => {
    const [used, fetched] = [usedBytes(), await rig.bytesOf(1, "fetched")];
    changePages(20);
    await deploy();
    content = Buffer.concat([content, randomBytes(MIB)]);
    await deploy();
    expect((await rig.bytesOf(1, "fetched")) - fetched).toBeLessThan(MIB + 21 * 32_768);
    expect(usedBytes() - used).toBeLessThan((canClone ? 0 : 2 * FILE_BYTES) + 4 * MIB);
    const got = await rig.client(["get", "-d", DEST, "-o", join(disk.root, "copy"), rig.addressOf(1)]);
    expect(got, got.stderr).toMatchObject({ status: 0 });
    expect(digestOf(fs.readFileSync(join(disk.root, "copy/data")))).toBe(digestOf(content));
  });

  test("a live file that was edited, truncated or replaced does not reach the next version", async () => {
    const edited = (): Buffer => Buffer.from(content).fill(0, 5 * MIB, 5 * MIB + 1_000);
    for (const tamper of [
      () => fs.writeFileSync(liveFile(), edited(), { flag: "r+" }),
      () => fs.truncateSync(liveFile(), 40 * MIB + 5),
      () => {
        fs.writeFileSync(`${liveFile()}.new`, edited());
        fs.renameSync(`${liveFile()}.new`, liveFile());
      },
    ]) {
      execFileSync("touch", ["-r", liveFile(), rig.path("mtime")]);
      tamper();
      execFileSync("touch", ["-r", rig.path("mtime"), liveFile()]);
      changePages(1);
      await deploy();
    }
  });

  if (!canClone) return;

  test("the scrub repairs a block that versions share, and a rollback does not bring the damage back", async () => {
    const first = content;
    changePages(1);
    await deploy();
    await damageSharedBlock("--scrub-every", "1s");
    await until("the live version is repaired", () => isLive(content), 90_000);
    const result = await rig.client(rig.signed("rollback", "-d", DEST, "--confirm", "all", rig.addressOf(1)));
    expect(result, result.stderr).toMatchObject({ status: 0 });
    await until("the restored version is intact", () => isLive(first), 90_000);
  });

  test("an update fits on a disk that has no space for a copy, and kept versions that would free none stay", async () => {
    changePages(1);
    await deploy();
    const { bavail, bsize } = fs.statfsSync(disk.root);
    execFileSync("fallocate", ["-l", String(bavail * bsize - 48 * MIB), join(disk.root, ".filler")]);
    await rig.stop(1); // The server measures its free space at the start.
    await rig.start(1);
    changePages(2);
    await deploy();
    fs.writeFileSync(rig.path("source/data"), randomBytes(FILE_BYTES));
    const refused = await rig.sync(
      "--replace",
      `${rig.path("source")}:${DEST}`,
      "--confirm",
      "all",
      rig.addressOf(1),
    );
    expect(refused.stderr).toMatch(/no_space|disk is full/);
    expect(rig.logOf(1)).not.toContain("version_evicted");
  });
});
