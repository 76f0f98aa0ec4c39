/**
 * End-to-end replication of a tree with unusual names and sizes: to running servers, to a server that was down, and to
 * a server that no peer lists.
 */
import { chmodSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const BLOCK_BYTES = 32_768;
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.20");
});
afterAll(() => rig.close());

function createUnusualTree(root: string): void {
  const names = [
    "plain",
    "two words",
    " leading and trailing ",
    "new\nline",
    "tab\t",
    "back\\slash",
    "\\x41",
    "ünï-☂-𝕏",
    "e\u0301", // Decomposed Unicode (NFD).
    "quote\"'`$(x)",
    "-rf",
    "\u0001control",
    "n".repeat(200),
    "#hash",
    "DIRSIGNATURE.v1",
  ];
  mkdirSync(`${root}/sub dir/deep/er`, { recursive: true });
  mkdirSync(`${root}/empty/also empty`, { recursive: true });
  mkdirSync(`${root}/new\nline dir`);
  for (const [at, name] of names.entries()) {
    writeFileSync(`${root}/${name}`, `content of ${at}`);
    writeFileSync(`${root}/sub dir/deep/${name}`, Buffer.alloc(at * 5_000, at));
  }
  // File names are byte strings, and this name is not valid UTF-8.
  writeFileSync(Buffer.from(`${root}/latin-\xe9`, "latin1"), "é");
  for (const size of [
    0,
    1,
    BLOCK_BYTES - 1,
    BLOCK_BYTES,
    BLOCK_BYTES + 1,
    2 * BLOCK_BYTES,
    10 * BLOCK_BYTES,
  ]) {
    writeFileSync(`${root}/new\nline dir/${size} bytes`, Buffer.alloc(size, size % 251));
  }
  writeFileSync(`${root}/run`, "#!/bin/sh\n");
  chmodSync(`${root}/run`, 0o755);
  writeFileSync(`${root}/sub dir/empty and executable`, "");
  chmodSync(`${root}/sub dir/empty and executable`, 0o700);
  symlinkSync("../no such\\place", `${root}/sub dir/link`);
  symlinkSync("/etc/passwd", `${root}/absolute`);
  symlinkSync(Buffer.from("latin-\xe9", "latin1"), `${root}/to latin`);
}

test("replicates a tree with unusual names to all servers, including one that was down and one that no peer lists", async () => {
  const source = rig.path("source");
  createUnusualTree(source);
  const wanted = digestTree(source).digest;
  for (const server of [1, 2, 3]) rig.configure(server, [1, 2, 3]);
  await Promise.all([1, 2, 3].map((each) => rig.start(each)));
  // A non-UTF-8 name is accepted only after all listed servers have shown that they support it, so upload one while all
  // are running.
  const first = rig.path("first");
  mkdirSync(first);
  writeFileSync(Buffer.from(`${first}/\xfc`, "latin1"), "x");
  const known = await rig.sync("--replace", `${first}:/site/current`, "--confirm", "all", rig.addressOf(1));
  expect(known).toMatchObject({ status: 0 });
  await rig.stop(3);

  const quorumOptions = ["--early-hosts", "2", "--early-fraction", "0.6", "--early-timeout", "1s"];
  const sent = await rig.sync("--replace", `${source}:/site/current`, ...quorumOptions, rig.addressOf(1));
  expect(sent).toMatchObject({ status: 0 });
  expect(sent.stdout).toMatch(/^safe to disconnect: [0-9]+ servers hold all blocks of [0-9a-f]{64}\n$/);
  const has = (server: number) => () => digestAt(`${rig.rootOf(server)}/current`) === wanted;
  await until("the second server has the tree", has(2));
  expect(has(1)()).toBe(true);

  await rig.start(3);
  await until("the third server has caught up", has(3));

  rig.configure(4, [1, 2, 3]);
  await rig.start(4);
  await until("the fourth server has caught up", has(4));
  for (const server of [1, 2, 3, 4]) {
    await until(`server ${server} is idle`, async () => {
      const page = (await rig.page(server)) as { downloads: number };
      return page.downloads === 0;
    });
    expect(await rig.page(server)).toMatchObject({ images: 1, problems: [] });
  }
});

test("servers exit with status 0 on SIGTERM and keep their images across a restart", async () => {
  expect(await Promise.all([1, 2, 3, 4].map((each) => rig.stop(each)))).toEqual([0, 0, 0, 0]);
  await Promise.all([1, 2, 3, 4].map((each) => rig.start(each)));
  expect(await rig.page(2)).toMatchObject({ images: 1, problems: [] });
});

function digestAt(path: string): string {
  try {
    return digestTree(path).digest;
  } catch {
    return "nothing";
  }
}
