/**
 * Uses strace to check every path that a server opens or modifies during start-up, uploads, a replace, an edit and a
 * removal, with symlinks placed in its way. The server may modify only its base directory and its database, and must
 * address each file there as a single name relative to a directory descriptor. Requires root and strace.
 */
import { spawn, spawnSync } from "node:child_process";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../support/ensure-built.ts";
import { collectOutput, until } from "../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { AUTO_CLEAN_YAML } from "../rig/scenarios/definitions.ts";
import {
  CONFINEMENT_TRACED_CALLS,
  checkConfinement,
  type ConfinementPolicy,
} from "./path-confinement-checker.ts";

const CALLS_MIN = 200;
const REMOVAL_TIMEOUT_MS = 60_000; // Auto-clean needs two passes, ten seconds apart.
const REPOSITORY_ROOT = fileURLToPath(new URL("../../..", import.meta.url)).replace(/\/$/, "");
const SYSTEM_PATHS = ["/usr", "/lib", "/lib64", "/etc", "/proc", "/sys", "/dev/null"];

let rig: ClusterRig;
let outside: string;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.43");
  outside = realpathSync(mkdtempSync(join(tmpdir(), "ciruela-outside-")));
  writeFileSync(join(outside, "secret"), "secret");
});
afterAll(async () => {
  await rig.close();
  rmSync(outside, { recursive: true });
});

function confinementPolicy(): ConfinementPolicy {
  const directory = realpathSync(rig.path("server-1"));
  return {
    own: [join(directory, "site"), join(directory, "db")],
    database: join(directory, "db"),
    read: [
      ...SYSTEM_PATHS,
      join(directory, "config"),
      REPOSITORY_ROOT,
      realpathSync("node_modules"),
      dirname(process.execPath),
    ],
  };
}

async function client(...args: readonly string[]): Promise<void> {
  const [command = "", ...more] = args;
  const all = [
    CLIENT_PROGRAM,
    "--port",
    String(rig.port),
    command,
    "-i",
    rig.keyFile,
    ...more,
    rig.addressOf(1),
  ];
  const editor = rig.path("editor");
  writeFileSync(editor, '#!/bin/sh\necho edited >> "$1"\n', { mode: 0o755 });
  const child = spawn(process.execPath, all, { env: { ...process.env, CIRUELA_EDITOR: editor } });
  const ended = await collectOutput(child);
  if (ended.status !== 0) throw new Error(`${args.join(" ")}: ${ended.stdout}${ended.stderr}`);
}

test("a server stays inside its own directories and never follows symlinks in them", {
  timeout: 180_000,
}, async () => {
  rig.configure(1, [], { site: { more: AUTO_CLEAN_YAML } });
  const trace = rig.path("trace");
  const strace = ["strace", "-D", "-f", "-qq", "-y", "-s", "4096", "-o", trace, "-e", "signal=none", "-e"];
  await rig.startUnder([...strace, `trace=${CONFINEMENT_TRACED_CALLS.join(",")}`], 1, "--disk-threads", "1");
  const site = rig.rootOf(1);
  const old = writeFileTree(rig.path("old"), {
    same: "same ".repeat(20_000),
    "in/deep/file": "file",
    "in/changes": "before",
  });
  const updated = writeFileTree(rig.path("young"), {
    same: "same ".repeat(20_000),
    "in/deep/file": "file",
    "in/changes": "after",
  });
  symlinkSync("../../../..", join(updated, "in/up"));
  symlinkSync(outside, join(updated, "out"));
  await client("sync", "--append", `${old}:/site/current`);
  // Simulate a local user who swaps a directory and a file for symlinks. The next upload will try to reuse both.
  renameSync(join(site, "current/in"), join(outside, "in"));
  symlinkSync(join(outside, "in"), join(site, "current/in"));
  renameSync(join(site, "current/same"), join(outside, "same"));
  symlinkSync(join(outside, "same"), join(site, "current/same"));
  const before = listTree(outside);
  await client("sync", "--replace", `${updated}:/site/current`);
  await client("edit", "-d", "/site/current", "-f", "/in/changes");
  await client("put-file", "-d", "/site/current", "-s", join(outside, "secret"), "-f", "/in/deep/put");
  expect(readFileSync(join(site, "current/in/changes"), "utf8")).toBe("afteredited\n");
  await client("sync", "--append", `${old}:/site/other`);
  await until("the older image is removed", () => !existsSync(join(site, "current")), REMOVAL_TIMEOUT_MS);
  await rig.stop(1);

  // Ignore writes to the compiled-code cache on the first start after a build. `test/unit/adapters/process/code-cache.test.ts`
  // covers them.
  const calls = readFileSync(trace, "utf8").split("\n");
  const filteredTrace = calls.filter((call) => !call.includes(`${REPOSITORY_ROOT}/dist/cache`)).join("\n");
  const { violations, checkedCalls } = checkConfinement(filteredTrace, confinementPolicy());
  process.stdout.write(`${checkedCalls} calls in its own directories, ${violations.length} violations\n`);
  expect(violations).toEqual([]);
  expect(checkedCalls).toBeGreaterThan(CALLS_MIN);
  expect(listTree(outside)).toBe(before);
  // Control: the checker must find violations if the database is not among the allowed directories.
  const {
    own: [base = ""],
    read,
  } = confinementPolicy();
  expect(checkConfinement(filteredTrace, { own: [base], read }).violations.length).toBeGreaterThan(0);
});

/**
 * Forbidden accesses for testing the checker: a description, the expected violation and Python code that performs it.
 */
const FORBIDDEN: readonly (readonly [what: string, complaint: RegExp, python: string])[] = [
  [
    "create a file outside its directories",
    /^opens \S*ciruela-outside\S* to write/,
    "os.open(outside + '/new', os.O_CREAT | os.O_WRONLY)",
  ],
  [
    "delete a file outside its directories",
    /^changes \S*ciruela-outside/,
    "os.unlink('secret', dir_fd=os.open(outside, os.O_RDONLY))",
  ],
  [
    "read a file outside its directories",
    /^reads \S*ciruela-outside/,
    "os.open(outside + '/secret', os.O_RDONLY)",
  ],
  [
    "follow a symlink that leads outside",
    /^leads to \S*ciruela-outside/,
    "os.open('link', os.O_RDONLY, dir_fd=base)",
  ],
  ["open the parent directory", /^leads to /, "os.open('..', os.O_RDONLY | os.O_NOFOLLOW, dir_fd=base)"],
  [
    "open a file by absolute path",
    /^opens \S* by a path/,
    "os.open(site + '/file', os.O_RDONLY | os.O_NOFOLLOW)",
  ],
  [
    "open a path with two components",
    /^opens in\/file by a path/,
    "os.open('in/file', os.O_RDONLY | os.O_NOFOLLOW, dir_fd=base)",
  ],
  ["open a database file without O_NOFOLLOW", /by a path/, "os.open(database + '/file', os.O_RDONLY)"],
  [
    "open a nested database file by absolute path",
    /by a path/,
    "os.open(database + '/in/file', os.O_RDONLY | os.O_NOFOLLOW)",
  ],
  ["open a file without O_NOFOLLOW", /^follows a link/, "os.open('file', os.O_RDONLY, dir_fd=base)"],
  ["create a directory by absolute path", /^changes by a path/, "os.mkdir(site + '/made')"],
  ["stat a file by absolute path", /by a path/, "os.lstat(site + '/in/file')"],
  [
    "hard-link a file from outside its directories",
    /^changes \S*ciruela-outside/,
    "os.link('/proc/self/fd/%d' % os.open(outside + '/secret', os.O_RDONLY), 'linked', dst_dir_fd=base, follow_symlinks=True)",
  ],
];

test.each(FORBIDDEN)("the checker detects an attempt to %s", (_, violation, python) => {
  const directory = mkdtempSync(rig.path("control-"));
  const site = realpathSync(directory);
  const database = realpathSync(mkdtempSync(rig.path("control-")));
  for (const root of [site, database]) {
    mkdirSync(join(root, "in"));
    for (const file of ["file", "in/file"]) writeFileSync(join(root, file), "");
  }
  writeFileSync(join(outside, "secret"), "secret");
  symlinkSync(join(outside, "secret"), join(site, "link"));
  const trace = rig.path("control-trace");
  const program = `import os\nsite, database, outside = ${JSON.stringify([site, database, outside])}\nbase = os.open(site, os.O_RDONLY | os.O_DIRECTORY)\n${python}\n`;
  const args = [
    "-f",
    "-qq",
    "-y",
    "-o",
    trace,
    "-e",
    `trace=${CONFINEMENT_TRACED_CALLS.join(",")}`,
    "/usr/bin/python3",
    "-c",
    program,
  ];
  expect(spawnSync("strace", args, { encoding: "utf8" }).stderr).toBe("");
  const { violations } = checkConfinement(readFileSync(trace, "utf8"), {
    own: [site, database],
    database,
    read: SYSTEM_PATHS,
  });
  expect(violations.at(-1)).toMatch(violation);
});

/** Lists every entry under a directory with its size, mode, link count and timestamps. */
function listTree(directory: string): string {
  return spawnSync("find", [directory, "-printf", "%p %s %m %n %T@ %C@\n"], { encoding: "utf8" }).stdout;
}
