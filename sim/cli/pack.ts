/**
 * A program of the simulator in one file: it starts in a quarter of the time, and runs faster, than when each source is
 * read and translated by itself. A bug on purpose is planted on the way.
 */
import { existsSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { readdir, readFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, relative, resolve } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { build, type BuildFailure, type BuildOptions, type Plugin } from "esbuild";
import type { Switches } from "./bugs/switches.ts";
import { Usage } from "./command.ts";
import { type Change, mutate } from "./mutant.ts";

/**
 * Memory for short-lived objects: in a smaller one more of a run is moved before it is of no use. With 32 MB five servers are
 * 10 % slower, a hundred 16 %. Most functions run too seldom to be optimized: compiled at once, they take a sixth less time.
 * Node 20 optimizes too eagerly, as `adapters/engine.ts` says: a larger budget saves a third of the processor time.
 */
export const PACKED_FLAGS: readonly string[] = [
  "--max-semi-space-size=128",
  "--always-sparkplug",
  ...(process.versions.v8.startsWith("11.") ? ["--interrupt-budget=1000000"] : []),
];

const PROJECT = fileURLToPath(new URL("../..", import.meta.url));
const KERNEL = join(PROJECT, "kernel");
const PLAYED = join(PROJECT, "sim/run/played.ts");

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

/** No bug, one, or several at different places. */
export type Planted = Change | readonly Change[] | null;

/** The program in a folder of its own, until it is removed or this process exits. */
export type Packed = { readonly program: URL; readonly remove: () => void };

const PROGRAM: BuildOptions = { format: "esm", platform: "node", packages: "external" };

/** What takes the place of sources of this project. */
export type Own = {
  /** A file that exports `cast`: another protocol than the kernel's. */
  readonly cast?: string | null;
  /** A checkout whose `kernel/` is used, or that folder itself. */
  readonly kernel?: string | null;
  /** Functions in several versions, with bugs that can be switched on. */
  readonly switches?: Switches;
};

export async function pack(entry: URL, mutant: Planted, own: Own = {}): Promise<Packed> {
  return unpacked(await bundled(entry, mutant, own.cast == null ? PROGRAM : mapped(), own));
}

/** With a source map, for the places of exceptions. It names sources from a folder beside that of `unpacked`. */
function mapped(): BuildOptions {
  const outfile = join(realpathSync(tmpdir()), "ciruela-sim", "program.mjs");
  return { ...PROGRAM, sourcemap: "inline", sourcesContent: false, outfile };
}

/** The program with the whole kernel in it, also what it never uses; with its text and source map. */
export async function packWhole(
  entry: URL,
  mutant: Planted,
): Promise<Packed & { readonly text: string; readonly map: string }> {
  const files = (await readdir(KERNEL, { recursive: true })).filter((file) => file.endsWith(".ts"));
  const sorted = files.toSorted((a, b) => (a < b ? -1 : 1)).map((file) => join(KERNEL, file));
  const contents = [fileURLToPath(entry), ...sorted]
    .map((file) => `import ${JSON.stringify(file)};`)
    .join("\n");
  const [map = "", text = ""] = await built(
    mutant,
    {},
    {
      ...PROGRAM,
      stdin: { contents, resolveDir: PROJECT },
      treeShaking: false,
      sourcemap: "external",
      outfile: join(PROJECT, "program.mjs"), // sources are named from here; nothing is written
    },
  );
  return { ...unpacked(text), text, map };
}

function unpacked(text: string): Packed {
  const folder = mkdtempSync(join(tmpdir(), "ciruela-sim-"));
  const remove = (): void => {
    process.off("exit", remove);
    rmSync(folder, { recursive: true, force: true });
  };
  process.on("exit", remove);
  try {
    symlinkSync(join(PROJECT, "node_modules"), join(folder, "node_modules"), "dir");
    const file = join(folder, "program.mjs");
    writeFileSync(file, text);
    return { program: pathToFileURL(file), remove };
  } catch (error) {
    remove();
    throw error;
  }
}

/** One text of a program and all that it imports. */
export async function bundled(
  entry: URL,
  mutant: Planted,
  options: BuildOptions,
  own: Own = {},
): Promise<string> {
  const [text = ""] = await built(mutant, own, { ...options, entryPoints: [fileURLToPath(entry)] });
  return text;
}

async function built(mutant: Planted, own: Own, options: BuildOptions): Promise<readonly string[]> {
  if (own.cast != null && !existsSync(own.cast)) throw new Usage(`${resolve(own.cast)}: no such file`);
  const { outputFiles } = await trackedBuild({
    ...options,
    absWorkingDir: PROJECT,
    bundle: true,
    write: false,
    target: "es2022",
    legalComments: "none",
    logLevel: "silent",
    tsconfigRaw: "{}", // every room has its own
    plugins: [sources(mutant, own)],
  }).catch((error: unknown) => {
    // With sources of others it is they that do not fit.
    if (own.cast == null && own.kernel == null) throw error;
    throw new Usage(`${own.cast ?? own.kernel} is not compatible with the simulator: ${firstOf(error)}`);
  });
  return outputFiles.map(({ text }) => text);
}

function firstOf(error: unknown): string {
  const [first] = (error as Partial<BuildFailure>).errors ?? [];
  if (first === undefined) return String(error);
  const { location, text } = first;
  return location === null ? text : `${resolve(PROJECT, location.file)}:${location.line}: ${text}`;
}

/** Each source believes that it stands where it stood; some have a bug in them. */
function sources(mutant: Planted, { cast = null, kernel = null, switches }: Own): Plugin {
  const other = kernel === null ? null : kernelIn(kernel);
  const bugs = mutant === null ? [] : [mutant].flat();
  // esbuild reads all other files by itself, in a fifth of the time.
  const changed = [
    "sim/cli/.*",
    "adapters/.*",
    relative(PROJECT, PLAYED),
    ...bugs.map(({ file }) => file),
    ...(switches?.files ?? []),
  ];
  const filter = new RegExp(other === null ? `/(${changed.join("|")})$` : "\\.ts$");
  return {
    name: "sources",
    setup(plan) {
      if (other !== null) {
        plan.onResolve({ filter: /^\.\.?\// }, ({ path, resolveDir }) => {
          const file = relative(KERNEL, resolve(resolveDir, path));
          if (file.startsWith("..")) return null;
          const isThere = existsSync(join(other, file));
          return isThere ? { path: join(other, file) } : { errors: [{ text: `it has no kernel/${file}` }] };
        });
      }
      plan.onLoad({ filter }, async ({ path }) => {
        if (path.includes("node_modules") || !path.endsWith(".ts")) return null;
        if (cast !== null && path === PLAYED) {
          return { contents: playing(resolve(cast)), loader: "ts", resolveDir: PROJECT };
        }
        const text = await readFile(path, "utf8");
        const place = other === null || !path.startsWith(other) ? path : join(KERNEL, relative(other, path));
        const file = relative(PROJECT, place);
        const planted = bugs.filter((bug) => bug.file === file).reduce(mutate, text);
        const switched = switches?.files.includes(file) === true ? switches.rewrite(file, planted) : planted;
        const own = JSON.stringify(pathToFileURL(path).href);
        return { contents: switched.replace(/\bimport\.meta\.url\b/g, own), loader: "ts" };
      });
    },
  };
}

function playing(file: string): string {
  const from = JSON.stringify(file);
  return `import { cast } from ${from};
import * as own from ${from};
import { playedOf } from "./sim/run/own-cast.ts";
let played;
export const castOf = () => (played ??= playedOf({ ...own, cast })).cast;
export const suited = (script) => (castOf(), played.suited(script));`;
}

/** @throws Usage */
function kernelIn(folder: string): string {
  const found = [join(folder, "kernel"), folder].find((each) => existsSync(join(each, "node.ts")));
  if (found === undefined)
    throw new Usage(`${folder} has no kernel/node.ts: give the path of a Ciruela checkout`);
  return resolve(found);
}
