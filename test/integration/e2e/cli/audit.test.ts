/** Runs `ciruela audit` against real servers, and against fake servers that return tampered indexes. */
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { createServer, type Server } from "node:http";
import { WebSocketServer } from "ws";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Digest, ImageId } from "../../../../kernel/core/model/ids.ts";
import { parseIndex } from "../../../../kernel/core/index/format/parse.ts";
import { utf8Encode } from "../../../../kernel/core/base/text.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Response } from "../../../../kernel/core/wire/messages/message-types.ts";
import { build } from "../../../support/ensure-built.ts";
import { digestBytes } from "../../../support/reference-hashes.ts";
import { ClusterRig, type JsonRow, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { EXPIRING_DEADLINE } from "../../../support/time-limits.ts";

let rig: ClusterRig;
let source: string;
/** Text of the index of the deployed image. The first test sets it. */
let index: string;
const fakeServers: Server[] = [];

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.29");
  await rig.startAll(2);
  source = rig.path("source");
  mkdirSync(`${source}/sub`, { recursive: true });
  writeFileSync(`${source}/data.json`, "{}\n");
  writeFileSync(`${source}/sub/run`, "#!/bin/sh\n");
  chmodSync(`${source}/sub/run`, 0o755);
  const sent = await rig.sync("--replace", `${source}:/site/current`, "-m", rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(async () => {
  for (const each of fakeServers) each.close();
  await rig.close();
});

async function audit(
  ...args: readonly string[]
): Promise<{ status: number | null; rows: readonly JsonRow[] }> {
  const ended = await rig.client(["audit", "-d", "/site/current", "--json", ...args]);
  return { status: ended.status, rows: parseJsonRows(ended) };
}

const states = (rows: readonly JsonRow[]) =>
  rows.filter(({ type }) => type === "server").map(({ state }) => state);
const differences = (rows: readonly JsonRow[]) =>
  rows.filter(({ type }) => type === "difference").map(({ kind, path }) => `${String(kind)} ${String(path)}`);

/**
 * Starts a fake server that returns `text` as its index and lists the image ID `listed`. Its status pages return 404.
 */
async function startFakeServer(number: number, text: Uint8Array, listed: string): Promise<string> {
  const http = createServer((_, response) => response.writeHead(404).end());
  fakeServers.push(http);
  new WebSocketServer({ server: http }).on("connection", (socket) => {
    socket.on("message", (bytes: Buffer) => {
      const decoded = decodeFrame(new Uint8Array(bytes));
      if (!decoded.ok || decoded.message.kind !== "request") return;
      const { id, request } = decoded.message;
      const digest = "00".repeat(32) as Digest;
      const state = { image: listed as ImageId, signatures: [{ timestamp: 1, bytes: new Uint8Array(64) }] };
      const response: Response =
        request.type === "GetIndexAt"
          ? { type: "GetIndexAt", data: text, hosts: new Map() }
          : { type: "GetBaseDir", configHash: digest, keepListHash: digest, listing: [["current", state]] };
      socket.send(encodeFrame({ kind: "response", id, response }));
    });
  });
  const address = rig.addressOf(number);
  await new Promise<void>((done) => http.listen(rig.port, address, done));
  return address;
}

test("`audit` succeeds on a healthy cluster, both by default and with --expect, --local, --remember or --index", async () => {
  const remembered = rig.path("remembered.ds1");
  const withoutReference = await audit("--remember", remembered, "--list", rig.addressOf(1));
  expect(withoutReference.status).toBe(0);
  expect(states(withoutReference.rows)).toEqual(["ok", "ok"]);
  expect(withoutReference.rows.filter(({ type }) => type === "entry").length).toBe(4);
  index = readFileSync(remembered, "utf8");
  const image = /([0-9a-f]{64})\n$/.exec(index)?.[1] ?? "";
  for (const args of [
    ["--expect", image.toUpperCase()],
    ["--local", source],
    ["--remember", remembered],
    ["--index", remembered, "--against", rig.addressOf(2)],
  ]) {
    const ended = await audit(...args, rig.addressOf(1));
    expect([args, ended.status]).toEqual([args, 0]);
  }
});

test("`audit` reports a suspended server as silent and exits with status 75", async () => {
  process.kill(rig.pidOf(2), "SIGSTOP");
  try {
    const { status, rows } = await audit("-t", EXPIRING_DEADLINE, rig.addressOf(1));
    // A shell that started the tests in the background can send SIGCONT to its jobs when it exits.
    const processStatus = readFileSync(`/proc/${rig.pidOf(2)}/status`, "utf8");
    expect(processStatus, "another process has resumed the server").toMatch(/^State:\s+T/m);
    expect([status, ...states(rows)]).toEqual([75, "ok", "silent"]);
    const [, suspended] = rows.filter(({ type }) => type === "server");
    expect(suspended?.["detail"]).toMatch(/: no response$/);
  } finally {
    process.kill(rig.pidOf(2), "SIGCONT");
  }
});

test("`audit --local` lists each entry that differs from the local directory, and then does not write the --remember file", async () => {
  const other = rig.path("other");
  mkdirSync(`${other}/sub`, { recursive: true });
  writeFileSync(`${other}/sub/run`, "#!/bin/sh\n", { mode: 0o644 });
  writeFileSync(`${other}/new`, "new");
  const file = rig.path("never.ds1");
  const { status, rows } = await audit("--local", other, "--remember", file, rig.addressOf(1));
  expect(status).toBe(2);
  expect(states(rows)).toEqual(["wrong_image", "wrong_image"]);
  expect(new Set(differences(rows))).toEqual(new Set(["missing /new", "mode /sub/run", "extra /data.json"]));
  expect(existsSync(file)).toBe(false);
  expect((await audit("--expect", "0".repeat(64), rig.addressOf(1))).status).toBe(2);
});

test("`audit` reports how a server tampered with its index: wrong image ID, missing file, changed mode or corrupted hash", async () => {
  const parsed = parseIndex(utf8Encode(index), { image: null }, digestBytes);
  if (!parsed.ok) throw new Error(parsed.code);
  const image = parsed.value.image;
  const text = (from: RegExp, to: string) => utf8Encode(index.replace(from, to));
  const flip = /f 3 0/.test(index) ? "1" : "0";
  const withValidId = (body: string) => {
    const lines = body.split("\n").slice(0, -2);
    const hashedText = utf8Encode(`${lines.slice(1).join("\n")}\n`);
    const id = Buffer.from(digestBytes("blake2b/256", hashedText)).toString("hex");
    return { text: utf8Encode(`${lines.join("\n")}\n${id}\n`), id };
  };
  const without = withValidId(index.replace(/\/sub\n {2}run .*\n/, ""));
  const mode = withValidId(index.replace("run x ", "run f "));
  const cases = [
    [text(/[0-9a-f]{64}\n$/, `${"1".repeat(64)}\n`), image, "wrong_id", []],
    [without.text, without.id, "wrong_image", ["missing /sub", "missing /sub/run"]],
    [mode.text, mode.id, "wrong_image", ["mode /sub/run"]],
    [text(/(?<=f 3 )[0-9a-f]/, flip), image, "corrupt_index", ["content /data.json"]],
    [utf8Encode(index), "2".repeat(64), "not_as_listed", []],
  ] as const;
  const found: string[] = [];
  for (const [at, [sent, listed, state, entries]] of cases.entries()) {
    const address = await startFakeServer(50 + at, sent, listed);
    const { status, rows } = await audit(
      "--expect",
      image,
      "-t",
      EXPIRING_DEADLINE,
      rig.addressOf(1),
      address,
    );
    expect(status, state).toBe(2);
    const own = rows.filter((row) => String(row["address"]).startsWith(`${address}:`));
    expect(states(own)).toEqual([state]);
    expect(new Set(differences(own))).toEqual(new Set(entries));
    expect(states(rows).filter((each) => each === "ok").length).toBe(2);
    found.push(`${state} ${differences(own).join()}`);
  }
  expect(new Set(found).size).toBe(cases.length);
});

test("`audit` exits with a distinct status for an unreachable server, a missing local directory and an invalid image ID", async () => {
  expect((await audit("127.0.29.99")).status).toBe(69);
  expect((await audit("--local", rig.path("nowhere"), rig.addressOf(1))).status).toBe(66);
  expect((await audit("--expect", "abc", rig.addressOf(1))).status).toBe(64);
  expect(
    await rig.client(["audit", "-d", "/site/current", "--expect", "19076ed6", rig.addressOf(1)]),
  ).toMatchObject({
    status: 64,
    stderr: expect.stringContaining("`ciruela status --plain -d PATH HOST`"),
  });
  expect((await audit("--against", "127.0.29.99", "-t", "2s", rig.addressOf(1))).status).toBe(69);
});

test.each([
  ["/site/curent", "no server has a version at this path"],
  ["/stie/current", "no server is configured for this path"],
])('explains the mistyped path %s with "%s"', async (path, message) => {
  const { status, stderr } = await rig.client(["audit", "-d", path, rig.addressOf(1)]);
  expect([status, stderr]).toEqual([2, expect.stringContaining(`${path}: ${message}: check the path`)]);
});
