/**
 * Builds `ciruela-VERSION-linux-ARCH`, a single executable application of the Node.js that runs this script. It embeds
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
import { isDistributed, librariesOf } from "../layout.ts";
import { runBuildCommand } from "../build-command.ts";
import { appendNote } from "./elf-note.ts";

const NOTE_NAME = "NODE_SEA_BLOB";
/** Node.js runs the embedded application if the digit after this string in its binary is 1. */
const FUSE = "NODE_SEA_FUSE_fce680ab2cc467b6e072b8b5df1996b2:";
const HELP = `npm run executable [-- DIRECTORY]

Builds one executable in DIRECTORY (by default, the current directory). It contains Ciruela and the Node.js that runs this command.
It is the server if it is invoked as ciruela-server, and otherwise the client.
`;

function collectAssets(): ReadonlyMap<string, Uint8Array> {
  const assets = new Map<string, Uint8Array>();
  for (const name of readdirSync("dist", { recursive: true, encoding: "utf8" }).toSorted()) {
    const file = join("dist", name);
    if (isDistributed(file) && statSync(file).isFile()) assets.set(file, readFileSync(file));
  }
  const { arch } = process;
  assets.set(
    ASSETS.addon,
    readFileSync(`node_modules/@koromix/koffi-linux-${arch}/linux_${arch}/koffi.node`),
  );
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
    const script = compileEagerly(wrapBundle(readFileSync(file)), file);
    assets.set(ASSETS.compiledCode(bundle), script.createCachedData());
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
      assets: Object.fromEntries(Array.from(assets.keys(), (name) => [name, name])),
    };
    writeFileSync(join(cwd, "config.json"), JSON.stringify(config));
    execFileSync(process.execPath, ["--experimental-sea-config", "config.json"], { cwd, stdio: "pipe" });
    return readFileSync(join(cwd, config.output));
  } finally {
    rmSync(cwd, { recursive: true, force: true });
  }
}

/** Throws unless the server starts and loads its addon. On arm64, a release runs no other test. */
function checkExecutable(file: string): void {
  const args = [
    "--check-config",
    "-c",
    "packaging/etc",
    "--db-dir",
    "dist",
    "--override-machine-id",
    "1".repeat(32),
  ];
  const { status, stderr, error } = spawnSync(file, args, { argv0: "ciruela-server", encoding: "utf8" });
  if (status !== 0) throw new Error(`${file} does not work: ${error?.message ?? stderr}`);
}

function buildExecutable(directory: string): string {
  if (process.platform !== "linux") throw new Error("the executable can be built only on Linux");
  librariesOf(process.execPath); // Throws unless this Node.js is self-contained.
  const node = readFileSync(process.execPath);
  const fuse = node.indexOf(`${FUSE}0`);
  if (fuse < 0) throw new Error(`${process.execPath} does not support single executable applications`);
  node.write("1", fuse + FUSE.length);
  const executable = appendNote(node, NOTE_NAME, buildBlob(collectAssets()));
  const file = join(directory, `ciruela-${readVersion()}-linux-${process.arch}`);
  rmSync(file, { force: true }); // A running executable cannot be overwritten.
  writeFileSync(file, executable, { mode: 0o755 });
  checkExecutable(resolve(file));
  return file;
}

runBuildCommand(HELP, buildExecutable);
