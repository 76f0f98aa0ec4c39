/**
 * Entry point of the single executable, in the main thread and in each storage thread. It runs a bundle of `dist/code/`
 * directly from the executable, with the compiled code that the build has stored beside it.
 *
 * Nothing is installed on disk, so there is no cache to trust, repair or clean up. Bundles can load only Node's built-in
 * modules and koffi: Node's usual search would run `node_modules` from any ancestor of the executable, such as `/tmp`.
 */
import { basename } from "node:path";
import { getAsset } from "node:sea";
import { debuglog } from "node:util";
import { Script } from "node:vm";
import { isMainThread } from "node:worker_threads";
import { errnoOf } from "../io/os-error.ts";
import { prepareProcess, runBundle, wrapBundle } from "../start.ts";
import { limitYoungGeneration } from "../v8-flags.ts";
import { ASSETS, type BundleName, LICENCES_OPTION } from "./assets.ts";
import { mountEmbeddedFiles, readAsset, pathOfAsset } from "./embedded-files.ts";
import { loadAddon } from "./native-addon.ts";
import { setLauncherSource } from "./runtime.ts";

let koffi: unknown;

function requireEmbedded(name: string): unknown {
  // koffi's JavaScript only locates the addon and adds deprecated aliases, which we do not use.
  if (name === "koffi") return (koffi ??= loadAddon(readAsset(ASSETS.addon)));
  const builtIn: unknown = process.getBuiltinModule(name);
  if (builtIn === undefined) throw new Error(`the executable does not contain the module ${name}`);
  return builtIn;
}

function launch(bundle: BundleName): void {
  const filename = pathOfAsset(ASSETS.bundle(bundle));
  const compiled = readAsset(ASSETS.compiledCode(bundle));
  // An executable that was built on another system or CPU has no compiled code, which only slows the start.
  const options = compiled.length === 0 ? { filename } : { filename, cachedData: compiled };
  const script = new Script(wrapBundle(readAsset(ASSETS.bundle(bundle))), options);
  const verdict = script.cachedDataRejected === false ? "accepted" : "missing or rejected";
  debuglog("ciruela")("%s: compiled code %s", bundle, verdict);
  runBundle(script, filename, requireEmbedded);
}

mountEmbeddedFiles();
if (isMainThread && process.argv[2] === LICENCES_OPTION) {
  process.stdout.on("error", (error) => process.exit(errnoOf(error) === "EPIPE" ? 0 : 1));
  process.stdout.write(readAsset(ASSETS.licences));
} else if (isMainThread) {
  setLauncherSource(getAsset(ASSETS.launcher, "utf8"));
  prepareProcess(requireEmbedded);
  // Unlike `execPath`, `argv0` is the name by which the caller invoked us, before any symbolic link is resolved.
  launch(basename(process.argv0) === "ciruela-server" ? "server" : "client");
} else {
  limitYoungGeneration(); // Restores the flags of the compiled code.
  launch("storage-thread");
}
