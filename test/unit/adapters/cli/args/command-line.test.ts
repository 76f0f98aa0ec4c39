/** Tests the client's command-line parser: defaults, option values, host grouping, help and usage errors. */
import { expect, test } from "vitest";
import { loadAllCommands, parseCommandLine } from "../../../../../adapters/cli/args/command-line.ts";
import type { SyncCommand } from "../../../../../adapters/cli/commands/sync.ts";
import { formatHostArguments } from "../../../../../adapters/cli/args/hosts.ts";
import { parseChangesFile } from "../../../../../adapters/cli/workflows/patch/patch-changes.ts";
import type { ByteString } from "../../../../../kernel/core/base/text.ts";
import { explainUploadReason } from "../../../../../adapters/client/report/reason-codes.ts";
import { parseVPath } from "../../../../../kernel/core/model/ids.ts";
import { checkImageName } from "../../../../../kernel/reconciliation/image-name.ts";
import { parseDestination, parseImagePath } from "../../../../../adapters/client/input/paths.ts";

const describeClient = await loadAllCommands();

const ID = "0123456789abcdef".repeat(4);
const parse = (...args: readonly string[]) => parseCommandLine(args, "1.2.3");

async function sync(...args: readonly string[]): Promise<SyncCommand> {
  const parsed = await parse(...args);
  if (!parsed.ok || parsed.value.kind !== "sync") throw new Error(`not a sync: ${JSON.stringify(parsed)}`);
  return parsed.value as object as SyncCommand;
}

test("`sync` uses the same defaults as 0.6.12 when no options are given", async () => {
  expect(await sync("sync", "--replace", "./build:/site/current", "n1")).toEqual({
    kind: "sync",
    retain: [],
    retainForMs: null,
    dropRetained: false,
    copyOutsideLinks: false,
    blockSize: null,
    retention: null,
    message: null,
    meta: [],
    environment: null,
    expiresMs: null,
    allowOlderServers: false,
    git: true,
    rollbackOnFailure: false,
    test: null,
    plain: null,
    dir: null,
    cluster: null,
    trustedKeys: null,
    port: 24783,
    diskThreads: 4,
    cache: true,
    features: [
      "many-blocks",
      "follow",
      "moved-blocks",
      "hooks",
      "canary",
      "times",
      "long-answers",
      "short-listings",
      "index-differences",
      "compression",
      "block-deltas",
      "votes",
      "disk-reports",
      "membership",
      "delta-recipes",
      "records",
      "reset",
      "small-changes",
      "watch",
      "multiplex",
      "early-offers",
      "large-blocks",
    ],
    uploads: [{ source: "./build", path: "/site/current", mode: "replace", oldImage: null }],
    clusters: [{ name: "n1", entryPoints: ["n1"] }],
    identityFiles: [],
    identityVariables: [],
    append: [],
    append_weak: [],
    replace: ["./build:/site/current"],
    multiple: false,
    dryRun: false,
    exclude: [],
    executable: [],
    withoutMajority: false,
    allowEmpty: false,
    canary: null,
    earlyMs: 30_000,
    earlyShare: 750,
    earlyHosts: 3,
    deadlineMs: 1_800_000,
    confirm: null,
    progressMs: null,
    json: false,
  });
});

test("parses every sync option, and orders uploads as append, append-weak, replace", async () => {
  const args =
    "--port 80 --disk-threads 0 --disable-feature many-blocks --disable-feature many-blocks sync --replace a:/k/1 --append-weak b:/k/2 --append c:/k/3";
  const moreArgs =
    "-i f -i g -k V -e 5s --early-fraction .5 --early-hosts 7 -t 1h --confirm 4 --print-progress 2sec --json n1";
  expect(await sync(...`${args} ${moreArgs}`.split(" "))).toMatchObject({
    port: 80,
    diskThreads: 0,
    features: [
      "follow",
      "moved-blocks",
      "hooks",
      "canary",
      "times",
      "long-answers",
      "short-listings",
      "index-differences",
      "compression",
      "block-deltas",
      "votes",
      "disk-reports",
      "membership",
      "delta-recipes",
      "records",
      "reset",
      "small-changes",
      "watch",
      "multiplex",
      "early-offers",
      "large-blocks",
    ],
    uploads: [{ mode: "append" }, { mode: "append_weak" }, { mode: "replace" }],
    identityFiles: ["f", "g"],
    identityVariables: ["V"],
    earlyMs: 5_000,
    earlyShare: 500,
    earlyHosts: 7,
    deadlineMs: 3_600_000,
    confirm: 4,
    progressMs: 2_000,
    json: true,
  });
});

test.each([
  [
    ["a", "b"],
    ["a", "b"],
  ],
  [["a", "a"], ["a"]],
  [["-m", "a", "b"], ["a b"]],
  [
    ["-m", "a", "--", "b", "c"],
    ["a", "b c"],
  ],
  [
    ["-m", "--", "a", "--", "--", "b", "c", "--"],
    ["a", "b c"],
  ],
  [
    ["--", "a", "--", "b"],
    ["a", "b"],
  ],
  [
    ["10.0.0.1:24783", "[fd00::1]:1", "fd00::1"],
    ["10.0.0.1:24783", "[fd00::1]:1", "fd00::1"],
  ],
])("`sync` groups the host arguments %j into the clusters %j", async (hosts, clusters) => {
  expect((await sync("sync", "--append", "a:/k/1", ...hosts)).clusters.map(({ name }) => name)).toEqual(
    clusters,
  );
});

test.each([
  ["a:b:/k/1", { source: "a:b", path: "/k/1", oldImage: null }],
  ["/abs/:/k/1/2", { source: "/abs/", path: "/k/1/2", oldImage: null }],
  [`a:/k/1:${ID.toUpperCase()}`, { source: "a", path: "/k/1", oldImage: ID }],
  ["a b:/k/ö x", { source: "a b", path: "/k/ö x", oldImage: null }],
])(
  "`sync` splits `--replace %s` into source and destination at the last colon that precedes a slash",
  async (text, job) => {
    expect((await sync("sync", "--replace", text, "n1")).uploads).toMatchObject([job]);
  },
);

test.each([
  ["destination", ["sync", "--replace", "a:/", "n1"], /is the root directory/],
  ["destination", ["sync", "--replace", "a:/site", "n1"], /--replace a:\/site\/current/],
  ["destination", ["sync", "--replace", "a:/site/../etc", "n1"], /"\.\."/],
  ["destination", ["sync", "--replace", "a:/site/x/", "n1"], /ends with a slash.*a:\/site\/x$/],
  ["destination", ["sync", "--replace", "a:/site//x", "n1"], /empty component/],
  ["destination", ["sync", "--replace", "a", "n1"], /the destination is missing/],
  ["destination", ["sync", "--replace", ":/site/x", "n1"], /no source/],
  ["destination", ["sync", "--replace", "a:/site/x:12", "n1"], /is not an image ID/],
  [
    "destination",
    ["sync", "--replace", "a:b:/site/x:19076ed6", "n1"],
    /"19076ed6" is an abbreviated image ID .*`ciruela status --plain -d \/site\/x HOST`/,
  ],
  ["destination", ["sync", "--append", `a:/site/x:${ID}`, "n1"], /only --replace/],
  ["destination", ["sync", "--append", "a:/k/1", "--replace", "b:/k/1", "n1"], /two uploads/],
  ["destination", ["sync", "--append", "a:/k/.tmp", "n1"], /starts with a dot/],
  ["host", ["sync", "./site:/site/current", "n1"], /`ciruela sync --replace \.\/site:\/site\/current HOST`$/],
  [
    "host",
    ["sync", "./site", "/site/current", "n1"],
    /`ciruela sync --replace \.\/build:\/site\/current HOST`$/,
  ],
  ["host", ["status", "./site:/site/current", "n1"], /use `ciruela sync --replace SRC:DEST HOST`/],
  ["host", ["status", "/site/current", "n1"], /use -d PATH$/],
  ["host", ["sync", "--append", "a:/k/1", "http://n1:24783"], /remove the URL scheme/],
  ["host", ["sync", "--append", "a:/k/1", "no host"], /"no host": not a valid host/],
  ["host", ["sync", "--append", "a:/k/1", "n1:0"], /port/],
  ["host", ["sync", "--append", "a:/k/1", "1.2.3"], /not a valid host/],
  ["usage", ["sync", "--append", "a:/k/1"], /no server/],
  ["usage", ["sync", "n1"], /nothing to upload.*"n1" was read as a host/],
  ["usage", ["--target", "staging", "sync"], /put it after the command, as in `ciruela sync --target/],
  ["usage", ["--target=staging", "sync"], /put it after the command, as in `ciruela sync --target/],
  ["usage", ["sync", "--no-git=false"], /^--no-git takes no value; pass it alone, or omit it$/],
  ["usage", ["sync", "--dry-run=true"], /^--dry-run takes no value/],
  ["usage", ["sync", "--json=true"], /^--json takes no value/],
  ["usage", ["--json=true", "sync"], /^--json takes no value/],
  ["usage", ["sync", "--apend", "a:/k/1", "n1"], /did you mean --append/],
  ["usage", ["sync", "--rep", "a:/k/1", "n1"], /unknown option "--rep"; did you mean --replace\?$/],
  ["usage", ["patch", "-d", "/k/1", "--re=a", "n1"], /; did you mean --remove or --rename or --redo\?$/],
  ["usage", ["sync", "-t", "5 parsecs", "n1"], /parsecs/],
  ["usage", ["sync", "--early-fraction", "2", "n1"], /from 0 to 1/],
  ["usage", ["sync", "--confirm", "0", "n1"], /from 1 to/],
  [
    "usage",
    ["sync", "--confirm", "most", "n1"],
    /Expected "all", "majority", "auto" or a whole number from 1 to 1000000; see/,
  ],
  ["usage", ["--port", "0", "sync", "n1"], /from 1 to 65535/],
  ["usage", ["snyc"], /unknown command/],
] as const)(
  "the client's argument parser returns a %s error with a one-line hint for %j",
  async (code, args, hint) => {
    const parsed = await parse(...args);
    expect(parsed).toMatchObject({ ok: false, code });
    expect(parsed.ok ? "" : parsed.detail).toMatch(hint);
    expect(parsed.ok ? "" : parsed.detail).not.toContain("\n");
  },
);

test("`watch` parses the words after `--` as the command to run, and -d as a local directory when no host is given", async () => {
  const run = ["ls", "-d", "--json", "--", "{}"];
  expect(await parse("watch", "-d", "./site", "--only-new", "--", ...run)).toMatchObject({
    value: { watched: { kind: "directory", directory: "./site" }, onlyNew: true, run, json: false },
  });
  expect(await parse("watch", "-d", "/site/current", "n1", "n2", "--json")).toMatchObject({
    value: { watched: { path: "/site/current", entryPoints: ["n1", "n2"] }, run: [], json: true },
  });
});

test("a command without a --version option rejects it with a value, instead of printing the program's version", async () => {
  expect(await parse("ls", "--version", "abcd", "-d", "/site/x", "host")).toMatchObject({
    ok: false,
    code: "usage",
  });
  expect(await parse("cat", "--version")).toMatchObject({ value: { kind: "text", text: "1.2.3\n" } });
});

test("the client's argument parser returns text to print for --help and --version, and a hint when no command is given", async () => {
  expect(await parse("--version")).toMatchObject({ value: { kind: "text", text: "1.2.3\n" } });
  for (const args of [["-h"], ["--help"], ["sync", "-h"], ["sync", "--help"]]) {
    expect(await parse(...args)).toMatchObject({
      value: { kind: "text", text: expect.stringMatching(/^Usage: /) },
    });
  }
  expect(await parse()).toMatchObject({ value: { kind: "hint", text: expect.stringContaining("--help") } });
});

test("`help` and `help COMMAND` print the same text as --help", async () => {
  expect(await parse("help")).toEqual(await parse("--help"));
  expect(await parse("help", "rollback")).toEqual(await parse("rollback", "--help"));
  expect(await parse("help", "synk")).toMatchObject({
    code: "usage",
    detail: 'unknown command "synk"; did you mean sync?',
  });
});

test("help lists examples and common options before the other options", async () => {
  const order =
    /^Usage: [^]*\nExamples:\n[^]*\nCommon options:\n {2}--replace [^]*\nOther options:\n[^]*\nExit status:\n/;
  expect(await parse("sync", "--help")).toMatchObject({ value: { text: expect.stringMatching(order) } });
});

test("the client rejects the same reserved destination names as the server", () => {
  const reserved = ["/k/.x", "/k/x.new", "/k/x.state", "/k/x.backup", "/k/x.floor", `/k/${"é".repeat(121)}`];
  reserved.push("/k/.well-known/x", "/k/.tmp.probe.x/x", "/k/a/.b/x", "/k/x.state/x", "/k/x.floor/x");
  const allowed = ["/k/x", "/k/x.newer", "/.k/x", "/k/new", "/k/x.new/x", `/k/${"é".repeat(120)}`];
  for (const text of [...reserved, ...allowed]) {
    const path = parseVPath(text);
    if (path === null) throw new Error(`${text} is no path`);
    expect(parseDestination(text).ok, text).toBe(allowed.includes(text));
    expect(parseImagePath(text).ok, text).toBe(true);
    expect(checkImageName(path).ok, text).toBe(allowed.includes(text));
  }
});

test("`edit` and `put-file` parse the virtual path, the file within the image and the servers from their arguments", async () => {
  const args = "edit -d /site/current -f /sub/data.json --editor vi -m n1 n2".split(" ");
  expect(await parse(...args)).toMatchObject({
    ok: true,
    value: { kind: "edit", path: "/site/current", file: "/sub/data.json", clusters: [{ name: "n1 n2" }] },
  });
  expect(await parse("put-file", "-d", "/k/1", "-s", "a b", "-f", "/é", "n1")).toMatchObject({
    ok: true,
    value: { kind: "put-file", local: "a b", file: "/\xc3\xa9" },
  });
  expect(await parse("put-file", "-d", "/k/1", "--source", "a b", "-f", "/a", "n1")).toMatchObject({
    ok: true,
    value: { local: "a b" },
  });
});

test.each([
  [["edit", "-d", "/k/1", "n1"], "usage"],
  [["edit", "-f", "/a", "n1"], "usage"],
  [["put-file", "-d", "/k/1", "-f", "/a", "n1"], "usage"],
  [["edit", "-d", "/k/1", "-f", "/a"], "usage"],
  [["edit", "-d", "/k", "-f", "/a", "n1"], "destination"],
  [["edit", "-d", "k/1", "-f", "/a", "n1"], "destination"],
  [["edit", "-d", "/k/../1", "-f", "/a", "n1"], "destination"],
  [["edit", "-d", "/k/1", "-f", "a", "n1"], "destination"],
  [["edit", "-d", "/k/1", "-f", "/", "n1"], "destination"],
  [["edit", "-d", "/k/1", "-f", "/a/", "n1"], "destination"],
  [["edit", "-d", "/k/1", "-f", "/a/./b", "n1"], "destination"],
  [["edit", "-d", "/k/1", "-f", "/a", "n1:x"], "host"],
])("the client's argument parser rejects %j with a %s error", async (args, code) => {
  expect(await parse(...args)).toMatchObject({ ok: false, code });
});

test("`patch` lists its changes (--put, --rename and others) in the order given on the command line", async () => {
  const args = "patch -d /k/1 --rename /a:/b --put x:y:/a --remove /b --set-exec /a --copy /a:/c n1 n2";
  expect(await parse(...args.split(" "))).toMatchObject({
    ok: true,
    value: {
      kind: "patch",
      clusters: [{ entryPoints: ["n1", "n2"] }],
      changes: [
        { kind: "rename", from: "/a", to: "/b" },
        { kind: "put", local: "x:y", path: "/a" },
        { kind: "remove", path: "/b" },
        { kind: "set_exec", path: "/a", executable: true },
        { kind: "copy", from: "/a", to: "/c" },
      ],
    },
  });
});

test("parseChangesFile reads one change per line, and reports the line number of an invalid line", () => {
  expect(parseChangesFile("# new\nput a b:/x y\n\nremove /z\r\n" as ByteString)).toMatchObject({
    ok: true,
    value: [
      { kind: "put", local: "a b", path: "/x y" },
      { kind: "remove", path: "/z" },
    ],
  });
  for (const line of ["put /a", "put :/a", "rename /a", "copy a:/b", "remove a", "chmod /a", "set-exec"])
    expect(parseChangesFile(`remove /a\n${line}` as ByteString)).toMatchObject({
      ok: false,
      detail: expect.stringMatching(/^line 2(?!.*--)/),
    });
  expect(parseChangesFile("put f/flags.json /w.json" as ByteString)).toMatchObject({
    detail: expect.stringMatching(/expected a form such as put \.\/file:\/path\/of\/file$/),
  });
});

test("read-only commands treat all hosts as one cluster, even when -- separates them", async () => {
  expect(await parse("ls", "-d", "/k/1", "-f", "/a", "--", "n1", "--", "[fd00::1]:7")).toMatchObject({
    value: { kind: "ls", path: "/k/1", file: "/a", entryPoints: ["n1", "[fd00::1]:7"] },
  });
  expect(
    await parse("audit", "-d", "/k/1", "--against", "m1", "--expect", "A".repeat(64), "n1"),
  ).toMatchObject({
    value: { kind: "audit", against: ["m1"], expect: "a".repeat(64) },
  });
});

test.each([["a"], ["a b:1 [::1]:2"], ["a b", "c"], ["a", "b", "c"]])(
  "formats the clusters %j as arguments that parse back to the same clusters",
  async (...names) => {
    const clusters = names.map((name) => ({ name, entryPoints: name.split(" ") }));
    const args = formatHostArguments(clusters);
    const parsed = await parseCommandLine(["put-file", "-d", "/k/x", "-s", "f", "-f", "/f", ...args], "1");
    expect(parsed).toMatchObject({ ok: true, value: { clusters } });
  },
);

test.each(["already_exists", "dir_is_append_only", "signature_mismatch"])(
  "the hint for the upload rejection reason %s mentions only options that the client has",
  (reason) => {
    const hint = [
      ...(explainUploadReason(reason) ?? "").matchAll(/(?:`ciruela ([a-z]+) )?(?<![a-z-])(--?[a-z-]+)/g),
    ];
    expect(hint).not.toEqual([]);
    const { commands } = describeClient("", () => {});
    for (const [, commandName, option] of hint)
      for (const name of commandName === undefined ? ["sync", "upload"] : [commandName]) {
        const { options = [] } = commands.find((each) => each.name() === name) ?? {};
        expect(options.map(({ short, long }) => [short, long]).flat(), name).toContain(option);
      }
  },
);

test.each([
  ["ls -d /k/a --dir=/k/b n1", "--dir"],
  ["--port 1 ls -d /k/a -t 1s -t 2s --port 2 n1", "--port, --deadline"],
  ["put-file -d /k/a -f /f --source-file a -s b n1", "--source"],
  ["sync --replace a:/k/a --canary 1 --canary 2 n1", "--canary"],
  ["ls -d /k/a --proxy http://me:secret@one:1 --proxy http://two:1 n1", "--proxy"],
])("`%s` is refused for two values of %s", async (line, names) => {
  expect(await parse(...line.split(" "))).toMatchObject({
    code: "usage",
    detail: expect.stringContaining(`only one value is allowed for ${names}:`),
  });
});

test.each([
  "ls -d /k/a -d /k/a --json --json -i a -i b n1",
  "patch -d /k/a --remove /a --remove /b --put c:/c --exclude d --exclude e n1",
])("`%s` is accepted, because it repeats only equal values, flags and lists", async (line) => {
  expect(await parse(...line.split(" "))).toMatchObject({ ok: true });
});

test.each([
  ["--message", "--dry-run"],
  ["--message", "--expires=7d"],
  ["--exclude", "--dry-run"],
])("rejects %s when its value is the option %s", async (option, next) => {
  expect(await parse("sync", "--replace", "a:/site/a", option, next, "n1")).toMatchObject({
    code: "usage",
    detail: expect.stringContaining(`${option} needs a value`),
  });
});

test("accepts a message that starts with a dash", async () => {
  const syncWith = (...args: string[]) => sync("sync", "--replace", "a:/site/a", ...args, "n1");
  for (const message of ["- fix", "-d", "--wip", "--dry-run is fixed", "--expires=7d is new"])
    expect(await syncWith("--message", message)).toMatchObject({ message });
  expect(await syncWith("--message=--dry-run")).toMatchObject({ message: "--dry-run" });
});
