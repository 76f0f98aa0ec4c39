/**
 * Tests `ciruela watch` with a real server, both on a local directory and on a virtual path that it follows through the
 * server.
 *
 * @module-tag ci
 */
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, parseJsonRows } from "../../../support/rig/cluster-rig.ts";
import { checkedPid } from "../../../support/rig/process-ids.ts";

let rig: ClusterRig;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.106");
  host = rig.addressOf(1);
  await rig.startAll(1);
});
afterAll(() => rig.close());

async function put(name: string, text: string): Promise<void> {
  const source = writeFileTree(rig.path(`source-${name}`), { a: text });
  const ended = await rig.sync("--replace", `${source}:/site/${name}`, host);
  expect(ended, ended.stderr).toMatchObject({ status: 0 });
}

const directoryOf = (name: string): string => join(rig.rootOf(1), name);
/** Returns only complete lines, because a shell creates a file before it writes to it. */
const linesIn = (file: string): readonly string[] =>
  existsSync(file) ? readFileSync(file, "utf8").split("\n").slice(0, -1) : [];

/** Terminates a running client and returns its result. */
async function stopClient(client: ChildProcess): ReturnType<typeof collectOutput> {
  const ended = collectOutput(client);
  client.kill("SIGTERM");
  return ended;
}

test("`watch` runs its command at startup and for each new version, but only once for versions that arrive while the command runs", async () => {
  await put("local", "1");
  const [runs, gate] = [rig.path("runs"), rig.path("gate")];
  const program = rig.script(`cat "$CIRUELA_DIR/a" >> ${runs}; echo " $1" >> ${runs}
while [ -e ${gate} ]; do sleep 0.05; done`);
  const client = rig.spawnClient(["watch", "-d", directoryOf("local"), "--", program, "in {}"]);
  const expectedLine = (text: string): string => `${text} in ${directoryOf("local")}`;
  await until("the command runs at startup", () => linesIn(runs).includes(expectedLine("1")));
  writeFileSync(gate, "");
  await put("local", "2");
  await until("the command runs for the second version", () => linesIn(runs).includes(expectedLine("2")));
  await put("local", "3");
  await put("local", "4"); // The command is still running for version 2.
  rmSync(gate);
  await until("the command runs for the last version", () => linesIn(runs).includes(expectedLine("4")));
  expect(await stopClient(client)).toMatchObject({ status: 143, stderr: "" });
  expect(linesIn(runs)).toEqual(["1", "2", "4"].map(expectedLine));
});

test("`watch` through a server passes the new and old image IDs and the local directory to its command", {
  tags: "full",
}, async () => {
  await put("asked", "1");
  const runs = rig.path("runs-asked");
  const program = rig.script(
    `echo "$CIRUELA_PATH $CIRUELA_IMAGE $CIRUELA_OLD_IMAGE $(cat "$CIRUELA_DIR/a")" >> ${runs}; exit 3`,
  );
  const client = rig.spawnClient(["watch", "-d", "/site/asked", host, "--", program]);
  await until("the command runs at startup", () => linesIn(runs).length === 1);
  await put("asked", "2");
  await until("the command runs for the new version", () => linesIn(runs).length === 2);
  const ended = await stopClient(client);
  expect(ended.status).toBe(143);
  expect(ended.stderr).toMatch(/^warning: ".*" exited with status 3$/m);
  const [first = "", second = ""] = linesIn(runs);
  const [, image] = /^\/site\/asked ([0-9a-f]{64})  1$/.exec(first) ?? [];
  expect(image).toBeDefined();
  expect(second).toMatch(new RegExp(`^/site/asked [0-9a-f]{64} ${image} 2$`));
});

test("`watch --json` prints an object for each version, including the first version of a new path", async () => {
  const clients = [[directoryOf("new")], ["/site/new", host]].map((args) =>
    rig.spawnClient(["watch", "--json", "-d", ...args]),
  );
  let seen = "";
  for (const each of clients) each.stdout?.on("data", (bytes: Buffer) => (seen += bytes.toString()));
  const ended = clients.map((each) => collectOutput(each));
  await put("new", "1");
  await until("both clients report the version", () => seen.split('"type":"version"').length === 3);
  for (const each of clients) each.kill("SIGTERM");
  const [localRows, remoteRows] = (await Promise.all(ended)).map(parseJsonRows);
  const directory = directoryOf("new");
  expect(localRows).toMatchObject([{ type: "version", directory }, { status: 143 }]);
  expect(remoteRows).toMatchObject([
    { type: "version", path: "/site/new", old_image: null, directory },
    { status: 143 },
  ]);
});

test("--only-new skips the version that exists at startup", { tags: "full" }, async () => {
  await put("later", "first");
  for (const args of [[directoryOf("later")], ["/site/later", host]]) {
    const program = ["--", "cat", `${directoryOf("later")}/a`];
    const client = rig.spawnClient(["watch", "--only-new", "-d", ...args, ...program]);
    const seen: string[] = [];
    client.stdout?.on("data", (bytes: Buffer) => seen.push(bytes.toString()));
    // Keep uploading until the command runs, because a version that arrives before the client has started does not
    // count as new.
    for (let version = 0; seen.length === 0; version++) await put("later", `next ${args.length} ${version}`);
    await stopClient(client);
    expect(seen[0]).toMatch(new RegExp(`^next ${args.length} `));
  }
});

test("`watch` retries while the server is down, and reports new versions after the server restarts", {
  tags: "full",
}, async () => {
  await put("away", "1");
  const client = rig.spawnClient([
    "watch",
    "-d",
    "/site/away",
    host,
    "--",
    "cat",
    `${directoryOf("away")}/a`,
  ]);
  const seen = { stdout: "", stderr: "" };
  client.stdout?.on("data", (bytes: Buffer) => (seen.stdout += bytes.toString()));
  client.stderr?.on("data", (bytes: Buffer) => (seen.stderr += bytes.toString()));
  await until("the client reports the first version", () => seen.stdout === "1");
  await rig.stop(1);
  await until("the client reports that the server is down", () =>
    seen.stderr.includes("no server is responding; retrying"),
  );
  await rig.start(1);
  await put("away", "2");
  await until("the client reports the second version", () => seen.stdout === "12");
  expect((await stopClient(client)).status).toBe(143);
  expect(seen.stderr).toMatch(
    /^warning: .*: no server is responding; retrying\n.*: a server is responding again\n$/,
  );
});

test("`watch` warns when its command cannot be started, and tries again for the next version", {
  tags: "full",
}, async () => {
  await put("replaced", "1");
  const runs = rig.path("runs-replaced");
  const program = rig.script(`cat "$CIRUELA_DIR/a" >> ${runs}; echo >> ${runs}`);
  const client = rig.spawnClient(["watch", "--json", "-d", directoryOf("replaced"), "--", program]);
  let output = "";
  client.stdout?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  await until("the command runs at startup", () => linesIn(runs).includes("1"));
  renameSync(program, `${program}.old`);
  await put("replaced", "2");
  const report =
    /"type":"warning","reason":"source","message":".* cannot be started \(ENOENT\): there is no such file"/;
  await until("the missing command is reported", () => report.test(output));
  renameSync(`${program}.old`, program);
  await put("replaced", "3");
  await until("the command runs again", () => linesIn(runs).includes("3"));
  expect((await stopClient(client)).status).toBe(143);
  expect(linesIn(runs)).toEqual(["1", "3"]);
});

test.each([
  ["without a terminal", "setsid", ["--wait", "sh", "-c"]],
  ["in a terminal", "script", ["-qe", "/dev/null", "-c"]],
])(
  "sending SIGTERM to `watch` also terminates the child processes of its command (%s)",
  { tags: "full" },
  async (name, wrapper, args) => {
    const slug = name.replaceAll(" ", "-");
    await put(slug, "1");
    const pids = rig.path(slug);
    const program = rig.script(`sleep 1000 & echo "$PPID $!" > ${pids}; wait`);
    const line = rig.commandLine(["watch", "-d", directoryOf(slug), "--", program]);
    // Keep the shell running, because closing the terminal would also kill the child processes.
    const shell = spawn(wrapper, [...args, `${line}; cat`], { stdio: ["pipe", "ignore", "ignore"] });
    await until("the command is running", () => linesIn(pids).length === 1);
    const [watch, sleep] = (linesIn(pids)[0] ?? "").split(" ").map(Number);
    process.kill(checkedPid(watch), "SIGTERM");
    const sleeping = `/proc/${checkedPid(sleep)}/cmdline`; // This file is empty once the process has exited.
    await until(
      "the child process exits",
      async () => (await readFile(sleeping, "utf8").catch(() => "")) === "",
    );
    shell.stdin.end();
    await collectOutput(shell);
  },
);

test("`watch` exits with status 0 when its stdout pipe is closed", { tags: "full" }, async () => {
  await put("piped", "1");
  const client = rig.spawnClient(["watch", "-d", directoryOf("piped")]);
  const ended = new Promise((done) => client.once("exit", done));
  await new Promise<void>((done) => client.stdout?.once("data", () => done()));
  client.stdout?.destroy();
  await put("piped", "2");
  expect(await ended).toBe(0);
});

test("`watch` exits at startup with an error that suggests a fix when the path, command or host is invalid", {
  tags: "full",
}, async () => {
  mkdirSync(rig.path("directory"));
  const watch = (...args: readonly string[]) => rig.client(["watch", "-d", ...args]);
  const cases = [
    [await watch("/no/such/directory"), 66, "add one of its servers as HOST"],
    [await watch(rig.keyFile), 66, "is not a directory"],
    [await watch(rig.path("directory"), "--", "no-such-program"), 66, '"no-such-program" cannot be started'],
    [await watch("/other/current", host), 66, "omit the host to watch a local directory"],
    [await watch("/site/current", `${rig.addressOf(9)}:1`), 69, "to run a command, put it after --"],
    [await watch("/site/current", "./program"), 64, "to run a command, put it after --"],
  ] as const;
  for (const [ended, status, args] of cases) {
    expect(ended.stderr).toContain(args);
    expect(ended.status).toBe(status);
  }
});

test("`watch` fails over to another server of the cluster when the server on its command line is down", {
  tags: "full",
}, async () => {
  await rig.stop(1);
  for (const each of [1, 2]) rig.configure(each, [1, 2]);
  await rig.startAll(2);
  await until(
    "server 1 knows server 2",
    async () => Object.keys((await rig.page(1, "/peers/")) ?? {}).length > 0,
  );
  await put("beside", "1");
  const client = rig.spawnClient([
    "watch",
    "-d",
    "/site/beside",
    host,
    "--",
    "sh",
    "-c",
    "cat $CIRUELA_DIR/a",
  ]);
  let seen = "";
  client.stdout?.on("data", (bytes: Buffer) => (seen += bytes.toString()));
  await until("the client reports the first version", () => seen === "1");
  await rig.stop(1);
  const source = writeFileTree(rig.path("source-beside"), { a: "2" });
  const early = ["--early-timeout", "1ms", "--early-hosts", "1", "--early-fraction", "0.1"];
  await rig.sync("--replace", `${source}:/site/beside`, ...early, rig.addressOf(2));
  await until("the client reports the second version", () => seen === "12");
  expect(await stopClient(client)).toMatchObject({ status: 143, stderr: "" });
});
