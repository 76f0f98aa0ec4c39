/**
 * Guards determinism: while a simulation runs, real clocks, randomness, timers and I/O throw an error.
 *
 * Promises are not intercepted here. Instead, the simulated host detects effects that the driver does not perform
 * synchronously.
 */
type PropertyTable = Record<string, unknown>;
/**
 * The Node.js globals that we need. They are declared here because simulator modules are compiled without Node.js
 * types.
 */
type Globals = PropertyTable & {
  readonly process?: PropertyTable & {
    readonly getBuiltinModule?: (name: string) => PropertyTable | undefined;
  };
};

const GLOBALS = [
  "setTimeout",
  "setInterval",
  "setImmediate",
  "queueMicrotask",
  "requestAnimationFrame",
  "requestIdleCallback",
  "fetch",
  "WebSocket",
  "EventSource",
  "XMLHttpRequest",
  "MessageChannel",
  "BroadcastChannel",
  "Worker",
  "WeakRef",
  "FinalizationRegistry",
];
const STATIC_METHODS: readonly (readonly [owner: string, names: readonly string[]])[] = [
  // These Math functions are random or differ between JavaScript engines. Operators and `sqrt` are exact everywhere.
  ["Math", ["random", "sin", "cos", "tan", "exp", "expm1", "log", "log10", "log1p", "pow", "cbrt"]],
  ["performance", ["now", "mark", "measure", "timerify", "eventLoopUtilization"]],
  ["process", ["hrtime", "cpuUsage", "memoryUsage", "resourceUsage", "uptime", "nextTick", "cwd", "umask"]],
  ["crypto", ["getRandomValues", "randomUUID"]],
];
/** Prototype methods whose results depend on the time zone, the locale or the ICU version. */
const PROTOTYPE_METHODS: readonly (readonly [owner: string, names: readonly string[]])[] = [
  ["String", ["localeCompare", "toLocaleLowerCase", "toLocaleUpperCase", "normalize"]],
  ["Number", ["toLocaleString"]],
  ["BigInt", ["toLocaleString"]],
  ["Array", ["toLocaleString"]],
  [
    "Date",
    [
      "getFullYear",
      "getMonth",
      "getDate",
      "getDay",
      "getHours",
      "getMinutes",
      "getTimezoneOffset",
      "toString",
      "toDateString",
      "toTimeString",
      "toLocaleString",
      "toLocaleDateString",
      "toLocaleTimeString",
    ],
  ],
];
/** Node.js modules in which every function performs I/O or depends on the host machine. */
const MODULES = [
  "fs",
  "fs/promises",
  "net",
  "dgram",
  "dns",
  "dns/promises",
  "http",
  "https",
  "http2",
  "tls",
  "child_process",
  "worker_threads",
  "os",
  "timers",
  "timers/promises",
  "readline",
];
const ENTROPY = /^(random|generateKey|generatePrime|getRandomValues)/;

type Patch = {
  readonly owner: PropertyTable;
  readonly name: string;
  readonly real: unknown;
  readonly stub: unknown;
};

let patches: readonly Patch[] | null = null;
let isGuarded = false;

/**
 * Calls `run` with all non-deterministic APIs disabled. Calls may be nested; only the outermost one restores the APIs.
 */
export function withDeterminismGuard<T>(run: () => T): T {
  if (isGuarded) return run();
  patches ??= collectPatches();
  isGuarded = true;
  for (const { owner, name, stub } of patches) owner[name] = stub;
  bindImports();
  try {
    return run();
  } finally {
    for (const { owner, name, real } of patches) owner[name] = real;
    bindImports();
    isGuarded = false;
  }
}

/** Updates the named ES imports of Node.js built-in modules, which do not follow patches automatically. */
function bindImports(): void {
  const globals = globalThis as unknown as Globals;
  const sync = globals.process?.getBuiltinModule?.("module")?.["syncBuiltinESMExports"];
  if (typeof sync === "function") (sync as () => void)();
}

function collectPatches(): readonly Patch[] {
  const globals = globalThis as unknown as Globals;
  const found: Patch[] = [];
  const add = (owner: unknown, name: string, label: string, stub?: unknown): void => {
    if ((typeof owner !== "object" && typeof owner !== "function") || owner === null) return;
    const table = owner as PropertyTable;
    const real = table[name];
    if (typeof real !== "function" || !isWritable(owner, name)) return;
    found.push({ owner: table, name, real, stub: stub ?? throwingStub(label) });
  };
  for (const name of GLOBALS) add(globals, name, name);
  for (const [owner, names] of STATIC_METHODS)
    for (const name of names) add(globals[owner], name, `${owner}.${name}`);
  for (const [owner, names] of PROTOTYPE_METHODS) {
    const table = globals[owner] as { readonly prototype?: unknown } | undefined;
    for (const name of names) add(table?.prototype, name, `${owner}.prototype.${name}`);
  }
  const load = globals.process?.getBuiltinModule;
  for (const module of MODULES) {
    const table = load?.(module);
    for (const name of Object.keys(table ?? {})) add(table, name, `${module}.${name}`);
  }
  const crypto = load?.("crypto");
  for (const name of Object.keys(crypto ?? {})) if (ENTROPY.test(name)) add(crypto, name, `crypto.${name}`);
  add(globals, "Date", "Date", guardedDate());
  return found;
}

function isWritable(owner: object, name: string): boolean {
  for (let at: object | null = owner; at !== null; at = Object.getPrototypeOf(at) as object | null) {
    const descriptor = Object.getOwnPropertyDescriptor(at, name);
    if (descriptor !== undefined) return descriptor.writable === true || descriptor.set !== undefined;
  }
  return false;
}

/**
 * Returns a stub that throws when it is called or constructed. It has none of the original's properties, such as
 * `hrtime.bigint`.
 */
function throwingStub(label: string): unknown {
  return function jailed(): never {
    throwForbidden(label);
  };
}

/**
 * Returns a `Date` that accepts an explicit timestamp, but throws on any use of the current time or the local time
 * zone.
 */
function guardedDate(): DateConstructor {
  return new Proxy(Date, {
    apply: () => throwForbidden("Date()"),
    construct: (real, args: readonly unknown[]) =>
      args.length === 1 && typeof args[0] === "number"
        ? (Reflect.construct(real, args) as Date)
        : throwForbidden(args.length === 0 ? "new Date()" : "new Date(...) of local time"),
    get: (real, name) =>
      name === "now" || name === "parse"
        ? () => throwForbidden(`Date.${name}`)
        : (Reflect.get(real, name) as unknown),
  });
}

/** A use of the real clock, randomness or environment. */
export class ForbiddenCallError extends Error {}

function throwForbidden(name: string): never {
  throw new ForbiddenCallError(`invariant broken: ${name} inside a simulated run`);
}
