/**
 * The fences between the rooms, as functions of a tree of sources, so that the test can show each one a planted
 * violation. The compiler holds the rest: kernel/ and sim/ see only the ES library.
 */
export type Source = { readonly path: string; readonly text: string };
export type Violation = { readonly path: string; readonly rule: string; readonly what: string };

/** Machines that run without the state of a server: each imports only itself and the shared rooms. */
const MACHINES = ["fetch", "gossip", "rpc"];
/** Rooms of a server: each reads its whole state, and may call all rooms but those of the client. */
const SERVER = [
  "canary",
  "chores",
  "directories",
  "downloads",
  "history",
  "hooks",
  "node",
  "peers",
  "problems",
  "publish",
  "receipts",
  "reconcile",
  "recording",
  "retention",
  "scrub",
  "serving",
  "standstill",
  "trust",
];
/** Rooms that a machine may use. */
const SHARED = ["catalog", "features", "index", "signature", "wire"];
/** What is asked of a disk, and its names for directories. */
const DISK_WORDS = /^kernel\/storage\/(request|call)\.ts$/;
const KERNEL_PACKAGES = [/^@noble\/hashes\//, /^@noble\/ed25519$/, /^cbor-x\/index-no-eval$/];
/** Every package of production code has its reason in `docs/dev/architecture.md`. */
const ADAPTER_PACKAGES = [
  /^node:/,
  /^(@peculiar\/x509|reflect-metadata|ws|koffi|hash-wasm|commander|yaml|bcrypt-pbkdf|pino)$/,
];
const KERNEL_SEEN_BY_ADAPTERS =
  /^kernel\/(features|index|storage)\/|^kernel\/(catalog\/image-name|signature\/(payload|public-key)|wire\/limits)\.ts$|^kernel\/client\/(uploader|reader|survey|releases|audit|settle)\.ts$|^kernel\/(node|contact|echoes|peer-list|event|effect|config|keep-list|hook-events|hook-report|canary-plan|log-events|page|ids|assert|bounded|brand|result|text|status|overview|relay|report|recording|security|shared-name|zone)\.ts$/;

/** Names that bring the clock, entropy, the locale or hidden order into the kernel. */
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

/** @param pages  the names of the repository's Markdown files, without their folders */
export function violations(tree: readonly Source[], pages: readonly string[] = []): readonly Violation[] {
  return [
    ...tree.flatMap(importsOutOfBounds),
    ...tree.flatMap(bannedNames),
    ...tree.flatMap(foreignWrites),
    ...missingPages(tree, pages),
    ...cycles(tree),
    ...sharedSubnets(tree),
  ];
}

/** Code without comments and without what stands in quotes, line by line. */
export function codeOf(text: string): string {
  return text.replace(/\/\*[\s\S]*?\*\/|\/\/[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'/g, (hidden) =>
    hidden.startsWith('"') || hidden.startsWith("'") ? '""' : hidden.replace(/[^\n]/g, " "),
  );
}

export function importsOf(text: string): readonly string[] {
  const code = text.replace(/\/\*[\s\S]*?\*\/|^\s*\/\/[^\n]*/gm, "");
  const found = code.matchAll(/(?:(?<!["-])\bfrom\s*|\bimport\s*\(?\s*)"([^"]+)"/g);
  return Array.from(found, (match) => match[1] ?? "");
}

/** The tree path that a relative import means. */
export function resolveImport(from: string, to: string): string {
  const parts = from.split("/").slice(0, -1);
  for (const part of to.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}

function importsOutOfBounds(source: Source): readonly Violation[] {
  const out: Violation[] = [];
  for (const name of importsOf(source.text)) {
    const relative = name.startsWith(".");
    const target = relative ? resolveImport(source.path, name) : name;
    const allowed = relative ? mayImportFile(source.path, target) : mayImportPackage(source.path, name);
    if (!allowed) out.push({ path: source.path, rule: "import direction", what: target });
  }
  return out;
}

function mayImportFile(from: string, to: string): boolean {
  const [room, second] = from.split("/");
  const [toRoom, toSecond] = to.split("/");
  if (room === "test") return true;
  if (room === "kernel") {
    if (toRoom !== "kernel") return false;
    if (to.split("/").length === 2) return to !== "kernel/server/dispatch/step.ts";
    if (from.split("/").length === 2) return true;
    if (MACHINES.includes(second ?? ""))
      return toSecond === second || SHARED.includes(toSecond ?? "") || DISK_WORDS.test(to);
    if (SERVER.includes(second ?? "")) return toSecond !== "client";
    if (second === "client" && toSecond === "rpc") return true;
    return !MACHINES.includes(toSecond ?? "") && !SERVER.includes(toSecond ?? "");
  }
  // Applications copy a reader alone, and the client uses it like them.
  if (room === "readers") return to === from;
  if (room === "adapters")
    return toRoom === "adapters" || toRoom === "readers" || KERNEL_SEEN_BY_ADAPTERS.test(to);
  if (room === "sim") {
    if (toRoom === "sim") return true;
    // The model runs the downloads without the machine around them.
    if (from.startsWith("sim/experiments/swarm-model/")) return toRoom === "kernel";
    return (
      KERNEL_SEEN_BY_ADAPTERS.test(to) ||
      /^kernel\/(prng|rfc3339|catalog\/version|node\/known)\.ts$|^kernel\/signature\//.test(to) ||
      /^adapters\/(port|driver|page\/browser\/dom)\.ts$/.test(to)
    );
  }
  return false;
}

function mayImportPackage(from: string, name: string): boolean {
  const room = from.split("/")[0];
  if (room === "test") return true;
  if (room === "kernel") return KERNEL_PACKAGES.some((allowed) => allowed.test(name));
  if (room === "readers") return name.startsWith("node:");
  if (room === "adapters") {
    if (/^adapters\/(port|driver)\.ts$/.test(from)) return false;
    return ADAPTER_PACKAGES.some((allowed) => allowed.test(name));
  }
  if (room === "sim") {
    if (name.startsWith("node:")) return /^sim\/(main|start)\.ts$/.test(from) || from.startsWith("sim/cli/");
    if (name === "esbuild" || name === "hash-wasm") return from.startsWith("sim/cli/");
    return name === "fast-check" || name.startsWith("@noble/");
  }
  return false;
}

function bannedNames(source: Source): readonly Violation[] {
  if (!source.path.startsWith("kernel/")) return [];
  const code = codeOf(source.text);
  return BANNED.filter(([, pattern]) => pattern.test(code)).map(([rule, pattern]) => ({
    path: source.path,
    rule,
    what: pattern.exec(code)?.[0] ?? "",
  }));
}

/** The parts of a server's state, each with the room that alone changes it; the others call its functions. */
const OWNERS: Readonly<Record<string, string>> = {
  catalog: "catalog",
  chores: "chores",
  directories: "directories",
  downloads: "downloads",
  gossip: "gossip",
  life: "node",
  links: "rpc",
  peers: "peers",
  problems: "problems",
  publish: "publish",
  reconcile: "reconcile",
  retention: "retention",
  scrub: "scrub",
  serving: "serving",
  standstill: "standstill",
  trust: "trust",
  hooks: "hooks",
  canary: "canary",
  watch: "receipts",
};
const WRITE = new RegExp(
  `\\bnode\\.(${Object.keys(OWNERS).join("|")})\\.\\w+(?:\\.\\w+)*` +
    "(?:\\s*(?:=(?![=>])|[-+]=|\\?\\?=|\\+\\+|--)|\\.(?:set|delete|add|push|splice|clear|pop|shift|unshift|fill)\\()",
  "g",
);

function foreignWrites({ path, text }: Source): readonly Violation[] {
  if (!path.startsWith("kernel/")) return [];
  const parts = path.split("/");
  const room = parts.length === 2 ? "node" : parts[1];
  return Array.from(codeOf(text).matchAll(WRITE))
    .filter(([, part]) => OWNERS[part ?? ""] !== room)
    .map(([what]) => ({ path, rule: "a room changes its own state", what }));
}

/** A source that a reader can look up begins like one of these: a standard, a manual, a paper, a file of the repository. */
const PUBLIC_SOURCE =
  /^(RFC \d|draft-|OpenSSH|Linux|Unicode|\w+\(\d\)|`?(docs|test)\/|[A-Z]\w+(, \w+)* and [A-Z])/;
const PRIVATE_NOTES =
  /\bspecification(,| of )|\b(reliability|algorithm|ecosystem) notes|architecture decisions/;

/** A comment gives its reason in place, or names a page that a reader of the repository can open. */
function missingPages(tree: readonly Source[], pages: readonly string[]): readonly Violation[] {
  return tree.flatMap(({ path, text }) => {
    const comments = (text.match(/^\s*(\/\*\*|\* |\/\/).*/gm) ?? []).join("\n");
    const sources = Array.from(comments.matchAll(/\bSource: (.*)/g), ([, source = ""]) => source);
    const named = comments.match(/\b[a-z][\w-]*\.md\b/g) ?? [];
    return [
      ...sources.filter((source) => !PUBLIC_SOURCE.test(source)),
      ...named.filter((page) => !pages.includes(page)),
      ...(PRIVATE_NOTES.exec(comments)?.slice(0, 1) ?? []),
    ].map((what) => ({ path, rule: "a comment names a page that exists", what }));
  });
}

/** Test files run beside each other: what listens at addresses like `127.0.20.1` has the first three numbers alone. */
function sharedSubnets(tree: readonly Source[]): readonly Violation[] {
  const out: Violation[] = [];
  const owners = new Map<string, string>();
  for (const { path, text } of tree) {
    const code = text.replace(/\/\*[\s\S]*?\*\/|(?<=^|\s)\/\/[^\n]*/gm, "");
    for (const [subnet] of code.matchAll(/\b127\.0\.[1-9][0-9]*\b/g)) {
      const owner = owners.get(subnet) ?? path;
      owners.set(subnet, owner);
      if (owner !== path) out.push({ path, rule: "one file a subnet", what: `${subnet} of ${owner}` });
    }
  }
  return out;
}

/** Each file that imports itself through others, once. */
function cycles(tree: readonly Source[]): readonly Violation[] {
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
