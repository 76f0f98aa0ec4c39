/** Recognises the output of common web frameworks, so that `ciruela init` can write the `retain` patterns for it. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { looksHashed } from "../../client/upload/retain-hint.ts";

export type Framework = { readonly name: string; readonly retain: readonly string[] };

type FrameworkRule = Framework & {
  readonly dependency: string;
  /** The directory of hashed files in its output. */
  readonly directory: string;
  /** Set if other sites also have such a directory, so that only a hashed name in it is evidence. */
  readonly isCommon?: true;
};

/** Vite comes last, because other frameworks depend on it. */
const FRAMEWORKS: readonly FrameworkRule[] = [
  { name: "Astro", dependency: "astro", directory: "_astro", retain: ["_astro/**"] },
  {
    name: "SvelteKit",
    dependency: "@sveltejs/kit",
    directory: "_app/immutable",
    retain: ["_app/immutable/**"],
  },
  // Nuxt polls `latest.json` to detect a new version, so that file changes under the same name.
  { name: "Nuxt", dependency: "nuxt", directory: "_nuxt", retain: ["_nuxt/**", "!_nuxt/builds/latest.json"] },
  { name: "Next.js", dependency: "next", directory: "_next/static", retain: ["_next/static/**"] },
  {
    name: "Create React App",
    dependency: "react-scripts",
    directory: "static/js",
    isCommon: true,
    retain: ["static/**"],
  },
  { name: "Vite", dependency: "vite", directory: "assets", isCommon: true, retain: ["assets/**"] },
];

/** Inspects the source directory or, if that has not been built yet, the project's `package.json`. */
export function detectFramework(project: string, source: string): Framework | null {
  const dependencies = dependenciesOf(project);
  const isBuilt = namesIn(source).some((name) => !name.startsWith("."));
  const matches = ({ dependency, directory, isCommon }: FrameworkRule): boolean => {
    if (!isBuilt) return dependencies.includes(dependency);
    const names = namesIn(join(source, directory));
    return isCommon === true ? names.some(looksHashed) : names.length > 0;
  };
  return FRAMEWORKS.find(matches) ?? null;
}

function namesIn(directory: string): readonly string[] {
  try {
    return readdirSync(directory);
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
