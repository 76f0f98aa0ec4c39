/**
 * Opens TCP connections through an HTTP proxy with the CONNECT method (RFC 9110, section 9.3.6).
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
import type { Proxy } from "./proxy-url.ts";

/** Time limit for reaching the proxy and for its own connection to the server. */
const TUNNEL_TIMEOUT_MS = 5_000;
const HOST_NAME_PATTERN = /^[a-z0-9][\w.-]{0,252}$/;
const LOOPBACK_NAME_PATTERN = /(?:^|\.)localhost$/;

/** Opens a connection to a server. On failure, the error's message names the cause and the remedy. */
export type Tunnel = (address: Address) => Promise<Socket>;

/** Opens a TCP connection through the proxy or, if `proxy` is null, directly. Rejects with the cause. */
export function openTcpConnection(address: Address, proxy: Proxy | null): Promise<Socket> {
  if (proxy !== null) return openTunnel(address, proxy);
  return new Promise((opened, failed) => {
    const socket = connect(splitAddress(address), () => opened(socket.setTimeout(0)));
    socket.on("error", failed).setTimeout(TUNNEL_TIMEOUT_MS, () => {
      socket.destroy(Object.assign(new Error(`${address} did not respond`), { code: "ETIMEDOUT" }));
    });
  });
}

export async function openTunnel(address: Address, proxy: Proxy): Promise<Socket> {
  const { host, port, credentials, label } = proxy;
  const send = proxy.isSecure ? (await import("node:https")).request : requestInPlaintext;
  const authorisation = credentials === null ? null : `Basic ${Buffer.from(credentials).toString("base64")}`;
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
    const cancelTimeout = startTimeout(TUNNEL_TIMEOUT_MS, () => {
      fail(
        `did not connect to ${address} within ${TUNNEL_TIMEOUT_MS} ms; check that it can reach the server`,
      );
      request.destroy();
    });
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
      opened(socket.setNoDelay(true));
    });
    request.end();
  });
}

function describeRefusal(status: number, address: Address, { credentials }: Proxy): string {
  if (status === 407)
    return credentials === null
      ? "requires credentials (HTTP 407); set CIRUELA_PROXY to http://USER:PASSWORD@HOST:PORT"
      : "rejected the credentials (HTTP 407); check the user and password, which are sent with basic authentication";
  if (status === 403)
    return `forbids connections to ${address} (HTTP 403); allow CONNECT to that host and port in the proxy`;
  if (status >= 500 && status <= 504 && status !== 501)
    return `cannot reach ${address} (HTTP ${status}); check the host and port, and that ciruela-server is running`;
  return `did not open a tunnel to ${address} (HTTP ${status}); check that it is a proxy that supports CONNECT`;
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
