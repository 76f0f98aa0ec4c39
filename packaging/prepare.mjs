/**
 * The npm `prepare` script: builds the executables for `npm ci`, `npm pack`, `npm install --global .` and installation
 * from a git URL. In a fresh clone it installs the build tools temporarily, without the linters and test tools, and
 * without running install scripts, so nothing is compiled. All output goes to stderr, because stdout may belong to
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
/** Linters and test tools, which make up most of the dependencies by both count and size. */
const NOT_FOR_BUILDING = /^(@biomejs|@types|cborg|fast-check|oxlint|playwright|pure-rand|typescript|vitest)/;
/** Overrides the options that the parent `npm` passes to its children through the environment. */
const LOCAL_NPM_OPTIONS = { npm_config_global: "false", npm_config_location: "project", npm_config_dry_run: "false" };

/** Runs npm, and returns true if it succeeded. */
function npm(args, cwd = ".") {
  const options = { cwd, stdio: ["ignore", 2, 2], env: { ...env, ...LOCAL_NPM_OPTIONS } };
  // On Windows, npm is a batch file, which only a shell can start.
  const { status } =
    process.platform === "win32" ? spawnSync(`npm ${args.join(" ")}`, { ...options, shell: true }) : spawnSync("npm", args, options);
  return status === 0;
}

const build = () => npm(["run", "--silent", "build"]);

/** Builds with temporarily installed tools, at the versions in the lock file. */
function buildInClone() {
  const directory = mkdtempSync(".build-");
  try {
    const { optionalDependencies, devDependencies } = JSON.parse(readFileSync("package.json", "utf8"));
    const needed = Object.entries(devDependencies).filter(([name]) => !NOT_FOR_BUILDING.test(name));
    const own = { optionalDependencies, devDependencies: Object.fromEntries(needed) };
    writeFileSync(join(directory, "package.json"), JSON.stringify(own));
    copyFileSync("package-lock.json", join(directory, "package-lock.json"));
    if (!npm(INSTALL, directory)) return false;
    const aside = join(directory, "aside"); // Holds an existing production-only `node_modules` meanwhile.
    const hasSome = existsSync("node_modules");
    if (hasSome) renameSync("node_modules", aside);
    renameSync(join(directory, "node_modules"), "node_modules");
    const isBuilt = build();
    rmSync("node_modules", { recursive: true });
    if (hasSome) renameSync(aside, "node_modules");
    return isBuilt;
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/**
 * Works around an npm bug (npm/cli#8440, #6984). `npm install --global git+URL` runs a second npm in its clone to
 * install the build tools, and that one mistakenly runs in global mode too. It moves aside the directory that the first
 * npm is filling, and replaces it with a link to the clone, which is soon deleted. This function restores the
 * directory.
 */
function undoLink() {
  const installPath = join(env.npm_config_global_prefix ?? "", "lib/node_modules", env.npm_package_name ?? "");
  if (!lstatSync(installPath, { throwIfNoEntry: false })?.isSymbolicLink()) return;
  if (resolve(dirname(installPath), readlinkSync(installPath)) !== process.cwd()) return;
  const aside = readdirSync(dirname(installPath)).filter((name) => name.startsWith(`.${basename(installPath)}-`));
  if (aside.length !== 1) return;
  rmSync(installPath);
  renameSync(join(dirname(installPath), aside[0]), installPath);
}

/** Returns an error message if this Node.js is too old to build the programs, about which npm only warns. */
function checkNodeVersion() {
  const { engines, config } = JSON.parse(readFileSync("package.json", "utf8"));
  const isOld = process.versions.node.localeCompare(config.oldestNode, "en", { numeric: true }) < 0;
  const needed = `Node.js ${engines.node.replace(">=", "")}, and cannot start below ${config.oldestNode}`;
  return isOld ? `error: building Ciruela needs ${needed}, but ${process.execPath} is ${process.version}` : null;
}

const versionError = checkNodeVersion();
if (versionError !== null) {
  console.error(versionError);
  process.exitCode = 1;
} else if ("_PACOTE_NO_PREPARE_" in env) {
  // This is the nested npm. The outer one prepares the package itself afterwards.
  if (env.npm_config_global === "true") undoLink();
} else {
  const isBuilt = existsSync("node_modules/esbuild") ? build() : buildInClone();
  if (!isBuilt) process.exitCode = 1;
}
