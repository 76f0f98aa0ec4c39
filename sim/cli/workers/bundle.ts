/**
 * Bundles a simulator entry point into one file with esbuild, applying any mutants to the sources. A bundle starts in a
 * quarter of the time, and runs faster, than sources that are loaded and transpiled individually.
 */
import { existsSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type BuildFailure, type BuildOptions, type Plugin } from "esbuild";
import { CONSTANT_MODULES, instrumentConstants } from "../../scenarios/script/kernel-constants.ts";
import type { MutantSwitches } from "../mutation/mutant-switching.ts";
import { redirectLegacyImports } from "./legacy-imports.ts";
import { SimUsageError } from "../command-spec.ts";
import type { PlugIns } from "../options.ts";
import { type SourceChange, mutate } from "../mutation/mutant-file.ts";

/**
 * V8 flags for running a bundle.
 *
 * - A large young generation lets most objects die before they are copied. With 32 MB, five servers are 10 % slower,
 *   and a hundred are 16 % slower.
 * - Most functions run too rarely to be optimised. Compiling them immediately with Sparkplug saves a sixth of the time.
 * - Node.js 20 optimises too eagerly (see `adapters/process/v8-flags.ts`). A larger interrupt budget saves a third of the CPU
 *   time.
 */
export const BUNDLE_V8_FLAGS: readonly string[] = [
  "--max-semi-space-size=128",
  "--always-sparkplug",
  ...(process.versions.v8.startsWith("11.") ? ["--interrupt-budget=1000000"] : []),
];

const PROJECT_ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const KERNEL_DIR = join(PROJECT_ROOT, "kernel");
const PROTOCOL_MODULE_PATH = join(PROJECT_ROOT, "sim/runner/protocols/active-protocol.ts");

const runningBuilds = new Set<Promise<unknown>>();

const trackedBuild: typeof build = (options) => {
  const running = build(options).finally(() => runningBuilds.delete(running));
  runningBuilds.add(running);
  return running;
};

/** Calls `action` once no build is running. If the process exits during a build, esbuild prints a Go stack trace. */
export async function afterBuilds(action: () => void): Promise<void> {
  while (runningBuilds.size > 0) await Promise.allSettled(runningBuilds);
  action();
}

/** The mutants to apply to a bundle: none, one, or several that do not overlap. */
export type MutantSelection = SourceChange | readonly SourceChange[] | null;

/** A bundle in its own temporary directory, which is deleted by `remove` or when this process exits. */
export type BundleFile = { readonly program: URL; readonly remove: () => void };

const NODE_BUILD_OPTIONS: BuildOptions = { format: "esm", platform: "node", packages: "external" };

/** Replacements for parts of this project's sources in a bundle. */
export type SourceOverrides = PlugIns & {
  /** Path of another checkout, or of its `kernel/` directory, to use instead of our kernel. */
  readonly kernel?: string | null;
  /** Rewrites functions into several variants, so that mutants can be switched on at run time. */
  readonly switches?: Pick<MutantSwitches, "files" | "rewrite">;
};

export async function createBundle(
  entry: URL,
  mutant: MutantSelection,
  own: SourceOverrides = {},
): Promise<BundleFile> {
  return writeBundle(
    await bundleToText(
      entry,
      mutant,
      (own.cast ?? own.invariant) == null ? NODE_BUILD_OPTIONS : sourceMapOptions(),
      own,
    ),
  );
}

/**
 * Returns build options with a source map for stack traces. Source paths are relative to a sibling of the bundle's
 * directory.
 */
function sourceMapOptions(): BuildOptions {
  const outfile = join(realpathSync(tmpdir()), "ciruela-sim", "program.mjs");
  return { ...NODE_BUILD_OPTIONS, sourcemap: "inline", sourcesContent: false, outfile };
}

/** Bundles the entire kernel, including unused code, for coverage. Also returns the bundle's text and source map. */
export async function createCoverageBundle(
  entry: URL,
  mutant: MutantSelection,
  own: PlugIns = {},
): Promise<BundleFile & { readonly text: string; readonly map: string }> {
  const files = (await readdir(KERNEL_DIR, { recursive: true })).filter((file) => file.endsWith(".ts"));
  const sorted = files.toSorted((a, b) => (a < b ? -1 : 1)).map((file) => join(KERNEL_DIR, file));
  const contents = [fileURLToPath(entry), ...sorted]
    .map((file) => `import ${JSON.stringify(file)};`)
    .join("\n");
  const [map = "", text = ""] = await runEsbuild(mutant, own, {
    ...NODE_BUILD_OPTIONS,
    stdin: { contents, resolveDir: PROJECT_ROOT },
    treeShaking: false,
    sourcemap: "external",
    // Nothing is written to `outfile`. Setting it only makes the source map's paths relative to the project root.
    outfile: join(PROJECT_ROOT, "program.mjs"),
  });
  return { ...writeBundle(text), text, map };
}

function writeBundle(text: string): BundleFile {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-sim-"));
  const remove = (): void => {
    process.off("exit", remove);
    rmSync(directory, { recursive: true, force: true });
  };
  process.on("exit", remove);
  try {
    symlinkSync(join(PROJECT_ROOT, "node_modules"), join(directory, "node_modules"), "dir");
    const file = join(directory, "program.mjs");
    writeFileSync(file, text);
    return { program: pathToFileURL(file), remove };
  } catch (error) {
    remove();
    throw error;
  }
}

/** Returns the bundled text of an entry point and all its imports. */
export async function bundleToText(
  entry: URL,
  mutant: MutantSelection,
  options: BuildOptions,
  own: SourceOverrides = {},
): Promise<string> {
  const [text = ""] = await runEsbuild(mutant, own, { ...options, entryPoints: [fileURLToPath(entry)] });
  return text;
}

async function runEsbuild(
  mutant: MutantSelection,
  own: SourceOverrides,
  options: BuildOptions,
): Promise<readonly string[]> {
  if (own.cast != null && own.invariant != null)
    throw new SimUsageError(
      "--invariant cannot be combined with --cast: export `check` from the protocol's file",
    );
  const plugIn = own.cast ?? own.invariant ?? null;
  if (plugIn !== null && !existsSync(plugIn)) throw new SimUsageError(`${resolve(plugIn)}: no such file`);
  const { outputFiles } = await trackedBuild({
    ...options,
    absWorkingDir: PROJECT_ROOT,
    bundle: true,
    write: false,
    target: "es2022",
    legalComments: "none",
    logLevel: "silent",
    tsconfigRaw: "{}", // ignore the per-directory tsconfig files
    plugins: [createSourcePlugin(mutant, own)],
  }).catch((error: unknown) => {
    // If the user supplied a protocol or a kernel, a build error is in their code, so report it as a usage error.
    if (plugIn === null && own.kernel == null) throw error;
    throw new SimUsageError(
      `cannot load ${plugIn ?? own.kernel} into the simulator: ${firstBuildError(error)}`,
    );
  });
  return outputFiles.map(({ text }) => text);
}

function firstBuildError(error: unknown): string {
  const [first] = (error as Partial<BuildFailure>).errors ?? [];
  if (first === undefined) return String(error);
  const { location, text } = first;
  return location === null ? text : `${resolve(PROJECT_ROOT, location.file)}:${location.line}: ${text}`;
}

/**
 * Returns the esbuild plugin that applies mutants and overrides, instruments the kernel's constants, and preserves each
 * source file's original `import.meta.url`.
 */
function createSourcePlugin(
  mutant: MutantSelection,
  { cast = null, invariant = null, kernel = null, switches }: SourceOverrides,
): Plugin {
  const otherKernel = kernel === null ? null : findKernelDirectory(kernel);
  const bugs = mutant === null ? [] : [mutant].flat();
  // Load only the files in `changed` through our esbuild plugin. esbuild reads all other files itself, which is five
  // times faster.
  const changed = [
    "sim/cli/.*",
    "adapters/.*",
    "test/support/tiers\\.ts",
    `kernel/.*/(${CONSTANT_MODULES.join("|")})\\.ts`,
    relative(PROJECT_ROOT, PROTOCOL_MODULE_PATH),
    ...bugs.map(({ file }) => file),
    ...(switches?.files ?? []),
  ];
  const filter = new RegExp(otherKernel === null ? `/(${changed.join("|")})$` : "\\.ts$");
  return {
    name: "sources",
    setup(pluginBuild) {
      if (cast !== null) redirectLegacyImports(pluginBuild, PROJECT_ROOT);
      if (otherKernel !== null) {
        pluginBuild.onResolve({ filter: /^\.\.?\// }, ({ path, resolveDir }) => {
          const file = relative(KERNEL_DIR, resolve(resolveDir, path));
          if (file.startsWith("..")) return null;
          const exists = existsSync(join(otherKernel, file));
          return exists
            ? { path: join(otherKernel, file) }
            : { errors: [{ text: `it has no kernel/${file}` }] };
        });
      }
      pluginBuild.onLoad({ filter }, async ({ path }) => {
        if (path.includes("node_modules") || !path.endsWith(".ts")) return null;
        if (cast !== null && path === PROTOCOL_MODULE_PATH) {
          return { contents: generateProtocolModule(resolve(cast)), loader: "ts", resolveDir: PROJECT_ROOT };
        }
        if (invariant !== null && path === PROTOCOL_MODULE_PATH)
          return {
            contents: generateInvariantModule(resolve(invariant)),
            loader: "ts",
            resolveDir: PROJECT_ROOT,
          };
        const text = await readFile(path, "utf8");
        const projectPath =
          otherKernel === null || !path.startsWith(otherKernel)
            ? path
            : join(KERNEL_DIR, relative(otherKernel, path));
        const file = relative(PROJECT_ROOT, projectPath);
        const mutated = bugs.filter((bug) => bug.file === file).reduce(mutate, text);
        const switched = switches?.files.includes(file) === true ? switches.rewrite(file, mutated) : mutated;
        const own = JSON.stringify(pathToFileURL(path).href);
        const contents = instrumentConstants(file, switched).replace(/\bimport\.meta\.url\b/g, own);
        return { contents, loader: "ts" };
      });
    },
  };
}

function generateProtocolModule(file: string): string {
  const from = JSON.stringify(file);
  return `import { cast } from ${from};
import * as own from ${from};
import { playedOf } from "./sim/runner/protocols/custom-protocol.ts";
let played;
export const castOf = () => (played ??= playedOf({ ...own, cast })).cast;
export const suited = (script) => (castOf(), played.suited(script));`;
}

function generateInvariantModule(file: string): string {
  return `import { invariant } from ${JSON.stringify(file)};
import { kernelProtocolWith } from "./sim/runner/protocols/kernel-protocol.ts";
import { loadUserInvariant } from "./sim/runner/protocols/user-invariant.ts";
export const castOf = (limits) => ({ ...kernelProtocolWith(limits), invariants: [loadUserInvariant(invariant)] });
export const suited = (script) => script;`;
}

/** Returns the kernel directory of a checkout. Throws `SimUsageError` if there is none. */
function findKernelDirectory(directory: string): string {
  const found = [join(directory, "kernel"), directory].find((each) => existsSync(join(each, "api.ts")));
  if (found === undefined)
    throw new SimUsageError(
      `${directory} has no kernel/api.ts: give the path of a Ciruela checkout with the same source layout`,
    );
  return resolve(found);
}
