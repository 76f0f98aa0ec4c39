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
type ModuleWrapper = (
  module: Module,
  exports: unknown,
  require: NodeJS.Require,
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
  const require = createRequire(file);
  for (const name of PRELOADED_MODULES) require(`node:${name}`);
  tuneV8();
  return load(file);
}

/** Loads and runs a bundle, and returns its exports. Threads and lazily loaded code call this directly. */
export function load(file: string): unknown {
  const module: Module = { exports: {} };
  const body = compile(file).runInThisContext() as ModuleWrapper;
  body(module, module.exports, requireFor(file), file, dirname(file));
  return module.exports;
}

function requireFor(file: string): NodeJS.Require {
  const require = createRequire(file);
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

function compile(file: string): Script {
  const bytes = readFileSync(file);
  // Latin-1 is safe because the build emits only ASCII.
  const text = `(function (module, exports, require, __filename, __dirname) {${bytes.toString("latin1")}\n})`;
  const cache = codeCacheOf(file, bytes);
  const cachedData = cache?.read() ?? null;
  if (cachedData !== null) {
    const script = new Script(text, { filename: file, cachedData });
    if (script.cachedDataRejected !== true) return script;
  }
  const write = isMainThread ? (cache?.writer() ?? null) : null;
  if (write === null) return new Script(text, { filename: file });
  // Compile all functions eagerly, because the next run may need different ones than this run.
  setFlagsFromString("--no-lazy");
  const script = new Script(text, { filename: file });
  setFlagsFromString("--lazy");
  write(script.createCachedData());
  return script;
}
