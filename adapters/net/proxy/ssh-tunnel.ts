/**
 * Opens TCP connections with the user's own `ssh -W`.
 *
 * `ssh` does not report that a tunnel is open, and a server never sends first. So a second `ssh -W` probes the same address
 * at the same time. It sends a request, because a forwarder on the way may not pass on the end of its input.
 */
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import type { Socket } from "node:net";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { destroyOnAbort } from "../abort.ts";
import { startTimeout } from "../pause-aware-timeout.ts";
import type { SshProxy } from "./proxy-url.ts";
import { createSocketPair } from "./socket-pair.ts";
import { CAN_SHARE_LOGIN, configuredLogin, isLoggedIn, sharedLogin, type SshLogin } from "./ssh-login.ts";
import { resultOf, spawnSsh, stopSsh, summariseMessages } from "./ssh-process.ts";
import { raceStaggered } from "./staggered-race.ts";

/** Without a shared login, the limit includes logging in. */
const OPEN_TIMEOUT_MS = CAN_SHARE_LOGIN ? 5_000 : 15_000;
/** For this long after a timeout, tunnels to that address fail at once, so that a command waits only once for it. */
const TIMEOUT_MEMORY_MS = 3_000;
/** Servers report addresses, and `ssh -W` would also accept the path of a Unix socket. */
const TCP_ADDRESS = /^(?:\w[\w.-]*|\[[\da-f:.]+\]):\d+$/i;
/** Every server responds to this without doing any work. */
const PROBE_REQUEST = "OPTIONS * HTTP/1.0\r\n\r\n";

const recentTimeouts = new Map<string, Error>();
/** Without a shared login, four tunnels open at a time. By default, sshd drops logins once ten are in progress. */
const lanes: Promise<unknown>[] = Array.from({ length: 4 }, () => Promise.resolve());

export async function openSshTunnel(
  address: Address,
  proxy: SshProxy,
  mayPrompt: boolean,
  signal?: AbortSignal,
): Promise<Socket> {
  signal?.throwIfAborted();
  if (!TCP_ADDRESS.test(address))
    throw new Error(
      `the proxy ${proxy.label} cannot forward to ${address}; use a host name or an IP address`,
    );
  if (!CAN_SHARE_LOGIN) return openUnshared(address, proxy, signal);
  const current = sharedLogin(proxy, mayPrompt);
  const login = await current;
  try {
    return await forward(address, login, signal);
  } catch (error) {
    if (signal?.aborted === true || (await isLoggedIn(login))) throw error;
    login.close();
    return forward(address, await sharedLogin(proxy, mayPrompt, current), signal);
  }
}

function openUnshared(address: Address, { hosts }: SshProxy, signal?: AbortSignal): Promise<Socket> {
  const opening = Promise.resolve(lanes.shift()).then(() =>
    raceStaggered(hosts, (host, lost) => forward(address, configuredLogin(host), signal, lost)),
  );
  lanes.push(opening.catch(() => {}));
  return opening;
}

async function forward(
  address: Address,
  login: SshLogin,
  signal?: AbortSignal,
  lost?: AbortSignal,
): Promise<Socket> {
  signal?.throwIfAborted();
  const route = `${login.host.label} ${address}`;
  const recent = recentTimeouts.get(route);
  if (recent !== undefined) throw recent;
  const options = [...login.options, "-W", address];
  const logStart = login.readLog().length;
  const [socket, far] = await createSocketPair();
  let probe: ChildProcessWithoutNullStreams;
  try {
    attach(spawnSsh(login.host, options), socket, far);
    probe = spawnSsh(login.host, options);
  } catch (error) {
    for (const each of [socket, far]) each.destroy();
    throw error;
  }
  const cancel = (): void => (stopSsh(probe), void socket.destroy());
  const cancelTimeout = startTimeout(OPEN_TIMEOUT_MS, cancel);
  if (lost?.aborted === true) cancel();
  lost?.addEventListener("abort", cancel);
  destroyOnAbort(socket, signal);
  probe.stdin.write(PROBE_REQUEST);
  const { stdout } = probe;
  stdout.once("data", () => stopSsh(probe));
  const { ok, stderr } = await resultOf(probe, signal);
  cancelTimeout();
  if ((ok || stdout.readableDidRead) && socket.writable) return socket;
  socket.destroy();
  const isSilent = probe.killed && !stdout.readableDidRead;
  const cause = isSilent
    ? `no response within ${OPEN_TIMEOUT_MS / 1_000} s`
    : summariseMessages(login.readLog().slice(logStart) || stderr || "the connection was closed");
  const obstacle = isSilent
    ? "no firewall blocks the proxy"
    : "sshd allows it (AllowTcpForwarding, PermitOpen)";
  const error = new Error(
    `the proxy ${login.host.label} cannot reach ${address} (${cause}); check that ciruela-server is running there, and that ${obstacle}`,
  );
  if (isSilent && signal?.aborted !== true && lost?.aborted !== true) {
    recentTimeouts.set(route, error);
    setTimeout(() => recentTimeouts.delete(route), TIMEOUT_MEMORY_MS).unref();
  }
  throw error;
}

/** Connects the input and output of `ssh` to a socket pair. Each ends with the other. */
function attach(ssh: ChildProcessWithoutNullStreams, near: Socket, far: Socket): void {
  const pipes = [ssh.stdin, ssh.stdout, ssh.stderr.resume(), far] as Socket[];
  far.pipe(ssh.stdin);
  ssh.stdout.pipe(far);
  for (const each of [near, far, ssh.stdout]) each.on("error", () => near.destroy());
  // Only the caller's socket decides whether the tunnel keeps this process alive.
  for (const each of [ssh, ...pipes]) each.unref();
  far.once("finish", () => far.unpipe().resume()); // Unread data would keep the caller's socket from closing.
  near.once("close", () => {
    stopSsh(ssh);
    for (const each of pipes) each.destroy();
  });
}
