/**
 * One port for two protocols: status pages as JSON over HTTP, and upgrades to WebSocket, which are handed on. With a key of the
 * cluster both also come over TLS, on the same port.
 * Pages are for people and scripts of the operator; what a browser does on behalf of another site is refused.
 */
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http";
import { TLSSocket } from "node:tls";
import type { AddressInfo, Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { Address, MachineId } from "../../kernel/ids.ts";
import { isRelayRequest, MACHINE_HEADER } from "../../kernel/relay.ts";
import type { StatusRelay } from "../page/status-relay.ts";
import { admitAll } from "./accept.ts";
import { type AccessOptions, createAccess, type Granted, type Refusal } from "./access.ts";
import { formatAddress, plainHost } from "./address.ts";
import { createAdmission, type Guest } from "./admission.ts";
import { descriptorOf } from "./descriptor.ts";
import { isOwnHost } from "./host-header.ts";
import type { Health } from "../../kernel/status.ts";
import type { Proof } from "../../kernel/security.ts";
import { type KeptCertificate, keepCertificate } from "../trust/kept-certificate.ts";
import { createKeyring } from "../trust/keyring.ts";
import { createTlsServer } from "../trust/tls-server.ts";
import { createVerifier } from "../verifier.ts";
import { readFirstByte } from "./first-byte.ts";
import { rawOf } from "./raw-socket.ts";
import { endWith } from "./reply-and-close.ts";
import { ErrnoError, limitUnsent } from "../disk/libc.ts";
import { createPageDesk, type PageDesk } from "./page-desk.ts";

const HEADERS_MS = 5_000; // the original's patience for a first byte
const REQUEST_MS = 10_000;
const KEEP_ALIVE_MS = 90_000; // the original's
const STALLED_MS = 30_000; // a reader of a page that does not read
const CHECK_MS = 1_000; // how often the two above are looked at
const HEADER_BYTES_MAX = 8 * 1024;
const HEADERS_MAX = 64;
const REQUESTS_PER_SOCKET_MAX = 10_000;
const CONNECTIONS_MAX = 2_000; // the original's thousand of pages, and a thousand links
const CONNECTIONS_PER_ADDRESS_MAX = 250; // an eighth: a client that takes all of them leaves room for the others
const UNSENT_BYTES_MAX = 128 * 1024; // of a connection, in the system: otherwise a client that does not read takes four megabytes
const BACKLOG = 1_024; // a cluster that starts at once

export type HttpServer = {
  readonly address: Address;
  /** Takes no more connections, and upgrades none. */
  stopListening(): void;
  /** The same, and ends those that stand, upgraded ones apart. */
  close(): Promise<void>;
};

export type HttpOptions = {
  readonly host: string;
  readonly port: number;
  readonly version: string;
  readonly connectionsMax?: number;
  /** What the clock of this server shows, milliseconds since 1970: the `Date` of its answers. */
  readonly wall?: () => number;
  /** Whether an IP address is one of the peer list. */
  readonly isPeer?: (address: string) => boolean;
  /** Names under which pages are asked for, besides addresses and names without a dot; in lower case. */
  readonly ownNames: () => ReadonlySet<string>;
  /** A JSON value or a `TextPage` for exactly this target, or null when there is no such page. */
  readonly page: (path: string) => unknown;
  /** What a probe at this target is told, or null when it is not for probes. */
  readonly health?: (path: string) => Health | null;
  readonly pageFailed: (path: string, error: unknown) => void;
  /** A page for people instead of JSON, by what the reader accepts; null where there is none. */
  readonly document?: (path: string, accept: string | undefined) => Buffer | null;
  /** `heard` is to be called when the other end has said something; `proof` is what it has proved. */
  readonly upgrade: (
    request: IncomingMessage,
    socket: Duplex,
    head: Buffer,
    heard: () => void,
    proof: Proof | null,
  ) => void;
  /** Serves `/relay/`. Clients recognize a relay by the machine id in its responses, so the two go together. */
  readonly relay?: { readonly machine: MachineId; readonly forward: StatusRelay };
  /** Without it all is in plain, and open. */
  readonly access?: AccessOptions;
  /** Without it the certificate of the cluster key is another one after each start. */
  readonly certificate?: KeptCertificate;
};

/** Listens, or rejects with the system's error (EADDRINUSE, EACCES, ...). */
export async function openHttpServer(options: HttpOptions): Promise<HttpServer> {
  const desks: Desks = { peers: createPageDesk(options), strangers: createPageDesk(options) };
  const guests = new WeakMap<Duplex, Guest>();
  const keyring = options.access?.keyring ?? createKeyring();
  const access = createAccess(options.access ?? { keyring, verifier: createVerifier() });
  /** Since the port is closed: when the last connection has ended. */
  let closed: Promise<void> | null = null;
  const server: Server = createServer(
    {
      headersTimeout: HEADERS_MS,
      requestTimeout: REQUEST_MS,
      keepAliveTimeout: KEEP_ALIVE_MS,
      connectionsCheckingInterval: CHECK_MS,
      maxHeaderSize: HEADER_BYTES_MAX,
      noDelay: true,
    },
    (request, response) => {
      if (!isAlone(request, response)) return;
      const { socket } = request;
      guests.get(socket)?.busy();
      response.once("close", () => {
        if (answering.get(socket)?.size === 0) guests.get(socket)?.idle(() => socket.destroy());
      });
      const { url, host } = targetOf(request);
      const health = access.isClosed() && isLoopback(socket) ? (options.health?.(url) ?? null) : null;
      if (health !== null) return endHealth(response, health);
      access.page(request, url, (granted) => {
        if ("status" in granted) return refuse(response, granted);
        for (const [name, value] of Object.entries(granted.headers)) response.setHeader(name, value);
        answer(options, desks, request, response, { url: granted.target, host }, granted);
      });
    },
  );
  server.maxHeadersCount = HEADERS_MAX;
  server.maxRequestsPerSocket = REQUESTS_PER_SOCKET_MAX;
  server.timeout = STALLED_MS;
  // Node's own listener would begin to parse a connection before its first byte has told what it is.
  const parsers = server.listeners("connection");
  server.removeAllListeners("connection");
  const toHttp = (socket: Socket): void => {
    for (const parse of parsers) Reflect.apply(parse, server, [socket]);
  };
  /** Connections that have said nothing yet, or make a session. */
  const unknown = new Set<Socket>();
  const certificate = options.certificate ?? keepCertificate(null, Date.now);
  const tls = createTlsServer(keyring, certificate, (session) => {
    const raw = rawOf(session);
    const guest = raw === null ? undefined : guests.get(raw);
    if (raw !== null) unknown.delete(raw);
    if (guest !== undefined) guests.set(session, guest);
    toHttp(session);
  });
  const admission = createAdmission({
    connectionsMax: options.connectionsMax ?? CONNECTIONS_MAX,
    perAddressMax: CONNECTIONS_PER_ADDRESS_MAX, // upgraded ones counted
    isPeer: options.isPeer,
  });
  admitAll(server, admission, (socket, guest) => {
    guests.set(socket, guest);
    keepShort(socket);
  });
  server.on("connection", (socket: Socket) => {
    if (socket.destroyed) return;
    if (keyring.now().mode === "open") return toHttp(socket);
    unknown.add(socket);
    socket.once("close", () => unknown.delete(socket));
    readFirstByte(socket, (isTls) => {
      if (isTls) return tls.accept(socket);
      unknown.delete(socket);
      toHttp(socket);
      socket.resume();
    });
  });
  server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    socket.on("error", () => socket.destroy()); // until the link takes it over
    access.link(request, (refusal, proof) => {
      if (closed !== null) socket.destroy();
      else if (refusal !== null) endWith(socket, printRefusal(refusal));
      else options.upgrade(request, socket, head, () => guests.get(socket)?.busy(), proof);
    });
  });
  server.on("clientError", (_, socket: Duplex) => {
    if (!socket.writable) {
      socket.destroy();
      return;
    }
    const name = access.isClosed() ? "" : `\r\nServer: ciruela/${options.version}`;
    const head = `HTTP/1.1 400 Bad Request${name}\r\nConnection: close`;
    endWith(socket, `${head}\r\nContent-Type: text/plain\r\nContent-Length: 11\r\n\r\nBad Request`);
  });
  await new Promise<void>((listening, failed) => {
    server.once("error", failed);
    server.listen({ host: options.host, port: options.port, exclusive: true, backlog: BACKLOG }, listening);
  });
  server.removeAllListeners("error");
  server.on("error", () => {}); // of one accept, when descriptors run out; the next one may do
  const own = server.address() as AddressInfo;
  const stopListening = (): Promise<void> =>
    (closed ??= new Promise((done) => {
      server.close(() => done());
    }));
  return {
    address: formatAddress(own.address, own.port),
    stopListening: () => void stopListening(),
    close() {
      const ended = stopListening();
      server.closeAllConnections();
      for (const socket of unknown) socket.destroy();
      return ended;
    },
  };
}

/** What waits here is counted, and what waits in the system is not: so that little does. What is on its way has no bound. */
function keepShort(socket: Socket): void {
  const fd = descriptorOf(socket);
  if (fd === null) return;
  try {
    limitUnsent(fd, UNSENT_BYTES_MAX);
  } catch (error) {
    if (!(error instanceof ErrnoError)) throw error; // it has ended, or the system has no such bound
  }
}

const FOREIGN_HOST =
  "Unknown host name. Use the server's IP address, or add the name to page-names in server.yaml and reload the server.\n";

/** Peers read pages of each other, and wait for no stranger's. */
type Desks = { readonly peers: PageDesk; readonly strangers: PageDesk };

const answering = new WeakMap<Duplex, Set<ServerResponse>>();

/**
 * One request at a time: thousands of short ones fit into one read of a socket, and all would be answered before the server
 * notices that the client does not read. A client that pipelines repeats its requests after the connection has ended
 * (RFC 9112, section 9.3.2).
 *
 * Over TLS Node tells only later in the turn of its event loop that an answer is out, and a quick client has sent its next request by
 * then. So one request may follow an answer that is written whole.
 */
function isAlone({ socket }: IncomingMessage, response: ServerResponse): boolean {
  if (socket.destroyed) return false;
  const open = answering.get(socket) ?? new Set();
  const [before, second] = open;
  const isOut = socket instanceof TLSSocket && before?.writableEnded === true && second === undefined;
  if (before !== undefined && !isOut) {
    stopParsing(socket);
    socket.destroy();
    return false;
  }
  answering.set(socket, open.add(response));
  response.once("close", () => open.delete(response));
  return true;
}

/**
 * What came with this question would be taken apart to its end all the same, twenty microseconds and a kilobyte for each of
 * thousands. Node's parser ends where its next request counts as an upgrade.
 */
function stopParsing(socket: Socket): void {
  const parser: unknown = "parser" in socket ? socket.parser : null; // Node has no name for it
  if (typeof parser === "object" && parser !== null && "onIncoming" in parser)
    parser.onIncoming = () => COUNTS_AS_UPGRADE;
}
const COUNTS_AS_UPGRADE = 2;

function answer(
  options: HttpOptions,
  desks: Desks,
  request: IncomingMessage,
  response: ServerResponse,
  { url, host }: Target,
  { userKeys }: Granted,
): void {
  const { method } = request;
  response.setHeader("Server", `ciruela/${options.version}`);
  if (options.wall !== undefined) response.setHeader("Date", new Date(options.wall()).toUTCString());
  if (!url.startsWith("/")) return end(response, 400, "Bad Request");
  const document = options.document?.(url, request.headers.accept) ?? null;
  if (isForeign(request) && (document === null || !isVisit(request))) return end(response, 403, "Forbidden");
  // Load balancers probe under the name of their site, and the answer tells nothing of the cluster.
  const health = options.health?.(url) ?? null;
  if (health === null && !isOwnHost(host, options.ownNames())) return end(response, 421, FOREIGN_HOST);
  if (method !== "GET" && method !== "HEAD") {
    response.setHeader("Allow", "GET, HEAD");
    return end(response, 405, "Method Not Allowed");
  }
  // Not at a desk: a probe that waited for long pages of others would have the server restarted.
  if (health !== null) return endHealth(response, health);
  if (options.relay !== undefined) {
    response.setHeader(MACHINE_HEADER, options.relay.machine);
    if (isRelayRequest(url)) return relay(options.relay.forward, userKeys, url, response);
  }
  if (url === "/") {
    // A cache in front would give JSON to a browser (RFC 9110, section 12.5.5).
    response.setHeader("Vary", "Accept");
    response.setHeader("Cache-Control", "no-cache");
  }
  if (document !== null) return endDocument(response, document);
  const isPeer = options.isPeer?.(plainHost(request.socket.remoteAddress ?? "")) === true;
  const desk = desks[isPeer ? "peers" : "strangers"];
  desk.ask(url, response, (page) => {
    if (page === "failed") return end(response, 500, "Internal Server Error");
    if (page === null) return lead(desk, url, response);
    response.setHeader("Content-Type", page.type);
    response.setHeader("X-Content-Type-Options", "nosniff");
    response.writeHead(200);
    response.write(page.bytes); // without a length: chunked, as the original answers
    response.end();
  });
}

function relay(
  forward: StatusRelay,
  userKeys: Granted["userKeys"],
  url: string,
  response: ServerResponse,
): void {
  if (response.destroyed) return; // the client left while its proof was verified
  const release = forward(userKeys ?? null, url, ({ status, body }) => {
    if (status !== 200) return end(response, status, body);
    response.writeHead(200, { "Content-Type": "application/json", "X-Content-Type-Options": "nosniff" });
    response.end(body);
  });
  // A client that reads slowly must not hold the relay's buffer for long.
  const cut = setTimeout(() => response.destroy(), STALLED_MS).unref();
  response.once("close", () => {
    clearTimeout(cut);
    release();
  });
}

type Target = { readonly url: string; readonly host: string | undefined };

/** A whole URL, as for a proxy, names the host itself: RFC 9112 section 3.2.2. */
function targetOf({ url = "", headers }: IncomingMessage): Target {
  const [, host, path] = /^https?:\/\/([^/?#]+)(\/.*)?$/i.exec(url) ?? [];
  return host === undefined ? { url, host: headers.host } : { url: path ?? "/", host };
}

/** Of a page that is asked for without its final slash the reader is told the right path. */
function lead(desk: PageDesk, url: string, response: ServerResponse): void {
  if (!/^\/[a-z][a-z/-]*[a-z]$/.test(url)) return end(response, 404, NO_PAGE);
  desk.ask(`${url}/`, response, (page) => {
    if (page === null || page === "failed") return end(response, 404, NO_PAGE);
    // Relative, so that it keeps the prefix of a proxy.
    response.setHeader("Location", `${url.slice(url.lastIndexOf("/") + 1)}/`);
    end(response, 302, `See ${url}/`);
  });
}
const NO_PAGE = "Not found";

function end(response: ServerResponse, status: number, body: string): void {
  response.writeHead(status, { "Content-Type": "text/plain", "Content-Length": body.length });
  response.end(body);
}

function endHealth(response: ServerResponse, health: Health): void {
  end(response, health.ok ? 200 : 503, `${health.reason}\n`);
}

function isLoopback({ remoteAddress = "" }: Socket): boolean {
  const host = plainHost(remoteAddress);
  return host === "::1" || host.startsWith("127.");
}

function refuse(response: ServerResponse, { status, headers, body }: Refusal): void {
  response.sendDate = false;
  response.writeHead(status, { ...headers, "Content-Type": "text/plain", "Content-Length": body.length });
  response.end(body);
}

function printRefusal({ status, reason, headers }: Refusal): string {
  const fields = Object.entries({ Connection: "close", "Content-Length": "0", ...headers });
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`);
  return `HTTP/1.1 ${status} ${reason}\r\n${lines.join("")}\r\n`;
}

/** What may run and be drawn in it is named by the document itself; no site may show it in a frame. */
function endDocument(response: ServerResponse, document: Buffer): void {
  response.writeHead(200, {
    "Content-Type": "text/html; charset=utf-8",
    "Content-Length": document.length,
    "Content-Security-Policy": "frame-ancestors 'none'",
    "X-Content-Type-Options": "nosniff",
    "Referrer-Policy": "no-referrer",
  });
  response.end(document);
}

/** A person has followed a link: of another server's page, or of any site. The document is the same for all, and no answer. */
function isVisit({ headers }: IncomingMessage): boolean {
  return (
    headers.origin === undefined &&
    headers["sec-fetch-mode"] === "navigate" &&
    headers["sec-fetch-dest"] === "document"
  );
}

/** A browser on behalf of another site, or a host name that no server has. */
function isForeign(request: IncomingMessage): boolean {
  const { host, origin } = request.headers;
  const site = request.headers["sec-fetch-site"];
  if (host !== undefined && !/^[\w.:[\]-]{0,255}$/.test(host)) return true;
  if (site !== undefined && site !== "none" && site !== "same-origin") return true;
  const scheme = request.socket instanceof TLSSocket ? "https" : "http";
  return origin !== undefined && origin !== `${scheme}://${host ?? ""}`;
}
