/**
 * Tests that the client waits indefinitely for input from a pipe, and that a signal or a closed terminal ends the wait
 * without leaving temporary files.
 *
 * @module-tag full
 */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import {
  chmodSync,
  closeSync,
  constants,
  existsSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  writeFileSync,
  writeSync,
} from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../../support/ensure-built.ts";
import { collectOutput, until } from "../../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../../support/rig/cluster-rig.ts";
import { checkedPid } from "../../../../support/rig/process-ids.ts";

let rig: ClusterRig;
let host: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.89");
  await rig.startAll(1);
  host = rig.addressOf(1);
  const sent = await rig.sync(
    "--replace",
    `${writeFileTree(rig.path("source"), { a: "a" })}:/site/current`,
    host,
  );
  if (sent.status !== 0) throw new Error(sent.stderr);
});
afterAll(() => rig.close());

function newPipe(name: string): string {
  const pipe = rig.path(name);
  execFileSync("mkfifo", [pipe]);
  return pipe;
}

/** Returns true if the client has the pipe open, which means that it is waiting for input. */
function hasPipeOpen({ pid }: ChildProcess, pipe: string): boolean {
  const links = readdirSync(`/proc/${pid}/fd`).map((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      return null; // the descriptor was closed after the listing
    }
  });
  return links.includes(pipe);
}

const directoryArgs = ["-d", "/site/current"];

test("the client waits for keys, changes files and file content from named pipes whose writers start late", async () => {
  const [key, changes, content, file] = ["key.pipe", "changes.pipe", "content.pipe", "file.pipe"].map(
    newPipe,
  );
  const cases = [
    [
      ["patch", "-i", key, ...directoryArgs, "--changes", changes, host],
      [key, readFileSync(rig.keyFile)],
      [changes, `put ${content}:/put`],
      [content, "put\n"],
    ],
    [
      ["put-file", "-i", key, ...directoryArgs, "-s", file, "-f", "/file", host],
      [key, readFileSync(rig.keyFile)],
      [file, "file\n"],
    ],
  ] as const;
  for (const [args, ...writes] of cases) {
    const client = rig.spawnClient(args.map(String));
    const ended = collectOutput(client);
    for (const [pipe = "", bytes] of writes) {
      await until(`the client opens ${pipe}`, () => hasPipeOpen(client, pipe));
      writeFileSync(pipe, bytes);
    }
    expect(await ended).toMatchObject({ status: 0 });
  }
  for (const name of ["put", "file"])
    expect(readFileSync(`${rig.rootOf(1)}/current/${name}`, "utf8")).toBe(`${name}\n`);
});

test("SIGUSR1 neither opens Node's debugger nor ends the client", async () => {
  const pipe = newPipe("usr1.pipe");
  const client = rig.spawnClient(["ls", "-i", pipe, ...directoryArgs, host]);
  const ended = collectOutput(client);
  await until("the client opens the pipe", () => hasPipeOpen(client, pipe));
  client.kill("SIGUSR1");
  writeFileSync(pipe, readFileSync(rig.keyFile));
  expect(await ended).toMatchObject({ status: 0, stderr: expect.not.stringMatching(/debugger|inspector/i) });
});

test.each([
  ["put-file -s", (pipe: string) => rig.signed("put-file", ...directoryArgs, "-s", pipe, "-f", "/x", host)],
  ["patch --put", (pipe: string) => rig.signed("patch", ...directoryArgs, "--put", `${pipe}:/x`, host)],
  ["patch --changes", (pipe: string) => rig.signed("patch", ...directoryArgs, "--changes", pipe, host)],
  ["sync -i", (pipe: string) => ["sync", "-i", pipe, "--replace", `${rig.path("source")}:/site/x`, host]],
  ["ls -i", (pipe: string) => ["ls", "-i", pipe, ...directoryArgs, host]],
  [
    "get --trusted-keys",
    (pipe: string) => ["get", "--trusted-keys", pipe, ...directoryArgs, "-o", rig.path("x"), host],
  ],
  ["audit --index", (pipe: string) => ["audit", "--index", pipe, ...directoryArgs, host]],
])("a signal interrupts %s while it waits on an empty pipe", async (name, args) => {
  const pipe = newPipe(name.replaceAll(" ", ""));
  for (const [signal, status, hasWriter] of [
    ["SIGINT", 130, false],
    ["SIGTERM", 143, true],
    ["SIGHUP", 129, true],
  ] as const) {
    const writer = hasWriter ? openSync(pipe, "r+") : null; // a writer that never writes
    const client = rig.spawnClient(args(pipe));
    try {
      const ended = collectOutput(client);
      await until("the client opens the pipe", () => hasPipeOpen(client, pipe));
      client.kill(signal);
      await until("the client has exited", () => client.exitCode !== null || client.signalCode !== null);
      expect(await ended).toMatchObject({ status, stdout: "" });
    } finally {
      client.kill("SIGKILL");
      if (writer !== null) closeSync(writer);
    }
  }
  expect(readdirSync(rig.path("tmp"))).toEqual([]);
});

test.each([
  ["a command", (line: string) => `nohup ${line}`],
  ["a script", (line: string) => `nohup bash ${rig.script(`${line}\nexit $?`)}`],
])("%s under nohup keeps running after the terminal hangs up", async (name, wrapInNohup) => {
  const pipe = newPipe(`${name}.pipe`);
  const line = rig.commandLine(rig.signed("patch", ...directoryArgs, "--put", `${pipe}:/late`, host));
  const shell = spawn("bash", ["-c", `${wrapInNohup(line)}; exit $?`], {
    detached: true,
    env: rig.environment(),
  });
  const ended = collectOutput(shell);
  let writer = 0;
  await until("the client opens the pipe", () => {
    try {
      writer = openSync(pipe, constants.O_WRONLY | constants.O_NONBLOCK);
      return true;
    } catch {
      return false;
    }
  });
  process.kill(-checkedPid(shell.pid), "SIGHUP"); // to the whole process group, as a terminal does
  await until("the shell has exited", () => shell.signalCode === "SIGHUP");
  writeSync(writer, name);
  closeSync(writer);
  await ended; // resolves once the client has closed stderr too
  expect(readFileSync(`${rig.rootOf(1)}/current/late`, "utf8")).toBe(name);
});

test("the client exits with status 129 instead of crashing when its terminal is closed", async () => {
  const [pipe, status] = [newPipe("closed.pipe"), rig.path("closed.status")];
  const line = rig.commandLine(rig.signed("put-file", ...directoryArgs, "-s", pipe, "-f", "/x", host));
  const shell = rig.script(`trap : HUP\n${line}\necho $? > ${status}`);
  const terminal = spawn("script", ["-qec", shell, "/dev/null"], { env: rig.environment() });
  const temporaryFiles = () => readdirSync(rig.path("tmp"));
  await until("the temporary directory exists", () => temporaryFiles().length > 0);
  terminal.kill("SIGKILL");
  await until("the client has exited", () => existsSync(status) && readFileSync(status, "utf8") !== "");
  expect(readFileSync(status, "utf8")).toBe("129\n");
  expect(temporaryFiles()).toEqual([]);
});

test.each([
  ["plain", ["--plain"], 74], // cannot write its only stdout line
  ["concise", [], 0], // writes only to stderr
])(
  "the client finishes without crashing in the %s output format when SIGHUP is ignored and the terminal is closed",
  async (format, options, expected) => {
    const status = rig.path(`gone-${format}.status`);
    // The warning about a readable key shows that the command has started, in either format.
    const key = rig.path("readable-key");
    writeFileSync(key, readFileSync(rig.keyFile));
    chmodSync(key, 0o644);
    const line = rig.commandLine(["patch", "-i", key, ...options, ...directoryArgs, "--changes", "-", host]);
    const shell = rig.script(`trap '' HUP\n${line}\necho $? > ${status}`);
    const terminal = spawn("script", ["-qec", shell, "/dev/null"], { env: rig.environment() });
    let output = "";
    terminal.stdout.on("data", (bytes: Buffer) => (output += bytes.toString()));
    await until("the client has started", () => output.includes("chmod 600"));
    terminal.kill("SIGKILL");
    await until("the client has exited", () => existsSync(status) && readFileSync(status, "utf8") !== "");
    expect(readFileSync(status, "utf8")).toBe(`${expected}\n`);
  },
);

test("a signal interrupts patch --changes - while stdin is still open", async () => {
  const client = rig.spawnClient(rig.signed("patch", ...directoryArgs, "--changes", "-", host), {
    stdin: "pipe",
  });
  const ended = collectOutput(client);
  const moreThanFits = "\n".repeat(4_000_000);
  await new Promise((resolve) => client.stdin?.write(moreThanFits, resolve));
  client.kill("SIGTERM");
  try {
    await until("the client has exited", () => client.exitCode !== null);
    expect(await ended).toMatchObject({ status: 143 });
  } finally {
    client.kill("SIGKILL");
  }
});
