/**
 * The bootstrap code of every built executable: loads its bundle using V8's code cache. Without the cache, compilation
 * takes a third of the time of a small upload.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname } from "node:path";
import { setFlagsFromString } from "node:v8";
import { Script } from "node:vm";
import { isMainThread } from "node:worker_threads";
import { codeCacheOf } from "./code-cache.ts";
import { tuneV8 } from "./v8-flags.ts";

type Module = { exports: unknown };
type Require = (name: string) => unknown;
type ModuleWrapper = (
  module: Module,
  exports: unknown,
  require: Require,
  file: string,
  directory: string,
) => void;

/**
 * Node modules that nearly every process uses. We load them before we set any V8 flag, because V8 then rejects the
 * compiled code that is built into Node, and compiles each module from its source.
 */
const PRELOADED_MODULES = ["crypto", "http", "os", "perf_hooks", "tls", "tty"];
/** Node modules that the bundles import but rarely use. We load them lazily, because each takes milliseconds. */
const LAZY_MODULES = /^(node:)?(child_process|https|dgram|dns\/promises|readline\/promises)$/;

/** Entry point of a process: sets the V8 flags, then loads the bundle. */
export function start(file: string): unknown {
  prepareProcess(createRequire(file));
  return load(file);
}

export function prepareProcess(require: Require): void {
  for (const name of PRELOADED_MODULES) require(`node:${name}`);
  tuneV8();
}

/** Loads and runs a bundle, and returns its exports. Threads and lazily loaded code call this directly. */
export function load(file: string): unknown {
  return runBundle(compile(file), file, createRequire(file));
}

/** Runs a script that was compiled from `wrapBundle`, and returns its exports. */
export function runBundle(script: Script, file: string, require: Require): unknown {
  const module: Module = { exports: {} };
  const body = script.runInThisContext() as ModuleWrapper;
  body(module, module.exports, withLazyModules(require), file, dirname(file));
  return module.exports;
}

function withLazyModules(require: Require): Require {
  const lazyModule = (name: string) => {
    let module: Readonly<Record<string | symbol, unknown>> | null = null;
    const loaded = () => (module ??= require(name) as NonNullable<typeof module>);
    return new Proxy(
      {},
      { get: (_, property) => loaded()[property], ownKeys: () => Reflect.ownKeys(loaded()) },
    );
  };
  return Object.assign(
    (name: string) => (LAZY_MODULES.test(name) ? lazyModule(name) : require(name)),
    require,
  );
}

/**
 * Fills the code cache for a bundle that worker threads will load. Workers cannot do so themselves, because that
 * changes process-wide V8 flags.
 */
export function prepare(file: string): void {
  const cache = codeCacheOf(file, readFileSync(file));
  if (cache !== null && cache.read() === null) compile(file);
}

export function wrapBundle(bytes: Buffer): string {
  // Latin-1 is safe because the build emits only ASCII.
  return `(function (module, exports, require, __filename, __dirname) {${bytes.toString("latin1")}\n})`;
}

/** Compiles all functions for a code cache, because a later run may need different ones than this run. */
export function compileEagerly(text: string, filename: string): Script {
  setFlagsFromString("--no-lazy");
  const script = new Script(text, { filename });
  setFlagsFromString("--lazy");
  return script;
}

function compile(file: string): Script {
  const bytes = readFileSync(file);
  const text = wrapBundle(bytes);
  const cache = codeCacheOf(file, bytes);
  const cachedData = cache?.read() ?? null;
  if (cachedData !== null) {
    const script = new Script(text, { filename: file, cachedData });
    if (script.cachedDataRejected !== true) return script;
  }
  const write = isMainThread ? (cache?.writer() ?? null) : null;
  if (write === null) return new Script(text, { filename: file });
  const script = compileEagerly(text, file);
  write(script.createCachedData());
  return script;
}
