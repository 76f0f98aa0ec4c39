/**
 * The HTTP server. One port serves the JSON status pages and accepts WebSocket upgrades, which it hands to the caller.
 * If the server has a cluster key, both are also available over TLS on the same port.
 *
 * Status pages are meant for operators and their scripts, so cross-site requests from browsers are rejected.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { TLSSocket } from "node:tls";
import type { AddressInfo, Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { ConnectionRefusal } from "../../../kernel/boundary/event.ts";
import type { Address } from "../../../kernel/core/model/ids.ts";
import { isRelayRequest, MACHINE_HEADER } from "../../../kernel/boundary/status/relay.ts";
import { ignoreOsError } from "../../process/io/os-error.ts";
import { acceptInBatches } from "../tcp/batch-accept.ts";
import {
  type AccessOptions,
  createAccessControl,
  type AccessGrant,
  type AccessDenial,
} from "./access-control.ts";
import { formatAddress, unmapIPv4 } from "../address.ts";
import { createConnectionLimiter, type ConnectionSlot } from "../tcp/connection-limiter.ts";
import { descriptorOf } from "../tcp/socket-internals.ts";
import { isOwnHost } from "./dns-rebinding-guard.ts";
import { formatHealth, type Health } from "../../../kernel/server/monitoring/status/status.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import { type CertificateStore, createCertificateStore } from "../tls/stored-certificate.ts";
import { createKeyring } from "../../crypto/auth/keyring.ts";
import { createTlsServer } from "../tls/tls-server.ts";
import { createVerifier } from "../../crypto/primitives/signature-verifier.ts";
import { sniffTls } from "../tcp/tls-sniffing.ts";
import { rawSocketOf } from "../tcp/raw-socket.ts";
import { replyAndClose } from "./reply-and-close.ts";
import { limitUnsent } from "../../process/libc.ts";
import { createPageQueue, type PageQueue, type PageQueueOptions } from "./page-queue.ts";
import type { PageSources, StatusRelay } from "./page-sources.ts";
import { createStreamPageServer, type StreamPageServer } from "./stream-pages.ts";

const HEADERS_TIMEOUT_MS = 5_000; // The same first-byte timeout as in 0.6.12.
const REQUEST_TIMEOUT_MS = 10_000;
const KEEP_ALIVE_MS = 90_000; // The same as in 0.6.12.
const STALLED_MS = 30_000; // Timeout for a client that stops reading a response.
const TIMEOUT_CHECK_MS = 1_000; // How often Node checks the header and request timeouts.
const HEADER_BYTES_MAX = 8 * 1024;
const HEADERS_MAX = 64;
const REQUESTS_PER_SOCKET_MAX = 10_000;
const CONNECTIONS_MAX = 2_000; // 1,000 for status pages, as in 0.6.12, plus 1,000 WebSockets.
const CONNECTIONS_PER_ADDRESS_MAX = 250; // An eighth of the total, so that one client cannot use it all.
const UNSENT_BYTES_MAX = 128 * 1024; // Per socket, in the kernel. By default, a client that does not read pins 4 MB.
const BACKLOG = 1_024; // Enough for a whole cluster that starts at once.

export type HttpServer = {
  readonly address: Address;
  /** Serves a page to a multiplexed connection, under the same rules and limits as over HTTP. */
  readonly getStreamPage: StreamPageServer;
  /** Stops accepting connections and WebSocket upgrades. */
  stopListening(): void;
  /** Stops listening and closes all open connections except WebSockets. */
  close(): Promise<void>;
};

export type HttpOptions = PageQueueOptions &
  PageSources & {
    readonly host: string;
    readonly port: number;
    readonly version: string;
    readonly connectionsMax?: number;
    /** Called for each connection that is refused because of a limit. */
    readonly refused?: (refusal: ConnectionRefusal) => void;
    /** Returns true if an IP address is in the peer list. */
    readonly isPeer?: (address: string) => boolean;
    /** Returns the lower-case names allowed in the `Host` header, besides IP addresses and names without a dot. */
    readonly ownNames: () => ReadonlySet<string>;
    /** Returns the dashboard HTML if the path and `Accept` header call for it instead of JSON, and null otherwise. */
    readonly document?: (path: string, accept: string | undefined) => Buffer | null;
    /**
     * Takes over an upgrade. Must mark `slot` as busy when the client sends a message. `proof` is the client's authentication.
     */
    readonly upgrade: (
      request: IncomingMessage,
      socket: Duplex,
      head: Buffer,
      slot: ConnectionSlot | undefined,
      proof: AuthProof | null,
    ) => void;
    /** If absent, the server uses no TLS and allows all requests. */
    readonly access?: AccessOptions;
    /** Stores the certificate derived from the cluster key. If absent, a new one is generated at each start. */
    readonly certificate?: CertificateStore;
  };

/** Starts listening, or rejects with the operating system's error (EADDRINUSE, EACCES, ...). */
export async function openHttpServer(options: HttpOptions): Promise<HttpServer> {
  const queues: PageQueues = { peers: createPageQueue(options), unlisted: createPageQueue(options) };
  const slots = new WeakMap<Duplex, ConnectionSlot>();
  const keyring = options.access?.keyring ?? createKeyring();
  const access = createAccessControl(options.access ?? { keyring, verifier: createVerifier() });
  /** Set once we stop listening. Resolves when the last connection has closed. */
  let closed: Promise<void> | null = null;
  const server: Server = createServer(
    {
      headersTimeout: HEADERS_TIMEOUT_MS,
      requestTimeout: REQUEST_TIMEOUT_MS,
      keepAliveTimeout: KEEP_ALIVE_MS,
      connectionsCheckingInterval: TIMEOUT_CHECK_MS,
      maxHeaderSize: HEADER_BYTES_MAX,
      noDelay: true,
    },
    (request, response) => {
      if (!admitUnlessPipelined(request, response)) return;
      const { socket } = request;
      slots.get(socket)?.markBusy();
      response.once("close", () => {
        if (pendingResponses.get(socket)?.size === 0) slots.get(socket)?.markIdle(() => socket.destroy());
      });
      const { url, host } = targetOf(request);
      const health = access.isClosed() && isLoopback(socket) ? (options.health?.(url) ?? null) : null;
      if (health !== null) return sendHealth(response, health, isOwnHost(host, options.ownNames()));
      access.authorisePage(request, url, (granted) => {
        if ("status" in granted) return sendDenial(response, granted);
        for (const [name, value] of Object.entries(granted.headers)) response.setHeader(name, value);
        respond(options, queues, request, response, granted, access.isClosed());
      });
    },
  );
  server.maxHeadersCount = HEADERS_MAX;
  server.maxRequestsPerSocket = REQUESTS_PER_SOCKET_MAX;
  server.timeout = STALLED_MS;
  // Detach Node's HTTP parser, which would start reading before we know whether the connection is TLS.
  const parsers = server.listeners("connection");
  server.removeAllListeners("connection");
  const toHttp = (socket: Socket): void => {
    for (const parse of parsers) Reflect.apply(parse, server, [socket]);
  };
  /** Connections that have sent nothing yet, or are still in the TLS handshake. */
  const undetermined = new Set<Socket>();
  const certificate = options.certificate ?? createCertificateStore(null, Date.now);
  const tls = createTlsServer(keyring, certificate, (session) => {
    const raw = rawSocketOf(session);
    const slot = raw === null ? undefined : slots.get(raw);
    if (raw !== null) undetermined.delete(raw);
    if (slot !== undefined) slots.set(session, slot);
    toHttp(session);
  });
  const limiter = createConnectionLimiter({
    connectionsMax: options.connectionsMax ?? CONNECTIONS_MAX,
    perAddressMax: CONNECTIONS_PER_ADDRESS_MAX, // Includes WebSockets, except those of watchers.
    isPeer: options.isPeer,
    onRefused: options.refused,
  });
  acceptInBatches(server, limiter, (socket, slot) => {
    slots.set(socket, slot);
    limitKernelSendQueue(socket);
  });
  server.on("connection", (socket: Socket) => {
    if (socket.destroyed) return;
    if (keyring.now().mode === "open") return toHttp(socket);
    undetermined.add(socket);
    socket.once("close", () => undetermined.delete(socket));
    sniffTls(socket, (isTls) => {
      if (isTls) return tls.accept(socket);
      undetermined.delete(socket);
      toHttp(socket);
      socket.resume();
    });
  });
  server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    socket.on("error", () => socket.destroy()); // Needed until the WebSocket layer takes over the socket.
    access.authoriseUpgrade(request, (denial, proof) => {
      if (closed !== null) socket.destroy();
      else if (denial !== null) replyAndClose(socket, formatDenial(denial));
      else options.upgrade(request, socket, head, slots.get(socket), proof);
    });
  });
  server.on("clientError", (_, socket: Duplex) => {
    if (!socket.writable) {
      socket.destroy();
      return;
    }
    const name = access.isClosed() ? "" : `\r\nServer: ciruela/${options.version}`;
    const head = `HTTP/1.1 400 Bad Request${name}\r\nConnection: close`;
    replyAndClose(socket, `${head}\r\nContent-Type: text/plain\r\nContent-Length: 11\r\n\r\nBad Request`);
  });
  await new Promise<void>((listening, failed) => {
    server.once("error", failed);
    server.listen({ host: options.host, port: options.port, exclusive: true, backlog: BACKLOG }, listening);
  });
  server.removeAllListeners("error");
  server.on("error", () => {}); // A failed accept, e.g. out of descriptors. The next may succeed.
  const own = server.address() as AddressInfo;
  const stopListening = (): Promise<void> =>
    (closed ??= new Promise((done) => {
      server.close(() => done());
    }));
  return {
    address: formatAddress(own.address, own.port),
    getStreamPage: createStreamPageServer({
      ...options,
      authorise: (...request) => access.authoriseStreamPage(...request),
      queueOf: (socket) => queueOf(options, queues, socket),
    }),
    stopListening: () => void stopListening(),
    close() {
      const ended = stopListening();
      server.closeAllConnections();
      for (const socket of undetermined) socket.destroy();
      return ended;
    },
  };
}

/**
 * Keeps the kernel's queue of unsent bytes short, because our limits count only bytes queued in this process. Bytes in
 * flight are unlimited.
 */
function limitKernelSendQueue(socket: Socket): void {
  const fd = descriptorOf(socket);
  // This fails if the socket has closed, or if Linux does not support the option.
  if (fd !== null) ignoreOsError(() => limitUnsent(fd, UNSENT_BYTES_MAX));
}

const UNKNOWN_HOST_MESSAGE =
  "Unknown host name. Use the server's IP address, or add the name to page-names in server.yaml and reload the server.\n";

/** Separate queues, so that a peer's request for a status page never waits behind requests from unlisted hosts. */
type PageQueues = { readonly peers: PageQueue; readonly unlisted: PageQueue };

function queueOf({ isPeer }: HttpOptions, queues: PageQueues, socket: Duplex): PageQueue {
  const host = unmapIPv4(rawSocketOf(socket)?.remoteAddress ?? "");
  return queues[isPeer?.(host) === true ? "peers" : "unlisted"];
}

const pendingResponses = new WeakMap<Duplex, Set<ServerResponse>>();

/**
 * Rejects HTTP pipelining by closing the connection. Thousands of short requests fit into one socket read, and we would
 * answer them all before noticing that the client is not reading. A pipelining client retries its requests after the
 * connection closes (RFC 9112, section 9.3.2).
 *
 * Over TLS, Node reports a finished response only later in the event loop iteration, and a fast client may have sent
 * its next request by then. One request may therefore follow a response that has been fully written.
 */
function admitUnlessPipelined({ socket }: IncomingMessage, response: ServerResponse): boolean {
  if (socket.destroyed) return false;
  const open = pendingResponses.get(socket) ?? new Set();
  const [before, second] = open;
  const isPreviousWritten =
    socket instanceof TLSSocket && before?.writableEnded === true && second === undefined;
  if (before !== undefined && !isPreviousWritten) {
    stopParsing(socket);
    socket.destroy();
    return false;
  }
  pendingResponses.set(socket, open.add(response));
  response.once("close", () => open.delete(response));
  return true;
}

/**
 * Stops Node from parsing the remaining pipelined requests in its buffer, each of which would cost 20 microseconds and
 * a kilobyte. The parser stops when the next request is reported to be an upgrade.
 */
function stopParsing(socket: Socket): void {
  const parser: unknown = "parser" in socket ? socket.parser : null; // Node has no public API for the parser.
  if (typeof parser === "object" && parser !== null && "onIncoming" in parser)
    parser.onIncoming = () => COUNTS_AS_UPGRADE;
}
const COUNTS_AS_UPGRADE = 2;

function respond(
  options: HttpOptions,
  queues: PageQueues,
  request: IncomingMessage,
  response: ServerResponse,
  { target: url, userKeys }: AccessGrant,
  isClosed: boolean,
): void {
  const { host } = targetOf(request);
  const { method } = request;
  response.setHeader("Server", `ciruela/${options.version}`);
  if (options.wall !== undefined) response.setHeader("Date", new Date(options.wall()).toUTCString());
  if (!url.startsWith("/")) return sendText(response, 400, "Bad Request");
  const document = options.document?.(url, request.headers.accept) ?? null;
  if (isCrossSite(request) && (document === null || !isNavigation(request)))
    return sendText(response, 403, "Forbidden");
  // Health checks skip the `Host` check: load balancers send their own site's name, and then learn no path.
  const health = options.health?.(url) ?? null;
  if (health === null && !isOwnHost(host, options.ownNames()))
    return sendText(response, 421, UNKNOWN_HOST_MESSAGE);
  if (method !== "GET" && method !== "HEAD") {
    response.setHeader("Allow", "GET, HEAD");
    return sendText(response, 405, "Method Not Allowed");
  }
  // Health checks bypass the page queue, because a probe delayed by large pages would get the server restarted.
  // Health checks ignore read access, so a closed server names paths only on loopback, where it has already responded.
  if (health !== null) return sendHealth(response, health, !isClosed && isOwnHost(host, options.ownNames()));
  if (options.relay !== undefined) {
    response.setHeader(MACHINE_HEADER, options.relay.machine);
    if (isRelayRequest(url)) return relayRequest(options.relay.forward, userKeys, url, response);
  }
  if (url === "/") {
    // Without these headers, a caching proxy could serve the JSON form to a browser (RFC 9110, section 12.5.5).
    response.setHeader("Vary", "Accept");
    response.setHeader("Cache-Control", "no-cache");
  }
  if (document !== null) return sendDashboard(response, document);
  const queue = queueOf(options, queues, request.socket);
  queue.request(url, response, (page) => {
    if (page === "failed") return sendText(response, 500, "Internal Server Error");
    if (page === null) return redirectToTrailingSlash(queue, url, response);
    response.setHeader("Content-Type", page.type);
    response.setHeader("X-Content-Type-Options", "nosniff");
    response.writeHead(200);
    response.write(page.bytes); // No Content-Length, so that the response is chunked as in 0.6.12.
    response.end();
  });
}

function relayRequest(
  forward: StatusRelay,
  userKeys: AccessGrant["userKeys"],
  url: string,
  response: ServerResponse,
): void {
  if (response.destroyed) return; // The client disconnected while its proof was being verified.
  const release = forward(userKeys ?? null, url, ({ status, body }) => {
    if (status !== 200) return sendText(response, status, body);
    response.writeHead(200, { "Content-Type": "application/json", "X-Content-Type-Options": "nosniff" });
    response.end(body);
  });
  // Disconnect a client that reads too slowly, so that the relayed page does not stay in the shared buffer for long.
  const timer = setTimeout(() => response.destroy(), STALLED_MS).unref();
  response.once("close", () => {
    clearTimeout(timer);
    release();
  });
}

/**
 * Splits the request target. An absolute URL, as sent to a proxy, overrides the `Host` header (RFC 9112, section
 * 3.2.2).
 */
function targetOf({ url = "", headers }: IncomingMessage): { url: string; host: string | undefined } {
  const [, host, path] = /^https?:\/\/([^/?#]+)(\/.*)?$/i.exec(url) ?? [];
  return host === undefined ? { url, host: headers.host } : { url: path ?? "/", host };
}

/** Redirects to the same path with a trailing slash if that page exists, and responds with 404 otherwise. */
function redirectToTrailingSlash(queue: PageQueue, url: string, response: ServerResponse): void {
  if (!/^\/[a-z][a-z/-]*[a-z]$/.test(url)) return sendText(response, 404, NOT_FOUND_MESSAGE);
  queue.request(`${url}/`, response, (page) => {
    if (page === null || page === "failed") return sendText(response, 404, NOT_FOUND_MESSAGE);
    // Use a relative URL, so that the redirect keeps a reverse proxy's path prefix.
    response.setHeader("Location", `${url.slice(url.lastIndexOf("/") + 1)}/`);
    sendText(response, 302, `See ${url}/`);
  });
}
const NOT_FOUND_MESSAGE = "Not found";

function sendText(response: ServerResponse, status: number, body: string): void {
  response.writeHead(status, { "Content-Type": "text/plain", "Content-Length": body.length });
  response.end(body);
}

function sendHealth(response: ServerResponse, health: Health, mayNamePaths: boolean): void {
  sendText(response, health.ok ? 200 : 503, formatHealth(health, mayNamePaths));
}

function isLoopback({ remoteAddress = "" }: Socket): boolean {
  const host = unmapIPv4(remoteAddress);
  return host === "::1" || host.startsWith("127.");
}

function sendDenial(response: ServerResponse, { status, headers, body }: AccessDenial): void {
  response.sendDate = false;
  response.writeHead(status, { ...headers, "Content-Type": "text/plain", "Content-Length": body.length });
  response.end(body);
}

function formatDenial({ status, reason, headers }: AccessDenial): string {
  const fields = Object.entries({ Connection: "close", "Content-Length": "0", ...headers });
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${reason}\r\n${lines.join("")}\r\n`;
}

/** Sends the dashboard HTML. The document carries its own content security policy; this header only forbids framing. */
function sendDashboard(response: ServerResponse, document: Buffer): void {
  response.writeHead(200, {
    "Content-Type": "text/html; charset=utf-8",
    "Content-Length": document.length,
    "Content-Security-Policy": "frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
  });
  response.end(document);
}

/**
 * Returns true if a user has followed a link here. That is safe from any site, since the dashboard HTML is static and
 * holds no data.
 */
function isNavigation({ headers }: IncomingMessage): boolean {
  return (
    headers.origin === undefined &&
    headers["sec-fetch-mode"] === "navigate" &&
    headers["sec-fetch-dest"] === "document"
  );
}

/** Returns true for a cross-site browser request, or for a malformed `Host` header. */
function isCrossSite(request: IncomingMessage): boolean {
  const { host, origin } = request.headers;
  const site = request.headers["sec-fetch-site"];
  if (host !== undefined && !/^[\w.:[\]-]{0,255}$/.test(host)) return true;
  if (site !== undefined && site !== "none" && site !== "same-origin") return true;
  const scheme = request.socket instanceof TLSSocket ? "https" : "http";
  return origin !== undefined && origin !== `${scheme}://${host ?? ""}`;
}
