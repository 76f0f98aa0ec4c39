/** Tests SSH tunnels with a stand-in for `ssh` that echoes its input. A system test uses the real one. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assert, expect, onTestFinished, test, vi } from "vitest";
import { parseProxyUrl } from "../../../../adapters/net/proxy/proxy-url.ts";
import { sharedLogin } from "../../../../adapters/net/proxy/ssh-login.ts";
import { openTunnel } from "../../../../adapters/net/proxy/tunnel.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";

const SSH = `#!/bin/sh
cd "\${0%/*}"
case "$*" in
  *"-O check"*) test -e master ;;
  -f*) echo "$*" >>logins
    case "$*" in
      *silent) exec sleep 600 ;;
      *denied) echo 'Permission denied.' >&2; exit 255 ;;
      *) : >master ;;
    esac ;;
  *"-W stopped:1"*) echo refused >&2; exit 255 ;;
  *"-W forwarder:1"*) read -r _ && echo hello; exec sleep 600 ;;
  *) test -e master && exec cat ;;
esac`;

function useProxy(url: string) {
  const directory = mkdtempSync(join(tmpdir(), "ciruela-tunnel-"));
  writeFileSync(join(directory, "ssh"), SSH, { mode: 0o755 });
  vi.stubEnv("PATH", `${directory}:${process.env["PATH"]}`);
  const parsed = parseProxyUrl(url);
  assert(parsed.ok && parsed.value.kind === "ssh");
  const proxy = parsed.value;
  onTestFinished(async () => {
    (await sharedLogin(proxy, false).catch(() => null))?.close();
    vi.unstubAllEnvs();
    rmSync(directory, { recursive: true });
  });
  async function echo(address = "web1:1"): Promise<string> {
    const socket = await openTunnel(address as Address, proxy, undefined, false);
    socket.write("hello\n");
    const [data] = await once(socket, "data");
    socket.resetAndDestroy();
    return String(data).trim();
  }
  const logins = () => readFileSync(join(directory, "logins"), "utf8").trim().split("\n");
  return { echo, logins, endMaster: () => rmSync(join(directory, "master")) };
}

test("shares one login among tunnels, and replaces it once when it has ended", async () => {
  const { echo, logins, endMaster } = useProxy("ssh://me@Jump:2222");
  expect(await Promise.all([echo(), echo()])).toEqual(["hello", "hello"]);
  await expect(echo("stopped:1")).rejects.toThrow("cannot reach stopped:1 (refused)");
  await expect(echo("/socket:1")).rejects.toThrow("cannot forward");
  expect(logins()).toEqual([expect.stringMatching(/BatchMode=yes .*ForwardAgent=no .* -p 2222 -- me@Jump$/)]);
  endMaster();
  await Promise.all([echo(), echo()]);
  expect(logins()).toHaveLength(2);
});

test("skips alternatives that are silent or deny the login", async () => {
  expect(await useProxy("ssh://silent ssh://denied ssh://up").echo()).toBe("hello");
});

test("reports a failed login without repeating it at once", async () => {
  const { echo, logins } = useProxy("ssh://denied");
  await expect(echo()).rejects.toThrow("cannot log in to the proxy ssh://denied (Permission denied)");
  await expect(echo()).rejects.toThrow("cannot log in");
  expect(logins()).toHaveLength(1);
});

test("opens a tunnel through a forwarder that does not pass on the end of the input", async () => {
  expect(await useProxy("ssh://before-forwarder").echo("forwarder:1")).toBe("hello");
});
