/**
 * Runs servers on file systems that restrict file names: a case-insensitive one, one with a short length limit, and
 * NTFS. A server must reject an image that it cannot store, with a reason code and before it requests any block. Other
 * images and other servers must be unaffected.
 *
 * Case-folding ext4 and vfat are not available in every Linux kernel, so the tests compile a small FUSE file system
 * (`foldfs.c`) and use gocryptfs without long names. Requires root, /dev/fuse, and the Debian packages gcc,
 * libfuse3-dev, gocryptfs and ntfs-3g.
 *
 * `test/integration/bad-input/case-catalog.ts` quotes the test titles; the codes in them are its IDs.
 */
import { existsSync, lstatSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { createFileSystem } from "../../../adapters/disk/port/file-system.ts";
import type { Handle, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import { build } from "../../support/ensure-built.ts";
import { expectCaseFolding, expectNameLengthLimit } from "../../integration/contract/file-name-checks.ts";
import { until } from "../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../support/rig/cluster-rig.ts";
import {
  CRYPT_NAME_BYTES_MAX,
  createRestrictedFileSystems,
  type RestrictedFileSystems,
} from "./restricted-file-systems.ts";
import { ANY_TIME } from "../../support/rig/timestamp-matcher.ts";

const SERVERS = [1, 2, 3];
const COLLIDING_FILES = { README: "capital", readme: "small", "d/other": "other" };

let rig: ClusterRig;
let mounts: RestrictedFileSystems;
beforeAll(async () => {
  await build();
});
beforeEach(async () => {
  rig = await ClusterRig.create("127.0.93");
  mounts = createRestrictedFileSystems(rig.path("below"));
});
afterEach(async () => {
  for (const each of SERVERS) await rig.stop(each).catch(() => null);
  mounts.unmountAll();
  await rig.close();
});

type Problem = { readonly about: string; readonly what: string };
const problems = async (server: number) =>
  ((await rig.page(server)) as { problems: readonly Problem[] }).problems;

/** Returns the path, metadata and content of every entry under a directory. */
function snapshot(root: string): readonly string[] {
  const paths = readdirSync(root, { recursive: true, encoding: "utf8" }).toSorted((a, b) => (a < b ? -1 : 1));
  return paths.map((path) => {
    const stat = lstatSync(`${root}/${path}`);
    const content = stat.isFile() ? readFileSync(`${root}/${path}`, "utf8") : "";
    return `${path} ${stat.mode.toString(8)} ${stat.ino} ${stat.mtimeMs} ${stat.ctimeMs} ${content}`;
  });
}

let trees = 0;
const upload = (files: Readonly<Record<string, string>>, to: string, server: number) => {
  const source = writeFileTree(rig.path(`tree-${trees++}`), files);
  return rig.sync("--deadline", "8s", "--replace", `${source}:${to}`, rig.addressOf(server));
};
const contentOf = (server: number, path: string, key = "site") => {
  const file = `${rig.rootOf(server, key)}/${path}`;
  return existsSync(file) ? readFileSync(file, "utf8") : null;
};

test("real case-insensitive and short-name file systems behave like the simulated disk", async () => {
  mounts.mountCaseInsensitive(rig.path("folds"));
  mounts.mountGocryptfs(rig.path("shortens"));
  const fs = await createFileSystem();
  expectCaseFolding(fs, rig.path("folds") as RootName);
  expectNameLengthLimit(fs, rig.path("shortens") as RootName, CRYPT_NAME_BYTES_MAX);
});

test("refuses syncfs on a FUSE file system, where it would not reach the disk", async () => {
  mounts.mountGocryptfs(rig.path("crypt"));
  const fs = await createFileSystem();
  const dir = fs.perform({ call: "root", root: rig.path("crypt") as RootName, isPinned: false }) as Handle;
  expect(() => fs.perform({ call: "sync_file_system", dir })).toThrow(/ENOTSUP/);
  fs.perform({ call: "sync", handle: dir });
});

test("BI19 BF10 rejects and reports names that collide on a case-insensitive file system, while other servers store the image", async () => {
  for (const each of SERVERS) rig.configure(each, SERVERS, { plain: {} });
  const images = rig.rootOf(3);
  mounts.mountCaseInsensitive(images);
  for (const each of SERVERS) await rig.start(each);

  const first = await upload({ README: "first", same: "same" }, "/site/app", 1);
  expect(first.status, first.stderr).toBe(0);
  await until(
    "the case-folding server has the images that it can store",
    () => contentOf(3, "app/README") === "first",
  );
  expect(await problems(3)).toEqual([]);

  const before = snapshot(images);
  const fetched = await rig.bytesOf(3, "fetched");
  const second = await upload(COLLIDING_FILES, "/site/app", 1);
  expect([0, 3], second.stderr).toContain(second.status);
  for (const each of [1, 2]) {
    await until(`server ${each} has both images`, () => contentOf(each, "app/readme") === "small");
    expect(contentOf(each, "app/README")).toBe("capital");
  }
  await until("the problem is reported", async () => (await problems(3)).length > 0);
  expect(await problems(3)).toEqual([
    {
      about: "download /site/app",
      code: "download_failed",
      fields: expect.objectContaining({ error: expect.any(String) }),
      since: ANY_TIME,
      what: expect.stringMatching(
        /\(index_conflict: \/README and \/readme collide\); rename one in the source, or move .*; the download was aborted/,
      ),
    },
  ]);
  expect(rig.logOf(3)).toMatch(/index_conflict: \/README and \/readme collide/);
  expect(snapshot(images)).toEqual(before);
  expect(await rig.bytesOf(3, "fetched")).toBe(fetched);

  // The same server accepts the image in a base directory on a case-sensitive file system.
  const caseSensitiveUpload = await upload(COLLIDING_FILES, "/plain/app", 3);
  expect(caseSensitiveUpload.status, caseSensitiveUpload.stderr).toBe(0);
  expect(["README", "readme"].map((name) => contentOf(3, `app/${name}`, "plain"))).toEqual([
    "capital",
    "small",
  ]);

  // A client that uploads directly to this server gets an immediate error, and the server does not retry.
  const direct = await upload(COLLIDING_FILES, "/site/direct", 3);
  expect(direct.stderr).toMatch(/index_conflict.*differ only in case or Unicode normalisation/);
  const attempts = () => rig.logOf(3).split("download_aborted").length - 1;
  expect(attempts()).toBe(2);
  expect(snapshot(images)).toEqual(before);
  await new Promise((done) => setTimeout(done, 15_000)); // Wait longer than the maximum retry backoff of ten seconds.
  expect(attempts()).toBe(2);

  const fixedUpload = await upload({ README: "fixed", "d/readme": "apart" }, "/site/app", 1);
  expect([0, 3], fixedUpload.stderr).toContain(fixedUpload.status);
  await until("the storable image is present", () => contentOf(3, "app/d/readme") === "apart");
  expect(contentOf(3, "app/README")).toBe("fixed");
  await until("the path has no problems", async () =>
    (await problems(3)).every(({ about }) => about !== "download /site/app"),
  );
  expect(await rig.stop(3)).toBe(0);
  await rig.start(3);
  expect(readdirSync(images).filter((name) => !name.startsWith("."))).toEqual(["app"]);
});

test("BF10 rejects and reports a name that is too long for the file system, while other servers store the image", async () => {
  const [fits, long] = [CRYPT_NAME_BYTES_MAX, CRYPT_NAME_BYTES_MAX + 1].map((length) => "n".repeat(length));
  for (const each of SERVERS) rig.configure(each, SERVERS);
  const images = rig.rootOf(3);
  mounts.mountGocryptfs(images);
  for (const each of SERVERS) await rig.start(each);
  const before = snapshot(images);

  const tooLong = await upload({ [`d/${long}`]: "long", short: "short" }, "/site/app", 1);
  expect([0, 3], tooLong.stderr).toContain(tooLong.status);
  for (const each of [1, 2])
    await until(`server ${each} has the image`, () => contentOf(each, `app/d/${long}`) === "long");
  await until("the problem is reported", async () => (await problems(3)).length > 0);
  expect(await problems(3)).toEqual([
    {
      about: "download /site/app",
      code: "download_failed",
      fields: expect.objectContaining({ error: expect.any(String) }),
      since: ANY_TIME,
      what: expect.stringMatching(
        /\(index_name_too_long: cannot create a name of 176 bytes, such as \/d\/n+\); shorten it in the source/,
      ),
    },
  ]);
  expect(snapshot(images)).toEqual(before);

  // The image's own name fits, but the temporary names derived from it are too long.
  const longImageName = await upload({ short: "short" }, `/site/${"i".repeat(170)}`, 3);
  expect(longImageName.stderr).toMatch(/name_too_long/);
  expect(snapshot(images)).toEqual(before);

  const shorter = await upload({ [`d/${fits}`]: "fits", short: "short" }, "/site/app", 3);
  expect(shorter.status, shorter.stderr).toBe(0);
  expect(contentOf(3, `app/d/${fits}`)).toBe("fits");
  expect((await problems(3)).filter(({ about }) => about === "download /site/app")).toEqual([]);
});

test("BF10 refuses to start on NTFS, which has no atomic rename exchange, and leaves the directory untouched", async () => {
  rig.configure(3, [3]);
  const images = rig.rootOf(3);
  mounts.mountNtfs(images);
  mkdirSync(`${images}/Own`);
  writeFileSync(`${images}/Own/README`, "own");
  expect(readFileSync(`${images}/own/readme`, "utf8")).toBe("own"); // Confirm that the mount is case-insensitive.
  const names = () => readdirSync(images, { recursive: true });
  const before = names();
  await expect(rig.start(3)).rejects.toThrow(/exited with 78 [^]*exchange_unsupported/);
  expect(names()).toEqual(before);
  rmSync(`${images}/Own`, { recursive: true });
});
