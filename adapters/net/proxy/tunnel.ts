/**
 * Opens TCP connections through an HTTP proxy with the CONNECT method (RFC 9110, section 9.3.6), or through SSH.
 *
 * The proxy resolves host names, because a machine behind one often has no DNS for the outside, and because proxies
 * grant access by name. TLS to a closed cluster runs inside the tunnel, so the proxy sees only ciphertext.
 */
import { type IncomingMessage, request as requestInPlaintext } from "node:http";
import { connect, isIP, type Socket } from "node:net";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { errnoOf } from "../../process/io/os-error.ts";
import type { NameResolver } from "../../runtime/ports.ts";
import { formatAddress, isMalformedIPv4, normaliseDnsName, splitAddress } from "../address.ts";
import { splitHostPort } from "../dns/host-lookup.ts";
import { startTimeout } from "../pause-aware-timeout.ts";
import { destroyOnAbort } from "../abort.ts";
import type { HttpProxy, Proxy } from "./proxy-url.ts";

/**
 * Time limit for reaching the proxy, for its checks and name lookups, and for its own connection to the server. A caller
 * must start its own timeout only once the tunnel is open, or it would blame the server for a slow proxy.
 */
export const TUNNEL_TIMEOUT_MS = 15_000;
/**
 * Time limit for a direct connection. It also applies once a proxy has proved to be fast, because a tunnel that then takes
 * much longer leads to a server that is down, and every command would wait for it.
 */
const CONNECT_TIMEOUT_MS = 5_000;
/** How many times longer than the slowest successful tunnel another one may take. */
const SLOWEST_TUNNEL_FACTOR = 3;
const TIMEOUT_STEP_MS = 1_000;
const HOST_NAME_PATTERN = /^[a-z0-9][\w.-]{0,252}$/;
const LOOPBACK_NAME_PATTERN = /(?:^|\.)localhost$/;

const slowestTunnelMs = new WeakMap<Proxy, number>();

/** Opens a connection to a server. On failure, the error's message names the cause and the remedy. */
export type Tunnel = (address: Address) => Promise<Socket>;

/** Opens a TCP connection through the proxy or, if `proxy` is null, directly. Rejects with the cause. */
export function openTcpConnection(address: Address, proxy: Proxy | null): Promise<Socket> {
  if (proxy !== null) return openTunnel(address, proxy);
  return new Promise((opened, failed) => {
    const socket = connect(splitAddress(address), () => opened(socket.setTimeout(0)));
    socket.on("error", failed).setTimeout(CONNECT_TIMEOUT_MS, () => {
      socket.destroy(Object.assign(new Error(`${address} did not respond`), { code: "ETIMEDOUT" }));
    });
  });
}

/** @param mayPrompt lets `ssh` ask for a password or about a host key */
export async function openTunnel(
  address: Address,
  proxy: Proxy,
  signal?: AbortSignal,
  mayPrompt = true,
): Promise<Socket> {
  if (proxy.kind === "http") return openHttpTunnel(address, proxy, signal);
  return (await import("./ssh-tunnel.ts")).openSshTunnel(address, proxy, mayPrompt, signal);
}

async function openHttpTunnel(address: Address, proxy: HttpProxy, signal?: AbortSignal): Promise<Socket> {
  const { host, port, credentials, label } = proxy;
  const send = proxy.isSecure ? (await import("node:https")).request : requestInPlaintext;
  const authorisation = credentials === null ? null : `Basic ${btoa(credentials)}`;
  const request = send({
    host,
    port,
    method: "CONNECT",
    path: address,
    agent: false,
    // Node would otherwise check the proxy's certificate against the Host header, which names the server.
    ...(proxy.isSecure ? { servername: isIP(host) === 0 ? host : "" } : {}),
    headers: { host: address, ...(authorisation === null ? {} : { "proxy-authorization": authorisation }) },
  });
  return new Promise((opened, failed) => {
    let waitedMs = 0;
    // Evaluate the limit at every step, because a tunnel to another server may open in the meantime.
    const onStep = (): void => {
      waitedMs += TIMEOUT_STEP_MS;
      if (waitedMs < timeoutOf(proxy)) cancelTimeout = startTimeout(TIMEOUT_STEP_MS, onStep);
      else {
        fail(
          `did not open a tunnel to ${address} within ${waitedMs / 1_000} s; check that the proxy is responsive, and that it can reach the server`,
        );
        request.destroy();
      }
    };
    let cancelTimeout = startTimeout(TIMEOUT_STEP_MS, onStep);
    const fail = (what: string): void => {
      cancelTimeout();
      failed(new Error(`the proxy ${label} ${what}`));
    };
    request.on("error", (error) => fail(`cannot be used (${errnoOf(error)}); check its URL`));
    request.once("connect", (response: IncomingMessage, socket: Socket, head: Buffer) => {
      const { statusCode = 0 } = response;
      socket.on("error", () => socket.destroy()); // Needed until the caller adds its own error listener.
      // A server never sends first, so data after the header cannot come from one.
      if (statusCode < 200 || statusCode > 299 || head.length > 0) {
        socket.destroy();
        return fail(describeRefusal(statusCode, address, proxy));
      }
      cancelTimeout();
      destroyOnAbort(socket, signal);
      slowestTunnelMs.set(proxy, Math.max(slowestTunnelMs.get(proxy) ?? 0, waitedMs + TIMEOUT_STEP_MS));
      opened(socket.setNoDelay(true));
    });
    request.end();
    destroyOnAbort(request, signal);
  });
}

function timeoutOf(proxy: Proxy): number {
  const expectedMs = SLOWEST_TUNNEL_FACTOR * (slowestTunnelMs.get(proxy) ?? Infinity);
  return Math.min(TUNNEL_TIMEOUT_MS, Math.max(CONNECT_TIMEOUT_MS, expectedMs));
}

function describeRefusal(status: number, address: Address, { credentials }: Proxy): string {
  // Tinyproxy responds to a wrong password with 401.
  if (status === 407 || status === 401)
    return credentials === null
      ? `requires credentials (HTTP ${status}); set CIRUELA_PROXY to http://USER:PASSWORD@HOST:PORT`
      : `rejected the credentials (HTTP ${status}); check the user and password, which are sent with basic authentication`;
  if (status === 403)
    return `forbids connections to ${address} (HTTP 403); allow CONNECT to that host and port in the proxy`;
  if (status >= 500 && status <= 504 && status !== 501)
    return `cannot reach ${address} (HTTP ${status}); check the host and port, and that ciruela-server is running`;
  return `did not open a tunnel to ${address} (HTTP ${status}); check that it is a proxy that supports CONNECT, or use ssh://USER@HOST for an SSH host`;
}

/**
 * Returns a resolver that leaves host names to the proxy, so that an address has the form `NAME:PORT`. Loopback names
 * still resolve here, so that the kernel can recognise and drop those that a remote server reports.
 */
export function resolveAtProxy(local: NameResolver, defaultPort: number): NameResolver {
  return {
    resolve(text, done, port = defaultPort) {
      const split = splitHostPort(text, port);
      const name = normaliseDnsName(split.host);
      const isRemoteName =
        HOST_NAME_PATTERN.test(name) &&
        isIP(name) === 0 &&
        !isMalformedIPv4(name) &&
        !LOOPBACK_NAME_PATTERN.test(name);
      if (isRemoteName) done([formatAddress(name, split.port)]);
      else local.resolve(text, done, port);
    },
  };
}
