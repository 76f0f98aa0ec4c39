/** A minimal Markdown parser for the documentation tests. It extracts a page's anchors, sections, links and code. */

export type MarkdownCode = {
  readonly line: number;
  readonly text: string;
  /** The language of a fenced block ("" if unspecified), or null for inline code. */
  readonly language: string | null;
};

export type MarkdownLink = { readonly line: number; readonly to: string; readonly text: string };

export type MarkdownPage = {
  readonly path: string;
  /** The heading anchors, generated as on GitHub, and explicit HTML anchors. */
  readonly anchors: ReadonlySet<string>;
  /** Maps each anchor to the text from its heading up to the next heading of the same or a higher level. */
  readonly sections: ReadonlyMap<string, string>;
  readonly links: readonly MarkdownLink[];
  readonly code: readonly MarkdownCode[];
  /** The page text with fenced code blocks blanked out. */
  readonly prose: string;
};

const FENCE = /^\s{0,8}(`{3,}|~{3,})\s*([\w-]*)/;
const SPAN = /(?<!`)(`+)(?!`)([\s\S]*?[^`])\1(?!`)/g;
const INLINE_LINK =
  /\[((?:[^[\]]|\[[^\]]*\])*)\]\(\s*(<[^>]*>|[^()\s]+(?:\([^()\s]*\)[^()\s]*)*)(?:\s+"[^"]*")?\s*\)/g;
const DEFINED_LINK = /^ {0,3}\[([^\]]+)\]:\s*(\S+)/gm;
const HTML_LINK = /<(?:a|img)\s[^>]*?\b(?:href|src)="([^"]*)"/g;
const HTML_ANCHOR = /<a\s[^>]*?\b(?:id|name)="([^"]*)"/g;

export function parseMarkdown(path: string, text: string): MarkdownPage {
  const { prose, blocks } = extractFencedBlocks(text);
  const spans: MarkdownCode[] = [];
  // Mask inline code so that it is not parsed as links. The mask has the same length, which preserves line numbers.
  const masked = prose.replace(SPAN, (whole, _ticks: string, inner: string, at: number) => {
    spans.push({ line: lineAt(prose, at), text: inner.trim(), language: null });
    return whole.replaceAll(/[^\n]/g, "x");
  });
  const links = [
    ...Array.from(masked.matchAll(INLINE_LINK), ({ 1: words = "", 2: to = "", index }) => ({
      line: lineAt(masked, index),
      to: to.replace(/^<|>$/g, ""),
      text: prose.slice(index + 1, index + 1 + words.length),
    })),
    ...[DEFINED_LINK, HTML_LINK].flatMap((pattern) =>
      Array.from(masked.matchAll(pattern), (match) => ({
        line: lineAt(masked, match.index),
        to: match.at(-1) ?? "",
        text: "",
      })),
    ),
  ];
  const sections = sectionsOf(prose);
  const anchors = new Set([
    ...sections.keys(),
    ...Array.from(masked.matchAll(HTML_ANCHOR), ([, name = ""]) => name),
  ]);
  return { path, anchors, sections, links, code: [...blocks, ...spans], prose };
}

/** Converts a heading to its anchor, without the numeric suffix that duplicate headings get. */
export function slugOf(heading: string): string {
  return heading
    .replaceAll(/!?\[((?:[^[\]]|\[[^\]]*\])*)\]\([^)]*\)/g, "$1")
    .replaceAll(/(^|\s)_+(\S(?:.*?\S)?)_+(?=\s|$)/g, "$1$2")
    .trim()
    .toLowerCase()
    .replaceAll(/[^\p{L}\p{M}\p{Nd}\p{Nl}\p{Pc}\- ]/gu, "")
    .replaceAll(" ", "-");
}

function sectionsOf(prose: string): ReadonlyMap<string, string> {
  const headings = Array.from(
    prose.matchAll(/^ {0,3}(#{1,6})[ \t]+(.*?)[ \t]*#*[ \t]*$/gm),
    ({ 1: hashes = "", 2: title = "", index }) => ({ level: hashes.length, title, index }),
  );
  const found = new Map<string, string>();
  for (const [at, { level, title, index }] of headings.entries()) {
    const end = headings.slice(at + 1).find((other) => other.level <= level)?.index;
    const slug = slugOf(title);
    let anchor = slug;
    for (let suffix = 1; found.has(anchor); suffix += 1) anchor = `${slug}-${suffix}`;
    found.set(anchor, prose.slice(index, end));
  }
  return found;
}

/** Extracts the fenced code blocks, and replaces them with empty lines in the remaining text. */
function extractFencedBlocks(text: string): {
  readonly prose: string;
  readonly blocks: readonly MarkdownCode[];
} {
  const prose: string[] = [];
  const blocks: MarkdownCode[] = [];
  let open: { fence: string; language: string; line: number; lines: string[] } | null = null;
  for (const [at, line] of text.split("\n").entries()) {
    const [, fence = "", language = ""] = FENCE.exec(line) ?? [];
    if (open === null && fence === "") {
      prose.push(line);
      continue;
    }
    prose.push("");
    if (open === null) open = { fence, language, line: at + 2, lines: [] };
    else if (fence.startsWith(open.fence) && line.trim() === fence) {
      blocks.push({ line: open.line, text: open.lines.join("\n"), language: open.language });
      open = null;
    } else open.lines.push(line);
  }
  return { prose: prose.join("\n"), blocks };
}

function lineAt(text: string, index: number): number {
  return text.slice(0, index).split("\n").length;
}
