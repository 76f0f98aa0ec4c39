/**
 * Checks that a client without a key can neither modify synchronised directories nor read other files on real servers.
 */
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { blake2b } from "@noble/hashes/blake2.js";
import { afterAll, beforeAll, expect, test } from "vitest";
import { imageOf } from "../../integration/interop/fixtures/reference-index.ts";
import { tree } from "../../integration/interop/fixtures/file-tree.ts";
import { until } from "../../support/rig/child-processes.ts";
import { INITIAL_FILES, TargetServers } from "./target-servers.ts";
import type { DecodedFields } from "../../support/rig/raw-protocol/cbor.ts";
import {
  forgedIndexResponse,
  RawConnection,
  type RawRequestHandler,
  type RawReply,
  type SignedUpload,
} from "../../support/rig/raw-protocol/connection.ts";

const BLOCK_BYTES = 32_768;
const FAKE_SOURCES = 16;
const FILES = { "data.json": '{"rate": 2}\n', "in/large": "larger ".repeat(40_000) };

let targets: TargetServers;
beforeAll(async () => {
  targets = await TargetServers.create("127.0.44", "content");
});
afterAll(() => targets.close());

const link = (reply?: RawRequestHandler) =>
  RawConnection.to(targets.rig.addressOf(1), targets.rig.port, reply);

function idOf(files: Readonly<Record<string, string>>): string {
  return imageOf(tree(Object.fromEntries(Object.entries(files).map(([name, text]) => [`/${name}`, text]))))
    .id;
}

/** Returns the signed upload that is current at `path`, from the listing that any client can request. */
async function currentUploadAt(path: string): Promise<SignedUpload> {
  const connection = await link();
  const state = (await connection.listing("/site")).find((each) => each.path === path);
  connection.close();
  if (state === undefined) throw new Error(`${path} is not listed`);
  return { ...state, signatures: state.signatures.slice(0, 1) };
}

const BAD_RESPONSES = [
  ["a corrupt index", "index"],
  ["corrupt blocks", "block"],
  ["blocks of the wrong length", "length"],
  ["nothing", "silence"],
] as const;

async function connectFakeSources(image: string, fault: string): Promise<readonly RawConnection[]> {
  const fakeSources = await Promise.all(
    Array.from({ length: FAKE_SOURCES }, () => link((type, fields) => badResponseTo(fault, type, fields))),
  );
  for (const fakeSource of fakeSources) fakeSource.announce(image);
  const outcomes = await Promise.all(fakeSources.map((fakeSource) => fakeSource.barrier()));
  expect(outcomes).toEqual(fakeSources.map(() => "answered"));
  return fakeSources;
}

const countRequests = (fakeSources: readonly RawConnection[]): number =>
  fakeSources.reduce((sum, { requests }) => sum + requests.length, 0);

test.each(BAD_RESPONSES)(
  "does not download from a connection that merely announces an image and would send %s",
  async (what, fault) => {
    const name = `wanted-${fault}`;
    const files = { ...FILES, own: fault };
    const fakeSources = await connectFakeSources(idOf(files), fault);
    await targets.upload(name, files);
    expect(countRequests(fakeSources)).toBe(0);
    for (const fakeSource of fakeSources) fakeSource.close();
    await targets.expectUnharmed(
      `${FAKE_SOURCES} connections announce an image during its upload, and would supply ${what}`,
      "they receive no requests; the upload succeeds",
    );
  },
);

test.each(BAD_RESPONSES)(
  "stores the correct image after the uploader disconnects and a fallback source sends %s",
  async (what, fault) => {
    const { rig } = targets;
    const name = `left-${fault}`;
    const files = { large: `${fault} is large `.repeat(1_000_000), small: fault };
    const source = targets.tree(name, files);
    const fakeSources = await connectFakeSources(idOf(files), fault);
    // Pause the peer, because a server falls back to such connections only if no peer is downloading the same image.
    process.kill(rig.pidOf(2), "SIGSTOP");
    const uploader = rig.spawnClient(
      rig.signed("sync", "--json", "--replace", `${source}:/site/${name}`, rig.addressOf(1)),
    );
    let stdout = "";
    uploader.stdout?.on("data", (bytes: Buffer) => (stdout += bytes.toString()));
    await until("the upload is accepted", () => stdout.includes('"accepted"'));
    uploader.kill("SIGKILL");
    await until("the fake sources receive requests", () => countRequests(fakeSources) > 0).finally(() =>
      process.kill(rig.pidOf(2), "SIGCONT"),
    );
    const requests = countRequests(fakeSources);
    await targets.upload(name, files);
    for (const fakeSource of fakeSources) fakeSource.close();
    await targets.expectUnharmed(
      `the uploader leaves, and ${FAKE_SOURCES} such connections supply ${what}`,
      `at least ${requests} ${requests === 1 ? "request" : "requests"}; the next upload of the image is stored correctly`,
    );
  },
);

function badResponseTo(fault: string, type: string, fields: DecodedFields): RawReply {
  if (type === "GetIndex" && fault === "index") return forgedIndexResponse(fields);
  if (type !== "GetBlock" || fault === "silence") return null;
  return { data: Buffer.alloc(fault === "length" ? BLOCK_BYTES * 2 : BLOCK_BYTES, 0x65) };
}

test("refuses to serve files that are not listed in any index", async () => {
  const { rig, outside } = targets;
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
  await targets.expectUnharmed(
    "requests for blocks with a known hash, of files outside the directory or in no index",
    `${tried + 1} refused`,
  );
});

test("rejects a replayed upload of an older version", async () => {
  const { rig } = targets;
  await targets.upload("rolled", { file: "first" });
  const old = await currentUploadAt("/site/rolled");
  await targets.upload("rolled", { file: "second" });
  const replayer = await link();
  const responses = [
    await replayer.offer("ReplaceDir", old),
    await replayer.offer("ReplaceDir", { ...old, old: (await currentUploadAt("/site/rolled")).image }),
    await replayer.offer("AppendDir", old),
    await replayer.offer("AppendDir", { ...old, path: "/site/elsewhere" }),
    await replayer.offer("ReplaceDir", { ...old, timestamp: Date.now() }),
  ];
  for (const response of responses) expect([null, "error", "accepted"]).not.toContain(response);
  replayer.close();
  expect(readFileSync(join(rig.rootOf(2), "rolled/file"), "utf8")).toBe("second");
  await targets.expectUnharmed(
    "a replayed old upload: as a replace, as an append, at another path, with another timestamp",
    [...new Set(responses)].map((each) => `\`${each}\``).join(", "),
  );
});

test("an invalid signature added to a valid upload does not stop the image from replicating", async () => {
  const good = await currentUploadAt("/site/current");
  const poisoner = await link();
  const responses = new Map<string, number>();
  const poisonWith = async (signatures: readonly Uint8Array[]): Promise<void> => {
    const response = await poisoner.offer("ReplaceDir", { ...good, signatures });
    expect([null, "error"]).not.toContain(response);
    const what = response === "accepted" ? "accepted as known" : `refused as \`${response}\``;
    responses.set(what, (responses.get(what) ?? 0) + 1);
  };
  for (let byte = 0; byte < 15; byte++) {
    const poison = new Uint8Array(64).fill(byte);
    await poisonWith([poison, ...good.signatures]);
    await poisonWith([poison]);
  }
  poisoner.close();
  // A new server verifies the signatures that it receives, so it gets the image only if they are still valid.
  const { rig } = targets;
  rig.configure(4, [1, 2]);
  await rig.start(4);
  await until("the new server has the image", () => targets.has(4, "current", INITIAL_FILES));
  await rig.stop(4);
  await targets.expectUnharmed(
    "a replayed known upload, with an invalid signature before the valid one or alone, 15 times each",
    `${[...responses].map(([what, count]) => `${count} ${what}`).join(", ")}; a new server gets the image`,
  );
});
