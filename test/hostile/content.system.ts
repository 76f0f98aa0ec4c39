/**
 * Checks that a client without a key can neither modify synchronised directories nor read other files on real servers.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { blake2b } from "@noble/hashes/blake2.js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { imageOf } from "../programs/interop/image.ts";
import { tree } from "../programs/interop/tree.ts";
import { until } from "../rig/process.ts";
import { CURRENT, Victims } from "./victims.ts";
import type { Fields } from "../rig/speaker/cbor.ts";
import { falseIndex, Link, type Replier, type Reply, type Signed } from "../rig/speaker/link.ts";

const BLOCK_BYTES = 32_768;
const LIARS = 16;
const FILES = { "data.json": '{"rate": 2}\n', "in/large": "larger ".repeat(40_000) };

let victims: Victims;
beforeAll(async () => {
  victims = await Victims.create("127.0.44", "content");
});
afterAll(() => victims.close());

const link = (reply?: Replier) => Link.to(victims.rig.addressOf(1), victims.rig.port, reply);

function idOf(files: Readonly<Record<string, string>>): string {
  return imageOf(tree(Object.fromEntries(Object.entries(files).map(([name, text]) => [`/${name}`, text]))))
    .id;
}

/** Returns the signed upload that is current at `path`, from the listing that any client can request. */
async function stateOf(path: string): Promise<Signed> {
  const asker = await link();
  const state = (await asker.listing("/site")).find((each) => each.path === path);
  asker.close();
  if (state === undefined) throw new Error(`${path} is not listed`);
  return { ...state, signatures: state.signatures.slice(0, 1) };
}

const LIES = [
  ["a corrupt index", "index"],
  ["corrupt blocks", "block"],
  ["blocks of the wrong length", "length"],
  ["nothing", "silence"],
] as const;

async function announced(image: string, lie: string): Promise<readonly Link[]> {
  const liars = await Promise.all(
    Array.from({ length: LIARS }, () => link((type, fields) => liesOf(lie, type, fields))),
  );
  for (const liar of liars) liar.announce(image);
  const heard = await Promise.all(liars.map((liar) => liar.barrier()));
  expect(heard).toEqual(liars.map(() => "answered"));
  return liars;
}

const countOf = (liars: readonly Link[]): number => liars.reduce((sum, { requests: asked }) => sum + asked.length, 0);

test.each(LIES)(
  "does not download from a connection that merely announces an image and would send %s",
  async (what, lie) => {
    const name = `wanted-${lie}`;
    const files = { ...FILES, own: lie };
    const liars = await announced(idOf(files), lie);
    await victims.upload(name, files);
    expect(countOf(liars)).toBe(0);
    for (const liar of liars) liar.close();
    await victims.expectUnharmed(
      `${LIARS} connections announce an image during its upload, and would supply ${what}`,
      "they are not asked; the upload succeeds",
    );
  },
);

test.each(LIES)(
  "stores the correct image after the uploader disconnects and a fallback source sends %s",
  async (what, lie) => {
    const { rig } = victims;
    const name = `left-${lie}`;
    const files = { large: `${lie} is large `.repeat(1_000_000), small: lie };
    const source = victims.tree(name, files);
    const liars = await announced(idOf(files), lie);
    // Pause the peer, because a server falls back to such connections only if no peer is downloading the same image.
    process.kill(rig.pidOf(2), "SIGSTOP");
    const uploader = rig.spawnClient(
      rig.signed("sync", "--json", "--replace", `${source}:/site/${name}`, rig.addressOf(1)),
    );
    let said = "";
    uploader.stdout?.on("data", (bytes: Buffer) => (said += bytes.toString()));
    await until("it is accepted", () => said.includes('"accepted"'));
    uploader.kill("SIGKILL");
    await until("the liars are asked", () => countOf(liars) > 0).finally(() =>
      process.kill(rig.pidOf(2), "SIGCONT"),
    );
    const asked = countOf(liars);
    await victims.upload(name, files);
    for (const liar of liars) liar.close();
    await victims.expectUnharmed(
      `the uploader leaves, and ${LIARS} such connections supply ${what}`,
      `at least ${asked} ${asked === 1 ? "request" : "requests"}; the next upload of the image is stored correctly`,
    );
  },
);

function liesOf(lie: string, type: string, fields: Fields): Reply {
  if (type === "GetIndex" && lie === "index") return falseIndex(fields);
  if (type !== "GetBlock" || lie === "silence") return null;
  return { data: Buffer.alloc(lie === "length" ? BLOCK_BYTES * 2 : BLOCK_BYTES, 0x65) };
}

test("refuses to serve files that are not listed in any index", async () => {
  const { rig, outside } = victims;
  const secret = readFileSync(join(outside, "secret")).subarray(0, BLOCK_BYTES);
  // Also put the secret inside the image directory, as a file that no index lists.
  writeFileSync(join(rig.rootOf(1), "current/unlisted"), secret);
  const up = "/..".repeat(12);
  const reader = await link();
  const read = async (bytes: Uint8Array, hint: readonly unknown[] | null) =>
    (await reader.request("GetBlock", { hash: blake2b(bytes, { dkLen: 32 }), hint }))?.kind;
  const files = [
    `${up}${outside}/secret`,
    `${outside}/secret`,
    "/unlisted",
    "/../unlisted",
    "/in/../unlisted",
    "/./unlisted",
    "",
    "/",
    "/in",
    "/data.json",
  ];
  let tried = 0;
  for (const path of ["/site/current", "/site/nothing", "/other/path"]) {
    for (const file of files) {
      expect(await read(secret, [path, file, 0])).toBe("error");
      tried += 1;
    }
  }
  expect(await read(secret, null)).toBe("error");
  // Control: the same connection can read a file that the index does list.
  const listed = readFileSync(join(rig.rootOf(1), "current/data.json"));
  expect(await read(listed, ["/site/current", "/data.json", 0])).toBe("response");
  reader.close();
  rmSync(join(rig.rootOf(1), "current/unlisted"));
  await victims.expectUnharmed(
    "requests for blocks with a known hash, of files outside the directory or in no index",
    `${tried + 1} refused`,
  );
});

test("rejects a replayed upload of an older version", async () => {
  const { rig } = victims;
  await victims.upload("rolled", { file: "first" });
  const old = await stateOf("/site/rolled");
  await victims.upload("rolled", { file: "second" });
  const replayer = await link();
  const answers = [
    await replayer.offer("ReplaceDir", old),
    await replayer.offer("ReplaceDir", { ...old, old: (await stateOf("/site/rolled")).image }),
    await replayer.offer("AppendDir", old),
    await replayer.offer("AppendDir", { ...old, path: "/site/elsewhere" }),
    await replayer.offer("ReplaceDir", { ...old, timestamp: Date.now() }),
  ];
  for (const answer of answers) expect([null, "error", "accepted"]).not.toContain(answer);
  replayer.close();
  expect(readFileSync(join(rig.rootOf(2), "rolled/file"), "utf8")).toBe("second");
  await victims.expectUnharmed(
    "an old upload sent again: as replace, as append, at another path, with another time",
    [...new Set(answers)].map((each) => `\`${each}\``).join(", "),
  );
});

test("an invalid signature added to a valid upload does not stop the image from replicating", async () => {
  const good = await stateOf("/site/current");
  const poisoner = await link();
  const answers = new Map<string, number>();
  const poisonWith = async (signatures: readonly Uint8Array[]): Promise<void> => {
    const answer = await poisoner.offer("ReplaceDir", { ...good, signatures });
    expect([null, "error"]).not.toContain(answer);
    const what = answer === "accepted" ? "accepted as known" : `refused as \`${answer}\``;
    answers.set(what, (answers.get(what) ?? 0) + 1);
  };
  for (let byte = 0; byte < 15; byte++) {
    const poison = new Uint8Array(64).fill(byte);
    await poisonWith([poison, ...good.signatures]);
    await poisonWith([poison]);
  }
  poisoner.close();
  // A new server verifies the signatures that it receives, so it gets the image only if they are still valid.
  const { rig } = victims;
  rig.configure(4, [1, 2]);
  await rig.start(4);
  await until("the new server has it", () => victims.has(4, "current", CURRENT));
  await rig.stop(4);
  await victims.expectUnharmed(
    "a known upload sent again, with a false signature before the good one or with the false one alone, 15 times each",
    `${[...answers].map(([what, count]) => `${count} ${what}`).join(", ")}; a new server gets the image`,
  );
});
