/** Recognises the output of common web frameworks, so that `ciruela init` can write the `retain` patterns for it. */
import { readdirSync, readFileSync } from "node:fs";
import { join, posix, resolve } from "node:path";
import { canListPattern } from "../../../kernel/core/index/retain-manifest.ts";
import { looksHashed } from "../../client/upload/retain-hint.ts";

/** `retain` is empty if `package.json` names the framework, but its assets were not found. */
export type Framework = { readonly name: string; readonly retain: readonly string[] };

/** `directory` is the default place of the assets. `layout` matches their directory in the path of one, wherever it is. */
type FrameworkRule = readonly [name: string, dependency: string, directory: string, layout: RegExp];

/** Vite comes last, because other frameworks depend on it. */
const FRAMEWORKS: readonly FrameworkRule[] = [
  ["Astro", "astro", "_astro", /^(.*\/)?_astro(?=\/)/],
  ["SvelteKit", "@sveltejs/kit", "_app/immutable", /^.*\/immutable(?=\/)/],
  ["Nuxt", "nuxt", "_nuxt", /^(.*\/)?_nuxt(?=\/)/],
  ["Next.js", "next", "_next/static", /^(.*\/)?_next\/static(?=\/)|^static(?=\/chunks\/)/],
  ["Create React App", "react-scripts", "static", /^static(?=\/js\/.*\.[0-9a-f]{8,}\.)/],
  ["Vite", "vite", "assets", /^(.*\/)?assets(?=\/.*[.-]([\w-]{8}|[0-9a-f]{9,})(\.\w+)?\.(m?js|css)$)/],
];
const DEPTH_MAX = 6;
const EXCEPTIONS_MAX = 50;

/** Inspects the source directory and the project's `package.json`. */
export function detectFramework(project: string, source: string): Framework | null {
  const [dependencies, files] = [dependenciesOf(project), filesIn(source)];
  const hashed = files.filter((file) => file.includes("/") && looksHashed(posix.basename(file)));
  // Other sites also have `assets` and `static`, so only a hashed name in those is evidence.
  const standard = FRAMEWORKS.find(([, , directory, layout]) =>
    (directory.startsWith("_") ? files : hashed).some((file) => layout.exec(file)?.[0] === directory),
  );
  const rule = standard ?? FRAMEWORKS.find(([, dependency]) => dependencies.includes(dependency));
  if (rule === undefined) return null;
  const [name, , usual, layout] = rule;
  const hasNoAssetsYet = files.every(
    (file) => !/\.(m?js|css)$/.test(file) && !/^(assets|static)\//.test(file),
  );
  const [directory] =
    standard !== undefined || hasNoAssetsYet
      ? [usual]
      : [
          ...files.flatMap((file) => layout.exec(file)?.[0] ?? []),
          ...hashed.map((file) => posix.dirname(file)),
        ];
  if (directory === undefined) return { name, retain: [] };
  const root = escapePattern(directory);
  const retain = [`${root}/**`];
  // Nuxt polls `latest.json` to detect a new version, so that file changes under the same name.
  if (name === "Nuxt") retain.push(`!${root}/builds/latest.json`);
  if (root.endsWith("_next/static")) retain.push(`${posix.dirname(root)}/data/**`);
  // Bundlers copy `public` into their output without hashing the names.
  const publicRoot = resolve(project, "public");
  const copied = resolve(source) === publicRoot ? [] : filesIn(join(publicRoot, directory));
  const exceptions = copied.map((file) => `!${root}/${escapePattern(file)}`).filter(canListPattern);
  return { name, retain: [...retain, ...exceptions.slice(0, EXCEPTIONS_MAX)] };
}

export function escapePattern(path: string): string {
  return path.replace(/[\\*?[{ ]|^[!#]/g, "\\$&");
}

/** Lists relative paths, without hidden entries and the directories that browsers never request. */
function filesIn(directory: string, depth = DEPTH_MAX): readonly string[] {
  try {
    return readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
      if (depth === 0 || /^(\.|node_modules$|server$)/.test(entry.name)) return [];
      if (!entry.isDirectory()) return [entry.name];
      return filesIn(join(directory, entry.name), depth - 1).map((file) => `${entry.name}/${file}`);
    });
  } catch {
    return [];
  }
}

function dependenciesOf(project: string): readonly string[] {
  try {
    const text = readFileSync(join(project, "package.json"), "utf8").replace(/^\ufeff/, "");
    const { dependencies, devDependencies } = JSON.parse(text) as Record<string, object | undefined>;
    return Object.keys({ ...dependencies, ...devDependencies });
  } catch {
    return [];
  }
}
