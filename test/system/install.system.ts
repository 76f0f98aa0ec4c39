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

const INSTALL_MS = 900_000; // Allows for a busy machine.
/** The only programs on PATH. Git needs the last three. */
const PROGRAMS = ["node", "npm", "git", "sh", "env", "basename", "sed", "uname"];
let folder = "";
let clone = "";

function run(program: string, args: readonly string[], cwd = folder): string {
  return execFileSync(program, args, {
    cwd,
    encoding: "utf8",
    env: {
      ...process.env,
      NODE_EXTRA_CA_CERTS: process.env["NPM_EXTRA_CA_CERTS"],
      PATH: join(folder, "bin"),
      TMPDIR: join(folder, "tmp"),
    },
    stdio: ["ignore", "pipe", "inherit"],
  });
}

beforeAll(() => {
  folder = mkdtempSync(join(tmpdir(), "ciruela-install-"));
  clone = join(folder, "clone");
  for (const each of ["bin", "tmp", "source"]) mkdirSync(join(folder, each));
  for (const each of PROGRAMS) {
    const found = execFileSync("sh", ["-c", `command -v ${each}`], { encoding: "utf8" }).trim();
    symlinkSync(realpathSync(found), join(folder, "bin", each));
  }
  writeFileSync(join(folder, "source", "file"), "content");
  execFileSync("git", ["clone", "-q", process.cwd(), clone]);
});
afterAll(() => rmSync(folder, { recursive: true, force: true }));

test.each<[string, () => string]>([
  [
    "the `npm pack` tarball of a fresh clone",
    () => join(clone, run("npm", ["pack", "--silent"], clone).trim()),
  ],
  ["a git URL", () => `git+file://${clone}`],
])(
  "installs from %s without a compiler, and the installed servers replicate a directory",
  (what, make) => {
    const prefix = mkdtempSync(join(folder, "prefix-"));
    const from = make();
    const startedAt = performance.now();
    run("npm", ["install", "--global", "--allow-git=all", "--prefix", prefix, from]);
    console.log(`installed from ${what} in ${Math.round((performance.now() - startedAt) / 1_000)} s`);
    expect(run(join(prefix, "bin/ciruela"), ["--version"])).toMatch(/^\d+\.\d+/);
    const program = join(prefix, "lib/node_modules/ciruela/dist/adapters/demo/main.js");
    // The demo exits with a non-zero status if any server is missing a file.
    run("node", [program, "--once", join(folder, "source")]);
  },
  INSTALL_MS,
);
