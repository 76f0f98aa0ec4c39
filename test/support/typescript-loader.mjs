/**
 * Module loader hooks that let a test process import TypeScript. Each worker loads about a thousand modules, for which
 * tsx needs twice the CPU time. tsx also redefines the `name` of every closure that is created, which slows down tests.
 *
 * The disk cache is keyed by content, not by path or time, so the mutation runner's copies of the sources share it and
 * a mutated file never gets a stale entry. Relative imports must name the `.ts` file, as the compiler already requires.
 */
import { createHash, randomUUID } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { createRequire } from "node:module";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const require = createRequire(import.meta.url);
const ROOT = new URL("../../", import.meta.url).href;
const CACHE_DIRECTORY = fileURLToPath(`${ROOT}node_modules/.cache/ciruela-tests`);
const RELATIVE_TYPESCRIPT = /^\.\.?\/.*\.ts$/;
/**
 * There are no source maps, because Vitest applies only those of the modules that it transforms itself. Removing the
 * whitespace keeps stack traces from showing plausible but wrong line numbers.
 */
const TRANSFORM_OPTIONS = {
  loader: "ts",
  format: "esm",
  target: `node${process.versions.node}`,
  minifyWhitespace: true,
};
const CACHE_VERSION = JSON.stringify([require("esbuild/package.json").version, TRANSFORM_OPTIONS]);

const CONSTANTS_CODE = transpile(fileURLToPath(`${ROOT}sim/scenarios/script/kernel-constants.ts`));
/** Lets simulator scripts override the kernel's constants, as the simulator's bundler does. */
const { instrumentConstants } = await import(`data:text/javascript,${encodeURIComponent(CONSTANTS_CODE)}`);

/** Skips the default resolver where possible, because it makes several system calls for each import statement. */
export function resolve(specifier, context, nextResolve) {
  if (!RELATIVE_TYPESCRIPT.test(specifier) || !context.parentURL?.startsWith(ROOT))
    return nextResolve(specifier, context);
  return { url: new URL(specifier, context.parentURL).href, format: "module", shortCircuit: true };
}

export function load(url, context, nextLoad) {
  if (!url.startsWith("file:") || !url.endsWith(".ts")) return nextLoad(url, context);
  const source = instrumentConstants(url.replace(ROOT, ""), transpile(fileURLToPath(url)));
  return { format: "module", source, shortCircuit: true };
}

function transpile(file) {
  const text = readFileSync(file, "utf8");
  const key = createHash("sha256").update(`${CACHE_VERSION}\0${text}`).digest("hex");
  const cached = join(CACHE_DIRECTORY, key);
  try {
    return readFileSync(cached, "utf8");
  } catch {
    const { code } = require("esbuild").transformSync(text, { ...TRANSFORM_OPTIONS, sourcefile: file });
    storeAtomically(cached, code);
    return code;
  }
}

function storeAtomically(file, code) {
  const temporary = `${file}.${randomUUID()}`;
  try {
    mkdirSync(CACHE_DIRECTORY, { recursive: true });
    writeFileSync(temporary, code);
    renameSync(temporary, file);
  } catch {
    // The cache is optional, and the checkout may be read-only.
  }
}
