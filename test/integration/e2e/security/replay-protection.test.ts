/**
 * Replay protection must survive a state file that is corrupted while the server is down: resubmitting an old signature
 * must not roll the path back.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocket } from "ws";
import { fromHex, toHex } from "../../../../kernel/core/base/text.ts";
import type { VPath } from "../../../../kernel/core/model/ids.ts";
import { versionOf } from "../../../../kernel/reconciliation/version.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Response } from "../../../../kernel/core/wire/messages/message-types.ts";
import { decodeState } from "../../../../kernel/core/wire/files/state-file.ts";
import { build } from "../../../support/ensure-built.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.33");
  await rig.startAll(1);
});
afterAll(() => rig.close());

const PATH = "/site/app" as VPath;
const stateFile = (server = 1): string => rig.path(`server-${server}/db/signatures/site/app.state`);
const servedContent = (server = 1): string => readFileSync(`${rig.rootOf(server)}/app/file`, "utf8");

async function publish(text: string, server = 1): Promise<void> {
  const source = rig.path("source");
  mkdirSync(source, { recursive: true });
  writeFileSync(`${source}/file`, text);
  const ended = await rig.sync("--replace", `${source}:${PATH}`, rig.addressOf(server));
  expect(ended.status, ended.stderr).toBe(0);
}

/** Resubmits the signed version from a state file to server 1 as an upload request, and returns the response. */
async function replay(state: Uint8Array): Promise<Response> {
  const decoded = decodeState(state);
  const version = decoded.ok ? versionOf(decoded.value) : null;
  if (version === null) throw new Error("the state file must contain a version");
  const { image, timestamp, signatures } = version;
  const socket = new WebSocket(`ws://${rig.addressOf(1)}:${rig.port}/`);
  await new Promise((done) => socket.once("open", done));
  const request = { type: "ReplaceDir", path: PATH, image, timestamp, signatures, oldImage: null } as const;
  socket.send(encodeFrame({ kind: "request", id: 1, request }));
  const bytes = await new Promise<Buffer>((done) => socket.once("message", done));
  socket.close();
  const frame = decodeFrame(fromHex(toHex(bytes)));
  if (!frame.ok || frame.message.kind !== "response") throw new Error("expected a response frame");
  return frame.message.response;
}

const problems = async (server = 1): Promise<readonly string[]> =>
  ((await rig.page(server)) as { problems: { what: string }[] }).problems.map(({ what }) => what);

test("rejects a replayed old upload after the state file is corrupted, and reports a problem until the next upload", async () => {
  await publish("old");
  const old = readFileSync(stateFile());
  await publish("new");
  await rig.stop(1);
  writeFileSync(stateFile(), "x");
  await rig.start(1);
  expect(await replay(old)).toMatchObject({ accepted: false, reason: "older_than_present" });
  expect(servedContent()).toBe("new");
  const corrupted = expect.stringMatching(
    /app\.state cannot be read as a state.*the state file of the last deployed version.*is missing/,
  );
  expect(await problems()).toContainEqual(corrupted);
  // The server examines trees without a state file once per gossip round, so this second problem begins later.
  await expect
    .poll(async () => (await problems()).toSorted())
    .toEqual([expect.stringContaining("has files that belong to no version"), corrupted]);
  await publish("new");
  expect([servedContent(), await problems()]).toEqual(["new", []]);
});

test("restores a corrupted state file from a peer", async () => {
  for (const each of [2, 3]) rig.configure(each, [2, 3]);
  await Promise.all([rig.start(2), rig.start(3)]);
  await publish("kept", 2);
  await until("both servers have the state file", () => existsSync(stateFile(3)) && existsSync(stateFile(2)));
  await rig.stop(2);
  writeFileSync(stateFile(2), "x");
  await rig.start(2);
  await until("the state file is restored", () => existsSync(stateFile(2)));
  await until("the server reports no problems", async () => (await problems(2)).length === 0);
  expect(servedContent(2)).toBe("kept");
  await until("no temporary trees remain", () => readdirSync(rig.rootOf(2)).join(" ") === "app");
});
