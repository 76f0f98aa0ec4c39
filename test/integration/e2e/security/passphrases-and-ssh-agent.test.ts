/**
 * Authentication with keys that are protected by a passphrase or held by ssh-agent. The client must prompt once per
 * key, and only if the server requires authentication.
 */
import { execFileSync, spawn, type ChildProcess } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { build } from "../../../support/ensure-built.ts";
import { TEST_CLUSTER_KEY, configureClosedMode } from "../../../support/rig/closed-mode.ts";
import { type ProcessResult, collectOutput, until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

let rig: ClusterRig;
let agent: ChildProcess;
let socket: string;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.39");
  for (const [server, mode] of [
    [1, "closed"],
    [2, "mixed"],
  ] as const) {
    rig.configure(server, []);
    configureClosedMode(rig.configOf(server), [TEST_CLUSTER_KEY], mode);
    await rig.start(server);
    mkdirSync(rig.path("source"), { recursive: true });
    writeFileSync(rig.path("source/file"), "content");
    const upload = ["--replace", `${rig.path("source")}:/site/a`, rig.addressOf(server)];
    const ended = await rig.sync(...upload);
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
  }
  socket = rig.path("agent");
  agent = spawn("ssh-agent", ["-D", "-a", socket], { stdio: "ignore" });
  await until("the agent listens", () => existsSync(socket));
});
afterAll(async () => {
  agent.kill();
  await rig.close();
});

/** Runs the client in its own session, so that it has no controlling terminal. */
function run(
  args: readonly string[],
  environment: Record<string, string>,
  server = 1,
): Promise<ProcessResult> {
  const where = ["-d", "/site/a", rig.addressOf(server)];
  return collectOutput(rig.spawnClient([...args, ...where], { detached: true, environment }));
}

/** Creates a home directory with a passphrase-protected key, and a slow SSH_ASKPASS script that counts its prompts. */
function createHomeWithLockedKey(): {
  readonly environment: Record<string, string>;
  readonly promptCount: () => number;
} {
  const home = rig.path(`locked-${Math.random().toString(36).slice(2)}`);
  mkdirSync(`${home}/.ssh`, { recursive: true });
  const file = `${home}/.ssh/id_ed25519`;
  writeFileSync(file, readFileSync(rig.keyFile), { mode: 0o600 });
  execFileSync("ssh-keygen", ["-q", "-p", "-P", "", "-N", "secret", "-f", file]);
  const askpassScript = `${home}/ask`;
  writeFileSync(askpassScript, `#!/bin/sh\necho "$1" >> ${home}/asked\nsleep 7\necho secret\n`);
  chmodSync(askpassScript, 0o755);
  return {
    environment: { HOME: home, SSH_ASKPASS: askpassScript, SSH_ASKPASS_REQUIRE: "force" },
    promptCount: () =>
      existsSync(`${home}/asked`) ? readFileSync(`${home}/asked`, "utf8").split("\n").length - 1 : 0,
  };
}

test.concurrent.each([["cat", "-f", "/file"], ["status"], ["audit"]])(
  "%s prompts for the passphrase once and does not time out on a slow user",
  async (...args) => {
    const { environment, promptCount } = createHomeWithLockedKey();
    const ended = await run(args, environment);
    expect(ended, ended.stderr).toMatchObject({ status: 0 });
    expect(promptCount()).toBe(1);
  },
);

test("does not prompt for a passphrase when the server is in mixed mode, even over TLS", async () => {
  const { environment, promptCount } = createHomeWithLockedKey();
  for (const more of [[], ["--cluster", TEST_CLUSTER_KEY.id]]) {
    const ended = await run(["cat", ...more, "-f", "/file"], environment, 2);
    expect(ended, ended.stderr).toMatchObject({ status: 0, stdout: "content" });
  }
  expect(promptCount()).toBe(0);
});

test("the client authenticates through ssh-agent, skips a key that the agent refuses to sign with, and fails if no other key remains", async () => {
  const add = (...args: readonly string[]) =>
    execFileSync("ssh-add", ["-q", ...args], {
      env: { ...process.env, SSH_AUTH_SOCK: socket },
      stdio: "ignore",
    });
  const home = { HOME: rig.path("empty"), SSH_AUTH_SOCK: socket };
  add(rig.keyFile);
  expect(await run(["cat", "-f", "/file"], home)).toMatchObject({ status: 0, stdout: "content" });
  add("-D");
  add("-c", rig.keyFile); // This key needs a confirmation, which fails without a terminal.
  const refused = await run(["cat", "-f", "/file"], home);
  expect(refused.status).toBe(78);
  expect(refused.stderr).toContain("error: ssh-agent did not sign");
  const other = rig.path("refusing");
  execFileSync("ssh-keygen", ["-q", "-t", "ed25519", "-N", "", "-f", other]);
  add("-D");
  add("-c", other);
  add(rig.keyFile);
  const skipped = await run(["cat", "-f", "/file"], home);
  expect(skipped).toMatchObject({ status: 0, stdout: "content" });
  expect(skipped.stderr.match(/skipping a key/g)).toHaveLength(1);
});
