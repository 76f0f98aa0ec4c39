/**
 * Tests installation with npm on a machine that has no compiler, Python or make: from the tarball of a fresh clone, and
 * from a git URL. The installed demo must then replicate a directory to three servers. Requires git and a package
 * registry.
 */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";

const INSTALL_TIMEOUT_MS = 900_000; // Allows for a busy machine.
/** The only programs on PATH. Git needs the last three. */
const PROGRAMS = ["node", "npm", "git", "sh", "env", "basename", "sed", "uname"];
let directory = "";
let clone = "";

function run(program: string, args: readonly string[], cwd = directory): string {
  return execFileSync(program, args, {
    cwd,
    encoding: "utf8",
    env: {
      ...process.env,
      NODE_EXTRA_CA_CERTS: process.env["NPM_EXTRA_CA_CERTS"],
      PATH: join(directory, "bin"),
      TMPDIR: join(directory, "tmp"),
    },
    stdio: ["ignore", "pipe", "inherit"],
  });
}

beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "ciruela-install-"));
  clone = join(directory, "clone");
  for (const each of ["bin", "tmp", "source"]) mkdirSync(join(directory, each));
  for (const each of PROGRAMS) {
    const found = execFileSync("sh", ["-c", `command -v ${each}`], { encoding: "utf8" }).trim();
    symlinkSync(realpathSync(found), join(directory, "bin", each));
  }
  writeFileSync(join(directory, "source", "file"), "content");
  execFileSync("git", ["clone", "-q", process.cwd(), clone]);
});
afterAll(() => rmSync(directory, { recursive: true, force: true }));

test.each<[string, () => string]>([
  [
    "the `npm pack` tarball of a fresh clone",
    () => join(clone, run("npm", ["pack", "--silent"], clone).trim()),
  ],
  ["a git URL", () => `git+file://${clone}`],
])(
  "installs from %s without a compiler, and the installed servers replicate a directory",
  (description, make) => {
    const prefix = mkdtempSync(join(directory, "prefix-"));
    const from = make();
    const startedAt = performance.now();
    run("npm", ["install", "--global", "--allow-git=all", "--prefix", prefix, from]);
    console.log(`installed from ${description} in ${Math.round((performance.now() - startedAt) / 1_000)} s`);
    expect(run(join(prefix, "bin/ciruela"), ["--version"])).toMatch(/^\d+\.\d+/);
    const program = join(prefix, "lib/node_modules/ciruela/dist/adapters/demo/main.js");
    // The demo exits with a non-zero status if any server is missing a file.
    run("node", [program, "--once", join(directory, "source")]);
  },
  INSTALL_TIMEOUT_MS,
);
