/**
 * Tests signing with keys that are held by ssh-agent, protected by a passphrase or read from a pipe. The tests use the
 * real OpenSSH tools.
 *
 * @module-tag full
 */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../../support/ensure-built.ts";
import { type ProcessResult, collectOutput, until } from "../../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let agent: ChildProcess;
let socket: string;
let uploads = 0;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.67");
  rig.configure(1, [1]);
  await rig.start(1);
  mkdirSync(rig.path("source"));
  socket = rig.path("agent");
  agent = spawn("ssh-agent", ["-D", "-a", socket], { stdio: "ignore" });
  await until("the agent listens", () => existsSync(socket));
});
afterAll(async () => {
  agent.kill();
  await rig.close();
});

/** Writes a passphrase-protected copy of the key that the server trusts, and returns its path. */
function writeEncryptedKey(name: string): string {
  const file = rig.path(name);
  writeFileSync(file, readFileSync(rig.keyFile), { mode: 0o600 });
  execFileSync("ssh-keygen", ["-q", "-p", "-P", "", "-N", "secret", "-f", file]);
  return file;
}

/** Writes an `SSH_ASKPASS` script that prints `passphrase` and logs each prompt. */
function writeAskpassScript(name: string, passphrase: string): string {
  const file = rig.path(name);
  writeFileSync(file, `#!/bin/sh\necho "$1" >> ${file}.asked\necho '${passphrase}'\n`);
  chmodSync(file, 0o755);
  return file;
}

/** Runs `sync` in a new process session, so that it has no controlling terminal. */
function sync(args: readonly string[], environment: Record<string, string>): Promise<ProcessResult> {
  const file = `content ${++uploads}`;
  writeFileSync(rig.path("source", "file"), file);
  const upload = ["sync", ...args, "--replace", `${rig.path("source")}:/site/keys`, rig.addressOf(1)];
  return collectOutput(rig.spawnClient(upload, { detached: true, environment }));
}

const deployedContent = () => readFileSync(`${rig.rootOf(1)}/keys/file`, "utf8");

function sshAdd(...args: readonly string[]): void {
  execFileSync("ssh-add", ["-q", ...args], {
    env: { ...process.env, SSH_AUTH_SOCK: socket },
    stdio: "ignore",
  });
}

test("signs with a key in ssh-agent, both by default and when -i names its public key", async () => {
  sshAdd(rig.keyFile);
  const all = await sync([], { SSH_AUTH_SOCK: socket });
  expect(all, all.stderr).toMatchObject({ status: 0 });
  expect(deployedContent()).toBe("content 1");
  const publicOnly = rig.path("half");
  writeFileSync(`${publicOnly}.pub`, execFileSync("ssh-keygen", ["-y", "-f", rig.keyFile]));
  for (const name of [publicOnly, `${publicOnly}.pub`]) {
    const one = await sync(["-i", name], { SSH_AUTH_SOCK: socket });
    expect(one, one.stderr).toMatchObject({ status: 0 });
  }
  const file = writeEncryptedKey("in-agent");
  const viaAgent = await sync(["-i", file], { SSH_AUTH_SOCK: socket });
  expect(viaAgent, viaAgent.stderr).toMatchObject({ status: 0 });
  expect(deployedContent()).toBe(`content ${uploads}`);
  sshAdd("-D");
  const notInAgent = await sync(["-i", publicOnly], { SSH_AUTH_SOCK: socket });
  expect(notInAgent.status).toBe(2);
  expect(notInAgent.stderr).toContain(`${publicOnly}: no such file`);
  const silent = await sync(["-i", `${publicOnly}.pub`], { SSH_AUTH_SOCK: rig.path("no-agent") });
  expect(silent.stderr).toMatch(
    /^error: SSH_AUTH_SOCK: cannot list the keys in ssh-agent \(.+\): restart the agent, or /m,
  );
});

test("reads a passphrase from SSH_ASKPASS when there is no terminal, and gives up after three wrong attempts", async () => {
  const file = writeEncryptedKey("locked");
  const right = writeAskpassScript("right", "secret");
  const decrypted = await sync(["-i", file], { SSH_ASKPASS: right });
  expect(decrypted, decrypted.stderr).toMatchObject({ status: 0 });
  expect(readFileSync(`${right}.asked`, "utf8")).toBe(`Enter passphrase for ${file}: \n`);
  expect(decrypted.stdout + decrypted.stderr).not.toContain("secret");
  const wrong = writeAskpassScript("wrong", "other");
  const refused = await sync(["-i", file], { SSH_ASKPASS: wrong });
  expect(refused.status).toBe(2);
  expect(refused.stderr).toContain(`${file}: the passphrase was wrong 3 times`);
  expect(readFileSync(`${wrong}.asked`, "utf8").trimEnd().split("\n")).toHaveLength(3);
  const withoutAskpass = await sync(["-i", file], { SSH_ASKPASS: right, SSH_ASKPASS_REQUIRE: "never" });
  expect(withoutAskpass.status).toBe(2);
  expect(withoutAskpass.stderr).toContain(`${file}: protected by a passphrase`);
});

test("Ctrl-C at a passphrase prompt exits without prompting for the next key", async () => {
  const keys = ["one", "another"].flatMap((name) => ["-i", writeEncryptedKey(name)]);
  const to = `${rig.path("source")}:/site/keys`;
  // Without a display, the client prompts at the terminal even if `SSH_ASKPASS_REQUIRE` is "prefer".
  const askpassEnvironment = {
    SSH_ASKPASS: writeAskpassScript("unused", "secret"),
    SSH_ASKPASS_REQUIRE: "prefer",
    DISPLAY: "",
  };
  const client = rig.spawnAtTerminal(
    ["sync", ...keys, "--replace", to, rig.addressOf(1)],
    askpassEnvironment,
  );
  const ended = collectOutput(client);
  let output = "";
  client.stdout?.on("data", (bytes: Buffer) => (output += bytes.toString()));
  await until("the passphrase prompt appears", () => output.includes("Enter passphrase"));
  client.stdin?.end("\u0003");
  expect(await ended).toMatchObject({
    status: 130,
    stdout: expect.stringContaining("nothing was uploaded."),
  });
  expect(output.match(/Enter passphrase/g)).toHaveLength(1);
});

test("`sync` decrypts a passphrase-protected key in CIRUELA_KEY, and does not sign with an RSA key in ssh-agent", async () => {
  const text = readFileSync(writeEncryptedKey("for-variable"), "utf8");
  const decrypted = await sync([], {
    CIRUELA_KEY: text,
    SSH_ASKPASS: writeAskpassScript("for-key", "secret"),
  });
  expect(decrypted, decrypted.stderr).toMatchObject({ status: 0 });
  const rsa = rig.path("rsa");
  execFileSync("ssh-keygen", ["-q", "-t", "rsa", "-b", "2048", "-N", "", "-f", rsa]);
  sshAdd(rsa);
  rmSync(rsa);
  const refused = await sync(["-i", rsa], { SSH_AUTH_SOCK: socket });
  expect(refused.status).toBe(2);
  expect(refused.stderr).toContain(`${rsa}: no such file`);
});

test("reads a key from a pipe only once, even in commands that need the key twice", async () => {
  const bash = (line: string) => collectOutput(spawn("bash", ["-c", line], { env: rig.environment() }));
  const key = rig.keyFile;
  const file = rig.path("source", "file");
  writeFileSync(file, `content ${++uploads}`);
  const to = `--replace ${rig.path("source")}:/site/keys ${rig.addressOf(1)}`;
  const synced = await bash(`${rig.commandLine(["sync"])} -i <(sleep 0.5; cat ${key}) ${to}`);
  expect(synced, synced.stderr).toMatchObject({ status: 0 });
  expect(deployedContent()).toBe(`content ${uploads}`);
  const change = `-d /site/keys --put ${file}:/again ${rig.addressOf(1)}`;
  const patched = await bash(`cat ${key} | ${rig.commandLine(["patch"])} -i /dev/stdin ${change}`);
  expect(patched, patched.stderr).toMatchObject({ status: 0 });
  const listed = await bash(`${rig.commandLine(["ls"])} -i <(cat ${key}) -d /site/keys ${rig.addressOf(1)}`);
  expect(listed.stderr).toContain("by ssh-ed25519 ");
  // An empty pipe and an endless pipe are both errors.
  const silent = await bash(`${rig.commandLine(["sync"])} -i <(true) ${to}`);
  expect(silent).toMatchObject({
    status: 2,
    stderr: expect.stringContaining(": an empty pipe"),
  });
  const endless = await bash(`${rig.commandLine(["sync"])} -i <(cat /dev/zero) ${to}`);
  expect(endless).toMatchObject({ status: 2, stderr: expect.stringContaining("larger than 1048576 bytes") });
});

test("reports a signing refusal by ssh-agent as a key error, not as a bug", async () => {
  sshAdd("-D");
  sshAdd("-c", rig.keyFile); // -c needs a confirmation that never comes
  const refused = await sync([], { SSH_AUTH_SOCK: socket });
  expect(refused.status).toBe(2);
  expect(refused.stderr).toContain("error: ssh-agent did not sign");
});

test("the client skips a key with which ssh-agent refuses to sign, unless the user selected that key explicitly", async () => {
  const other = rig.path("refusing");
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-C", "for git", "-f", other]);
  const [, fingerprint] = execFileSync("ssh-keygen", ["-l", "-f", other], { encoding: "utf8" }).split(" ");
  const name = `key ${fingerprint} "for git": refused`;
  sshAdd("-D");
  sshAdd("-c", other);
  sshAdd(rig.keyFile);
  const skipped = await sync([], { SSH_AUTH_SOCK: socket });
  expect(skipped, skipped.stderr).toMatchObject({ status: 0, stderr: expect.stringContaining(name) });
  expect(deployedContent()).toBe(`content ${uploads}`);
  const named = await sync(["-i", `${other}.pub`, "-i", rig.keyFile], { SSH_AUTH_SOCK: socket });
  expect(named).toMatchObject({ status: 2, stderr: expect.stringContaining(name) });
  expect(named.stderr).toContain("-i KEY.pub");
});
