/**
 * Copies the site's pages into one directory for VitePress.
 *
 * The Markdown is written for reading in the repository, so it links to files outside `docs`, to directories and to source
 * code. Staging follows those links from the README, gives every target a page, and rewrites the links to match. The site
 * therefore needs no access to the repository, and a link to a missing file fails the build.
 */
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { dirname, join, posix } from "node:path";
import { listManualFiles } from "../../adapters/demo/manual-files.ts";
import { embedPlayground, PLAYGROUND_PAGE } from "./playground-page.ts";

export const REPOSITORY = join(import.meta.dirname, "../..");
/** The prefix of the pages that show a source file or list a directory. */
export const SOURCE_PREFIX = "source/";

const ARCHITECTURE_PAGE = "docs/dev/architecture.md";
const EXAMPLE_PAGE = /^examples\/[^/]+\/README\.md$/;
const IMAGE = /\.(?:png|svg)$/;
/** Matches code, which stays unchanged, or else the target of a link. */
const CODE_OR_LINK = /^ *(`{3,})[^]*?^ *\1 *$|(`+)[^`][^]*?\2|\]\((?![a-z]+:|#)([^)#\s]+)/gm;
/** Matches inline code that names a source file. */
const SOURCE_PATH = /^`((?:kernel|adapters|sim|test|packaging)\/[\w./-]+\.\w+)`$/;
/** Maps file extensions to the highlighter's languages. Other files are shown as plain text. */
const LANGUAGES: Readonly<Record<string, string>> = {
  ".conf": "nginx",
  ".css": "css",
  ".html": "html",
  ".js": "js",
  ".json": "json",
  ".mjs": "js",
  ".py": "python",
  ".service": "ini",
  ".sh": "sh",
  ".timer": "ini",
  ".ts": "ts",
  ".yaml": "yaml",
  ".yml": "yaml",
};

export function readText(path: string): string {
  return readFileSync(join(REPOSITORY, path), "utf8");
}

function isDirectory(path: string): boolean {
  return statSync(join(REPOSITORY, path)).isDirectory();
}

function namesIn(directory: string): readonly string[] {
  return readdirSync(join(REPOSITORY, directory)).toSorted();
}

/** Maps a path in the repository to the path of its page or image in the site. */
export function stagedPathOf(path: string): string {
  if (path === "docs/README.md") return "contents.md";
  if (IMAGE.test(path)) return path.replace(/^docs\//, "");
  if (!path.endsWith(".md")) return `${SOURCE_PREFIX}${path.replaceAll(".", "-")}.md`;
  if (posix.basename(path) === "README.md") return path.replace(/README\.md$/, "index.md");
  return path.startsWith("docs/") ? path.slice("docs/".length) : `project/${path.toLowerCase()}`;
}

/** Resolves a relative link. As on GitHub, a directory stands for its README. */
export function resolveLink(from: string, link: string): string {
  const path = posix.join(posix.dirname(from), link).replace(/\/$/, "");
  return isDirectory(path) && namesIn(path).includes("README.md") ? posix.join(path, "README.md") : path;
}

/** GitHub lists a directory's files above its README. On the site, the page must list them itself. */
function listExampleFiles(readme: string): string {
  const directory = join(REPOSITORY, posix.dirname(readme));
  const files = listManualFiles(directory).map((file) => posix.relative(directory, file));
  const items = files.filter((file) => file !== "README.md").map((file) => `- [\`${file}\`](${file})\n`);
  return `\n## All files\n\n${items.join("")}`;
}

/** Links the source files that a page names. The Markdown itself cannot, because the packages ship it without the sources. */
function linkSourcePaths(path: string, text: string): string {
  return text.replaceAll(CODE_OR_LINK, (match: string, _fence, _ticks, _link, at: number) => {
    const [, source] = SOURCE_PATH.exec(match) ?? [];
    if (source === undefined || text[at - 1] === "[" || !existsSync(join(REPOSITORY, source))) return match;
    return `[${match}](${posix.relative(posix.dirname(path), source)})`;
  });
}

function markdownOf(path: string): string {
  if (EXAMPLE_PAGE.test(path)) return readText(path) + listExampleFiles(path);
  if (path === ARCHITECTURE_PAGE) return linkSourcePaths(path, readText(path));
  if (path === PLAYGROUND_PAGE) return embedPlayground(readText(path));
  if (path.endsWith(".md")) return readText(path);
  const header = `---\nsearch: false\naside: false\nprev: false\nnext: false\n---\n\n# \`${path}\`\n\n`;
  if (isDirectory(path)) {
    const items = namesIn(path).map((name) => `- [\`${name}\`](${posix.basename(path)}/${name})\n`);
    return header + items.join("");
  }
  const text = readText(path).trimEnd();
  const language = LANGUAGES[posix.extname(path)] ?? (/^#!.*sh\n/.test(text) ? "sh" : "text");
  const fence = "`".repeat(Math.max(2, ...(text.match(/`+/g) ?? []).map(({ length }) => length)) + 1);
  return `${header}${fence}${language}\n${text}\n${fence}\n`;
}

/** Replaces the contents of `directory` with the manual and everything that it links to. */
export function stagePages(directory: string): void {
  rmSync(directory, { recursive: true, force: true });
  const manual = listManualFiles(join(REPOSITORY, "docs")).map((path) => posix.relative(REPOSITORY, path));
  // Iterating over a set also visits the paths that are added meanwhile.
  const paths = new Set(["README.md", ...manual.filter((path) => path.endsWith(".md"))]);
  for (const path of paths) {
    const staged = stagedPathOf(path);
    const file = join(directory, staged);
    mkdirSync(dirname(file), { recursive: true });
    if (IMAGE.test(path)) {
      // Vite renames an image that a page embeds. A link to it needs the copy in `public`, which keeps its name.
      for (const copy of [file, join(directory, "public", staged)]) cpSync(join(REPOSITORY, path), copy);
      continue;
    }
    const rewrite = (match: string, _fence: unknown, _ticks: unknown, link: string | undefined): string => {
      if (link === undefined) return match;
      const target = resolveLink(path, link);
      paths.add(target);
      return `](./${posix.relative(posix.dirname(staged), stagedPathOf(target))}`;
    };
    writeFileSync(file, markdownOf(path).replaceAll(CODE_OR_LINK, rewrite));
  }
}
