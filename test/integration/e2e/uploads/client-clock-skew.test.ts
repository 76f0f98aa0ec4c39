/**
 * Tests a client whose clock is behind the timestamp of the current version. Its change must still win, and it must
 * print a warning.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { writeStoredImage, readState, stateFile } from "../../interop/fixtures/database-files.ts";
import { tree } from "../../interop/fixtures/file-tree.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";

const PATH = "/site/current";
const FAR_FUTURE_PATH = "/site/far";
let rig: ClusterRig;
let signedAt: number;
let editor: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.64");
  rig.writeFiles(1, [1], { site: {} }, { masterKeys: [rig.publicKey, rig.newKey("colleague").publicLine] });
  signedAt = 2 * Math.floor(Date.now() / 2) + 200_000; // Servers accept timestamps up to five minutes in the future.
  const privateText = readFileSync(rig.keyFile, "utf8");
  const key = { file: rig.keyFile, privateText, publicLine: rig.publicKey };
  const db = rig.path("server-1/db");
  const directory = `${rig.rootOf(1)}/current`;
  writeStoredImage({ db, directory, path: PATH, content: tree({ "/file": "one" }), signedAt, key });
  const far = {
    db,
    directory: `${rig.rootOf(1)}/far`,
    path: FAR_FUTURE_PATH,
    content: tree({ "/file": "far" }),
    key,
  };
  writeStoredImage({ ...far, signedAt: Date.now() + 3_600_000 });
  await rig.start(1);
  writeFileSync(rig.path("local"), "two");
  writeFileTree(rig.path("source"), { file: "four" });
  editor = rig.script('echo three > "$1"');
});
afterAll(() => rig.close());

test.each([
  ["put-file", "-d", PATH, "-s", "LOCAL", "-f", "/file"],
  ["edit", "-d", PATH, "-f", "/file"],
  ["patch", "-d", PATH, "--put", "LOCAL:/more"],
  ["sync", "--replace", `SOURCE:${PATH}`],
  ["upload", "--replace", "-d", "SOURCE"],
])(
  "%s warns when the local clock is behind the current version, and signs with a timestamp later than that version's",
  async (command, ...args) => {
    const expandedArgs = args.map((word) =>
      word.replace("LOCAL", rig.path("local")).replace("SOURCE", rig.path("source")),
    );
    const host = command === "upload" ? `${rig.addressOf(1)}:${PATH}` : rig.addressOf(1);
    const ended = await rig.client(rig.signed(command, ...expandedArgs, host), {
      CIRUELA_EDITOR: editor,
    });
    expect(ended).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(
        /the newest signature is at least \S+ ahead of this machine's clock .*: either this clock is slow, or /,
      ),
    });
    signedAt += 4; // The milliseconds in between are reserved for a rollback and a final signature.
    const state = readState(stateFile(rig.path("server-1/db"), PATH));
    expect(state?.signatures.map(({ timestamp }) => timestamp)).toEqual([signedAt]);
  },
);

test.each([
  ["put-file", "-s", "LOCAL", "-f", "/file"],
  ["patch", "--put", "LOCAL:/more"],
])(
  "%s is rejected as too old when an untrusted key signed the current version with a far-future timestamp",
  async (command, ...args) => {
    const expandedArgs = args.map((word) => word.replace("LOCAL", rig.path("local")));
    const key = ["-i", rig.path("colleague"), "-d", FAR_FUTURE_PATH];
    const ended = await rig.client([command, ...key, ...expandedArgs, rig.addressOf(1)]);
    expect(ended.status).not.toBe(0);
    expect(ended.stderr).toMatch(/not made by a key that you trust[^]*older_than_present/);
  },
);
