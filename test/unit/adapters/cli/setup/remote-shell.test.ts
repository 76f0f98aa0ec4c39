/**
 * Runs the steps that need no root in a real bash. The `ssh` in `PATH` is a stand-in that stays on this machine.
 *
 * @module-tag ci
 */
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { randomBytes } from "node:crypto";
import { hostname, tmpdir, userInfo } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { hashOf } from "../../../../../kernel/client/setup/files/managed-files.ts";
import { joinSteps } from "../../../../../adapters/cli/setup/server-files.ts";
import { uploadOf } from "../../../../../adapters/cli/setup/programs.ts";
import { RemoteShell } from "../../../../../adapters/cli/setup/remote-shell.ts";
import { until } from "../../../../support/rig/child-processes.ts";

function connect(script = "printf 'Welcome'; exec bash", proxy = null) {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-shell-"));
  writeFileSync(join(directory, "ssh"), `#!/bin/bash\ncd "\${0%/*}"\n[ "$1" != -G ] || exit 0\n${script}\n`, {
    mode: 0o755,
  });
  vi.stubEnv("PATH", `${directory}:${process.env["PATH"]}`);
  const shell = new RemoteShell("web1", proxy);
  onTestFinished(() => {
    shell.close();
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true });
  });
  return { shell, directory };
}

test("passes any text as an argument, after the output of a login script", async () => {
  const text = 'it\'s "$(false)" `x` \\ é\n; }';
  expect(await connect().shell.run("print", ["printf", "%s", text])).toBe(text);
});

test("stores an upload only if its checksum matches, and never runs the input of a failed step", async () => {
  const { shell, directory } = connect();
  const content = randomBytes(300_000);
  const { path, sha256, compressed } = await uploadOf(join(directory, "a b/file"), "755", content);
  expect(await shell.attempt(["put", path, "755", "0"], compressed)).toMatchObject({ ok: false });
  expect(await shell.attempt(["false"], Buffer.from(`\ntouch '${path}'\n`))).toMatchObject({ ok: false });
  expect(existsSync(path)).toBe(false);
  await shell.run("store", ["put", path, "755", sha256], compressed);
  expect(readFileSync(path).equals(content)).toBe(true);
});

test("writes a secret with its mode, and gives it to no other program as an argument", async () => {
  const { shell, directory } = connect("exec bash -x 2>/dev/null");
  const [path, secret] = [join(directory, "key"), Buffer.from("secret").toString("base64")];
  const trace = await shell.run("write", ["write_file", path, "600", `${userInfo().uid}`, secret]);
  expect([readFileSync(path, "utf8"), statSync(path).mode & 0o777]).toEqual(["secret", 0o600]);
  const users = trace.split("\n").flatMap((line) => (line.includes(secret) ? [line.split(" ")[1]] : []));
  expect(users).toEqual(["write_file", "printf"]);
});

test("writes no file of a change if one has changed since it was read", async () => {
  const { shell, directory } = connect();
  const path = join(directory, "a file");
  const replace = (before, text) =>
    shell.attempt([
      "each_step",
      ...joinSteps([
        ["require_unchanged", path, hashOf(before ?? undefined)],
        ["write_file", path, "600", `${userInfo().uid}`, btoa(text)],
      ]),
    ]);
  expect(await replace(null, "one")).toMatchObject({ ok: true });
  for (const stale of [null, "other"]) expect((await replace(stale, "two")).output).toContain("has changed");
  expect(await replace("one", "")).toMatchObject({ ok: true });
  expect(readFileSync(path, "utf8")).toBe("");
});

test("reports the message of ssh if the login fails", async () => {
  const { shell } = connect("echo 'Host key verification failed.' >&2; exit 255");
  await expect(shell.run("identify", ["identify"])).rejects.toThrow(
    /cannot log in \(Host key verification failed\)/,
  );
});

test("forwards no agent, but lets ssh prompt", async () => {
  const words = await connect('WORDS="$*" exec bash').shell.run("print", ["printenv", "WORDS"]);
  expect(words).toMatch(/ForwardAgent=no .*StdinNull=no .*-- web1 bash$/);
  expect(words).not.toContain("BatchMode");
});

/** The user's own master is running, so the proxy needs no login. */
const behindProxy = (ownFailure, jump = "exec bash") => `case "$*" in
  *"-O check"*) ;;
  *ProxyCommand*) echo "$*" >jump; ${jump} ;;
  *) echo >>own; echo '${ownFailure}' >&2; exit 255 ;;
esac`;

test("jumps through the proxy if the user's own route fails, and then prefers it", async () => {
  const { shell, directory } = connect(behindProxy("Connection timed out"), "ssh://me@jump:2222");
  const second = new RemoteShell("web2", "ssh://me@jump:2222");
  onTestFinished(() => second.close());
  for (const each of [shell, second]) await each.run("test", ["true"]);
  expect(readFileSync(join(directory, "own"), "utf8")).toBe("\n");
  expect(readFileSync(join(directory, "jump"), "utf8")).toMatch(
    /ProxyCommand=ssh .*ForwardAgent=no .* -p 2222 -- me@jump .*ForwardAgent=no .* -- web2 bash/,
  );
});

test.each([
  ["Connection timed out", "ssh://a", "(Connection timed out; through ssh://a: refused)"],
  ["web1: Permission denied (publickey).", "ssh://b", "(web1: Permission denied (publickey))"],
  ["Connection timed out", "http://c", "(Connection timed out)"],
])("reports each route that it has tried after %j with the proxy %s", async (failure, proxy, causes) => {
  const { shell } = connect(behindProxy(failure, "echo refused >&2; exit 255"), proxy);
  await expect(shell.run("test", ["true"])).rejects.toThrow(`cannot log in ${causes}`);
});

test("names the setup that holds the lock, but not an earlier one", async () => {
  const { shell: first } = connect('sed -u "s|=/run/ciruela-setup|=$PWD/setup|" | bash');
  const [older, waiting] = [new RemoteShell("web1"), new RemoteShell("web1")];
  onTestFinished(() => [older, waiting].forEach((each) => each.close()));
  const ownerAt = (shell) => shell.run("inspect", ["lock_owner"]);
  expect(await ownerAt(waiting)).toBe("");
  expect([await first.lock(0), await waiting.lock(0), await older.lock(0)]).toEqual([true, false, false]);
  expect(await ownerAt(first)).toBe("");
  const [owner, time] = (await ownerAt(waiting)).split(" since ");
  expect([owner, time]).toEqual([
    `${userInfo().username}@${hostname()}`,
    expect.stringMatching(/^[\d-]+ [\d:]+ UTC$/),
  ]);
  first.close();
  await older.run("lock without a name", ["flock", "9"]);
  await until("the first shell has exited", async () => (await ownerAt(waiting)) === "");
});

/** A function stands in for sudo, because the steps set their own `PATH`. */
function connectWithSudo(body: string) {
  return connect(`export log=$(dirname "$0")/log; sudo() { ${body}; }; export -f sudo; exec bash`);
}

/** Logs and consumes the input after the password, and logs the output. */
const LOGGING_SUDO = `[ $1 != -n ] || return 1; printf %s "$4" >&2; read -r password
  [ "$password" = "it's right" ] || { printf %s "$4" >&2; return 1; }
  cat >>"$log"; shift 4; AS=root "$@" >>"$log"`;

test("asks again for a wrong password, and shows sudo only the names of steps", async () => {
  const { shell, directory } = connectWithSudo(LOGGING_SUDO);
  await shell.becomeRoot((isRetry) => (isRetry ? "it's right" : "wrong"));
  expect(await shell.run("print", ["printenv", "AS"])).toBe("root");
  expect(await shell.run("copy", ["cat"], Buffer.from("secret"))).toBe("secret");
  expect(readFileSync(join(directory, "log"), "utf8")).toBe("printenv\ncat\n");
});

test("finishes a step under sudo when its input ends, and then exits", async () => {
  const { shell, directory } = connectWithSudo('shift; "$@"; echo exited >>"$log"');
  await shell.becomeRoot(() => null);
  const step = shell.run("wait", ["eval", 'sleep 0.1; echo finished >"$log"']);
  shell.close();
  await step;
  await until("sudo has exited", () => readFileSync(join(directory, "log"), "utf8") === "finished\nexited\n");
});

test.each([
  ["is missing", "return 127", 0, "install sudo"],
  ["requires a terminal", "echo you must have a tty; return 1", 0, "!requiretty"],
  ["refuses without a prompt", "return 1", 1, "before it asked for a password"],
  ["refuses after the password", '[ $1 = -n ] || echo "$4"; return 1', 1, "sudoers lets this user"],
  ["rejects every password", LOGGING_SUDO, 3, "check the password"],
  ["refuses only the shell", '[ "$4" = : ]', 0, "`sudo bash` works"],
])("gives advice if sudo %s", async (_, body, prompts, advice) => {
  const ask = vi.fn(() => "wrong");
  await expect(connectWithSudo(body).shell.becomeRoot(ask)).rejects.toThrow(advice);
  expect(ask).toHaveBeenCalledTimes(prompts);
});

test("keeps its lock while the client is idle, and frees it if an upload stalls", async () => {
  const lockFile = join(mkdtempSync(join(tmpdir(), "ciruela-lock-")), "lock");
  onTestFinished(() => rmSync(join(lockFile, ".."), { recursive: true }));
  const withLockFile = `sed -u 's|^lock_file=.*|lock_file=${lockFile}|'`;
  // This link stops forwarding in the middle of the first upload, but stays open.
  const { shell: lost } = connect(`{ ${withLockFile} | sed -u '/ 5 .cat.; }$/q'; sleep 30; } | bash`);
  expect(await lost.lock(0, 3)).toBe(true);
  const { shell: next } = connect(`${withLockFile} | bash`);
  expect(await next.lock(4)).toBe(false);
  void lost.attempt(["cat"], Buffer.from("input")).catch(() => {});
  expect(await next.attempt(["lock", "20", "next"])).toMatchObject({ ok: true });
});

test("shows the message of a forced command, and takes its host for alive", async () => {
  const { shell } = connect("echo 'Please login as the user admin.'; exit 142");
  const { faults } = await shell.attempt(["true"]).catch((error) => error);
  expect(faults).toMatchObject([
    { isAlive: true, message: expect.stringContaining("login as the user admin") },
  ]);
});
