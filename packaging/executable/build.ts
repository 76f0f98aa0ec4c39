/**
 * Builds `ciruela-VERSION-linux-ARCH`, a single executable application of Node.js. It embeds
 * `dist/`, koffi's addon and V8's compiled code, which `adapters/process/executable/launcher.ts` runs.
 *
 * V8 accepts compiled code only under the flags that produced it, so run this script with an empty NODE_OPTIONS.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join, resolve } from "node:path";
import { buildSync } from "esbuild";
import { ASSETS, type BundleName } from "../../adapters/process/executable/assets.ts";
import { readVersion } from "../../adapters/process/package-version.ts";
import { compileEagerly, wrapBundle } from "../../adapters/process/start.ts";
import { limitServerHeapGrowth, tuneV8 } from "../../adapters/process/v8-flags.ts";
import { isDistributed, librariesOf, licences } from "../layout.ts";
import { runBuildCommand } from "../build-command.ts";
import { appendNote } from "../elf.ts";
import { readAddon, readTarget, type Target } from "./target.ts";

const NOTE_NAME = "NODE_SEA_BLOB";
/** Node.js runs the embedded application if the digit after this string in its binary is 1. */
const FUSE = "NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2:";
const HELP = `npm run executable [-- [--node FILE] [DIRECTORY]]

Builds one executable in DIRECTORY (by default, the current directory). It contains Ciruela and the Node.js that runs this command.
It is the server if it is invoked as ciruela-server, and otherwise the client.

  --node FILE   embed this Node.js for Linux instead, to build for another CPU or on macOS. FILE is bin/node in an
                unpacked release, of the same version as the Node.js that runs this command.
`;

function collectAssets(target: Target): ReadonlyMap<string, Uint8Array> {
  const assets = new Map<string, Uint8Array>();
  for (const name of readdirSync("dist", { recursive: true, encoding: "utf8" }).toSorted()) {
    const file = join("dist", name);
    if (isDistributed(file) && statSync(file).isFile()) assets.set(file, readFileSync(file));
  }
  assets.set(ASSETS.addon, readAddon(target.arch));
  assets.set(ASSETS.licences, Buffer.from(licences(target.file)));
  const { outputFiles } = buildSync({
    entryPoints: ["adapters/process/executable/launcher.ts"],
    bundle: true,
    write: false,
    platform: "node",
    tsconfigRaw: "{}",
  });
  for (const { contents } of outputFiles) assets.set(ASSETS.launcher, contents);
  const compile = (bundle: BundleName): void => {
    const file = ASSETS.bundle(bundle);
    // Compiled code is not portable, and V8 does not detect every mismatch.
    const script = target.isNative ? compileEagerly(wrapBundle(readFileSync(file)), file) : null;
    assets.set(ASSETS.compiledCode(bundle), script?.createCachedData() ?? new Uint8Array());
  };
  tuneV8();
  compile("client");
  compile("server");
  // A client's threads have other flags and compile from source, but it starts them only for seconds of hashing.
  limitServerHeapGrowth();
  compile("storage-thread");
  return assets;
}

/** Has Node.js serialise the application. All paths are relative, because the result records them. */
function buildBlob(assets: ReadonlyMap<string, Uint8Array>): Buffer {
  const cwd = mkdtempSync(join(tmpdir(), "ciruela-executable-"));
  try {
    for (const [name, bytes] of assets) {
      mkdirSync(dirname(join(cwd, name)), { recursive: true });
      writeFileSync(join(cwd, name), bytes);
    }
    const config = {
      main: ASSETS.launcher,
      output: "blob",
      disableExperimentalSEAWarning: true,
      // Ignores NODE_OPTIONS, with which a project would run its own code in the process that holds the deploy key.
      execArgvExtension: "none",
      assets: Object.fromEntries(Array.from(assets.keys(), (name) => [name, name])),
    };
    writeFileSync(join(cwd, "config.json"), JSON.stringify(config));
    execFileSync(process.execPath, ["--experimental-sea-config", "config.json"], { cwd, stdio: "pipe" });
    return readFileSync(join(cwd, config.output));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/** Throws unless the server starts and loads its addon. The default configuration has no cluster key, so it needs loopback. */
function checkExecutable(file: string): void {
  const args = [
    "--check-config",
    "-c",
    "packaging/etc",
    "--host",
    "127.0.0.1",
    "--db-dir",
    "dist",
    "--override-machine-id",
    "1".repeat(32),
  ];
  const { status, stderr, error } = spawnSync(file, args, { argv0: "ciruela-server", encoding: "utf8" });
  if (status !== 0) throw new Error(`${file} does not work: ${error?.message ?? stderr}`);
}

function buildExecutable(directory: string, nodeFile: string): string {
  if (process.platform === "win32") throw new Error("the executable cannot be built on Windows: use WSL");
  const target = readTarget(nodeFile);
  const { binary, arch } = target;
  const libraries = librariesOf(nodeFile); // Throws unless this Node.js is self-contained.
  const fuse = binary.indexOf(`${FUSE}0`);
  if (fuse < 0) throw new Error(`${nodeFile} does not support single executable applications`);
  binary.write("1", fuse + FUSE.length);
  const executable = appendNote(binary, NOTE_NAME, buildBlob(collectAssets(target)));
  const file = join(directory, `ciruela-${readVersion()}-linux-${arch}`);
  rmSync(file, { force: true }); // A running executable cannot be overwritten.
  writeFileSync(file, executable, { mode: 0o755 });
  if (target.isNative) checkExecutable(resolve(file));
  if (libraries.includes("libatomic1"))
    warn(
      "needs libatomic.so.1, which minimal systems do not have: install it on each server (libatomic1 on Debian), or build with the latest Node.js 24",
    );
  if (!binary.includes("execArgvExtension"))
    warn("obeys NODE_OPTIONS, and runs any code that it names: upgrade Node.js");
  return file;
}

function warn(problem: string): void {
  process.stderr.write(`warning: with Node.js ${process.versions.node}, the executable ${problem}\n`);
}

runBuildCommand(HELP, (directory, { node = process.execPath }) => buildExecutable(directory, node), ["node"]);
