/** Tests the `upload` command, which exists for scripts written for 0.6.12, and `sync --dry-run`. */
import { spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput } from "../../../support/rig/child-processes.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let source: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.32");
  await rig.startAll(2);
  source = rig.path("source");
  mkdirSync(source);
  writeFileSync(`${source}/a`, "a".repeat(1_000));
});
afterAll(() => rig.close());

const upload = (...argv: readonly string[]) => rig.client(rig.signed("upload", ...argv));
const target = (server: number, path: string) => `${rig.addressOf(server)}:${path}`;
const dryRun = (...argv: readonly string[]) => rig.sync("--dry-run", ...argv);

test("--dry-run fails for an unusable key, as the upload would", async () => {
  const argv = ["-i", rig.path("no-key"), "--replace", `${rig.configOf(1)}:/site/key`, rig.addressOf(1)];
  expect(await rig.client(["sync", "--dry-run", ...argv])).toMatchObject({
    status: 2,
    stderr: expect.stringMatching(/error: the upload would fail: .*no-key: no such file/),
  });
});

test("`promote --dry-run` exits with the status of the promotion if it would empty the path", async () => {
  const [host, none] = [rig.addressOf(1), writeFileTree(rig.path("none"), { ignored: "" })];
  await rig.sync("--exclude", "ignored", "--replace", `${none}:/site/none`, host);
  await rig.sync("--replace", `${source}:/site/full`, host);
  for (const options of [["--dry-run"], []])
    expect(
      await rig.client(rig.signed("promote", ...options, "--from", "/site/none", "--to", "/site/full", host)),
    ).toMatchObject({ status: 3, stderr: expect.stringContaining("--allow-empty") });
});

test.concurrent.for([
  ["config_level_mismatch", "/site/feature/login", "1"],
  ["no_config", "/typo/current", "1"],
  ["deadline", "/site/predicted", "3"],
] as const)("--dry-run predicts a failure with %s", async ([cause, path, confirm]) => {
  const result = await dryRun(
    "--json",
    "--confirm",
    confirm,
    "--replace",
    `${source}:${path}`,
    rig.addressOf(1),
  );
  expect(result.status).toBe(3);
  expect(parseJsonRows(result)).toContainEqual(expect.objectContaining({ reason: "would_fail", cause }));
});

test("`doctor --all` fails for a target whose destination no server has", async () => {
  const project = rig.path("project");
  const yaml = `targets:\n  live:\n    hosts: [${rig.addressOf(1)}]\n    destination: /typo/current\n`;
  writeFileTree(project, { "ciruela.yaml": yaml });
  const argv = [CLIENT_PROGRAM, "--port", String(rig.port), ...rig.signed("doctor", "--all")];
  const { stdout } = await collectOutput(
    spawn(process.execPath, argv, { cwd: project, env: rig.environment({}) }),
  );
  expect(stdout).toMatch(/FAIL +access +no server has the base directory \/typo\n/);
});

test("`sync` suggests -m when it is given several hosts of the same cluster without that flag", async () => {
  const hosts = [rig.addressOf(1), rig.addressOf(2)];
  const hint = `note: ${hosts.join(" and ")} appear to be in the same cluster`;
  const apart = await rig.sync("--append", `${source}:/site/apart`, ...hosts);
  expect(apart).toMatchObject({ status: 0, stderr: expect.stringContaining(hint) });
  const together = await rig.sync(
    "--append",
    `${source}:/site/one`,
    "--append",
    `${source}:/site/two`,
    "-m",
    ...hosts,
  );
  expect(together.status).toBe(0);
  expect(together.stderr).not.toContain("same cluster");
});

test("--dry-run reports files, bytes, new bytes and hosts without uploading anything", async () => {
  const first = await dryRun("--replace", `${source}:/site/dry`, rig.addressOf(1));
  expect(first).toMatchObject({
    status: 0,
    stdout: expect.stringMatching(
      /would replace the current version with "[^"]+": 1 file, 1000 B, 1000 B of it new/,
    ),
  });
  expect(first.stdout).toMatch(/n2 \(\S+\) {2}has no version at this path/);
  expect(first.stdout).toMatch(/\nadded {2}\/a {2}1000 B\n$/);
  expect(existsSync(`${rig.rootOf(1)}/dry`)).toBe(false);
  expect(await rig.sync("--replace", `${source}:/site/dry`, rig.addressOf(1))).toMatchObject({ status: 0 });
  writeFileSync(`${source}/b`, "b".repeat(10));
  const json = await dryRun("--json", "--replace", `${source}:/site/dry`, rig.addressOf(1));
  const [row, last] = parseJsonRows(json);
  expect(row).toMatchObject({
    type: "dry_run",
    files: 2,
    bytes: 1_010,
    new_bytes: 10,
    entries_changed: 1,
    changes: [{ kind: "extra", path: "/b", old_size: null, size: 10 }],
    hosts: [
      { hostname: "n1", state: "complete" },
      { hostname: "n2", state: "complete" },
    ],
  });
  expect(last).toMatchObject({ type: "result", status: 0 });
  expect(existsSync(`${rig.rootOf(1)}/dry/b`)).toBe(false);
  const renamed = `${writeFileTree(rig.path("renamed"), { z: "z" })}:/site/dry`;
  const [plain, concise, append, offline] = await Promise.all([
    dryRun("--replace", renamed, rig.addressOf(1)),
    dryRun("--concise", "--replace", renamed, rig.addressOf(1)),
    dryRun("--append", renamed, rig.addressOf(1)),
    dryRun("--replace", renamed, "127.0.32.99"),
  ]);
  const changes = "\nadded  /z  1 B\nremoved  /a  1000 B\n";
  expect(plain.stdout).toContain(changes);
  expect(plain.stderr).toContain(": 1 added, 0 changed, 1 removed, 1 B; nothing was changed\n");
  expect(concise.stdout).toContain(`${changes}Dry run: would deploy `);
  expect(append.stderr).toContain("which --append does not replace");
  expect(offline).toMatchObject({ status: 3, stdout: expect.stringContaining("would replace the current") });
  expect(append.stdout + offline.stdout).not.toMatch(/^(?:added|removed) /m);
  expect(await dryRun("--replace", `${source}-no:/site/dry`, rig.addressOf(1))).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/-no": no such directory: check the path$/m),
  });
});

test("upload accepts several HOST:/PATH targets, appends by default, and replaces with --replace", async () => {
  expect(await upload("-d", source, target(1, "/site/old"), target(2, "/site/other"))).toMatchObject({
    status: 0,
  });
  for (const path of ["old", "other"])
    expect(readFileSync(`${rig.rootOf(1)}/${path}/a`, "utf8").length).toBe(1_000);
  writeFileSync(`${source}/c`, "c");
  expect(await upload("-d", source, target(1, "/site/old"))).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/already_exists/),
  });
  expect(await upload("-x", "-d", source, target(1, "/site/old"))).toMatchObject({ status: 0 });
  expect(existsSync(`${rig.rootOf(1)}/old/c`)).toBe(false);
  expect(await upload("--replace", "-d", source, target(1, "/site/old"))).toMatchObject({ status: 0 });
  expect(existsSync(`${rig.rootOf(1)}/old/c`)).toBe(true);
});

test.each([
  [["HOST:/site/x"], 1, /no directory/],
  [["-d", "/no/such", "HOST:/site/x"], 2, /no such directory/],
  [["-d", "SOURCE", "HOST"], 2, /HOST:\/PATH/],
  [["-d", "SOURCE", "HOST:/site"], 2, /at least two/],
  [["-d", "SOURCE"], 2, /no destination/],
  [["-d", "SOURCE", "--key-from-env", "NO_SUCH_VARIABLE", "HOST:/site/x"], 2, /NO_SUCH_VARIABLE/],
])(
  "`upload` with the arguments %j prints an error and exits with status %i",
  async (argv, status, expectedError) => {
    const args = argv.map((word) => word.replace("HOST", rig.addressOf(1)).replace("SOURCE", source));
    expect(await upload(...args)).toMatchObject({ status, stderr: expect.stringMatching(expectedError) });
  },
);
