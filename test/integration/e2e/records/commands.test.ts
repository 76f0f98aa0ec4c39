/**
 * Tests messages, the log, deletion, expiry, promotion and policies on three real servers. Each test has its own path.
 *
 * @module-tag ci
 * @module-tag slow
 */
import { execFileSync, spawn } from "node:child_process";
import { existsSync, readFileSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import type * as api from "../../../../adapters/client/api/declarations.d.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import {
  ClusterRig,
  parseJsonResult,
  parseJsonRows,
  writeFileTree,
} from "../../../support/rig/cluster-rig.ts";
import { WAIT_TIMEOUT_MS } from "../../../support/time-limits.ts";

// A test starts up to four clients. With more at once, a busy machine misses their fixed timeouts for a response.
vi.setConfig({ maxConcurrency: 2 });

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
let bob: ReturnType<ClusterRig["newKey"]>;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.242");
  bob = rig.newKey("bob");
  const after = rig.script(
    `printf '%s|%s' "$CIRUELA_MESSAGE" "$CIRUELA_META_TICKET" > "$1.\${CIRUELA_PATH##*/}"`,
  );
  for (const server of SERVERS) {
    const directories = { site: {}, prod: {}, deep: { levels: 2 }, packages: { appendOnly: true } };
    rig.writeFiles(server, SERVERS, directories, { masterKeys: [rig.publicKey, bob.publicLine] });
    const settings = [
      "keep-versions: 2",
      `after: [${after}, ${rig.path(`hook${server}`)}]`,
      "directories:",
      "  prod: { required-signatures: 2, environment: production, check: [grep, -qv, broken, '{}/page'] }",
    ];
    writeFileSync(join(rig.configOf(server), "server.yaml"), `${settings.join("\n")}\n`);
  }
  await rig.startAll(3);
});
afterAll(() => rig.close());

const sourceOf = (text: string): string => writeFileTree(rig.path(`source-${text}`), { page: text });
const run = (command: string, ...more: string[]) =>
  rig.client(rig.signed(command, ...more, rig.addressOf(1)));
const sync = (path: string, text: string, ...more: string[]) =>
  run("sync", "--replace", `${sourceOf(text)}:${path}`, "--confirm", "all", ...more);
async function succeed<Result extends { status: number | null; stdout: string; stderr: string }>(
  running: Promise<Result>,
): Promise<Result> {
  const result = await running;
  expect(result.status, result.stdout + result.stderr).toBe(0);
  return result;
}
const pageOn = (server: number, path: string): string | null => {
  const file = rig.rootOf(server, `${path.slice(1)}/page`);
  return existsSync(file) ? readFileSync(file, "utf8") : null;
};
const pagesOf = (path: string) => SERVERS.map((server) => pageOn(server, path));
const logOf = async (path: string) =>
  parseJsonRows(await succeed(run("history", "-d", path, "--verify", "--json"))).filter(
    ({ type }) => type === "event",
  );

test.concurrent("a message reaches history, status and hooks as text", { tags: "full" }, async () => {
  const message = "Fix <b>$(id)</b>";
  await succeed(sync("/site/noted", "noted", "--message", message, "--meta", "ticket=OPS-12"));
  const [history, status] = await Promise.all([
    succeed(run("history", "-d", "/site/noted", "--json")),
    succeed(run("status", "-d", "/site/noted")),
  ]);
  expect(parseJsonRows(history)[0]).toMatchObject({ record: { message, meta: { ticket: "OPS-12" } } });
  expect(status.stderr).toContain(message);
  for (const server of SERVERS)
    expect(readFileSync(rig.path(`hook${server}.noted`), "utf8")).toBe(`${message}|OPS-12`);
});

test.concurrent("a project records its Git commit, and an earlier commit names the one that it replaces", {
  tags: "full",
}, async () => {
  const project = writeFileTree(rig.path("project"), {
    "build/page": "git",
    "ciruela.yaml": `targets:\n  web:\n    hosts: [${rig.addressOf(1)}]\n    source: build\n    destination: /site/unused\n`,
  });
  const git = (...words: string[]): string =>
    execFileSync("git", ["-c", "user.name=t", "-c", "user.email=t@example.org", ...words], {
      cwd: project,
      encoding: "utf8",
      env: rig.environment(),
    });
  for (const words of [
    ["init", "-q"],
    ["add", "."],
    ["commit", "-qm", "first"],
  ])
    git(...words);
  const deploy = (...more: string[]) => {
    const line = rig.commandLine(rig.signed("sync", "-d", "/site/git", "--confirm", "all", ...more));
    return succeed(collectOutput(spawn("sh", ["-c", line], { cwd: project, env: rig.environment() })));
  };
  await deploy("--message", "x".repeat(4_096));
  const meta = { commit: git("rev-parse", "HEAD").trim(), dirty: "false" };
  expect(await logOf("/site/git")).toMatchObject([{ action: "deploy", record: { meta } }]);
  expect(pageOn(1, "/site/unused")).toBeNull();

  writeFileTree(project, { "build/pricing/a": "a", "build/pricing/b": "b" });
  git("add", ".");
  git("commit", "-qm", "Add the pricing page");
  const later = `the later commit ${git("rev-parse", "HEAD").slice(0, 7)} "Add the pricing page"`;
  expect((await deploy()).stderr).not.toMatch(/later commit|removed/);
  git("checkout", "-q", "HEAD~1");
  expect((await deploy("--dry-run")).stderr).toContain(`would replace ${later}`);
  expect(
    parseJsonRows(await deploy("--json")).filter(({ type }) => type === "warning" || type === "removed"),
  ).toMatchObject([
    { reason: "later_commit_replaced", path: "/site/git", message: expect.stringContaining(later) },
    { type: "removed", files: 2 },
  ]);
  expect((await deploy()).stderr).not.toMatch(/later commit|removed/);
});

test.concurrent("a preview expires on every server", { tags: "full" }, async () => {
  await succeed(sync("/site/preview", "preview", "--expires", `${Math.floor(WAIT_TIMEOUT_MS / 2_000)}s`));
  await until("the preview has expired", () => pagesOf("/site/preview").every((page) => page === null));
  const log = await logOf("/site/preview");
  expect(log).toHaveLength(1);
  expect(log[0]).toMatchObject({ record: { expires: expect.any(String) } });
  expect((await run("status", "-d", "/site/preview", "--concise")).stdout).toContain(
    "/site/preview expired at ",
  );
  expect((await run("rollback", "-d", "/site/preview")).stderr).toContain("the path expired at ");
  await succeed(run("delete", "-d", "/site/preview"));
});

test.concurrent("dry runs show what would happen, and change nothing", { tags: "full" }, async () => {
  const { image } = parseJsonResult(
    await succeed(sync("/site/tested", "tested", "--message", "Why", "--json")),
  );
  const [promoted, deleted, approved, unknown] = await Promise.all(
    [
      run("promote", "--from", "/site/tested", "--to", "/prod/dry", "--dry-run", "--json"),
      run("delete", "-d", "/site/tested", "--dry-run", "--json"),
      run("approve", "-d", "/prod/dry", "--version", String(image), "--dry-run"),
      run("approve", "-d", "/prod/dry", "--version", "0".repeat(64), "--dry-run"),
    ].map(succeed),
  );
  expect(parseJsonRows(promoted)).toMatchObject([
    {
      reason: "would_fail",
      cause: "record_missing",
      message: expect.stringContaining("--environment production"),
    },
    { type: "dry_run", image, changes: [{ path: "/page" }] },
    { type: "result", uploads: [] },
  ]);
  expect(parseJsonRows(deleted)[0]).toEqual({ type: "dry_run", path: "/site/tested", image });
  expect(approved.stderr).toMatch(
    /\/prod\/dry has no live version.*\n\/site\/tested is serving .*message=Why\n/,
  );
  expect(unknown.stderr).toContain("no path of this cluster is serving 00000000");
  for (const mistyped of [
    String(image).slice(0, 8).padEnd(64, "0"),
    String(image).slice(8).padStart(64, "0"),
  ])
    expect(
      await run("approve", "-d", "/prod/dry", "--version", mistyped, "--environment", "production"),
    ).toMatchObject({
      status: 66,
      stderr: expect.stringContaining(`looks mistyped: /site/tested is serving ${String(image)}`),
    });
  expect(pagesOf("/site/tested")).toEqual(["tested", "tested", "tested"]);
  expect((await run("history", "-d", "/prod/dry", "--all")).stderr).toContain("the log has no entry");
});

test.concurrent("`doctor` fails a target that does not name the directory's environment", {
  tags: "full",
}, async () => {
  const project = writeFileTree(rig.path("unnamed"), {
    "ciruela.yaml": `targets:\n  web:\n    hosts: [${rig.addressOf(1)}]\n    destination: /prod/unnamed\n`,
  });
  const line = rig.commandLine(rig.signed("doctor"));
  const ended = await collectOutput(spawn("sh", ["-c", line], { cwd: project, env: rig.environment() }));
  expect(ended.stdout).toMatch(/FAIL +target +\/prod requires the environment production on .* names none/);
});

test.concurrent("a rejection prints the approver's command on a line of its own", {
  tags: "full",
}, async () => {
  const { stderr } = await sync("/prod/plain", "plain", "--environment", "production");
  expect(stderr).toMatch(/^ +ciruela --port \d+ approve -d \/prod\/plain --version [0-9a-f]{64} /m);
});

test.concurrent("metadata keys that would share a variable of a hook are refused", {
  tags: "full",
}, async () => {
  const { status, stderr } = await sync("/site/keys", "keys", "--meta", "a.b=1", "--meta", "A-b=2");
  expect([status, stderr]).toEqual([2, expect.stringContaining("CIRUELA_META_A_B")]);
});

test.concurrent("a key that cannot replace a path cannot delete it or let it expire", async () => {
  const append = (path: string, ...more: string[]) =>
    run("sync", "--append", `${sourceOf("package")}:${path}`, ...more);
  await succeed(append("/packages/v1"));
  const results = await Promise.all([
    run("delete", "-d", "/packages/v1"),
    append("/packages/v2", "--expires", "1d"),
  ]);
  for (const { status, stderr } of results) {
    expect(status).not.toBe(0);
    expect(stderr).toContain("delete_not_allowed");
  }
  expect((await append("/packages/v2", "--expires", "1d", "--dry-run")).stdout).toContain(
    "delete_not_allowed",
  );
  expect(pagesOf("/packages/v1")).toEqual(["package", "package", "package"]);
});

test.concurrent("a promotion needs the environment and a second key, and a rollback needs no new approval", {
  tags: "full",
}, async () => {
  const promote = (...more: string[]) =>
    run("promote", "--from", "/site/staging", "--to", "/prod/current", "--confirm", "all", "--json", ...more);
  const reasonOf = async (...more: string[]) =>
    parseJsonRows(await promote(...more)).find(({ type }) => type === "rejected")?.["reason"];
  const production = ["--environment", "production"];
  const approve = (key: string, image: string) =>
    succeed(
      rig.client([
        "approve",
        "-i",
        key,
        "-d",
        "/prod/current",
        "--version",
        image,
        ...production,
        rig.addressOf(2),
      ]),
    );
  const stage = async (text: string) =>
    String(parseJsonResult(await succeed(sync("/site/staging", text, "--message", text, "--json")))["image"]);

  const first = await stage("first");
  expect(await Promise.all([reasonOf(), reasonOf("--environment", "staging")])).toEqual([
    "record_missing",
    "wrong_environment",
  ]);
  expect(parseJsonRows(await promote(...production)).find(({ type }) => type === "rejected")).toMatchObject({
    reason: "approval_required",
    command: expect.stringContaining(`-d /prod/current --version ${first}`),
  });
  await approve(rig.keyFile, first);
  expect(await reasonOf(...production)).toBe("approval_same_key");
  const second = await stage("second");
  await Promise.all([approve(bob.file, first), approve(bob.file, second)]);
  await succeed(promote(...production, "--version", first.slice(0, 8)));
  expect(pagesOf("/prod/current")).toEqual(["first", "first", "first"]);
  await succeed(promote(...production));
  await succeed(run("rollback", "-d", "/prod/current", ...production));
  expect(pagesOf("/prod/current")).toEqual(["first", "first", "first"]);
  expect((await logOf("/prod/current"))[0]).toMatchObject({
    action: "rollback",
    signature: "valid",
    record: { message: "first", meta: { promoted_from: "/site/staging" } },
  });
});

test.concurrent("approvers and users see one ID for a build with retained files", {
  tags: "full",
}, async () => {
  const options = ["--retain", "*.js", "--retain-for", "2h", "--environment", "production", "--json"];
  async function deploy(path: string, text: string): Promise<string> {
    const source = writeFileTree(rig.path(`build-${text}`), { page: text, [`${text}.js`]: text });
    const ended = run(
      "sync",
      "--replace",
      `${source}:${path}`,
      "-i",
      bob.file,
      "--message",
      text,
      ...options,
    );
    return String(parseJsonResult(await succeed(ended))["image"]).slice(0, 8);
  }
  await deploy("/prod/shop", "live");
  const id = await deploy("/site/shop", "pricing");
  const later = await deploy("/site/shop", "untested");
  const promote = () =>
    run("promote", "--from", "/site/shop", "--to", "/prod/shop", "--version", id, ...options);
  const printed = String(parseJsonRows(await promote()).find(({ type }) => type === "rejected")?.["command"]);
  const words = printed.slice(printed.indexOf("approve")).replaceAll("'", "").split(" ");
  const approve = (...more: string[]) => succeed(rig.client([...words, "-i", bob.file, ...more]));
  for (const forged of [`--from-version=${later}`, `--version=${"0".repeat(64)}`, "--from=nowhere"]) {
    const { stderr } = await approve(forged, "--dry-run");
    expect(stderr).toMatch(/--from is not verified.*no path of this cluster is serving/s);
    expect(stderr).not.toContain("The build is");
  }
  const { stdout, stderr } = await approve();
  expect(stderr).toMatch(new RegExp(`The build is ${id} from /site/shop, .*message=pricing`));
  expect(stdout).toContain(`Approved ${id} for /prod/shop`);
  expect(pagesOf("/prod/shop")).toEqual(["live", "live", "live"]);
  await succeed(promote());

  // After a rollback, the same build is live at the source as a derived image.
  const concise = async (command: string, ...more: string[]) => {
    const ended = await succeed(run(command, "-d", "/site/shop", "--concise", ...more));
    return ended.stdout + ended.stderr;
  };
  const [, laterBuild, build = ""] = /from (\w{8}) .* to (\w{8}) /.exec(await concise("rollback")) ?? [];
  expect([laterBuild, build]).not.toContain(id);
  expect(stderr).toContain(`lists it as ${build}.`);
  expect(await concise("status")).toMatch(new RegExp(`/site/shop +${build} `));
  expect(await concise("history")).toMatch(new RegExp(`${build}\\s.*current.*is serving ${build} on`, "s"));
  expect(await concise("history", "--all")).not.toMatch(new RegExp(`${id}|${later}`));
  for (const name of [id, build])
    expect(await concise("rollback", "--to", name)).toContain(`${build} is already`);
  expect(await concise("rollback", "--dry-run")).toMatch(new RegExp(`from ${build} .* to ${laterBuild}`));
});

test.concurrent("a version whose message and metadata are at their limits can be promoted", {
  tags: "full",
}, async () => {
  const meta = Array.from({ length: 32 }, (_, at) => `--meta=k${at + 10}=v`);
  const message = "x".repeat(4_096 - 32 * 4);
  await succeed(sync("/site/full", "full", "--message", message, ...meta));
  const promote = (...more: string[]) =>
    run("promote", "--from", "/site/full", "--to", "/site/fuller", ...more);
  await succeed(promote());
  const [version] = parseJsonRows(await run("history", "-d", "/site/fuller", "--json"));
  expect(version).toMatchObject({ record: { message, meta: { k41: "v", promoted_from: "/site/full" } } });
  expect((await promote("--meta", "one=more")).stderr).toContain("there are 33 metadata keys");
});

test.concurrent.each(["/site/whole", "/deep/a/b"])(
  "`delete --if-exists` fails for a file inside %s",
  { tags: "full" },
  async (path) => {
    await succeed(sync(path, `inside-${path.length}`));
    expect(await run("delete", "-d", `${path}/page`, "--if-exists")).toMatchObject({
      status: 66,
      stderr: expect.stringContaining(`is inside the deployed path ${path},`),
    });
    await succeed(run("delete", "-d", `${path}-absent`, "--if-exists"));
  },
);

test.concurrent("`rollback --dry-run` mentions approvals only for a version that may need one", {
  tags: "full",
}, async () => {
  const deploy = (text: string) =>
    sync("/prod/back", text, "-i", bob.file, "--environment", "production", "--json");
  for (const text of ["earlier", "later"]) await succeed(deploy(text));
  const { image } = parseJsonResult(await deploy("broken"));
  const preview = async (...more: string[]) =>
    (await succeed(run("rollback", "-d", "/prod/back", "--dry-run", ...more))).stderr;
  expect(await preview()).not.toContain("approvals");
  expect(await preview("--to", String(image))).toContain(
    "needs 2 keys, and a dry run does not check the approvals",
  );
});

test("the library has every command", async () => {
  for (const [name, value] of Object.entries(rig.environment())) vi.stubEnv(name, value);
  const library = createRequire(import.meta.url)("ciruela") as typeof api;
  const connect = (key: string) => library.connect({ hosts: [rig.addressOf(1)], port: rig.port, key });
  const [own, other] = await Promise.all([connect(rig.keyFile), connect(bob.file)]);
  const environment = "production";
  const { image } = await own.deploy("/site/library", { files: { page: "library" } }, { message: "Why" });
  const promote = () => own.promote("/site/library", "/prod/library", { environment });
  await expect(promote()).rejects.toMatchObject({
    code: "approval_required",
    imagesToApprove: [image],
    message: expect.stringContaining(`--version ${image} --environment production`),
  });
  await other.approve("/prod/library", image, { environment });
  expect(await promote()).toMatchObject({ image });
  await expect(own.delete("/prod/library", { environment })).rejects.toMatchObject({
    code: "approval_required",
  });
  await other.approve("/prod/library", "delete", { environment });
  expect(await own.delete("/prod/library", { environment })).toMatchObject({ image, missing: [] });
  expect(pagesOf("/prod/library")).toEqual([null, null, null]);
  const log = await own.log("/prod/library", { verify: true });
  expect(log.map(({ action }) => action)).toEqual(["delete", "approve", "deploy", "approve"]);
  expect(log[2]).toMatchObject({ signature: "valid", record: { message: "Why" } });
  await Promise.all([own.close(), other.close()]);
  vi.unstubAllEnvs();
});

test("a deletion reaches a server that was down, and a rollback restores the path", {
  tags: "full",
}, async () => {
  await succeed(sync("/site/old", "old"));
  await rig.stop(3);
  const deleted = await succeed(run("delete", "-d", "/site/old", "--message", "Moved"));
  expect(deleted.stdout).toContain("on 2 of 3 servers");
  expect(pagesOf("/site/old")).toEqual([null, null, "old"]);
  await rig.start(3);
  await until("the server has applied the deletion", () => pageOn(3, "/site/old") === null);
  const { stderr } = await succeed(run("history", "-d", "/site/old"));
  expect(stderr).toContain("/site/old was deleted at ");
  expect(stderr).toContain(`ciruela --port ${rig.port} rollback -d /site/old ${rig.addressOf(1)}`);
  await succeed(run("rollback", "-d", "/site/old", "--confirm", "all"));
  expect(pagesOf("/site/old")).toEqual(["old", "old", "old"]);
  expect((await logOf("/site/old")).map(({ action }) => action)).toEqual(["rollback", "delete", "deploy"]);
});

test("a conditional deployment on a deleted version is rejected without retries", {
  tags: "full",
}, async () => {
  const { image } = parseJsonResult(await succeed(sync("/site/gone", "gone", "--json")));
  await succeed(run("delete", "-d", "/site/gone"));
  const { status, stderr } = await sync(`/site/gone:${String(image)}`, "late", "-t", "50s");
  expect([status, stderr]).toEqual([3, expect.stringContaining("replace_doesnt_match_index")]);
  const refusals = SERVERS.flatMap(
    (server) => rig.logOf(server).match(/"\/site\/gone".*upload_refused/g) ?? [],
  );
  expect(refusals.length).toBeLessThanOrEqual(1);
});

test("`status` and `doctor` name the server that has refused a deletion, and blame no other", {
  tags: "full",
}, async () => {
  await succeed(sync("/site/revoked", "revoked"));
  await rig.stop(3);
  await succeed(rig.client(["delete", "-i", bob.file, "-d", "/site/revoked", rig.addressOf(1)]));
  writeFileSync(join(rig.configOf(3), "master.key"), `${rig.publicKey}\n`);
  await rig.start(3);
  const status = async () => (await run("status", "-d", "/site/revoked", "--concise")).stdout;
  await expect.poll(status).toContain("Problem on n3: deletion of /site/revoked");
  expect(await status()).not.toContain("not serving the newest version");
  const doctor = await run("doctor", "-d", "/site/revoked");
  expect(doctor.stdout).toContain("n3 reports deletion of /site/revoked");
  expect(doctor.stdout).not.toContain("not have the newest version");
  await succeed(run("delete", "-d", "/site/revoked"));
  expect(pagesOf("/site/revoked")).toEqual([null, null, null]);
});

test("`rollback` restores a deleted path that one server still serves", { tags: "full" }, async () => {
  for (const text of ["older", "newer"]) await succeed(sync("/site/split", text));
  await rig.stop(3);
  await succeed(rig.client(["delete", "-i", bob.file, "-d", "/site/split", rig.addressOf(1)]));
  writeFileSync(join(rig.configOf(3), "master.key"), `${rig.publicKey}\n`);
  await rig.start(3);
  expect((await succeed(run("history", "-d", "/site/split"))).stderr).toMatch(
    /\/site\/split was deleted at .*, but .*n3.* still serves it/,
  );
  expect(await run("promote", "--from", "/site/split", "--to", "/site/copy")).toMatchObject({
    status: 3,
    stderr: expect.stringMatching(/the path was deleted at .*--version/),
  });
  await succeed(run("rollback", "-d", "/site/split", "--confirm", "all", "-t", "50s"));
  expect(pagesOf("/site/split")).toEqual(["newer", "newer", "newer"]);
});
