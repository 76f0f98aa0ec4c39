/** Tests how `ciruela.yaml` is found, parsed and applied to a command line. */
import { chmodSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { homedir, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { loadAllCommands, parseCommandLine } from "../../../../../adapters/cli/args/command-line.ts";
import { findTarget } from "../../../../../adapters/client/project/find-target.ts";
import { parseProjectFile } from "../../../../../adapters/client/project/project-file.ts";
import { addTarget, formatNewProject } from "../../../../../adapters/cli/project/write-project-file.ts";

await loadAllCommands();
const base = mkdtempSync(join(tmpdir(), "ciruela-project-"));
afterAll(() => rmSync(base, { recursive: true }));

const FINGERPRINT = `SHA256:${"A".repeat(43)}`;
const SAMPLE = `targets:
  live:
    hosts: [web1, "web2:8000"]
    cluster: ${FINGERPRINT}
    identity: ~/.ssh/deploy
    source: build
    destination: /site/current
    exclude:
      - .git
      - "*.map"
    confirm: majority
    proxy: http://proxy:3128
`;
const HOSTS = ["web1", "web2:8000"];
const CLUSTERS = [{ name: "web1 web2:8000", entryPoints: HOSTS }];

function createProject(
  files: Readonly<Record<string, string | Buffer>> = { "ciruela.yaml": SAMPLE },
): string {
  const directory = mkdtempSync(join(base, "p"));
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, name)), { recursive: true });
    writeFileSync(join(directory, name), content);
  }
  return directory;
}

const sample = createProject();

async function parse(line: string, variables: Record<string, string> = {}, cwd = sample) {
  const environment = { variables, findTarget: async (name: string | null) => findTarget(name, cwd) };
  const parsed = await parseCommandLine(line.split(" "), "1", environment);
  return parsed.ok ? parsed.value : `${parsed.code}: ${parsed.detail}`;
}

function errorOf(cwd: string, name: string | null = null): string | null {
  const found = findTarget(name, cwd);
  return found.ok ? null : found.detail;
}

describe("a command without a host", () => {
  const path = "/site/current";
  test.each<[string, object]>([
    [
      "sync",
      { clusters: CLUSTERS, confirm: "majority", uploads: [{ source: "build", path, mode: "replace" }] },
    ],
    ["sync --target live --append a:/b/c", { clusters: CLUSTERS, uploads: [{ source: "a", path: "/b/c" }] }],
    ...["status", "history", "diff", "ls", "cat -f /a", "get -o a", "audit"].map((line): [string, object] => [
      line,
      { entryPoints: HOSTS, path },
    ]),
    ...[
      "rollback",
      "release stop",
      "release -- retry",
      "edit -f /a",
      "put-file -s a -f /a",
      "patch --remove /a",
    ].map((line): [string, object] => [line, { clusters: CLUSTERS, path, confirm: "majority" }]),
    ["ls -d /other/path", { entryPoints: HOSTS, path: "/other/path" }],
    ["watch --target live -- echo -- a", { watched: { path, entryPoints: HOSTS }, run: ["echo", "--", "a"] }],
    ["mount here", { clusters: CLUSTERS, wanted: { path, directory: "here" } }],
    ["upload --target live", { parts: [{ job: { source: "build", path }, clusters: CLUSTERS }] }],
  ])("takes its settings from the target: %s", async (line, expected) => {
    const identityFiles = [join(homedir(), ".ssh/deploy")];
    const common = { cluster: FINGERPRINT, identityFiles, proxy: "http://proxy:3128" };
    expect(await parse(line)).toMatchObject({ ...expected, ...common, project: { name: "live" } });
  });

  test("prefers options and environment variables to the target", async () => {
    expect(await parse("sync -k KEY --cluster file --confirm 1 --proxy other")).toMatchObject({
      identityFiles: [],
      cluster: "file",
      confirm: 1,
      proxy: "other",
      project: { cluster: null },
    });
    const variables = { CIRUELA_KEY: "key", CIRUELA_CLUSTER: "file", CIRUELA_PROXY: "other" };
    const parsed = await parse("sync -e 1s", variables);
    expect(parsed).toMatchObject({ identityFiles: [], cluster: null, confirm: null });
    expect(parsed).not.toHaveProperty("proxy");
    expect(await parse("sync", { CIRUELA_CLUSTER: "" })).toMatchObject({ cluster: FINGERPRINT });
  });

  test("reports an empty CIRUELA_KEY only if the target's key file is missing too", async () => {
    const cwd = createProject({ key: "" });
    const parseWith = (identity: string) => {
      writeFileSync(join(cwd, "ciruela.yaml"), SAMPLE.replace("~/.ssh/deploy", join(cwd, identity)));
      return parse("sync", { CIRUELA_KEY: "" }, cwd);
    };
    expect(await parseWith("absent")).toMatchObject({ identityVariables: ["CIRUELA_KEY"] });
    expect(await parseWith("key")).toMatchObject({ identityVariables: [] });
  });

  test("chooses a target by --target, then CIRUELA_TARGET, then the default", async () => {
    const targets = "targets:\n  a: {hosts: a}\n  b: {hosts: b}\n  c: {hosts: c}\n";
    const cwd = createProject({ "Ciruela.YML": `default: a\n${targets}` });
    expect(await parse("status", {}, cwd)).toMatchObject({ entryPoints: ["a"], path: null });
    expect(await parse("status", { CIRUELA_TARGET: "b" }, cwd)).toMatchObject({ entryPoints: ["b"] });
    expect(await parse("status --target c", { CIRUELA_TARGET: "b" }, cwd)).toMatchObject({
      entryPoints: ["c"],
    });
    expect(await parse("status --target d", {}, cwd)).toContain('has no target "d": use a, b or c');
    expect(await parse("sync", {}, cwd)).toContain("project: the target a has no source");
    expect(await parse("ls", {}, cwd)).toContain("project: the target a has no destination");
    expect(errorOf(createProject({ "ciruela.yaml": targets }))).toContain("add --target with a, b or c");
  });

  test("mentions `ciruela init` if there is no project file", async () => {
    for (const line of ["sync", "status", "rollback", "status --target a"])
      expect(await parse(line, {}, createProject({}))).toContain("`ciruela init`");
  });
});

test.each([
  "status web9",
  "sync --replace a:/b/c",
  "watch -d /srv/a",
  "mount status a",
  "mount list",
  "upload -d a",
])("ignores even an invalid project file: %s", async (line) => {
  const broken = createProject({ "ciruela.yaml": "[" });
  expect(await parse(line, { CIRUELA_TARGET: "a" }, broken)).toEqual(
    await parse(line, {}, createProject({})),
  );
});

test("`sync -d` overrides the destination of a target, and is rejected wherever it would be ignored", async () => {
  expect(await parse("sync -d /preview/pr-1")).toMatchObject({
    uploads: [{ source: "build", path: "/preview/pr-1", mode: "replace" }],
  });
  expect(await parse("sync -d /preview")).toContain('destination: --dir "/preview": ');
  for (const rest of ["web1", "--replace a:/site/a web1", "--replace a:/site/a --target live"])
    expect(await parse(`sync -d /site/current ${rest}`)).toContain("usage: --dir applies only to the source");
});

test.each(["status", "doctor"])("`%s --all` ignores the destination of a target", async (command) => {
  expect(await parse(command)).toMatchObject({ path: "/site/current" });
  expect(await parse(`${command} --all`)).toMatchObject({ path: null });
  expect(await parse(`${command} --all -d /site`)).toContain("cannot be used with");
});

test("rejects --target together with a host", async () => {
  expect(await parse("status --target live web9")).toContain('remove either it or "web9"');
});

describe("the search for the file", () => {
  test("continues in parent directories, and resolves paths against the file", () => {
    const cwd = join(createProject({ "ciruela.yaml": SAMPLE, "a/b/file": "" }), "a/b");
    expect(findTarget(null, cwd)).toMatchObject({
      value: { file: "../../ciruela.yaml", source: "../../build" },
    });
  });

  test("ends at the root of a Git repository, and below a world-writable directory", () => {
    const top = createProject({ "ciruela.yaml": SAMPLE, "clone/.git/HEAD": "", "plain/file": "" });
    expect(findTarget(null, join(top, "clone"))).toEqual({ ok: true, value: null });
    chmodSync(top, 0o1777);
    expect(findTarget(null, join(top, "plain"))).toEqual({ ok: true, value: null });
  });

  test("names a misnamed or duplicate file", () => {
    expect(errorOf(createProject({ "ciruela.yaml.txt": SAMPLE }))).toContain("rename it to ciruela.yaml");
    expect(errorOf(createProject({ "ciruela.yaml": SAMPLE, "ciruela.yml": "" }))).toContain("keep only one");
  });
});

describe("canary", () => {
  const withCanary = (value: string) => createProject({ "ciruela.yaml": `${SAMPLE}    canary: ${value}\n` });
  const ONE = { kind: "count", servers: 1 };

  test.each<[string, object | null]>([
    ...["1", "1,all", "1, all", '"1,all"', "[1]", "[1, all]", "\n      - 1\n      - all"].map(
      (value): [string, object] => [value, [ONE]],
    ),
    ["[1, 10%, all]", [ONE, { kind: "share", percent: 10 }]],
    ["web1", [{ kind: "name", name: "web1" }]],
    ["all", null],
  ])("takes the steps %j", async (value, canary) => {
    expect(await parse("sync", {}, withCanary(value))).toMatchObject({ canary });
  });

  test.each(["", "[]", "0", "1 all", "all,1", "1,,all", "false", "none", "$STEPS", "{a: 1}", "[[1]]"])(
    "rejects %j, with its line",
    (value) => expect(errorOf(withCanary(value))).toMatch(/ciruela\.yaml:13:\d+: /),
  );

  test.each<[string, object | null]>([
    ["sync --dry-run", [ONE]],
    ["sync --target live --replace a:/b/c --append a:/b/d", [ONE]],
    ["promote --from /b/c --to live", [ONE]],
    ["sync --canary 2", [{ kind: "count", servers: 2 }]],
    ["sync --canary all", null],
    ["promote --from /b/c --to live --canary all", null],
    ["promote --from live --to /b/c web9", null],
    ["sync --replace a:/b/c web1", null],
    ["sync --replace a:/b/c --canary all web1 web2", null],
    ["release stop", null],
    ["release retry", null],
    ["release retry --canary all", null],
  ])("gives `%s` the steps %j", async (line, canary) => {
    expect(await parse(line, {}, withCanary("1,all"))).toMatchObject({ canary });
  });

  test.each(["rollback", "put-file -s a -f /a", "patch --remove /a", "edit -f /a"])(
    "does not apply to `%s`",
    async (line) => {
      const parsed = await parse(line, {}, withCanary("1,all"));
      expect(parsed).toHaveProperty("project");
      expect(parsed).not.toHaveProperty("canary");
    },
  );
});

test.each<[string, string]>([
  ["CRLF", SAMPLE.replaceAll("\n", "\r\n")],
  ["a byte order mark", `\ufeff${SAMPLE}`],
  ["trailing spaces", SAMPLE.replaceAll("\n", "  \n")],
  ["hosts on one line", SAMPLE.replace(/\[web1.*/, "web1, web2:8000")],
  ["a source with ./ and a slash", SAMPLE.replace("build", "./build/")],
  [
    "patterns as a block of text",
    SAMPLE.replace(/exclude:\n.*\n.*\n/, "exclude: |\n      .git\n      *.map\n"),
  ],
])("reads the same target from a file with %s", (_, text) => {
  const targetsOf = (each: string) => parseProjectFile("f", Buffer.from(each)).project?.targets;
  expect(targetsOf(SAMPLE)).toMatchObject([{ hosts: HOSTS, exclude: [".git", "*.map"] }]);
  expect(targetsOf(text)).toEqual(targetsOf(SAMPLE));
});

test.each<[string, string, string]>([
  ["source: build", "source: ../build", '6:13: source "../build" is outside the project'],
  ["source: build", "source: build/../..", '6:13: source "build/../.." is outside the project'],
  ["source: build", "source: /etc", "is outside the project"],
  ["source: build", "source: ~/.ssh", "is outside the project"],
  ["source: build", "source: C:/build", "is outside the project"],
  ["source: build", "source: ..\\build", "contains a backslash"],
  ["source: build", "source: $OUT", "variables are not expanded"],
  ["source: build", "sorce: build", '6:5: unknown option "sorce": did you mean source?'],
  ["source: build", "editor: sh", '6:5: unknown option "editor"'],
  [
    '"*.map"',
    "*.map",
    '10:9: a value that starts with * has a special meaning in YAML: put it in quotes: "*.map"',
  ],
  [
    '"*.map"',
    "!keep",
    '10:9: a value that starts with ! has a special meaning in YAML: put it in quotes: "!keep"',
  ],
  [".git", ".git\n        - .env", '9:9: the pattern ".git - .env" continues on the next line'],
  [".git", ".git, *.bak", '9:9: the pattern ".git, *.bak" is a comma-separated list'],
  [".git", "./.git", '9:9: the pattern "./.git" starts with ./'],
  ["web1", "http://web1", '3:13: "http://web1": not a valid host'],
  [FINGERPRINT, "cluster.txt", '4:14: "cluster.txt" is not a fingerprint'],
  ["~/.ssh/deploy", "/dev/null", '5:5: identity "/dev/null" is not a regular file'],
  ["/site/current", "/site/current/", '7:18: the destination "/site/current/" ends with a slash'],
  ["majority", "most", '11:14: confirm is "most": use auto, majority, all or a number'],
  ["//proxy", "//user:secret@proxy", "12:12: proxy contains credentials"],
  ["    source", "\tsource", "6:1: the line is indented with a tab: indent with spaces"],
  ["    proxy", "  proxy", "12:3: proxy is outside any target"],
  ["    proxy", "proxy", "12:1: proxy is outside any target"],
  ["    hosts", "    _hosts", '2:3: the target "live" has no hosts'],
  ["targets:", "default: other\ntargets:", '1:10: there is no target "other": use live'],
])("reports the position and cause when %s becomes %s", (from, to, message) => {
  const error = errorOf(createProject({ "ciruela.yaml": SAMPLE.replace(from, to) }));
  expect(error).toMatch(/^ciruela\.yaml:\d+:\d+: [^\n]*$/);
  expect(error).toContain(message);
  expect(error).not.toContain("secret");
});

test("accepts a target that is named like a setting", () => {
  expect(errorOf(createProject({ "ciruela.yaml": SAMPLE.replace("live", "proxy") }), "proxy")).toBeNull();
});

test("rejects a source that leaves the project through a symbolic link", () => {
  const cwd = createProject();
  symlinkSync(sample, join(cwd, "build"));
  expect(errorOf(cwd)).toContain('ciruela.yaml:6:5: source "build" leads outside the project');
});

test("adds a target without changing comments, line endings or the target that commands use", () => {
  const text = `# Ours.\n${SAMPLE}`.replaceAll("\n", "\r\n");
  const { project } = parseProjectFile("f", Buffer.from(text));
  const [live] = project?.targets ?? [];
  if (live === undefined) throw new Error("the sample has no target");
  const added = {
    ...live,
    name: "1.0",
    confirm: 2,
    hosts: ["[::1]:1"],
    exclude: ["!a", "*.b", "null", "c: d"],
    executable: ["*.sh", "!lib.sh"],
  };
  const extended = addTarget(text, project, added);
  expect(extended).toContain("# Ours.\r\n");
  expect(extended).not.toMatch(/[^\r]\n/);
  expect(parseProjectFile("f", Buffer.from(extended)).project).toMatchObject({
    defaultTarget: "live",
    targets: [live, added],
  });
  for (const fresh of [addTarget("", null, added), addTarget("# Empty.\ntargets:\n", null, added)])
    expect(parseProjectFile("f", Buffer.from(fresh)).project?.targets).toEqual([added]);
});

test("init writes on-ambiguity into a new file, and into no other that does not have it", () => {
  const projectOf = (text: string) => parseProjectFile("f", Buffer.from(text)).project;
  const [live] = projectOf(SAMPLE)?.targets ?? [];
  if (live === undefined) throw new Error("the sample has no target");
  expect(projectOf(formatNewProject(live))?.targets).toEqual([{ ...live, "on-ambiguity": "refuse" }]);
  const rulesAfterAdding = (text: string) =>
    projectOf(addTarget(text, projectOf(text), { ...live, name: "next" }))?.targets.map(
      (each) => each["on-ambiguity"],
    );
  expect(rulesAfterAdding("")).toEqual([null]);
  expect(rulesAfterAdding(SAMPLE)).toEqual([null, null]);
  expect(rulesAfterAdding(formatNewProject(live))).toEqual(["refuse", "refuse"]);
  expect(rulesAfterAdding(`${SAMPLE}    on-ambiguity: warn\n`)).toEqual(["warn", "warn"]);
});
