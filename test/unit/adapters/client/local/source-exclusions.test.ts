/**
 * Tests exclusions on real directories: against `git check-ignore`, through the scan cache, and their refusals and warnings.
 * Set EXCLUSION_CASES to compare more random cases with Git.
 *
 * @module-tag ci
 */
import { spawnSync } from "node:child_process";
import { lstatSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as fc from "fast-check";
import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import type { Reporter } from "../../../../../adapters/client/report/reporter.ts";
import type { SelectedTarget } from "../../../../../adapters/client/project/target.ts";
import { scanDirectoryIndex } from "../../../../../adapters/client/local/local-index.ts";
import {
  excludingStorage,
  type ExclusionOptions,
} from "../../../../../adapters/client/local/source-exclusions.ts";
import { createSourceStorage } from "../../../../../adapters/client/local/source-storage.ts";
import { createTreeFilters } from "../../../../../adapters/cli/workflows/patch/tree-filter.ts";
import { expandPatch } from "../../../../../adapters/cli/workflows/patch/patch-staging.ts";
import type { Storage } from "../../../../../adapters/runtime/ports.ts";
import { type ByteString, byteStringOfText, textOfByteString } from "../../../../../kernel/core/base/text.ts";
import { pathOf } from "../../../../../kernel/core/index/accessors.ts";
import type { IndexBody } from "../../../../../kernel/core/index/builder.ts";
import type { DiskRequest } from "../../../../../kernel/storage/disk-requests.ts";
import type { RootName } from "../../../../../kernel/storage/io/syscall-types.ts";
import type { DiskResult } from "../../../../../kernel/storage/disk-results.ts";
import { writeFileTree } from "../../../../support/rig/cluster-rig.ts";

let base: string;
let lines: string[];
const record = (line: string | null): void => void lines.push((line ?? "").replaceAll(`${base}/`, ""));
const reporter = {
  note: record,
  data: record,
  report: ({ type }: { type: string }) => record(type),
} as unknown as Reporter;

beforeEach(() => {
  base = mkdtempSync(join(tmpdir(), "ciruela-exclusions-"));
  lines = [];
  vi.stubEnv("XDG_CACHE_HOME", join(base, "cache"));
  // Files that were just written are too recent to be cached.
  vi.useFakeTimers({ toFake: ["Date"], now: Date.now() + 3_600_000 });
});
afterEach(() => {
  vi.useRealTimers();
  vi.unstubAllEnvs();
  rmSync(base, { recursive: true });
});

const sortedText = (paths: readonly ByteString[]): readonly string[] =>
  paths
    .map((path) => textOfByteString(path)?.slice(1) ?? "")
    .filter((path) => path !== "")
    .toSorted();
const pathsOf = (tree: IndexBody): readonly string[] =>
  sortedText(Array.from({ length: tree.entryCount }, (_, at) => pathOf(tree, at)));
const projectIn = (directory: string, source: string, exclude: readonly string[] = []) =>
  ({ directory, source, exclude }) as SelectedTarget;

/** Returns the paths that `sync` would deploy, or its error message. */
async function scanned(
  source: string,
  options: Partial<ExclusionOptions> = {},
): Promise<readonly string[] | string> {
  const index = await scanDirectoryIndex(
    source,
    reporter,
    excludingStorage({ exclude: [], ...options }, reporter),
  );
  return index.ok ? pathsOf(index.value) : index.detail;
}

/** Returns the paths that `patch --put` would deploy, or its error message. */
async function patched(
  source: string,
  options: Partial<ExclusionOptions> = {},
  destination = "",
): Promise<readonly string[] | string> {
  const change = { kind: "put", local: byteStringOfText(source), path: destination as ByteString } as const;
  const expanded = await expandPatch(
    [change],
    undefined,
    createTreeFilters({ exclude: [], ...options }, reporter),
  );
  return expanded.ok
    ? sortedText(expanded.value.edits.flatMap((edit) => ("path" in edit ? [edit.path] : [])))
    : expanded.detail;
}

/** Many random patterns look like mistakes, so these two select the files without refusing them. */
async function scannedUnchecked(source: string, options: ExclusionOptions): Promise<readonly string[]> {
  return pathsOf(
    (await scanDirectoryIndex(source, reporter, excludingStorage(options, reporter, false))).value,
  );
}
async function patchedUnchecked(source: string, options: ExclusionOptions): Promise<readonly string[]> {
  const filterOf = createTreeFilters(options, reporter);
  const change = { kind: "put", local: byteStringOfText(source), path: "" };
  const { value } = await expandPatch([change], undefined, (...args) => ({
    ...filterOf(...args),
    finish: () => null,
  }));
  return sortedText(value.edits.map(({ path }) => path));
}

const NAMES = [
  "a",
  "b",
  "c",
  "ab",
  "A",
  "a.b",
  ".a",
  "b.log",
  "a b",
  "a ",
  "#a",
  "!a",
  "à",
  "é.b",
  "[a]",
  "a*",
  "a\\b",
  "a\nb",
  "...",
  "1",
  "-",
  "a+(b)",
];
const TOKENS = [
  " ",
  "\\ ",
  ..."a b c a b A . .log à é 1 - +(b) # ! $ ^ | {a,b}".split(" "),
  ..."* * * ** ? [ab] [!a] [^a] [a-c] []a] [[:digit:]] [ ]".split(" "),
  ...String.raw`\# \! \* \[ \\ \a`.split(" "),
];
const randomComponent = fc.oneof(
  fc.constantFrom("*", "**", "a", "b", "c"),
  fc.constantFrom(...NAMES.filter((name) => !name.includes("\n"))),
  fc.array(fc.constantFrom(...TOKENS), { minLength: 1, maxLength: 3 }).map((tokens) => tokens.join("")),
);
const randomPattern = fc
  .tuple(
    fc.constantFrom("", "", "!"),
    fc.constantFrom("", "", "", "/", "**/"),
    fc.oneof(
      randomComponent,
      fc.array(randomComponent, { minLength: 1, maxLength: 3 }).map((all) => all.join("/")),
    ),
    fc.constantFrom("", "", "", "/", "/**", "  "),
  )
  .map((parts) => parts.join(""));
const randomPatterns = fc.array(randomPattern, { minLength: 1, maxLength: 6 });
const randomName = fc.oneof(fc.constantFrom("a", "b", "c"), fc.constantFrom(...NAMES));
const randomCase = fc.record({
  files: fc.array(fc.array(randomName, { minLength: 1, maxLength: 4 }), { minLength: 8, maxLength: 14 }),
  top: randomPatterns,
  nested: fc.array(fc.tuple(fc.nat(), randomPatterns), { maxLength: 2 }),
  /** Where the `top` patterns are: in the source, in its parent, or on the command line. */
  origin: fc.constantFrom("source", "parent", "option"),
  lineEnd: fc.constantFrom("\n", "\r\n"),
});

const hasGit = spawnSync("git", ["--version"]).status === 0;
const git = (args: readonly string[], input = "") =>
  spawnSync("git", args, {
    cwd: base,
    input,
    encoding: "utf8",
    maxBuffer: 2 ** 28,
    env: { PATH: process.env["PATH"], HOME: base, GIT_CONFIG_NOSYSTEM: "1" },
  });

test.skipIf(!hasGit)(
  "excludes the decomposed names that Git excludes, in any order of negations",
  async () => {
    const patterns = ["!*.txt", "prive*", "**/prive*/a.txt", "!*/", "!p*", "*.txt"];
    const lists = patterns.flatMap((first) => patterns.map((second) => `${first}\n${second}`));
    const files = lists.flatMap((list, at) => {
      writeFileTree(join(base, `src/${at}`), { ".gitignore": list, ".ciruelaignore": list });
      return [`${at}/prive\u0301.txt`, `${at}/prive\u0301/a.txt`];
    });
    const source = writeFileTree(join(base, "src"), Object.fromEntries(files.map((path) => [path, ""])));
    git(["init", "-q"]);
    const kept = git(["-C", "src", "ls-files", "-z", "--others", "--exclude-standard"]).stdout.split("\0");
    const among = (paths: readonly string[] | string) => files.filter((path) => paths.includes(path));
    for (const select of [scanned, patched]) expect(among(await select(source))).toEqual(among(kept));
  },
);

test.skipIf(!hasGit)(
  "sync and patch select the same files as `git check-ignore` on random trees and patterns",
  async () => {
    const numRuns = Number(process.env["EXCLUSION_CASES"] ?? 60);
    const cases = (await fc.sample(randomCase, { seed: numRuns, numRuns, plugins: [fc.unbiased()] })).map(
      (each, nth) => {
        const { files, top, nested, origin, lineEnd } = each;
        const source = join(base, `${nth}/src`);
        const directories = new Set<string>(
          files.flatMap((parts) => parts.slice(1).map((_, at) => parts.slice(0, at + 1).join("/"))),
        );
        const leaves = new Set<string>(
          files.map((parts) => parts.join("/")).filter((path) => !directories.has(path)),
        );
        writeFileTree(source, Object.fromEntries([...leaves].map((path) => [path, ""])));
        const write = (
          directory: string,
          patterns: readonly string[],
          names = [".gitignore", ".ciruelaignore"],
        ): void => {
          for (const name of names) writeFileSync(join(source, directory, name), patterns.join(lineEnd));
        };
        if (origin === "parent") write("..", [...top, "!/src/"]);
        else write("", top, origin === "option" ? [".gitignore"] : undefined);
        for (const [at, patterns] of origin === "option" ? [] : nested)
          write([...directories][at % directories.size] ?? "", patterns);
        const options = {
          exclude: origin === "option" ? top : [],
          project: projectIn(join(source, ".."), source),
        };
        return {
          each,
          source,
          options,
          paths: [...directories, ...leaves].toSorted(),
          prefix: `${nth}/src/`,
        };
      },
    );
    git(["init", "-q"]);
    const all = cases.flatMap(({ paths, prefix }) => paths.map((path) => `${prefix}${path}\0`));
    const ignored = new Set(git(["check-ignore", "-z", "--stdin"], all.join("")).stdout.split("\0"));
    expect(ignored.size / all.length).toBeGreaterThan(0.1);
    expect(ignored.size / all.length).toBeLessThan(0.9);
    for (const { each, source, options, paths, prefix } of cases) {
      const expected = paths.filter((path) => !ignored.has(prefix + path));
      for (const select of [scannedUnchecked, patchedUnchecked]) {
        const selected = [await select(source, options)].flat().filter((path) => !path.endsWith("ignore"));
        expect.soft(selected, JSON.stringify(each)).toEqual(expected);
      }
    }
  },
);

test.each([scanned, patched])(
  "the command line overrides the target, and that overrides ignore files (%#)",
  async (select) => {
    const ignores = { ".ciruelaignore": "src\n/src/a\n/src/b\n/src/c\n", "src/.ciruelaignore": ".*\n!a\n" };
    const files = Object.fromEntries(["a", "b", "c", "d", "in/d", "in/e"].map((name) => [`src/${name}`, ""]));
    writeFileTree(base, { ...ignores, ...files });
    const project = projectIn(base, join(base, "src"), ["!b", "/d", "/in/e"]);
    expect(await select(join(base, "src"), { project })).toEqual(["a", "b", "in", "in/d"]);
    expect(await select(join(base, "src"), { project, exclude: ["b", "!d", "in"] })).toEqual(["a", "d"]);
    expect(await select(join(base, "src/in"), { project })).toEqual(["d"]);
  },
);

test("a scan without rules, as of a mount's commit, disregards ignore files", async () => {
  const index = await scanDirectoryIndex(writeFileTree(base, { ".ciruelaignore": "a", a: "" }));
  expect(index.ok && pathsOf(index.value)).toEqual([".ciruelaignore", "a"]);
});

test("the scan cache follows every change of the patterns", async () => {
  const many = Array.from({ length: 300 }, (_, at) => `many/${at}`);
  const source = writeFileTree(
    join(base, "src"),
    Object.fromEntries([...many, "a/x", "a/y", "a/z/x", "a/.ciruelaignore"].map((name) => [name, ""])),
  );
  const walk = async (...exclude: readonly string[]) => {
    const storage = excludingStorage({ exclude }, reporter)(await createSourceStorage(1, true));
    const run = (request: DiskRequest) => new Promise<DiskResult>((done) => storage.run(request, done));
    const walked = await run({ kind: "walk", root: source as RootName });
    if (!walked.ok || walked.value.kind !== "tree" || walked.value.known === undefined)
      throw new Error("no tree");
    const { tree, known, observed } = walked.value;
    await run({ kind: "keep_digests", known, tree, text: new Uint8Array() });
    const paths = pathsOf(tree).filter((path) => /^a\/[xyz]/.test(path));
    return `${paths.join(" ")}${observed.cached.length > 0 ? "" : " (no cache)"}`;
  };
  expect(await walk("x")).toBe("a/y a/z (no cache)");
  expect(await walk()).toBe("a/x a/y a/z a/z/x");
  expect(await walk("y")).toBe("a/x a/z a/z/x");
  expect(await walk("z/")).toBe("a/x a/y");
  expect(await walk()).toBe("a/x a/y a/z a/z/x");
  writeFileSync(join(source, "a/.ciruelaignore"), "x"); // The directory's own fingerprint stays the same.
  expect(await walk()).toBe("a/y a/z");
  writeFileSync(join(source, "a/.ciruelaignore"), "yy");
  expect(await walk()).toBe("a/x a/y a/z a/z/x");
});

test.each([
  ["a.tmp", []],
  ["a.txt", ["rescan"]],
])("a scan during which %s appears reports %j", async (name, expected) => {
  writeFileTree(base, { file: "" });
  const changing = (disk: Storage): Storage => ({
    run(request, done) {
      if (request.kind === "verify_source" && !lstatSync(join(base, name), { throwIfNoEntry: false }))
        writeFileSync(join(base, name), "");
      disk.run(request, done);
    },
  });
  vi.useRealTimers();
  const excluding = excludingStorage({ exclude: ["*.tmp"] }, reporter);
  expect(await scanDirectoryIndex(base, reporter, (disk) => excluding(changing(disk)))).toMatchObject({
    ok: true,
  });
  expect(lines).toEqual(expected);
});

test.each(["a\r\nb\r\n", "\ufeffa\nb", "a  \nb \r\n", "a\rb\r"])("reads the ignore file %j", async (text) => {
  writeFileTree(base, { ".ciruelaignore": text, a: "", b: "", c: "" });
  expect(await scanned(base)).toEqual([".ciruelaignore", "c"]);
  expect(lines).toEqual([]);
});

test("fails rather than publish what an unusable ignore file would exclude", async () => {
  writeFileSync(join(base, ".ciruelaignore"), Buffer.from("\ufeffsecret\n", "utf16le"));
  for (const select of [scanned, patched])
    expect(await select(base)).toMatch(/\.ciruelaignore"? is encoded as UTF-16/);
  mkdirSync(join(base, "in"));
  symlinkSync("elsewhere", join(base, "in/.ciruelaignore"));
  for (const select of [scanned, patched]) expect(await select(join(base, "in"))).toContain("symbolic link");
});

test.each([scanned, patched])("lists the exclusions in a dry run (%#)", async (select) => {
  writeFileTree(base, { ".git/HEAD": "", ".env.local": "A=1", "public/a": "", "tls/deploy": "", page: "" });
  await select(base, { exclude: [".env.local", "deploy", "public"], dryRun: true });
  expect(lines.toSorted()).toEqual(
    [".env.local", ".git/", "public/", "tls/deploy"].map((path) => `excluded ${path}`),
  );
});

describe.each([
  ["sync", scanned],
  ["patch", patched],
])("%s", (_, select) => {
  const SITE = {
    "private/a.csv": "",
    "dump.sql": "",
    "js/lib/a.map": "",
    "a,b": "",
    a: "",
    "web/x": "",
    x: "",
  };

  test.each([
    ["dist/web/private", "/private"],
    ["web/private/", "/private/"],
    ["/dist/web/js/**/*.map", "/js/**/*.map"],
    ["dist/*/dump.sql", "/dump.sql"],
    ["BASE/dist/web/private", "/private"],
    ["dist/**/*.map", "**/*.map"],
    ["dist/**/web/**/lib/", "**/lib/"],
    ["dist/**/private", "**/private"],
    ["**/web/private", "/private"],
    ["**/dist/web/js/**", "/js/**"],
    ["**/dist/**/*.map", "**/*.map"],
    ["BASE/**/*.map", "**/*.map"],
    ["**/web/absent", null],
    ["**/dist/private", null],
    ["lib/*.map", "**/lib/*.map"],
    ["lib/*", "**/lib/*"],
    ["dist/web/j?/lib/", "/j?/lib/"],
    ["absent,dump.sql", "dump.sql"],
    ["private, dump.sql", "private"],
    ["private dump.sql", "private"],
    ["dist/web/private;absent", "/private"],
    ["dist/web/absent", null],
    ["web/", null],
    ["web/x", null],
    ["/lib", null],
    ["*/dump.sql", null],
    ["a,b", null],
    ["private notes", null],
  ])("refuses the pattern %j if it suggests %j, whatever its origin", async (text, suggestion) => {
    const source = writeFileTree(join(base, "dist/web"), SITE);
    const pattern = text.replace("BASE", base);
    const results = [
      await select(source, { exclude: [pattern] }),
      await select(source, { project: projectIn(base, source, [pattern]) }),
      await select(writeFileTree(source, { ".ciruelaignore": pattern })),
    ];
    const suggested = results.map((result) =>
      typeof result === "string" ? /matches nothing.* "(.*)" to match/.exec(result)?.[1] : null,
    );
    expect(suggested).toEqual([suggestion, suggestion, suggestion]);
  });

  test("accepts a suspicious pattern if the entry that it seems to mean is included by name", async () => {
    const source = writeFileTree(join(base, "dist/web"), SITE);
    expect(await select(source, { exclude: ["dist/web/private", "!/private"] })).toContain("private/a.csv");
  });

  test("does not correct a pattern with ** that happens to name a directory above the project", async () => {
    const source = writeFileTree(join(base, "src/shop/dist"), SITE);
    const project = projectIn(join(source, ".."), source, ["**/src/**", "src/**/*.map"]);
    expect(await select(source, { project })).toContain("js/lib/a.map");
  });

  test("corrects the patterns of ignore files above and below the source, and negated patterns", async () => {
    const source = writeFileTree(join(base, "dist/web"), { ...SITE, "js/.ciruelaignore": "\njs/lib" });
    writeFileTree(base, { ".ciruelaignore": "/private\n/x", x: "" });
    const refusal = await select(source, {
      project: projectIn(base, source),
      exclude: ["*.sql", "!web/dump.sql"],
    });
    expect(refusal.replaceAll(`${base}/`, "").replace(base, ".").split("; ")).toEqual([
      'nothing was uploaded: the pattern "!web/dump.sql" matches nothing, because it is relative to "dist/web": use "!/dump.sql" to match "dist/web/dump.sql"',
      '.ciruelaignore:1: the pattern "/private" matches nothing, because it is relative to ".": use "/dist/web/private" to match "dist/web/private"',
      'dist/web/js/.ciruelaignore:2: the pattern "js/lib" matches nothing, because it is relative to "dist/web/js": use "/lib" to match "dist/web/js/lib"',
    ]);
  });

  test.each([
    ["NFC", "NFD"],
    ["NFD", "NFC"],
  ])("a pattern in %s matches a name in %s", async (patternForm, nameForm) => {
    const names = ["été/privé/a", "été/reçu", "été/déçu"].map((name) => name.normalize(nameForm));
    writeFileTree(base, Object.fromEntries(names.map((name) => [name, ""])));
    const exclude = ["/été/privé/", "*çu", "!reçu"].map((pattern) => pattern.normalize(patternForm));
    expect(await select(base, { exclude })).toEqual(
      ["été", "été/reçu"].map((name) => name.normalize(nameForm)),
    );
  });

  test("a pattern still excludes a decomposed name that it matches only byte by byte", async () => {
    writeFileTree(base, { "cafe\u0301/a": "", "caf\u00e9s": "" });
    expect(await select(base, { exclude: ["cafe*"] })).toEqual(["caf\u00e9s"]);
  });

  test("a precomposed negation includes a decomposed name only if it is the last match", async () => {
    const name = "prive\u0301.txt";
    writeFileTree(base, { [name]: "" });
    expect(await select(base, { exclude: ["prive*", "!priv\u00e9.txt"] })).toEqual([name]);
    expect(await select(base, { exclude: ["!priv\u00e9.txt", "prive*"] })).toEqual([]);
  });

  test.each([
    [{ link: "../shared" }, '"src/link" leaves the source'],
    [{ link: "../src/a/file" }, '"src/link" leaves the source'],
    [{ "a/up": "..", link: "a/up/../x" }, '"src/link" leaves the source'],
    [{ "a/out": "../..", link: "a/out/x" }, '"src/link" leaves the source, "src/a/out" leaves the source'],
    [{ link: "a/b.tmp" }, '"src/link" points to an excluded path'],
    [{ "a/up": "..", link: "a/up/c.tmp/file" }, '"src/link" points to an excluded path'],
    [{ link: "SOURCE/a/file" }, '"src/link" points to the source by its absolute path'],
    [{ "a/link": "../a/./file", deep: "a/b", link: "deep/../../a" }, null],
    [{ link: "/etc/hostname", loop: "loop", absent: "nothing" }, null],
    [{ intended: "../shared", "link.tmp": "../shared" }, null],
  ])("for the links %j, refuses %j", async (links, expected) => {
    const source = writeFileTree(join(base, "src"), {
      "a/file": "",
      "a/b/c": "",
      "a/b.tmp": "",
      "c.tmp/file": "",
    });
    for (const [path, target] of Object.entries(links))
      symlinkSync(target.replace("SOURCE", source), join(source, path));
    const result = String(await select(source, { exclude: ["*.tmp", "!intended"] })).replaceAll(
      `${base}/`,
      "",
    );
    expect(/without their targets: (.*?) \(/.exec(result)?.[1] ?? null).toBe(expected);
  });

  test("summarises many dangling links in one refusal", async () => {
    for (let at = 0; at < 100; at++) symlinkSync("../shared", join(base, `link${at}`));
    expect(await select(base)).toMatch(/^[^"]*("[^"]*"[^"]*){5} \(100 in total\)/);
  });
});

test("a link in a patch may point to another part of the version, but not out of it", async () => {
  symlinkSync("../index.html", join(base, "inside"));
  symlinkSync("../../index.html", join(base, "outside"));
  expect(await patched(base, {}, "/assets")).toContain(`targets: "${base}/outside" leaves the source (`);
});

test("deploys no cluster directory from the root of a project, unless a pattern includes it", async () => {
  mkdirSync(join(base, "project/ciruela-clusters/production"), { recursive: true });
  writeFileSync(join(base, "project/index.html"), "");
  const source = join(base, "project");
  expect(await scanned(source)).toEqual(["index.html"]);
  expect(await scanned(source, { exclude: ["!ciruela-clusters"] })).toContain("ciruela-clusters/production");
  expect(lines).toEqual([]);
});
