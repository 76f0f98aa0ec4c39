/**
 * Checks the conventions that the compiler and the linter cannot: import rules, the purity of the kernel, ownership of
 * server state, references in comments, and the subnets and timeouts of tests.
 *
 * The checks are functions of a list of source files, so that the test can show that each one detects a violation.
 */
import { TEST_TIMEOUT_MS } from "../support/time-limits.ts";
import { mayImportFile, mayImportPackage, reportsToOutside } from "./layers.ts";

export type Source = { readonly path: string; readonly text: string };
export type Violation = { readonly path: string; readonly rule: string; readonly what: string };

/** Constructs that would make the kernel depend on the clock, randomness, the locale or an implicit order. */
const BANNED: readonly (readonly [rule: string, pattern: RegExp])[] = [
  ["no Date", /\bDate\b/],
  ["no Math.random", /\bMath\s*\.\s*random\b|\bcrypto\b/],
  ["no async", /\basync\b|\bawait\b|\bPromise\b/],
  ["no any", /[:<,|&(]\s*any\b|\bas any\b/],
  ["no locale", /\blocaleCompare\b|\bIntl\b|\btoLocale\w*\b|\.normalize\(/],
  ["no bare sort", /\.(sort|toSorted)\(\s*\)/],
  ["no weak references", /\bWeakRef\b|\bFinalizationRegistry\b/],
  ["no timers", /\b(setTimeout|setInterval|setImmediate|queueMicrotask)\b/],
];

/** Returns all violations in `tree`. `pages` lists the paths of the repository's Markdown files. */
export function violations(tree: readonly Source[], pages: readonly string[] = []): readonly Violation[] {
  return [
    ...tree.flatMap(findForbiddenImports),
    ...tree.flatMap(findBannedConstructs),
    ...tree.flatMap(findForeignWrites),
    ...tree.flatMap(findCatalogReads),
    ...findBrokenCitations(tree, pages),
    ...findCycles(tree),
    ...findSharedSubnets(tree),
    ...tree.flatMap(findShortTimeouts),
  ];
}

/** Blanks out comments and string literals, and preserves line numbers. */
export function codeOf(text: string): string {
  return text.replace(/\/\*[\s\S]*?\*\/|\/\/[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'/g, (hidden) =>
    hidden.startsWith('"') || hidden.startsWith("'") ? '""' : hidden.replace(/[^\n]/g, " "),
  );
}

export function importsOf(text: string): readonly string[] {
  const code = text.replace(/\/\*[\s\S]*?\*\/|^\s*\/\/[^\n]*/gm, "");
  const found = code.matchAll(/(?:(?<!["+-])\bfrom\s*|(?<!-)\bimport\s*\(?\s*)"([^"]+)"/g);
  return Array.from(found, (match) => match[1] ?? "");
}

/** Resolves a relative import to a path from the repository root. */
export function resolveImport(from: string, to: string): string {
  const parts = from.split("/").slice(0, -1);
  for (const part of to.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

function findForbiddenImports(source: Source): readonly Violation[] {
  const out: Violation[] = [];
  for (const name of importsOf(source.text)) {
    const relative = name.startsWith(".");
    const target = relative ? resolveImport(source.path, name) : name;
    const allowed = relative ? mayImportFile(source.path, target) : mayImportPackage(source.path, name);
    if (!allowed) out.push({ path: source.path, rule: "import direction", what: target });
  }
  return out;
}

function findBannedConstructs(source: Source): readonly Violation[] {
  if (!source.path.startsWith("kernel/")) return [];
  const code = codeOf(source.text);
  return BANNED.filter(([, pattern]) => pattern.test(code)).map(([rule, pattern]) => ({
    path: source.path,
    rule,
    what: pattern.exec(code)?.[0] ?? "",
  }));
}

/**
 * Maps each field of a server's state to the module that owns it. Other modules may read the field, but must call the
 * owner's functions to modify it.
 */
const OWNERS: Readonly<Record<string, string>> = {
  admission: "admission",
  antiEntropy: "anti-entropy",
  auth: "auth",
  canary: "canary",
  catalog: "reconciliation",
  connections: "rpc",
  directories: "directories",
  downloads: "downloads",
  gc: "gc",
  gossip: "gossip",
  hooks: "hooks",
  membership: "membership",
  presence: "scrub",
  problems: "problems",
  receipts: "receipts",
  retention: "retention",
  runtime: "dispatch",
  scrub: "scrub",
  serving: "serving",
  space: "space",
  stalls: "stalls",
};
const WRITE = new RegExp(
  `\\bnode\\.(${Object.keys(OWNERS).join("|")})\\.\\w+(?:\\.\\w+)*` +
    "(?:\\s*(?:=(?![=>])|[-+]=|\\?\\?=|\\+\\+|--)|\\.(?:set|delete|add|push|splice|clear|pop|shift|unshift|fill)\\()",
  "g",
);

function findForeignWrites({ path, text }: Source): readonly Violation[] {
  if (!path.startsWith("kernel/")) return [];
  const directories = path.split("/").slice(0, -1);
  return Array.from(codeOf(text).matchAll(WRITE))
    .filter(([, field = ""]) => !directories.includes(OWNERS[field] ?? ""))
    .map(([what]) => ({ path, rule: "a module modifies only its own state", what }));
}

/** The catalog is a field of the server's state, so reading it needs no import. The use `hold` ignores which files a tree has. */
function findCatalogReads({ path, text }: Source): readonly Violation[] {
  if (!reportsToOutside(path)) return [];
  const what = /\bcatalog\b/.exec(codeOf(text))?.[0] ?? /"hold"/.exec(text)?.[0];
  return what === undefined ? [] : [{ path, rule: "reports come from the path state", what }];
}

/** Matches a citation that a reader can look up: a standard, a manual, a paper or a file of the repository. */
const PUBLIC_SOURCE =
  /^(RFC \d|draft-|OpenSSH|Linux|Unicode|\w+\(\d\)|`?(docs|test)\/|[A-Z]\w+(, \w+)* and [A-Z])/;
const PRIVATE_NOTES =
  /\bspecification(,| of )|\b(reliability|algorithm|ecosystem) notes|architecture decisions/;

/** Finds comments that cite a document which a reader of the repository cannot open. */
function findBrokenCitations(tree: readonly Source[], pages: readonly string[]): readonly Violation[] {
  return tree.flatMap(({ path, text }) => {
    const comments = (text.match(/^\s*(\/\*\*|\* |\/\/).*/gm) ?? []).join("\n");
    const sources = Array.from(comments.matchAll(/\bSource: (.*)/g), ([, source = ""]) => source);
    const named = comments.match(/\b[a-z][a-z\d/-]*\.md\b/g) ?? [];
    return [
      ...sources.filter((source) => !PUBLIC_SOURCE.test(source)),
      ...named.filter((page) => !pages.some((path) => `/${path}`.endsWith(`/${page}`))),
      ...(PRIVATE_NOTES.exec(comments)?.slice(0, 1) ?? []),
    ].map((what) => ({ path, rule: "a comment names a page that exists", what }));
  });
}

/** Finds loopback subnets that two files use. Test files run in parallel, so each needs its own /24. */
function findSharedSubnets(tree: readonly Source[]): readonly Violation[] {
  const out: Violation[] = [];
  const owners = new Map<string, string>();
  for (const { path, text } of tree) {
    const code = text.replace(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/[^\n]*/gm, "");
    for (const [subnet] of code.matchAll(/\b127\.0\.[1-9][0-9]*\b/g)) {
      const owner = owners.get(subnet) ?? path;
      owners.set(subnet, owner);
      if (owner !== path) out.push({ path, rule: "one file per subnet", what: `${subnet} of ${owner}` });
    }
  }
  return out;
}

/** Matches the timeout of a test, in the options before its function or as the argument after it. */
const OWN_TIMEOUT = /\{\s*timeout: ([\d_]+),?\s*\},\s*(?:async )?\(|^ {0,2}\},\s+([\d_]+),?\s*\);/gm;

/** Finds tests that lower their timeout, which a slow machine then reaches without any fault in the code. */
function findShortTimeouts({ path, text }: Source): readonly Violation[] {
  if (!path.endsWith(".test.ts")) return [];
  return Array.from(codeOf(text).matchAll(OWN_TIMEOUT), ([, before, after]) => before ?? after ?? "")
    .filter((timeout) => Number(timeout.replaceAll("_", "")) < TEST_TIMEOUT_MS)
    .map((what) => ({ path, rule: "a test does not lower its timeout", what }));
}

/** Finds import cycles, and reports each one once. */
function findCycles(tree: readonly Source[]): readonly Violation[] {
  const edges = new Map<string, readonly string[]>();
  for (const source of tree) {
    const relative = importsOf(source.text).filter((name) => name.startsWith("."));
    edges.set(
      source.path,
      relative.map((name) => resolveImport(source.path, name)),
    );
  }
  const out: Violation[] = [];
  const done = new Set<string>();
  const visit = (path: string, stack: readonly string[]): void => {
    if (stack.includes(path)) {
      out.push({ path, rule: "import cycle", what: [...stack.slice(stack.indexOf(path)), path].join(" > ") });
      return;
    }
    if (done.has(path)) return;
    for (const next of edges.get(path) ?? []) visit(next, [...stack, path]);
    done.add(path);
  };
  for (const path of edges.keys()) visit(path, []);
  return out;
}
