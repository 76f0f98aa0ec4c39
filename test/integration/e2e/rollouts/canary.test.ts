/**
 * Canary rollouts on four real servers: the first server installs a version, and the others follow only after its hooks
 * succeed.
 */
import { once } from "node:events";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, beforeEach, expect, test } from "vitest";
import { WebSocket } from "ws";
import { discoverSigningKeys } from "../../../../adapters/crypto/ssh-keys/key-discovery.ts";
import { rollbackTimestampOf } from "../../../../kernel/reconciliation/version-role.ts";
import type { ImageId, VPath } from "../../../../kernel/core/model/ids.ts";
import { uploadPayload } from "../../../../kernel/signatures/payload.ts";
import type { HistoryPage } from "../../../../kernel/server/monitoring/status/status.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, pause, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3, 4] as const;
const OTHERS = [2, 3, 4] as const;
const DEST = "/site/current";

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.148");
  const check = rig.script('[ ! -e "$CIRUELA_DIR/broken" ] || { echo "line 3: unexpected }"; exit 1; }');
  // The `after` hook blocks until the test deletes the file `hold`.
  const after = rig.script(`
    [ -e "$CIRUELA_DIR/awkward" ] && status=3 || status=0
    while [ -e "${rig.path("hold")}" ]; do sleep 0.05; done
    [ $status = 0 ] || { echo "no such unit"; exit 3; }
  `);
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    writeFileSync(
      join(rig.configOf(server), "server.yaml"),
      `check: [${check}]\nafter: [${after}]\nkeep-versions: 3\n`,
    );
  }
  await Promise.all(SERVERS.map((server) => rig.start(server)));
});
afterAll(() => rig.close());

const pageOn = (server: number): string => {
  const file = join(rig.rootOf(server), "current", "page");
  return existsSync(file) ? readFileSync(file, "utf8") : "";
};
const syncArgs = (files: Record<string, string>, ...more: readonly string[]): readonly string[] => {
  const source = rig.path("source");
  rmSync(source, { recursive: true, force: true });
  return ["--replace", `${writeFileTree(source, files)}:${DEST}`, ...more, rig.addressOf(1)];
};

let baselineCount = 0;
beforeEach(async () => {
  rmSync(rig.path("hold"), { force: true });
  baselineCount += 1;
  const ended = await rig.sync(...syncArgs({ page: `before ${baselineCount}` }));
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
});

test("other servers wait until the canary's hook succeeds, and then install the version even if the client was killed", async () => {
  writeFileSync(rig.path("hold"), "");
  const client = rig.spawnClient(rig.signed("sync", ...syncArgs({ page: "new" }, "--canary", "1,all")));
  const ended = collectOutput(client);
  await until("the first server has the version", () => pageOn(1) === "new");
  await pause(1_500);
  expect(OTHERS.map(pageOn)).toEqual(OTHERS.map(() => `before ${baselineCount}`));
  client.kill("SIGKILL");
  await ended;
  rmSync(rig.path("hold"));
  await until("all servers have the version", () => SERVERS.every((server) => pageOn(server) === "new"));
});

test("put-file waits for a running rollout, instead of deploying the canary version everywhere", async () => {
  writeFileSync(rig.path("hold"), "");
  const rollout = rig.sync(...syncArgs({ page: "unverified" }, "--canary", "1,all"));
  await until("the first server has the version", () => pageOn(1) === "unverified");
  const args = ["-d", DEST, "-s", rig.path("source/page"), "-f", "/copy", "--redo", "3", rig.addressOf(1)];
  const client = rig.spawnClient(rig.signed("put-file", ...args));
  let output = "";
  client.stderr?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  const changed = collectOutput(client);
  await until(
    "put-file waits",
    () => output.includes("waiting for the canary") || pageOn(2) === "unverified",
  );
  expect(OTHERS.map(pageOn)).toEqual(OTHERS.map(() => `before ${baselineCount}`));
  rmSync(rig.path("hold"));
  expect(await changed).toMatchObject({ status: 0 });
  await rollout;
  expect(readFileSync(join(rig.rootOf(2), "current/copy"), "utf8")).toBe("unverified");
});

test("rejects the pre-signed rollback once the rollout has completed", async () => {
  const ended = await rig.sync(...syncArgs({ page: "complete" }, "--canary", "1,all"));
  expect(ended, ended.stderr).toMatchObject({ status: 0, stderr: expect.not.stringContaining("warning") });
  const [present, old] = ((await rig.page(1, `/history${DEST}/`)) as HistoryPage).versions;
  const timestamp = rollbackTimestampOf({
    timestamp: Date.parse((present?.first ?? present?.signatures)?.[0]?.timestamp ?? ""),
  });
  // Ed25519 is deterministic, so signing again reproduces the rollback signature that listings exposed.
  const [key] = (await discoverSigningKeys({ files: [rig.keyFile], variables: [] }, {})).keys;
  const upload = { path: DEST as VPath, image: old?.image as ImageId, timestamp, oldImage: null };
  const signatures =
    key === undefined ? [] : [await key.sign(uploadPayload(upload.path, upload.image, timestamp))];
  const socket = new WebSocket(`ws://${rig.addressOf(1)}:${rig.port}/`);
  await once(socket, "open");
  socket.send(
    encodeFrame({ kind: "request", id: 1, request: { type: "ReplaceDir", ...upload, signatures } }),
  );
  // Receipts from other servers may arrive before the response.
  const response = await new Promise((done) =>
    socket.on("message", (bytes: Buffer) => {
      const frame = decodeFrame(Uint8Array.from(bytes));
      if (frame.ok && frame.message.kind === "response") done(frame.message.response);
    }),
  );
  socket.terminate();
  expect(response).toMatchObject({ accepted: false, reason: "older_than_present" });
  const history = await rig.client(["history", "-d", DEST, rig.addressOf(1)]);
  expect(history.stdout.split("\n")[0]).toMatch(/ present .* on 4 of 4 servers$/);
});

test("installs a version on no server when the canary's check hook rejects it", async () => {
  const ended = await rig.sync(...syncArgs({ page: "new", broken: "x" }, "--canary", "1,all"));
  expect(ended.status, ended.stderr).toBe(3);
  expect(ended.stderr).toContain("line 3: unexpected }");
  await pause(1_500);
  expect(SERVERS.map(pageOn)).toEqual(SERVERS.map(() => `before ${baselineCount}`));
  const history = await rig.client(["history", "--json", "-d", DEST, rig.addressOf(1)]);
  expect(parseJsonRows(history)).toContainEqual(
    expect.objectContaining({ taken_back: true, rejected: true }),
  );
  expect((await rig.client(["history", "-d", DEST, rig.addressOf(1)])).stdout).toMatch(
    / kept .* \(rejected by a `check` hook\) {2}on \d of 4 servers {2}taken back\n/,
  );
});

test("exits with status 3 when the canary rejects the first version of a new path", async () => {
  const source = writeFileTree(rig.path("first"), { page: "new", broken: "x" });
  const ended = await rig.sync("--replace", `${source}:/site/first`, "--canary", "1,all", rig.addressOf(1));
  expect(ended.status, ended.stderr).toBe(3);
  expect(ended.stderr).toContain("line 3: unexpected }");
  expect(SERVERS.some((server) => existsSync(join(rig.rootOf(server), "first")))).toBe(false);
});

test("put-file refuses to spread the first version of a path after it failed on the canary", async () => {
  const source = writeFileTree(rig.path("lonely"), { awkward: "x" });
  const ended = await rig.sync("--replace", `${source}:/site/lonely`, "--canary", "1,all", rig.addressOf(1));
  expect(ended.status, ended.stderr).toBe(3);
  const args = ["-d", "/site/lonely", "-s", join(source, "awkward"), "-f", "/copy", rig.addressOf(1)];
  expect(await rig.client(rig.signed("put-file", ...args))).toMatchObject({
    status: 3,
    stderr: expect.stringContaining("unverified_base"),
  });
  expect(OTHERS.some((server) => existsSync(join(rig.rootOf(server), "lonely")))).toBe(false);
});

test("rolls the canary back to the previous version when its after hook fails", async () => {
  const ended = await rig.sync(...syncArgs({ page: "new", awkward: "x" }, "--canary", "n1,50%,all"));
  expect(ended.status, ended.stderr).toBe(3);
  expect(ended.stderr).toContain("no such unit");
  await until("the first server has rolled back", () => pageOn(1) === `before ${baselineCount}`);
  expect(OTHERS.map(pageOn)).toEqual(OTHERS.map(() => `before ${baselineCount}`));
  let preview = "";
  await until("`release retry` offers the failed version", async () => {
    const result = await rig.client(
      rig.signed("release", "retry", "--dry-run", "-d", DEST, rig.addressOf(1)),
    );
    preview = result.stderr;
    return preview.includes("had canary steps");
  });
  expect(preview).toContain("to repeat the steps, add --canary 1,2,all");
});

test("`release stop` rolls back a rollout that has reached the canary, and `release retry` then deploys the version everywhere", async () => {
  writeFileSync(rig.path("hold"), "");
  const client = collectOutput(
    rig.spawnClient(rig.signed("sync", ...syncArgs({ page: "new" }, "--canary", "1,all"))),
  );
  await until("the first server has the version", () => pageOn(1) === "new");
  await until("the others wait for it", async () => {
    const pages = await Promise.all(OTHERS.map((server) => rig.page(server, "/downloading/")));
    return pages.every((each) => (each as Record<string, object>)[DEST] !== undefined);
  });
  const release = (verb: string) =>
    rig.client([...rig.signed("release", verb, "-d", DEST), rig.addressOf(2)]);
  const pendingStop = release("stop");
  // The client waits for the `after` hook of the restored version, which runs after the one that is held.
  await until("the canary has rolled back", () => pageOn(1) !== "new");
  rmSync(rig.path("hold"));
  const ended = await client;
  expect(ended, ended.stderr).toMatchObject({ status: 3, stderr: expect.stringContaining("taken_back") });
  expect(await pendingStop).toMatchObject({ status: 0 });
  expect(SERVERS.map(pageOn)).toEqual(SERVERS.map(() => `before ${baselineCount}`));
  const retried = await release("retry");
  expect(retried, retried.stderr).toMatchObject({ status: 0 });
  expect(SERVERS.map(pageOn)).toEqual(SERVERS.map(() => "new"));
});

test("`release stop` halts a path's first rollout, and names the canary that keeps the version", async () => {
  writeFileSync(rig.path("hold"), "");
  const source = writeFileTree(rig.path("halted"), { page: "wrong" });
  const hasPath = (server: number): boolean => existsSync(join(rig.rootOf(server), "halted"));
  const client = rig.sync("--replace", `${source}:/site/halted`, "--canary", "1,all", rig.addressOf(1));
  await until("the canary has the version", () => hasPath(1));
  const stop = await rig.client(
    rig.signed("release", "stop", "--json", "-d", "/site/halted", rig.addressOf(1)),
  );
  expect(stop.status, stop.stdout).toBe(0);
  expect(parseJsonRows(stop).find(({ type }) => type === "halted")).toMatchObject({
    type: "halted",
    serving: ["n1"],
    dry_run: false,
  });
  rmSync(rig.path("hold"));
  expect((await client).status).toBe(3);
  expect(OTHERS.filter(hasPath)).toEqual([]);
});

test("`sync --canary` uploads nothing when a server does not support canary rollouts, and names that server", async () => {
  await rig.stop(3);
  await rig.start(3, "--disable-feature", "canary");
  const ended = await rig.sync(...syncArgs({ page: "new" }, "--canary", "1,all"));
  expect(ended.status).toBe(3);
  expect(ended.stderr).toMatch(/canary rollouts are not supported by n3 \(\S+\):/);
  expect(SERVERS.map(pageOn)).toEqual(SERVERS.map(() => `before ${baselineCount}`));
});
