/**
 * Builds the programs before a package is made: for `npm ci`, `npm pack`, `npm install --global .` and an installation from
 * a git URL. In a fresh clone the packages that build them are there for that time alone, without those that check and test,
 * and without their scripts: nothing is compiled. What this prints goes to stderr, because stdout may be that of
 * `npm pack --json`.
 */
import { spawnSync } from "node:child_process";
import {
  copyFileSync,
  existsSync,
  lstatSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  readlinkSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { basename, dirname, join, resolve } from "node:path";

const { env } = process;
const INSTALL = ["install", "--include=dev", "--ignore-scripts", "--no-audit", "--no-fund"];
/** What checks and tests: most of all packages, by number and by size. */
const NOT_FOR_BUILDING = /^(@biomejs|@types|cborg|fast-check|oxlint|playwright|typescript|vitest)/;
/** Options of the `npm` that has started this one come by the environment. */
const HERE = { npm_config_global: "false", npm_config_location: "project", npm_config_dry_run: "false" };

/** Whether it has ended well. */
function npm(words, cwd = ".") {
  const { status } = spawnSync("npm", words, { cwd, stdio: ["ignore", 2, 2], env: { ...env, ...HERE } });
  return status === 0;
}

const build = () => npm(["run", "--silent", "build"]);

/** In the versions of the lock file. */
function buildInClone() {
  const folder = mkdtempSync(".build-");
  try {
    const { dependencies, devDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
    const needed = Object.entries(devDependencies).filter(([name]) => !NOT_FOR_BUILDING.test(name));
    const own = { dependencies, devDependencies: Object.fromEntries(needed) };
    writeFileSync(join(folder, "package.json"), JSON.stringify(own));
    copyFileSync("package-lock.json", join(folder, "package-lock.json"));
    if (!npm(INSTALL, folder)) return false;
    const aside = join(folder, "aside"); // of an installation without development packages
    const hasSome = existsSync("node_modules");
    if (hasSome) renameSync("node_modules", aside);
    renameSync(join(folder, "node_modules"), "node_modules");
    const isBuilt = build();
    rmSync("node_modules", { recursive: true });
    if (hasSome) renameSync(aside, "node_modules");
    return isBuilt;
  } finally {
    rmSync(folder, { recursive: true });
  }
}

/**
 * `npm install --global git+URL` runs a second npm in its clone, to have there what builds the package. That one is
 * global too, by mistake (npm/cli#8440, #6984): it sets aside the folder that the first has begun to fill, and puts a link
 * to the clone there, which is soon gone. This puts the folder back.
 */
function undoLink() {
  const place = join(env.npm_config_global_prefix ?? "", "lib/node_modules", env.npm_package_name ?? "");
  if (!lstatSync(place, { throwIfNoEntry: false })?.isSymbolicLink()) return;
  if (resolve(dirname(place), readlinkSync(place)) !== process.cwd()) return;
  const aside = readdirSync(dirname(place)).filter((name) => name.startsWith(`.${basename(place)}-`));
  if (aside.length !== 1) return;
  rmSync(place);
  renameSync(join(dirname(place), aside[0]), place);
}

if ("_PACOTE_NO_PREPARE_" in env) {
  // The second npm; the first prepares the package itself when this has ended.
  if (env.npm_config_global === "true") undoLink();
} else {
  const isBuilt = existsSync("node_modules/esbuild") ? build() : buildInClone();
  if (!isBuilt) process.exitCode = 1;
}
