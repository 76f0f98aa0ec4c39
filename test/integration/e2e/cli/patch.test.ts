/**
 * Tests `patch`, which changes several files of a deployed directory atomically without a local copy of the other
 * files.
 *
 * @module-tag portable
 * @module-tag ci
 */
import { randomBytes } from "node:crypto";
import { execFileSync, type ChildProcess } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput, until } from "../../../support/rig/child-processes.ts";
import { parseJsonResult, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.30");
  await rig.startAll(3);
  const source = rig.path("source");
  mkdirSync(`${source}/pool/empty`, { recursive: true });
  writeFileSync(`${source}/index`, "one\n");
  writeFileSync(`${source}/run`, "#!/bin/sh\n", { mode: 0o755 });
  writeFileSync(`${source}/pool/large`, randomBytes(500_000));
  writeFileSync(`${source}/pool/old`, "old");
  symlinkSync("../index", `${source}/pool/link`);
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

function spawnPatch(server: number, args: readonly string[]): ChildProcess {
  const argv = rig.signed("patch", "-d", "/site/current", ...args, rig.addressOf(server));
  return rig.spawnClient(argv, { stdin: "pipe" });
}

function patch(server: number, ...args: readonly string[]): Promise<ProcessResult> {
  const child = spawnPatch(server, args);
  child.stdin?.end();
  return collectOutput(child);
}

/**
 * Starts one `patch` client per change list, and writes the lists to their stdin at the same moment so that they race.
 */
async function patchConcurrently(changes: readonly string[]): Promise<readonly ProcessResult[]> {
  const children = changes.map((_, at) => spawnPatch(at + 1, ["--changes", "-", "--json"]));
  const ended = children.map(collectOutput);
  await new Promise((done) => setTimeout(done, CLIENT_STARTUP_MS));
  for (const [at, child] of children.entries()) child.stdin?.end(changes[at]);
  return Promise.all(ended);
}

const current = (server: number, path = "") => `${rig.rootOf(server)}/current${path}`;
const file = (name: string, content: string | Buffer): string => {
  writeFileSync(rig.path(name), content);
  return rig.path(name);
};
const digests = () => new Set(SERVERS.map((server) => digestTree(current(server)).digest));

test("`patch` applies several kinds of file change as one version, and uploads only new content", async () => {
  const large = readFileSync(current(1, "/pool/large"));
  const added = file("new", randomBytes(40_000));
  mkdirSync(rig.path("guides/inner"), { recursive: true });
  writeFileSync(rig.path("guides/inner/x"), "x");
  const list = file("changes", `# two more\nremove /pool/old\n\nput ${file("index2", "two\n")}:/index\n`);
  const argv = `--put ${added}:/pool/new --rename /pool/large:/pool/big --copy /pool/big:/copy --clear-exec /run`;
  const more = `--set-exec /pool/new --put ${rig.path("guides")}:/guides --changes ${list} --json`;
  const ended = await patch(2, ...`${argv} ${more}`.split(" "));
  expect(ended.status, ended.stdout).toBe(0);
  expect(parseJsonResult(ended)["bytes"]).toBeLessThan(3 * 41_000);
  await until(
    "all servers have the patch",
    () => digests().size === 1 && existsSync(current(3, "/pool/new")),
  );
  for (const server of SERVERS) {
    expect(readFileSync(current(server, "/pool/new")).equals(readFileSync(added))).toBe(true);
    expect(statSync(current(server, "/pool/new")).mode & 0o777).toBe(0o755);
    expect(statSync(current(server, "/run")).mode & 0o777).toBe(0o644);
    expect(readFileSync(current(server, "/index"), "utf8")).toBe("two\n");
    expect(readFileSync(current(server, "/pool/link"), "utf8")).toBe("two\n");
    expect(readFileSync(current(server, "/guides/inner/x"), "utf8")).toBe("x");
    expect(existsSync(current(server, "/pool/old"))).toBe(false);
    expect(existsSync(current(server, "/pool/large"))).toBe(false);
    expect(existsSync(current(server, "/pool/empty"))).toBe(true);
    for (const moved of ["/pool/big", "/copy"])
      expect(readFileSync(current(server, moved)).equals(large), moved).toBe(true);
  }
});

test("`patch` can copy a file and make the copy executable using only content that is already on the servers", {
  tags: "full",
}, async () => {
  const before = readFileSync(current(1, "/copy"));
  const ended = await patch(1, "--copy", "/copy:/program", "--set-exec", "/program", "-t", "50s");
  expect(ended.status, ended.stderr).toBe(0);
  await until("all servers have the patch", () =>
    SERVERS.every((server) => existsSync(current(server, "/program"))),
  );
  for (const server of SERVERS) {
    expect(readFileSync(current(server, "/program")).equals(before)).toBe(true);
    expect(statSync(current(server, "/program")).mode & 0o777).toBe(0o755);
    expect(statSync(current(server, "/copy")).mode & 0o777).toBe(0o644);
  }
});

test("--dry-run lists the changes without applying them", async () => {
  const before = digests();
  const ended = await patch(1, "--remove", "/copy", "--put", `${file("dry", "dry")}:/dry`, "--dry-run");
  expect(ended).toMatchObject({ status: 0, stdout: "removed  /copy\nadded  /dry\n" });
  expect(digests()).toEqual(before);
});

describe("an invalid patch leaves the servers unchanged", () => {
  test.each([
    [["--remove", "/no/such"], 66, /no_such_entry/],
    [["--set-exec", "/pool"], 65, /is_a_directory/],
    [["--put", "/no/such/file:/x"], 66, /cannot be read/],
    [["--rename", "/index:/run"], 65, /already_there/],
    [["--put", "x"], 64, /--put/],
    [["--changes", "/no/such"], 64, /cannot be read/],
    [[], 64, /nothing to change/],
  ])(
    "`patch` rejects the arguments %j and leaves the servers unchanged",
    { tags: "full" },
    async (args, status, expectedError) => {
      const before = digests();
      const ended = await patch(1, ...args);
      expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
      expect(digests()).toEqual(before);
    },
  );

  test.each([
    ["put LOCAL:/app.js  # new release\n", 64, /line 1: .* appears to contain a comment/],
    ["remove /no # old\n", 66, /no_such_entry.*the path in line 1 appears to contain a comment/],
  ])(
    "`patch --changes` rejects the line %j and reports that it appears to contain a comment",
    { tags: "full" },
    async (line, status, expectedError) => {
      const ended = await patch(1, "--changes", file("noted", line.replace("LOCAL", file("app", "app"))));
      expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
    },
  );

  test("`patch` fails for an unreachable server, a missing virtual path or an unauthorised key", {
    tags: "full",
  }, async () => {
    const run = (key: string, ...more: readonly string[]) =>
      rig.client(["patch", "-i", key, "--remove", "/index", "-t", "50s", "-d", ...more]);
    expect((await run(rig.keyFile, "/site/absent", rig.addressOf(1))).status).toBe(66);
    expect((await run(rig.keyFile, "/site/current", rig.addressOf(99))).status).toBe(69);
    const other = rig.path("other-key");
    execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", other]);
    const ended = await run(other, "/site/current", rig.addressOf(1));
    expect(ended).toMatchObject({ status: 77, stderr: expect.stringMatching(/signature_mismatch/) });
  });
});

test("`patch --old-image` applies a change only if the given image is still current", async () => {
  const where = ["-d", "/site/current", rig.addressOf(1)];
  const read = await rig.client(["cat", "--json", "-f", "/index", ...where]);
  const image = String(parseJsonRows(read).find(({ type }) => type === "image")?.["image"]);
  const [first, late] = [file("first", "first"), file("late", "late")];
  expect(await patch(1, "--old-image", image, "--put", `${first}:/list`)).toMatchObject({ status: 0 });
  const stderr = expect.stringContaining(`--old-image expects ${image}`);
  const patched = await patch(1, "--old-image", image, "--redo", "3", "--put", `${late}:/list`);
  expect(patched).toMatchObject({ status: 75, stderr });
  const put = await rig.client(
    rig.signed("put-file", "--old-image", image, "-s", late, "-f", "/list", ...where),
  );
  expect(put).toMatchObject({ status: 3, stderr });
  expect(readFileSync(current(1, "/list"), "utf8")).toBe("first");
});

const ROUNDS_MAX = 12;
/** Time for a client to start and block on stdin. If it takes longer, the two clients do not race in that round. */
const CLIENT_STARTUP_MS = 1_500;

test("when two `patch` commands conflict, the same one wins on all servers and the other reports the winning image", {
  tags: "full",
}, async () => {
  const content = file("content", randomBytes(40_000));
  let conflicts = 0;
  for (let round = 0; conflicts < 2; round++) {
    expect(round, "concurrent patches must conflict within the round limit").toBeLessThan(ROUNDS_MAX);
    const names = ["left", "right"].map((each) => `${each}-${round}`);
    const both = await patchConcurrently(names.map((name) => `put ${content}:/${name}\n`));
    const results = both.map((each) => parseJsonResult(each));
    expect(digests().size).toBe(1);
    const details = JSON.stringify(results);
    for (const [at, { status }] of both.entries())
      for (const server of SERVERS)
        expect(existsSync(current(server, `/${names[at]}`)), details).toBe(status === 0);
    const loser = both.findIndex(({ status }) => status !== 0);
    if (loser < 0) continue; // The patches ran in sequence, without a conflict.
    conflicts += 1;
    expect(results[1 - loser], details).toMatchObject({ status: 0 });
    expect(results[loser], details).toMatchObject({ status: 75, reason: "superseded" });
    const reported = parseJsonRows(both[loser] ?? { stdout: "" }).find((row) => "winner" in row);
    expect(reported?.["winner"]).toBe(results[1 - loser]?.["image"]);
    expect((await patch(loser + 1, "--put", `${content}:/${names[loser]}`)).status).toBe(0);
    for (const server of SERVERS)
      for (const name of names) expect(existsSync(current(server, `/${name}`))).toBe(true);
  }
});

test("all concurrent patches succeed with --redo", { tags: "full" }, async () => {
  const names = ["r1", "r2", "r3"];
  const all = await Promise.all(
    names.map((name, at) => patch(at + 1, "--put", `${file(name, name)}:/${name}`, "--redo", "9")),
  );
  expect(
    all.map(({ status }) => status),
    all.map(({ stderr }) => stderr).join("\n"),
  ).toEqual([0, 0, 0]);
  for (const name of names)
    for (const server of SERVERS) expect(existsSync(current(server, `/${name}`))).toBe(true);
  expect(digests().size).toBe(1);
});

test("`patch --changes` can tell apart file names that are not valid UTF-8", {
  tags: "full",
}, async () => {
  const content = file("byte-name", "e");
  const changes = (line: (name: string) => string) =>
    file("byte-changes", Buffer.from(["caf\xe9", "caf\xe8"].map(line).join(""), "latin1"));
  const names = () =>
    readdirSync(Buffer.from(current(2)), { encoding: "latin1" }).filter((name) => name.startsWith("caf"));
  const put = await patch(
    2,
    "--changes",
    changes((name) => `put ${content}:/${name}\n`),
  );
  expect(put).toMatchObject({ status: 0 });
  expect(names().toSorted()).toEqual(["caf\xe8", "caf\xe9"]);
  const removed = await patch(
    2,
    "--changes",
    changes((name) => `remove /${name}\n`),
  );
  expect(removed).toMatchObject({ status: 0 });
  expect(names()).toEqual([]);
});

test("`patch` reports success in both text and JSON output when one server is down", {
  tags: "full",
}, async () => {
  await rig.stop(3);
  const ended = await patch(1, "--put", `${file("down", "json")}:/down`, "--json");
  expect(parseJsonResult(ended)).toMatchObject({
    ok: true,
    status: 0,
    uploads: [{ ok: true, reason: "received" }],
  });
  const reported = await patch(1, "--put", `${file("down", "lines")}:/down`);
  expect(reported).toMatchObject({
    status: 0,
    stderr: expect.stringMatching(/^Upload to .*: fetched from /m),
  });
});
