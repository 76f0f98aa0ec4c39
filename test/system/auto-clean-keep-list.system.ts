/**
 * Runs auto-clean on 1,000 images of different ages, spread unevenly over three servers. The base directory has a keep
 * list, a minimum of 2 images, a maximum of 100 and `keep-recent: 1 day`. The surviving images must match the
 * documented rules, and no listed image may ever be removed.
 *
 * Test code writes the state files, indexes and trees directly, in the on-disk format of ciruela 0.6.12.
 */
import { mkdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { until } from "../support/rig/child-processes.ts";
import { ClusterRig } from "../support/rig/cluster-rig.ts";
import { imagesIn, writeStoredImage } from "../integration/interop/fixtures/database-files.ts";
import type { UploadKeyPair } from "../integration/interop/fixtures/reference-index.ts";
import { tree, type FixtureTree } from "../integration/interop/fixtures/file-tree.ts";

const SERVERS = [1, 2, 3];
const IMAGES = 1_000;
const [KEEP_MIN, KEEP_MAX, DAY_MS] = [2, 100, 86_400_000];
const RECENT_IMAGES = 150; // Number of images less than a day old. It deliberately exceeds `KEEP_MAX`.
const WAIT_MS = 90_000;

type SeededImage = {
  readonly name: string;
  readonly signedAt: number;
  readonly listed: boolean;
  readonly content: FixtureTree;
};

let rig: ClusterRig;
let key: UploadKeyPair;
let seeded: readonly SeededImage[];
let listed: readonly string[];
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.60");
  const privateText = readFileSync(rig.keyFile, "utf8");
  key = { file: rig.keyFile, privateText, publicLine: rig.publicKey };
  const now = Date.now();
  // Shuffle the ages so that they do not follow name order. No image crosses the one-day boundary during the test.
  seeded = Array.from({ length: IMAGES }, (_, at) => {
    const rank = (at * 377) % IMAGES;
    const age = rank < RECENT_IMAGES ? rank * 60_000 : DAY_MS + (rank - RECENT_IMAGES + 60) * 60_000;
    const name = `v${String(at).padStart(4, "0")}`;
    return { name, signedAt: now - age, listed: at % 25 === 3, content: tree({ "/file": name }) };
  });
  listed = seeded.filter((each) => each.listed).map(({ name }) => name);
});
afterAll(() => rig.close());

/** Reference implementation of the documented auto-clean rules. Returns the names of the images that must survive. */
function expectedSurvivors(images: readonly SeededImage[], now: number): readonly string[] {
  if (images.length <= KEEP_MIN) return images.map(({ name }) => name).toSorted();
  const newest = images.toSorted((a, b) => b.signedAt - a.signedAt);
  const recent = newest.filter(({ signedAt }) => signedAt >= now - DAY_MS);
  const others = newest.filter(({ signedAt }) => signedAt < now - DAY_MS);
  others.unshift(...recent.splice(KEEP_MAX));
  const survivors = [...recent, ...others.filter(({ listed }) => listed)];
  for (const each of others)
    if (survivors.length < KEEP_MIN && !survivors.includes(each)) survivors.push(each);
  return survivors.map(({ name }) => name).toSorted();
}

function writeImageOn(server: number, path: string, signedAt: number, content: FixtureTree): void {
  const serverDirectory = rig.path(`server-${server}`);
  writeStoredImage({
    db: `${serverDirectory}/db`,
    directory: `${serverDirectory}${path}`,
    path,
    content,
    signedAt,
    key,
  });
}

/**
 * Writes two images to a base directory without a keep list. Once auto-clean removes the older one, it has run two full
 * passes.
 */
function writeSentinelImages(server: number): void {
  for (const [name, days] of [
    ["goes", 3],
    ["stays", 2],
  ] as const)
    writeImageOn(server, `/proof/${name}`, Date.now() - days * DAY_MS, tree({ "/file": name }));
}

const keepListFileOf = (server: number) => rig.path(`keep-${server}`);
const imagesOn = (server: number, directory = "old") => imagesIn(rig.rootOf(server, directory));
const inodesOn = (server: number, names: readonly string[]) =>
  names.map((name) => statSync(`${rig.rootOf(server, "old")}/${name}`).ino);
const hasKeepListProblem = async (server: number) =>
  /keep list of old/.test(JSON.stringify(await rig.page(server)));

test("auto-clean reports an unreadable keep list and removes nothing, then removes exactly the expected images once it is readable", async () => {
  const text = `# the archive\n${listed.join("\n")}\nnobody-has-this\n`;
  for (const server of SERVERS) {
    const rules = [
      "auto-clean: true",
      `keep-min-directories: ${KEEP_MIN}`,
      `keep-max-directories: ${KEEP_MAX}`,
    ];
    const old = [...rules, "keep-recent: 1 day", `keep-list-file: ${keepListFileOf(server)}`, ""];
    const proof = [rules[0], "keep-min-directories: 1", "keep-max-directories: 1", "keep-recent: 1s", ""];
    rig.configure(server, SERVERS, {
      old: { more: old.join("\n") },
      proof: { more: proof.join("\n") },
    });
  }
  const initialImages = new Map(
    SERVERS.map((server) => [server, seeded.filter((_, at) => startsWithImage(server, at))]),
  );
  for (const [server, images] of initialImages)
    for (const { name, signedAt, content } of images) writeImageOn(server, `/old/${name}`, signedAt, content);
  for (const server of [1, 2]) writeSentinelImages(server);
  mkdirSync(keepListFileOf(2)); // Make the keep list unreadable by making it a directory, because root ignores permissions.
  writeFileSync(keepListFileOf(3), text);
  const inodes = inodesOn(1, listed);
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  for (const server of [1, 2]) {
    await until(
      "garbage collection has run twice",
      () => imagesOn(server, "proof").join() === "stays",
      WAIT_MS,
    );
    const found = new Set(imagesOn(server));
    expect(
      initialImages
        .get(server)
        ?.filter(({ name }) => !found.has(name))
        .map(({ name }) => name),
    ).toEqual([]);
    expect(await hasKeepListProblem(server)).toBe(true);
  }

  rmSync(keepListFileOf(2), { recursive: true });
  for (const server of [1, 2]) writeFileSync(keepListFileOf(server), text);
  const survivors = expectedSurvivors(seeded, Date.now());
  expect(survivors).toHaveLength(KEEP_MAX + listed.length - listedAmongRecent());
  await until(
    "all servers have exactly the retained images",
    () => {
      // An unchanged inode proves that a listed image was never removed and downloaded again.
      const missing = inodesOn(1, listed).findIndex((inode, at) => inode !== inodes[at]);
      if (missing >= 0) throw new Error(`${listed[missing]} was removed or downloaded again`);
      return SERVERS.every((server) => imagesOn(server).join() === survivors.join());
    },
    WAIT_MS,
  );
  for (const server of SERVERS) expect(await hasKeepListProblem(server)).toBe(false);
  await Promise.all(SERVERS.map((server) => rig.stop(server)));
  await Promise.all(SERVERS.map((server) => rig.start(server)));
  for (const server of SERVERS) expect(imagesOn(server)).toEqual(survivors);
}, 600_000);

/** Decides which images a server starts with: server 1 has all, server 2 has most and server 3 has none. */
function startsWithImage(server: number, at: number): boolean {
  return server === 1 || (server === 2 && at % 17 !== 5);
}

function listedAmongRecent(): number {
  const recent = seeded.toSorted((a, b) => b.signedAt - a.signedAt).slice(0, KEEP_MAX);
  return recent.filter((each) => each.listed).length;
}
