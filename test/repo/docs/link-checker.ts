/** Finds broken relative links, broken anchors and nonexistent repository paths in the documentation. */
import { posix } from "node:path";
import type { MarkdownPage } from "./markdown-parser.ts";

const REPOSITORY_PATH = /^(?:kernel|adapters|sim|test|bench|docs|packaging)\/[\w./-]+$/;
/** Matches an upper-case placeholder in a path, as in `docs/NAME.md`. */
const PLACEHOLDER = /(?:^|[/.])[A-Z_]{4,}(?:$|[/.])/;

/**
 * Returns one message for each relative link whose target file or heading does not exist.
 * @param exists Returns true if the repository has a file or directory at the path.
 */
export function findBrokenLinks(
  pages: readonly MarkdownPage[],
  exists: (path: string) => boolean,
): readonly string[] {
  const byPath = new Map(pages.map((page) => [page.path, page]));
  return pages.flatMap((page) =>
    page.links.flatMap(({ line, to }) => {
      if (/^[a-z][a-z0-9+.-]*:|^\/\//i.test(to)) return [];
      const [file = "", anchor] = to.split("#");
      const path = file === "" ? page.path : posix.join(posix.dirname(page.path), decodeURIComponent(file));
      const location = `${page.path}:${line}: ${to}`;
      if (path.startsWith("..") || path.startsWith("/") || !exists(path))
        return [`${location}: no such file`];
      if (anchor === undefined || !path.endsWith(".md")) return [];
      const hasAnchor = byPath.get(path)?.anchors.has(decodeURIComponent(anchor)) === true;
      return hasAnchor ? [] : [`${location}: no such heading`];
    }),
  );
}

/** Finds inline code that looks like a repository path but does not exist. */
export function findMissingFiles(
  pages: readonly MarkdownPage[],
  exists: (path: string) => boolean,
): readonly string[] {
  return pages.flatMap(({ path, code }) =>
    code.flatMap(({ line, text, language }) => {
      if (language !== null || !REPOSITORY_PATH.test(text) || PLACEHOLDER.test(text) || exists(text))
        return [];
      return [`${path}:${line}: ${text}: no such file`];
    }),
  );
}
