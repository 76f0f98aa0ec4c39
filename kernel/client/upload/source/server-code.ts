/**
 * Recognises PHP, Python and Node.js server code by its file names. These runtimes load files by name while they run, so
 * they mix two versions unless the servers have a versions directory.
 *
 * This is a heuristic behind a warning, and a false alarm is worse than a miss. It looks for an entry point near the root,
 * because static sites, front-end builds and data also contain scripts. Its cost does not grow with the source.
 */
import type { ServerCode } from "../../../boundary/upload-events.ts";
import {
  baseNameOf,
  directoryPathOf,
  entryOfDirectory,
  findDirectory,
  findLeaf,
  subtreeEnd,
} from "../../../core/index/accessors.ts";
import type { IndexBody } from "../../../core/index/builder.ts";

/** Paths start with a slash, and that of the root is empty. */
export type SourceNames = {
  readonly has: (path: string) => boolean;
  /** Returns at most `NAMES_MAX` file names of a directory. */
  readonly filesIn: (directory: string) => readonly string[];
  /** Returns the paths of at most `NAMES_MAX` directories in the root. */
  readonly topDirectories: () => readonly string[];
};

export const NAMES_MAX = 200;

const pathsOf = (directories: readonly string[], names: readonly string[]): readonly string[] =>
  directories.flatMap((directory) => names.map((name) => `${directory}/${name}`));
const scriptsOf = (...stems: readonly string[]): readonly string[] =>
  stems.flatMap((stem) => ["js", "mjs", "cjs", "ts"].map((extension) => `${stem}.${extension}`));

const PHP_DOCUMENT_ROOTS = [
  "",
  "/public",
  "/public_html",
  "/web",
  "/webroot",
  "/www",
  "/htdocs",
  "/html",
  "/pub",
];
const PYTHON_GATEWAYS = ["wsgi.py", "asgi.py"];
const NODE_CODE_DIRECTORIES = ["/dist", "/build", "/src", "/server"];
/** The server output of Next.js, Nuxt, Astro, Angular and SvelteKit. */
const NODE_FRAMEWORK_FILES = [
  "/.next/required-server-files.json",
  ...pathsOf(["", "/.output", "/dist"], ["server/index.mjs", "server/entry.mjs", "server/server.mjs"]),
  ...pathsOf(["", "/build"], ["server/manifest.js"]),
];

export function findServerCode(source: SourceNames): ServerCode | null {
  const finders = [
    ["PHP", findPhp],
    ["Python", findPython],
    ["Node.js", findNode],
  ] as const;
  for (const [language, find] of finders) {
    const path = find(source);
    if (path !== undefined) return { language, file: path.slice(1) };
  }
  return null;
}

/** A site with a home page may have a form handler or a development server, but is not an application. */
function isStaticSite({ has }: SourceNames): boolean {
  return has("/index.html");
}

function pathsWith(extension: string, { filesIn }: SourceNames, directory: string): readonly string[] {
  const names = filesIn(directory).filter((name) => name.endsWith(extension));
  return pathsOf([directory], names);
}

function findPhp(source: SourceNames): string | undefined {
  const index = pathsOf(PHP_DOCUMENT_ROOTS, ["index.php"]).find(source.has);
  if (index !== undefined || isStaticSite(source)) return index;
  return PHP_DOCUMENT_ROOTS.map((each) => pathsWith(".php", source, each)).find(
    ({ length }) => length > 1,
  )?.[0];
}

function findPython(source: SourceNames): string | undefined {
  if (isStaticSite(source)) return undefined;
  const entryPoints = [
    ...pathsOf([""], ["app.py", "application.py", "server.py", "manage.py", "gunicorn.conf.py"]),
    ...pathsOf(["", ...source.topDirectories()], PYTHON_GATEWAYS),
  ];
  // A data set may come with a single script.
  const hasModules = (directory: string): boolean => pathsWith(".py", source, directory).length > 1;
  const programs = pathsOf(["", "/app", "/src"].filter(hasModules), ["main.py", "app.py", "__main__.py"]);
  return [...entryPoints, ...programs].find(source.has);
}

function findNode(source: SourceNames): string | undefined {
  const { has } = source;
  if (isStaticSite(source)) return undefined;
  const isPackage = has("/package.json");
  // Bundles and libraries have these names too, but are deployed without their dependencies.
  const common = isPackage && has("/node_modules") ? scriptsOf("main", "app", "index") : [];
  // A front-end project also has dependencies, and keeps its own entry point in such a directory.
  const hasPage = pathsOf(["/public", ...NODE_CODE_DIRECTORIES], ["index.html"]).some(has);
  return [
    ...NODE_FRAMEWORK_FILES,
    ...pathsOf(["", ...(isPackage ? NODE_CODE_DIRECTORIES : [])], scriptsOf("server")),
    ...pathsOf(["", ...(hasPage ? [] : NODE_CODE_DIRECTORIES)], common),
  ].find(has);
}

export function serverCodeOf(index: IndexBody | null): ServerCode | null {
  return index && findServerCode(namesOfIndex(index));
}

function namesOfIndex(index: IndexBody): SourceNames {
  return {
    has: (path) => findLeaf(index, path) >= 0 || findDirectory(index, path) >= 0,
    filesIn(path) {
      const directory = findDirectory(index, path);
      if (directory < 0) return [];
      const first = entryOfDirectory(index, directory) + 1;
      const length = Math.min(NAMES_MAX, entryOfDirectory(index, directory + 1) - first);
      return Array.from({ length }, (_, at) => baseNameOf(index, first + at));
    },
    topDirectories() {
      const paths: string[] = [];
      let entry = entryOfDirectory(index, 1);
      while (entry < index.entryCount && paths.length < NAMES_MAX) {
        const directory = index.directoryOf[entry] ?? 0;
        paths.push(directoryPathOf(index, directory));
        entry = subtreeEnd(index, directory, entry + 1);
      }
      return paths;
    },
  };
}
