/**
 * Corrupts files on a running server, and checks that the scrub detects the damage, reports it and repairs it from a
 * peer.
 */
import { execFileSync } from "node:child_process";
import { closeSync, openSync, readdirSync, readFileSync, readSync, statSync, writeSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { ANY_TIME } from "../../../support/rig/timestamp-matcher.ts";

type Problem = { readonly about: string; readonly what: string };

const SCRUB_EVERY_SECOND = ["--scrub-every", "1s"];
const LARGE_CONTENT = Array.from({ length: 30_000 }, (_, at) => String(at)).join(" "); // Several blocks, all different.
const REPAIR_TIMEOUT_MS = 60_000; // Reconnecting to a restarted peer can take up to 30 s.
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.71");
  for (const each of [1, 2]) rig.configure(each, [1, 2]);
  await Promise.all([rig.start(1, ...SCRUB_EVERY_SECOND), rig.start(2, ...SCRUB_EVERY_SECOND)]);
  // The image v2 has one extra file, and shares the others with v1 through hard links.
  for (const [name, more] of [["v1"], ["v2", "more"]] as const) {
    const source = writeFileTree(rig.path(name), {
      big: LARGE_CONTENT,
      "sub/small": "small",
      ...(more === undefined ? {} : { more }),
    });
    const sent = await rig.sync("--append", `${source}:/site/${name}`, "--confirm", "2", rig.addressOf(1));
    if (sent.status !== 0) throw new Error(sent.stderr);
  }
});
afterAll(() => rig.close());

const problemsOf = async (server: number): Promise<readonly Problem[]> =>
  ((await rig.page(server)) as { readonly problems: readonly Problem[] }).problems;
const fileOf = (server: number, path: string): string => `${rig.rootOf(server)}/${path}`;
const inodeOf = (server: number, path: string): number => statSync(fileOf(server, path)).ino;

/** Flips one bit of a file and keeps its mtime, as a faulty disk does. A repair would preserve an edited file. */
function flipBit(path: string, offset: number): void {
  execFileSync("touch", ["-r", path, rig.path("mtime")]);
  const file = openSync(path, "r+");
  const byte = new Uint8Array(1);
  readSync(file, byte, 0, 1, offset);
  writeSync(file, Uint8Array.of((byte[0] ?? 0) ^ 1), 0, 1, offset);
  closeSync(file);
  execFileSync("touch", ["-r", rig.path("mtime"), path]);
}

/** Returns the path of the server's index file that contains `word`. */
function findIndexFile(server: number, word: string): string {
  const directory = rig.path(`server-${server}`, "db/indexes");
  const names = readdirSync(directory, { recursive: true, encoding: "utf8" }).map(
    (name) => `${directory}/${name}`,
  );
  const found = names.find((name) => name.endsWith(".ds1") && readFileSync(name, "latin1").includes(word));
  if (found === undefined) throw new Error(`no index with ${word} among ${names.join(" ")}`);
  return found;
}

const countLogLines = (server: number, text: string): number =>
  rig
    .logOf(server)
    .split("\n")
    .filter((line) => line.includes(text)).length;

test("a scrub reports and repairs two images when a bit flips in a file that is hard-linked into both", async () => {
  expect(inodeOf(2, "v1/big")).toBe(inodeOf(2, "v2/big"));
  await rig.stop(1);
  flipBit(fileOf(2, "v1/big"), 70_000);
  expect(readFileSync(fileOf(2, "v2/big"), "latin1")).not.toBe(LARGE_CONTENT);
  await until("both images are reported as damaged", async () => (await problemsOf(2)).length === 2);
  const reported = await problemsOf(2);
  expect(reported.map(({ about }) => about).toSorted()).toEqual(["damage of /site/v1", "damage of /site/v2"]);
  for (const { what } of reported)
    expect(what).toContain("/big has different content: the server downloads it again");
  await rig.start(1, ...SCRUB_EVERY_SECOND);
  await until("the damage is repaired", async () => (await problemsOf(2)).length === 0, REPAIR_TIMEOUT_MS);
  for (const name of ["v1", "v2"]) {
    expect(readFileSync(fileOf(2, `${name}/big`), "latin1")).toBe(LARGE_CONTENT);
    expect(readFileSync(fileOf(2, `${name}/sub/small`), "latin1")).toBe("small");
  }
  expect(await problemsOf(1)).toEqual([]);
  expect(countLogLines(2, "image_damaged")).toBe(2);
});

test("a scrub reports a corrupted index and repairs it from a peer, so that the image can be served again", async () => {
  await rig.stop(1);
  const [corruptedIndex, validIndex] = [findIndexFile(2, "more"), readFileSync(findIndexFile(1, "more"))];
  flipBit(corruptedIndex, 100);
  await until("the damage is reported", async () => (await problemsOf(2)).length === 1);
  const [reported] = await problemsOf(2);
  expect(reported).toMatchObject({
    about: "damage of /site/v2",
    since: ANY_TIME,
    what: expect.stringContaining("its index is missing"),
  });
  await rig.start(1, ...SCRUB_EVERY_SECOND);
  await until("the damage is repaired", async () => (await problemsOf(2)).length === 0, REPAIR_TIMEOUT_MS);
  expect(readFileSync(corruptedIndex)).toEqual(validIndex);
  expect(countLogLines(2, "its index is missing")).toBe(2); // Logged as a trace event and as a problem.
  // A new server whose only peer is the repaired server must get both images from it.
  await rig.stop(1);
  rig.configure(3, [2]);
  await rig.start(3);
  await until(
    "the new server has both images",
    () => readdirSync(rig.rootOf(3)).filter((name) => !name.startsWith(".")).length === 2,
    REPAIR_TIMEOUT_MS,
  );
  expect(readFileSync(fileOf(3, "v2/more"), "latin1")).toBe("more");
  await rig.stop(3);
});

test("re-uploading a damaged image repairs it before the client exits", async () => {
  flipBit(fileOf(2, "v1/sub/small"), 0);
  await until("the damage is reported", async () =>
    (await problemsOf(2)).some(({ about }) => about === "damage of /site/v1"),
  );
  const sent = await rig.sync("--append", `${rig.path("v1")}:/site/v1`, "--confirm", "1", rig.addressOf(2));
  expect(`${sent.stderr}${sent.status}`).toMatch(/0$/);
  expect(readFileSync(fileOf(2, "v1/sub/small"), "latin1")).toBe("small");
});

test("re-uploading an image detects and repairs damage that no scrub has found yet", async () => {
  rig.configure(4, [4]);
  await rig.start(4); // By default, no scrub runs in the first hour.
  const upload = async (): Promise<void> => {
    const sent = await rig.sync("--append", `${rig.path("v1")}:/site/v1`, "--confirm", "1", rig.addressOf(4));
    expect(`${sent.stderr}${sent.status}`).toMatch(/0$/);
  };
  await upload();
  flipBit(fileOf(4, "v1/sub/small"), 0);
  await upload();
  expect(readFileSync(fileOf(4, "v1/sub/small"), "latin1")).toBe("small");
});
