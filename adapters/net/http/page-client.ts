/**
 * HTTP client that fetches a server's status pages, with limits on time and size. Any status other than 200 counts as a
 * failure.
 */
import { Agent, request as ask } from "node:http";
import { isIP } from "node:net";
import type { Duplex } from "node:stream";
import { BASES_PAGE_BYTES_MAX, PAGE_TIMEOUT_MS } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type Address, parseMachineId, type UnixMs } from "../../../kernel/core/model/ids.ts";
import { MACHINE_HEADER, type ResponseInfo } from "../../../kernel/boundary/status/relay.ts";
import { isUsablePort, splitAddress } from "../address.ts";
import { startTimeout } from "../pause-aware-timeout.ts";
import type { HttpPort } from "../../runtime/ports.ts";
import { isHandshakeTimeout } from "../tls/connect.ts";
import { type Dialler, learnClusterKeys, plaintextHeadersOf, shouldRetryRequest } from "../tls/dialler.ts";
import { PROOF_HEADER } from "../../crypto/auth/proof-header.ts";
import { destroyOnAbort, keepAfterAbort } from "../abort.ts";
import { type IdleAgents, PageAgents } from "./page-agents.ts";

/** Extended timeout for a large page, if at least `SHORT_PAGE_BYTES` have arrived within the normal timeout. */
const LONG_PAGE_TIMEOUT_MS = 20_000;
/**
 * Pages larger than this share one limit on total buffered bytes. If they exceed that limit, the request fails and is
 * repeated at the next poll.
 */
const SHORT_PAGE_BYTES = 1024 * 1024;
const HEADER_BYTES_MAX = 8 * 1024;
const IDLE_AGENTS_MAX = 2;
/** Node throws if a path or host contains characters outside this range. */
const PRINTABLE_ASCII = /^[!-~]+$/;

/** Parses a `Date` header. Returns undefined if it is missing or invalid. */
function parseDateHeader(text: string | undefined): UnixMs | undefined {
  const time = Date.parse(text ?? "");
  return Number.isNaN(time) ? undefined : (time as UnixMs);
}

export type PageClientOptions = {
  /** The source address of requests, which lets peers distinguish several servers on one machine. */
  readonly localHost: string;
  /** Reuses connections for later requests to the same server, which halves the CPU time. */
  readonly keepAlive?: boolean;
  /** The client takes its agents from this list, and returns them whenever it has no request in flight. */
  readonly idleAgents?: IdleAgents;
  /** Maximum size of a page. Defaults to the limit that applies between servers. */
  readonly bytesMax?: number;
  /** Timeout for a small page. Defaults to `PAGE_TIMEOUT_MS`. */
  readonly pageMs?: number;
  /** Opens TLS sessions. If absent, all requests are sent in plaintext. */
  readonly dialler?: Dialler | undefined;
  /** Fails all current and later requests, and closes their connections. */
  readonly signal?: AbortSignal;
};

/** Connections that have carried a request. Node's `reusedSocket` is wrongly false if the request had to wait for the socket. */
const used = new WeakSet<Duplex>();

export type PageClient = HttpPort & {
  getWithin(timeoutMs: number, address: Address, path: string, done: Parameters<HttpPort["get"]>[2]): void;
};

export function createPageClient(options: PageClientOptions): PageClient {
  const { dialler, signal, idleAgents, keepAlive = false, pageMs = PAGE_TIMEOUT_MS } = options;
  const bytesMax = options.bytesMax ?? BASES_PAGE_BYTES_MAX;
  let current: PageAgents | null = null;
  let requests = 0;
  let buffered = 0;
  const isWildcardHost = options.localHost === "0.0.0.0" || options.localHost === "::";

  function get(
    address: Address,
    path: string,
    agents: PageAgents,
    agent: Agent | null,
    timeoutMs: number,
    done: Parameters<HttpPort["get"]>[2],
  ): void {
    const { host, port } = splitAddress(address);
    const { plain, secure } = agents;
    let isFinished = false;
    let size = 0;
    let cancelTimeout = (): void => {};
    let info: ResponseInfo = {};
    const finish = (body: Uint8Array | null, date?: UnixMs, retryAgent: Agent | "no" | null = "no") => {
      if (isFinished) return;
      isFinished = true;
      cancelTimeout();
      buffered -= size;
      if (retryAgent !== "no" && signal?.aborted !== true)
        get(address, path, agents, retryAgent, timeoutMs, done);
      else done(body, date, info);
      if ((agent === null && plain === false) || body === null) request.destroy();
    };
    const request = ask({
      host,
      port,
      path,
      agent: agent ?? plain,
      maxHeaderSize: HEADER_BYTES_MAX,
      headers: {
        // Through a proxy the host can be a DNS alias, which the server's guard against DNS rebinding would reject.
        ...(isIP(host) === 0 && { host: `localhost:${port}` }),
        ...(agent === null && plaintextHeadersOf(dialler)),
      },
      ...(isWildcardHost ? {} : { localAddress: options.localHost }),
    });
    request.on("response", (response) => {
      const { statusCode } = response;
      const parts: Buffer[] = [];
      if (dialler !== undefined && shouldRetryRequest(dialler, address, response, agent !== null))
        return finish(null, undefined, secure);
      if (agent !== null) learnClusterKeys(dialler, address, response);
      const machine = parseMachineId(String(response.headers[MACHINE_HEADER]));
      const complete = (body: Uint8Array | null, date?: UnixMs): void => {
        info = { status: statusCode ?? 0, ...(machine === null ? {} : { machine }) };
        finish(body, date);
      };
      if (statusCode !== 200) return complete(null);
      response.on("data", (part: Buffer) => {
        if (isFinished) return;
        size += part.length;
        buffered += part.length;
        if (size > bytesMax || (size > SHORT_PAGE_BYTES && buffered > bytesMax)) finish(null);
        else parts.push(part);
      });
      const date = parseDateHeader(response.headers.date);
      const { socket } = response;
      response.on("end", () => {
        if (idleAgents !== undefined) keepAfterAbort(socket);
        complete(new Uint8Array(Buffer.concat(parts)), date);
      });
      response.on("error", () => finish(null));
    });
    // This timeout covers the whole exchange. A socket timeout would restart with every byte received.
    const onTimeout = (): void => {
      info = { timedOut: true };
      finish(null);
    };
    const begin = (): void => {
      cancelTimeout = startTimeout(timeoutMs, () => {
        if (size < SHORT_PAGE_BYTES) onTimeout();
        else cancelTimeout = startTimeout(LONG_PAGE_TIMEOUT_MS - PAGE_TIMEOUT_MS, onTimeout);
      });
      request.end();
    };
    // Retry if a reused connection fails, because the server may close it just as we send the next request.
    let isReused = false;
    request.once("socket", (socket) => {
      isReused = used.has(socket);
      used.add(socket);
      destroyOnAbort(socket, signal);
    });
    request.on("error", (error) =>
      isHandshakeTimeout(error) ? onTimeout() : finish(null, undefined, isReused ? agent : "no"),
    );
    if (agent === null && dialler?.tunnel === undefined) return begin();
    // A TLS session or a tunnel has its own time limit, so start ours once it is open.
    request.once("socket", (socket) => {
      const proof = agents.proofs.get(socket);
      if (proof !== undefined) request.setHeader(PROOF_HEADER, proof);
      begin();
    });
  }

  function getWithin(
    timeoutMs: number,
    address: Address,
    path: string,
    done: Parameters<HttpPort["get"]>[2],
    tls = false,
  ): void {
    const { host, port } = splitAddress(address);
    if (
      signal?.aborted === true ||
      !PRINTABLE_ASCII.test(path) ||
      !PRINTABLE_ASCII.test(host) ||
      !isUsablePort(port)
    ) {
      setImmediate(done, null);
      return;
    }
    const agents = (current ??=
      idleAgents?.pop() ?? new PageAgents(dialler, idleAgents ? "pooled" : keepAlive));
    agents.dialler = dialler;
    requests += 1;
    const agent = dialler?.wantsTls(address, tls) === true ? agents.secure : null;
    get(address, path, agents, agent, timeoutMs, (...result) => {
      done(...result);
      if (--requests > 0 || idleAgents === undefined) return;
      current = null;
      if (signal?.aborted === true || idleAgents.length >= IDLE_AGENTS_MAX) agents.destroy();
      else idleAgents.push(agents);
    });
  }

  return {
    getWithin,
    get: (address, path, done, tls = false, extendedTimeout = false) =>
      getWithin(extendedTimeout ? 2 * pageMs : pageMs, address, path, done, tls),
  };
}
