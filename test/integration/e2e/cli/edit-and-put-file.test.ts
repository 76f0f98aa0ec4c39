/**
 * Tests `edit` and `put-file`, which change one file of a deployed directory without a local copy of the other files.
 *
 * @module-tag portable
 */
import { randomBytes } from "node:crypto";
import {
  chmodSync,
  copyFileSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from "node:fs";
import { spawn } from "node:child_process";
import { dirname } from "node:path";
import { shellQuote } from "../../../../adapters/client/report/text-formatting.ts";
import { afterAll, afterEach, beforeAll, describe, expect, test } from "vitest";
import { digestTree } from "../../../../adapters/demo/tree-digest.ts";
import { build } from "../../../support/ensure-built.ts";
import {
  type ProcessResult,
  collectOutput,
  type Environment,
  until,
} from "../../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../../support/rig/server-config.ts";

const SERVERS = [1, 2, 3];
let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.27");
  await rig.startAll(3);
  const source = rig.path("source");
  mkdirSync(`${source}/sub/empty`, { recursive: true });
  writeFileSync(`${source}/data.json`, `{"rate": 1}\n`);
  writeFileSync(`${source}/run`, "#!/bin/sh\n");
  chmodSync(`${source}/run`, 0o755);
  writeFileSync(`${source}/sub/large`, randomBytes(300_000));
  symlinkSync("../data.json", `${source}/sub/link`);
  const sent = await rig.sync("--replace", `${source}:/site/current`, rig.addressOf(1));
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

/** Returns an environment whose editor is a shell script. The script receives the file as `$1`. */
const editor = (script: string): Environment => ({ CIRUELA_EDITOR: rig.script(script) });

const current = (server: number, path = "") => `${rig.rootOf(server)}/current${path}`;
const edit = (file: string, environment: Environment, ...more: readonly string[]) =>
  rig.client(rig.signed("edit", "-d", "/site/current", "-f", file, ...more, rig.addressOf(2)), environment);
const put = (local: string, file: string, ...more: readonly string[]) =>
  rig.client(
    rig.signed("put-file", "-d", "/site/current", "-s", local, "-f", file, ...more, rig.addressOf(1)),
  );

/** Returns a shell command that simulates another client uploading `file` while the editor is open. */
function competingUploadCommand(file: string, content: string): string {
  const local = rig.path(`other-${randomBytes(4).toString("hex")}`);
  writeFileSync(local, content);
  const hosts = SERVERS.map((each) => rig.addressOf(each));
  const args = rig.signed("put-file", "-d", "/site/current", "-s", local, "-f", file, ...hosts);
  return `${rig.commandLine(args)} >/dev/null 2>&1`;
}

const temporaryFiles = () => readdirSync(rig.path("tmp")).filter((name) => name.startsWith("ciruela-file-"));

/** Reads and deletes the edits that a failed `edit` saved, and checks that it left no other temporary files. */
function takeSavedEdits({ stderr }: ProcessResult): string {
  const savedFile = /your edits are kept in "([^"]+)"/.exec(stderr)?.[1] ?? "";
  const text = readFileSync(savedFile, "utf8");
  expect(temporaryFiles()).toHaveLength(1);
  rmSync(dirname(dirname(savedFile)), { recursive: true });
  return text;
}
afterEach(() => expect(temporaryFiles()).toEqual([]));

const INTERRUPT = "\u0003"; // The Ctrl-C character.

/** Runs `edit` in a pseudo-terminal, and types each answer when its prompt appears. */
async function editAtTerminal(
  script: string,
  answers: readonly (readonly [question: RegExp, answer: string])[],
): Promise<{ readonly status: number | null; readonly output: string }> {
  const args = rig.signed("edit", "-d", "/site/current", "-f", "/data.json", rig.addressOf(2));
  const child = rig.spawnAtTerminal(args, editor(script));
  let output = "";
  let consumed = 0;
  child.stdout?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  const ended = new Promise<number | null>((done) => child.once("close", done));
  for (const [prompt, answer] of answers) {
    await until(
      `the prompt ${prompt} appears`,
      () => child.exitCode !== null || prompt.test(output.slice(consumed)),
    );
    consumed = output.length;
    child.stdin?.write(answer === INTERRUPT ? answer : `${answer}\n`);
  }
  return { status: await ended, output };
}

async function waitForContentOnAllServers(path: string, content: Buffer): Promise<void> {
  await until(`all have ${path}`, () =>
    SERVERS.every(
      (server) => existsSync(current(server, path)) && readFileSync(current(server, path)).equals(content),
    ),
  );
}

test("`edit` deploys the edited file to every server, and preserves the content and inodes of the other files", async () => {
  const inodes = SERVERS.map((server) => statSync(current(server, "/sub/large")).ino);
  const ended = await edit("/data.json", editor(`sed -i s/1/2/ "$1"`));
  expect(ended).toMatchObject({ status: 0, stdout: expect.stringMatching(/^safe to disconnect: /) });
  await waitForContentOnAllServers("/data.json", Buffer.from(`{"rate": 2}\n`));
  expect(SERVERS.map((server) => statSync(current(server, "/sub/large")).ino)).toEqual(inodes);
  expect(statSync(current(3, "/run")).mode & 0o777).toBe(0o755);
  expect(existsSync(current(3, "/sub/empty"))).toBe(true);
  expect(readFileSync(current(2, "/sub/link"), "utf8")).toBe(`{"rate": 2}\n`);
  const trees = SERVERS.map((server) => digestTree(current(server)).digest);
  expect(new Set(trees).size).toBe(1);
});

test("keeps the executable bit of an edited file", async () => {
  expect(await edit("/run", editor(`echo exit 0 >> "$1"`))).toMatchObject({ status: 0 });
  await waitForContentOnAllServers("/run", Buffer.from("#!/bin/sh\nexit 0\n"));
  for (const server of SERVERS) expect(statSync(current(server, "/run")).mode & 0o777).toBe(0o755);
});

test("names the temporary directory as the source of a small change, as earlier releases do", async () => {
  const rows = parseJsonRows(await edit("/run", editor(`echo >> "$1"`), "--json", "--confirm", "all"));
  expect(rows.find(({ type }) => type === "scan")).toMatchObject({
    source: expect.stringMatching(/.\/tree$/),
  });
});

test("does not upload backup files that the editor creates", async () => {
  const ended = await edit("/sub/large", editor(`cp "$1" "$1~"; sed -i.bak '1s/^/x/' "$1"`));
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
  await until(
    "all servers have the same tree",
    () => new Set(SERVERS.map((each) => digestTree(current(each)).digest)).size === 1,
  );
  expect(readdirSync(current(1, "/sub")).toSorted()).toEqual(["empty", "large", "link"]);
});

test("accepts an editor command with shell arguments, and an editor path that contains spaces", async () => {
  const script = rig.script(`echo "$1" > "$2"`);
  expect(await put(script, "/words")).toMatchObject({ status: 0 });
  expect(await edit("/words", { CIRUELA_EDITOR: `${script} 'one word'` })).toMatchObject({ status: 0 });
  await waitForContentOnAllServers("/words", Buffer.from("one word\n"));
  const blank = rig.path("my editor");
  renameSync(rig.script(`echo blank > "$1"`), blank);
  expect(await edit("/words", { CIRUELA_EDITOR: blank })).toMatchObject({ status: 0 });
  await waitForContentOnAllServers("/words", Buffer.from("blank\n"));
});

describe("an unsuccessful edit leaves the servers unchanged", () => {
  const before = () => SERVERS.map((server) => digestTree(current(server)).digest);
  test.each([
    ["the editor changes nothing", "true", 0, /file is unchanged.*code --wait/],
    ["the editor fails without writing", "exit 7", 1, /exited with status 7/],
    ["the editor removes the file", `rm "$1"`, 1, /removed the file/],
    ["the editor does not exist", null, 1, /cannot be started \(ENOENT\)/],
  ])("`edit` uploads nothing when %s", async (_, script, status, expectedError) => {
    const trees = before();
    const environment = script === null ? { CIRUELA_EDITOR: rig.path("absent") } : editor(script);
    const ended = await edit("/data.json", environment);
    expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
    expect(ended.stderr).not.toContain("your edits are kept");
    expect(before()).toEqual(trees);
  });

  test.each([
    ["exits with an error", "exit 7", 1, /exited with status 7: nothing was uploaded/],
    ["is killed", "kill -KILL $$", 1, /was terminated by SIGKILL: nothing was uploaded/],
    ["is still running when the client gets SIGTERM", "kill -TERM $PPID; sleep 1", 143, /SIGTERM/],
  ])(
    "saves the edits locally when the editor has written the file and %s",
    async (_, script, status, expectedError) => {
      const trees = before();
      const ended = await edit("/data.json", editor(`echo written > "$1"; ${script}`));
      expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
      expect(takeSavedEdits(ended)).toBe("written\n");
      expect(before()).toEqual(trees);
    },
  );

  test.each([
    ["/no/such", 3, /no_such_file/],
    ["/sub", 3, /is_a_directory/],
    ["/sub/link", 3, /is_a_link/],
    ["/data.json/x", 3, /not_a_directory/],
    ["data.json", 1, /--file/],
    ["/sub/../data.json", 1, /--file/],
  ])("`edit` rejects the invalid file argument %s", async (file, status, expectedError) => {
    const ended = await edit(file, editor("exit 9"));
    expect(ended).toMatchObject({ status, stdout: "", stderr: expect.stringMatching(expectedError) });
  });

  test("`edit` fails when the virtual path does not exist or the server is unreachable", async () => {
    const at = (path: string, server: number) =>
      rig.client(rig.signed("edit", "-d", path, "-f", "/a", rig.addressOf(server)));
    expect(await at("/site/absent", 1)).toMatchObject({
      status: 3,
      stderr: expect.stringMatching(/nothing_there/),
    });
    expect(await at("/site/current", 99)).toMatchObject({
      status: 3,
      stderr: expect.stringMatching(/unreachable/),
    });
  });

  test("`edit` saves the edits locally when another client deploys a new version while the editor is open", async () => {
    const ended = await edit(
      "/data.json",
      editor(`${competingUploadCommand("/data.json", "{}")}\necho mine > "$1"`),
    );
    expect(ended).toMatchObject({ status: 3, stdout: "" });
    expect(ended.stderr).toMatch(/replace_doesnt_match_index/);
    expect(ended.stderr).toMatch(/superseded: .* run the command again, or use --redo/);
    expect(takeSavedEdits(ended)).toBe("mine\n");
    await waitForContentOnAllServers("/data.json", Buffer.from("{}"));
  });

  test("`edit` fails when another client has made the identical change, so that two increments cannot both count", async () => {
    const ended = await edit(
      "/data.json",
      editor(`${competingUploadCommand("/data.json", "2")}\nprintf 2 > "$1"`),
    );
    expect(ended).toMatchObject({ status: 3, stderr: expect.stringMatching(/superseded/) });
    expect(takeSavedEdits(ended)).toBe("2");
  });

  test("saves the edits locally when another client changed the same file, even with --redo", async () => {
    const script = `${competingUploadCommand("/data.json", "theirs")}\necho mine > "$1"`;
    const ended = await edit("/data.json", editor(script), "--redo", "3");
    expect(ended).toMatchObject({ status: 3, stdout: "" });
    expect(ended.stderr).toMatch(/another deployment changed this file while you were editing it/);
    expect(takeSavedEdits(ended)).toBe("mine\n");
    await waitForContentOnAllServers("/data.json", Buffer.from("theirs"));
  });
});

test("a failed `edit` prints a put-file command that uploads the saved edits when pasted into a shell", async () => {
  const key = rig.path("key with 'quotes'");
  copyFileSync(rig.keyFile, key);
  const args = ["edit", "-i", key, "-k", "KEY", "-d", "/site/current", "-f", "/data.json", rig.addressOf(2)];
  const environment = { KEY: readFileSync(rig.keyFile, "utf8"), TMPDIR: rig.path("tmp") };
  const ended = await rig.client(args, { ...environment, ...editor(`echo pasted > "$1"; exit 1`) });
  const [, command = ""] = / the deployed file with them, run: (.*)/.exec(ended.stderr) ?? [];
  expect(command).toMatch(/^ciruela --port [0-9]+ put-file -i '/);
  const program = `ciruela() { ${[process.execPath, CLIENT_PROGRAM].map(shellQuote).join(" ")} "$@"; }`;
  const pasted = await collectOutput(
    spawn("bash", ["-c", `${program}; ${command}`], { env: rig.environment(environment) }),
  );
  expect(pasted, pasted.stderr).toMatchObject({ status: 0 });
  await waitForContentOnAllServers("/data.json", Buffer.from("pasted\n"));
  expect(takeSavedEdits(ended)).toBe("pasted\n");
});

test.each([0, 1, 32_768, 65_536, 10_000_000])(
  "`edit` can change a file of %i bytes that `put-file` uploaded",
  async (size) => {
    const local = rig.path(`local-${size}`);
    const content = randomBytes(size);
    writeFileSync(local, content);
    expect(await put(local, `/new/deep/${size}`)).toMatchObject({ status: 0 });
    await waitForContentOnAllServers(`/new/deep/${size}`, content);
    const ended = await edit(`/new/deep/${size}`, editor(`printf x >> "$1"`));
    expect(ended).toMatchObject({ status: 0 });
    await waitForContentOnAllServers(`/new/deep/${size}`, Buffer.concat([content, Buffer.from("x")]));
  },
);

test("put-file keeps the executable bit of an existing file, and copies the local bit to a new file", async () => {
  const local = rig.path("tool");
  writeFileSync(local, "#!/bin/sh\nexit 1\n", { mode: 0o755 });
  expect(await put(local, "/tool", "--json")).toMatchObject({ status: 0 });
  expect(await put(local, "/data.json")).toMatchObject({ status: 0 });
  await waitForContentOnAllServers("/data.json", readFileSync(local));
  for (const server of SERVERS) {
    expect(statSync(current(server, "/tool")).mode & 0o777).toBe(0o755);
    expect(statSync(current(server, "/data.json")).mode & 0o777).toBe(0o644);
  }
  expect(await put(rig.path("nowhere"), "/x")).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/--source/),
  });
  expect(await put(local, "/sub")).toMatchObject({
    status: 3,
    stderr: expect.stringMatching(/is_a_directory/),
  });
});

test("put-file warns when --file repeats the deployed path", async () => {
  writeFileSync(rig.path("flags"), "{}");
  const { stderr } = await put(rig.path("flags"), "/site/current/flags.json");
  expect(stderr).toContain('so this creates "/site/current/site/current/flags.json"');
});

test("put-file reads from a pipe and from a /proc file that reports no size", async () => {
  const args = rig.signed("put-file", "-d", "/site/current", "-f", "/piped", "-s");
  const line = (source: string) => `${rig.commandLine(args)} ${source} ${rig.addressOf(1)}`;
  for (const [shell, content] of [
    [`echo stdin | ${line("/dev/stdin")}`, "stdin\n"],
    [`echo dash | ${line("-")}`, "dash\n"],
    [line("<(echo command)"), "command\n"],
    [line("/proc/version"), readFileSync("/proc/version", "utf8")],
  ] as const) {
    const ended = await collectOutput(spawn("bash", ["-c", shell], { env: rig.environment() }));
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
    await waitForContentOnAllServers("/piped", Buffer.from(content));
  }
});

test("`put-file` suggests a fix when the file name is too long, or when --source is a directory or unreadable", async () => {
  const local = rig.path("short");
  writeFileSync(local, "short");
  expect(await put(local, `/${"n".repeat(300)}`)).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/^error: --file .* choose a shorter name$/m),
  });
  expect(await put(rig.path("source"), "/x")).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(/^error: --source .* is a directory: specify a file$/m),
  });
  // `/proc/self/mem` can be opened, but reading its first page fails even for root.
  expect(await put("/proc/self/mem", "/x")).toMatchObject({
    status: 1,
    stderr: expect.stringMatching(
      /^error: --source .* cannot be read \(EIO\): check that it exists and is readable$/m,
    ),
  });
});

test.each([
  ["without --confirm", "mine", []],
  ["with --confirm all", "mine too", ["--confirm", "all"]],
])(
  "`edit --redo` preserves another client's concurrent change to a different file, %s",
  async (_, mine, more) => {
    const script = `${competingUploadCommand("/theirs", `beside ${mine}`)}\necho ${mine} > "$1"`;
    const ended = await edit("/data.json", editor(script), "--redo", "1", ...more);
    expect(ended).toMatchObject({
      status: 0,
      stderr: expect.stringMatching(/superseded: .* reapplying your change on top of it/),
    });
    await waitForContentOnAllServers("/data.json", Buffer.from(`${mine}\n`));
    await waitForContentOnAllServers("/theirs", Buffer.from(`beside ${mine}`));
  },
);

test("all concurrent put-file commands succeed with --redo", async () => {
  const files = [1, 2, 3].map((each) => `/turn-${each}`);
  const ended = await Promise.all(
    files.map((file) => {
      const local = rig.path(file);
      writeFileSync(local, file);
      return put(local, file, "--redo", "20");
    }),
  );
  expect(ended.map(({ status, stderr }) => (status === 0 ? 0 : stderr))).toEqual([0, 0, 0]);
  for (const file of files) await waitForContentOnAllServers(file, Buffer.from(file));
});

describe("edit in a terminal", () => {
  const upload = /Upload it to \/site\/current\? /;
  test("shows a diff and prompts before uploading, and saves the edits locally if the user declines", async () => {
    const content = readFileSync(current(1, "/data.json"));
    const { status, output } = await editAtTerminal(`echo other > "$1"`, [[upload, "n"]]);
    expect(status).toBe(1);
    expect(output).toMatch(
      /--- \/data\.json\r\n\+\+\+ \/data\.json \(edited\)\r\n@@ .*@@\r\n-.*\r\n\+other\r\n/,
    );
    expect(takeSavedEdits({ status, stdout: "", stderr: output })).toBe("other\n");
    await waitForContentOnAllServers("/data.json", content);
  });

  test("prints where the edits are saved when the user presses Ctrl-C at the prompt", async () => {
    const { status, output } = await editAtTerminal(`echo other > "$1"`, [[upload, INTERRUPT]]);
    expect(status).toBe(130);
    expect(takeSavedEdits({ status, stdout: "", stderr: output })).toBe("other\n");
  });

  test("merges the edit with a concurrent change to another line of the same file", async () => {
    writeFileSync(rig.path("lines"), "a\nb\nc\nd\n");
    expect(await put(rig.path("lines"), "/data.json")).toMatchObject({ status: 0 });
    const script = `${competingUploadCommand("/data.json", "a\nb\nc\ntheirs\n")}\nsed -i s/^a/mine/ "$1"`;
    const { status, output } = await editAtTerminal(script, [
      [upload, "y"],
      [/Apply your change to it\? /, "y"],
      [/was merged with it.*Upload it to/s, "y"],
    ]);
    expect({ status, output }).toMatchObject({ status: 0 });
    await waitForContentOnAllServers("/data.json", Buffer.from("mine\nb\nc\ntheirs\n"));
  });

  test("offers to reapply the edit on top of a concurrent upload", async () => {
    const script = `${competingUploadCommand("/theirs", "again")}\necho "$PPID" > "$1"`;
    const answers = [
      [upload, "y"],
      [/superseded: .*Apply your change to it\? /, "y"],
      [upload, "yes"],
    ] as const;
    const { status, output } = await editAtTerminal(script, answers);
    expect({ status, shown: output }).toMatchObject({ status: 0 });
    await waitForContentOnAllServers("/theirs", Buffer.from("again"));
    expect(readFileSync(current(1, "/data.json"), "utf8")).toMatch(/^[0-9]+\n$/);
  });
});
