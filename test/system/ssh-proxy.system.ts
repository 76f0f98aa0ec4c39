/** Runs commands and the library through `--proxy ssh://`, with the real ssh and sshd. */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { randomBytes } from "node:crypto";
import {
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { build } from "../support/ensure-built.ts";
import { collectOutput, type Environment, until } from "../support/rig/child-processes.ts";
import { configureClosedMode } from "../support/rig/closed-mode.ts";
import { ClusterRig, writeFileTree } from "../support/rig/cluster-rig.ts";
import { canMount } from "../support/rig/fuse-mounts.ts";
import { checkedPid } from "../support/rig/process-ids.ts";
import { CLIENT_PROGRAM } from "../support/rig/server-config.ts";
import { configureSshClient, startSshServer } from "./rig/ssh-server.ts";

const [OPEN, JUMP, STRICT, FROZEN, ABSENT, SHELL] = [4, 11, 12, 13, 14, 15];
const PATH_OPTION = ["-d", "/site/current"];
const CONTENT = randomBytes(8_000_000).toString("base64");
/** The rig's own directory is too long for a socket, and the client would use /tmp itself. */
const TMPDIR = mkdtempSync("/tmp/ciruela-test-");
let rig: ClusterRig;
let sshds: readonly Awaited<ReturnType<typeof startSshServer>>[] = [];
let environment: Environment;

beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.22.1");
  for (const each of [1, 2, 3]) {
    rig.configure(each, [1, 2, 3]);
    configureClosedMode(rig.configOf(each));
  }
  rig.configure(OPEN, []);
  await rig.startAll(4);
  writeFileSync(rig.path("shell-keys"), rig.publicKey);
  sshds = [
    await startSshServer(rig, JUMP),
    await startSshServer(rig, STRICT, "AllowTcpForwarding=no"),
    await startSshServer(rig, FROZEN),
    await startSshServer(rig, SHELL, "MaxSessions=1", `AuthorizedKeysFile=${rig.path("shell-keys")}`),
  ];
  sshds[2]?.process.signal("SIGSTOP");
  const PATH = configureSshClient(
    rig,
    `Host Jump unknown own inner generous\nHostName ${rig.addressOf(JUMP)}
Host unknown new\nUserKnownHostsFile /dev/null
Host own\nControlPath ${rig.path("own")}
Host inner\nProxyJump Jump
Host shell hidden new\nHostName ${rig.addressOf(SHELL)}
Host hidden\nProxyCommand false
Host shell hidden generous
ForwardAgent yes\nPermitLocalCommand yes\nLocalCommand touch ${rig.path("ran")}\nStdinNull yes\nSessionType none`,
  );
  environment = {
    PATH,
    TMPDIR,
    CIRUELA_PROXY: "ssh://root@Jump",
    CIRUELA_KEY: readFileSync(rig.keyFile, "utf8"),
  };
  writeFileTree(rig.path("build"), { large: CONTENT });
});
afterEach(async () => {
  await until("no ssh is left", () => findProcesses(`${rig.path("ssh/config")}|${TMPDIR}`).length === 0);
  expect(readdirSync(TMPDIR).filter((name) => name.startsWith("ciruela-ssh"))).toEqual([]);
});
afterAll(async () => {
  for (const each of sshds) each.process.signal("SIGKILL");
  rmSync(TMPDIR, { recursive: true });
  await rig.close();
});

const findProcesses = (pattern: string): readonly string[] =>
  spawnSync("pgrep", ["-f", pattern], { encoding: "utf8" }).stdout.match(/\d+/g) ?? [];
const countLogins = (): number => sshds[0]?.countLogins() ?? 0;
const urlOf = (number: number): string => `ssh://${rig.addressOf(number)}:${rig.port}`;
const status = (proxy: string, more: Environment = {}, server = 1) =>
  rig.client(["status", "--proxy", proxy, rig.addressOf(server)], { ...environment, ...more });

async function expectLogins(count: number, words: readonly string[]): Promise<void> {
  const before = countLogins();
  const ended = await rig.client(words, environment);
  expect(ended.status, ended.stdout + ended.stderr).toBe(0);
  expect(countLogins() - before).toBe(count);
}

test.each([1, OPEN])("each command logs in once to reach server %i", async (server) => {
  const copy = rig.path(`copy${server}`);
  for (const words of [
    ["sync", "--replace", `${rig.path("build")}:/site/current`, "--confirm", "all"],
    ["patch", ...PATH_OPTION, "--put", `${rig.path("build")}:/more`, "--confirm", "all"],
    ["get", ...PATH_OPTION, "-o", copy],
    ["status"],
    ["doctor"],
    ["history", ...PATH_OPTION],
  ])
    await expectLogins(1, [...words, rig.addressOf(server)]);
  expect(readFileSync(`${copy}/more/large`, "utf8") === CONTENT).toBe(true);
});

test("safe-to-remove finds the servers that still list one", async () => {
  const { stderr } = await rig.client(["safe-to-remove", "-t", "0s", rig.addressOf(3)], environment);
  expect(stderr).toContain("n3 is still listed by n1 and n2");
});

test.runIf(canMount)("a mount reads files", async () => {
  const directory = rig.path("mounted");
  mkdirSync(directory);
  try {
    await expectLogins(1, ["mount", ...PATH_OPTION, directory, rig.addressOf(1)]);
    expect(readFileSync(`${directory}/large`, "utf8") === CONTENT).toBe(true);
  } finally {
    await rig.client(["mount", "end", directory], environment);
  }
});

test("watch logs in again after it has lost the connection", async () => {
  const watch = rig.spawnClient(["watch", "--json", ...PATH_OPTION, rig.addressOf(1)], { environment });
  let output = "";
  watch.stdout?.on("data", (text: Buffer) => (output += text.toString()));
  const countImages = (): number => new Set(output.match(/\b[0-9a-f]{64}\b/g)).size;
  try {
    await until("watch prints the version", () => countImages() === 1);
    process.kill(checkedPid(Number(findProcesses(`${TMPDIR}.*ControlMaster=yes`)[0])), "SIGKILL");
    await rig.sync("--replace", `${rig.path("build")}:/site/current`, rig.addressOf(1));
    await until("watch prints the next version", () => countImages() === 2);
  } finally {
    watch.kill();
  }
});

test("a program that uses the library exits without closing it", async () => {
  const program = `const { connect } = await import("ciruela");
    const cluster = await connect({ hosts: ["${rig.addressOf(1)}:${rig.port}"], proxy: "ssh://Jump" });
    for (const a of ["1", "2"]) await cluster.deploy("/site/library", { files: { a } });`;
  const before = countLogins();
  const env = rig.environment(environment);
  const child = spawn(process.execPath, ["--input-type=module", "-e", program], { env });
  expect(await collectOutput(child)).toMatchObject({ status: 0, stderr: "" });
  expect(countLogins() - before).toBe(1);
});

test("skips the alternatives that are down", async () => {
  await expectLogins(1, ["status", "--proxy", [FROZEN, ABSENT, JUMP].map(urlOf).join(" "), rig.addressOf(1)]);
});

test("follows ProxyJump", async () => {
  await expectLogins(2, ["status", "--proxy", "ssh://inner", rig.addressOf(1)]);
});

test("overrides StdinNull", async () => {
  await expectLogins(1, ["status", "--proxy", "ssh://generous", rig.addressOf(1)]);
});

test.each([
  ["shell", 0],
  ["hidden", 1],
])("setup's shell on the host %s gets no agent, and logs in to the proxy %i times", async (host, logins) => {
  const program = `const { RemoteShell } = await import("./adapters/cli/setup/remote-shell.ts");
    for (const each of [1, 2]) {
      const shell = new RemoteShell("${host}", "${urlOf(ABSENT)} ssh://generous");
      console.log(await shell.run("print", ["eval", "echo agent:$SSH_AUTH_SOCK"]));
      shell.close();
    }`;
  const before = countLogins();
  const env = rig.environment({ ...environment, CIRUELA_PROXY: undefined });
  const node = [process.execPath, "--import=tsx", "--input-type=module", "-e", program];
  const ended = await collectOutput(spawn("ssh-agent", node, { env }));
  expect(ended, ended.stderr).toMatchObject({ status: 0, stdout: "agent:\nagent:\n" });
  expect([countLogins() - before, existsSync(rig.path("ran"))]).toEqual([logins, false]);
});

test("setup's shell lets ssh ask about a host key at the terminal", async () => {
  const program = `import { RemoteShell } from "./adapters/cli/setup/remote-shell.ts";
    const shell = new RemoteShell("new");
    console.log(await shell.run("print", ["echo", "logged in"]));
    shell.close();`;
  const env = rig.environment({ ...environment, CIRUELA_PROXY: undefined, PROGRAM: program });
  const command = `${process.execPath} --import=tsx --input-type=module -e "$PROGRAM"`;
  const terminal = spawn("script", ["-qec", command, "/dev/null"], { env });
  terminal.stdout.once("data", () => terminal.stdin.write("yes\n"));
  const stdout = expect.stringMatching(/continue connecting.*logged in/s);
  expect(await collectOutput(terminal)).toMatchObject({ status: 0, stdout });
});

test("uses the user's own master, and leaves it running", async () => {
  const before = countLogins();
  execFileSync(rig.path("ssh/ssh"), ["-fNM", "own"], { stdio: "ignore" });
  await until("sshd has logged the login", () => countLogins() > before);
  await expectLogins(0, ["status", "--proxy", "ssh://own", rig.addressOf(1)]).finally(() =>
    execFileSync(rig.path("ssh/ssh"), ["-O", "exit", "own"], { stdio: "ignore" }),
  );
});

test("prompts once when no alternative works without a prompt", async () => {
  const SSH_ASKPASS = rig.script(`echo >> ${rig.path("prompts")}; echo yes`);
  const ended = await status(`${urlOf(FROZEN)} ssh://unknown`, { SSH_ASKPASS, SSH_ASKPASS_REQUIRE: "force" });
  expect(ended).toMatchObject({ status: 0 });
  expect(readFileSync(rig.path("prompts"), "utf8")).toBe("\n");
});

test("names the cause of a failure", async () => {
  const results = await Promise.all([
    status(urlOf(ABSENT)),
    status("ssh://nobody-at-all@Jump"),
    status(urlOf(STRICT)),
    status("ssh://Jump", {}, ABSENT),
    status("ssh://Jump", { PATH: rig.path("build") }),
  ]);
  expect(results.map(({ stdout, stderr }) => stdout + stderr)).toEqual([
    expect.stringMatching(/cannot log in .*Connection refused/),
    expect.stringMatching(/cannot log in .*Permission denied/),
    expect.stringMatching(/administratively prohibited.*AllowTcpForwarding/),
    expect.stringMatching(/cannot reach .*Connection refused/),
    expect.stringContaining("install OpenSSH"),
  ]);
});

test("init stores alternatives, which sync then uses", async () => {
  const cwd = writeFileTree(rig.path("project"), { "build/a": "1" });
  const env = rig.environment({ ...environment, CIRUELA_PROXY: undefined });
  const run = (...words: string[]) =>
    collectOutput(spawn(process.execPath, [CLIENT_PROGRAM, ...words], { cwd, env }));
  const [proxy, host] = [`${urlOf(ABSENT)} ssh://root@Jump`, `${rig.addressOf(1)}:${rig.port}`];
  expect(await run("init", "-s", "build", "-d", "/site/project", "--proxy", proxy, host)).toMatchObject({
    status: 0,
  });
  const before = countLogins();
  expect(await run("sync")).toMatchObject({ status: 0 });
  expect(countLogins() - before).toBe(1);
});
