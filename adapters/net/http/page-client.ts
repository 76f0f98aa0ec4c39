/**
 * HTTP client that fetches a server's status pages, with limits on time and size. Any status other than 200 counts as a
 * failure.
 */
import { Agent, type ClientRequestArgs, request as ask } from "node:http";
import { isIP } from "node:net";
import type { Duplex } from "node:stream";
import { BASES_PAGE_BYTES_MAX, PAGE_TIMEOUT_MS } from "../../../kernel/boundary/status/status-page-parser.ts";
import { type Address, parseMachineId, type UnixMs } from "../../../kernel/core/model/ids.ts";
import { MACHINE_HEADER, type ResponseInfo } from "../../../kernel/boundary/status/relay.ts";
import { isUsablePort, splitAddress, normaliseAddress } from "../address.ts";
import type { Tunnel } from "../proxy/tunnel.ts";
import { startTimeout } from "../pause-aware-timeout.ts";
import type { HttpPort } from "../../runtime/ports.ts";
import { isHandshakeTimeout } from "../tls/connect.ts";
import { type Dialler, learnClusterKeys, shouldRetryRequest } from "../tls/dialler.ts";
import { PROOF_HEADER } from "../../crypto/auth/proof-header.ts";
import { destroyOnAbort } from "../abort.ts";

/** Extended timeout for a large page, if at least `SHORT_PAGE_BYTES` have arrived within the normal timeout. */
const LONG_PAGE_TIMEOUT_MS = 20_000;
/**
 * Pages larger than this share one limit on total buffered bytes. If they exceed that limit, the request fails and is
 * repeated at the next poll.
 */
const SHORT_PAGE_BYTES = 1024 * 1024;
const HEADER_BYTES_MAX = 8 * 1024;
/** An idle keep-alive connection is closed after this time. */
const IDLE_TIMEOUT_MS = 20_000;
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
  /** Maximum size of a page. Defaults to the limit that applies between servers. */
  readonly bytesMax?: number;
  /** Timeout for a small page. Defaults to `PAGE_TIMEOUT_MS`. */
  readonly pageMs?: number;
  /**
   * Called before the result on a timeout. Unlike a server that refuses the connection, this one may still be running.
   */
  readonly onTimeout?: () => void;
  /** Opens TLS sessions. If absent, all requests are sent in plaintext. */
  readonly dialler?: Dialler | undefined;
  /** Fails all current and later requests, and closes their connections. */
  readonly signal?: AbortSignal;
  /** Called before the result if a closed server knows the user's key but does not allow it to read this page. */
  readonly onForbidden?: (address: Address, path: string) => void;
};

/**
 * Maximum number of TLS sessions to one server. Each session needs a signature, for which an SSH agent may prompt the
 * user.
 */
const SESSIONS_MAX = 2;

/**
 * An HTTP agent whose connections are TLS sessions, each with its own proof. It always uses keep-alive, since
 * handshakes are costly.
 */
class SessionAgent extends Agent {
  readonly #dialler: Dialler;
  readonly #proofs = new WeakMap<Duplex, string>();

  constructor(dialler: Dialler) {
    super({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, maxFreeSockets: 1, maxSockets: SESSIONS_MAX });
    this.#dialler = dialler;
  }

  override createConnection(
    { host, port, localAddress }: ClientRequestArgs,
    created: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    this.#dialler.open(normaliseAddress(host ?? "", Number(port)), localAddress).then(
      ({ socket, proof }) => {
        if (proof !== null) this.#proofs.set(socket, proof);
        created(null, socket);
      },
      (error: Error) => created(error, undefined as never),
    );
  }

  proofOf(socket: Duplex): string | undefined {
    return this.#proofs.get(socket);
  }
}

/** An HTTP agent for plaintext requests through a proxy. It always uses keep-alive, since a tunnel may be slow to open. */
class TunnelAgent extends Agent {
  readonly #tunnel: Tunnel;

  constructor(tunnel: Tunnel) {
    super({ keepAlive: true, timeout: IDLE_TIMEOUT_MS, maxFreeSockets: SESSIONS_MAX });
    this.#tunnel = tunnel;
  }

  override createConnection(
    { host, port }: ClientRequestArgs,
    created: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    this.#tunnel(normaliseAddress(host ?? "", Number(port))).then(
      (socket) => created(null, socket),
      (error: Error) => created(error, undefined as never),
    );
  }
}

export function createPageClient(options: PageClientOptions): HttpPort {
  const { dialler, signal, keepAlive = false, pageMs = PAGE_TIMEOUT_MS } = options;
  const bytesMax = options.bytesMax ?? BASES_PAGE_BYTES_MAX;
  const direct = keepAlive ? new Agent({ keepAlive, timeout: IDLE_TIMEOUT_MS, maxFreeSockets: 1 }) : false;
  const plain = dialler?.tunnel === undefined ? direct : new TunnelAgent(dialler.tunnel);
  const secure = dialler === undefined ? null : new SessionAgent(dialler);
  /**
   * Connections that have carried a request. Node's `reusedSocket` is wrongly false if the request had to wait for the
   * socket.
   */
  const used = new WeakSet<Duplex>();
  let buffered = 0;
  const isWildcardHost = options.localHost === "0.0.0.0" || options.localHost === "::";

  function get(
    address: Address,
    path: string,
    agent: SessionAgent | null,
    timeoutMs: number,
    done: Parameters<HttpPort["get"]>[2],
  ): void {
    const { host, port } = splitAddress(address);
    let isFinished = false;
    let size = 0;
    let cancelTimeout = (): void => {};
    let info: ResponseInfo = {};
    const finish = (
      body: Uint8Array | null,
      date?: UnixMs,
      retryAgent: SessionAgent | "no" | null = "no",
    ) => {
      if (isFinished) return;
      isFinished = true;
      cancelTimeout();
      buffered -= size;
      if (retryAgent !== "no" && signal?.aborted !== true) get(address, path, retryAgent, timeoutMs, done);
      else done(body, date, info);
      if ((agent === null && plain === false) || body === null) request.destroy();
    };
    const request = ask({
      host,
      port,
      path,
      agent: agent ?? plain,
      maxHeaderSize: HEADER_BYTES_MAX,
      // Through a proxy the host can be a DNS alias, which the server's guard against DNS rebinding would reject.
      ...(isIP(host) === 0 ? { headers: { host: `localhost:${port}` } } : {}),
      ...(isWildcardHost ? {} : { localAddress: options.localHost }),
    });
    request.on("response", (response) => {
      const { statusCode } = response;
      const parts: Buffer[] = [];
      if (dialler !== undefined && shouldRetryRequest(dialler, address, statusCode, agent !== null))
        return finish(null, undefined, secure);
      if (agent !== null) learnClusterKeys(dialler, address, response);
      if (agent !== null && statusCode === 403) options.onForbidden?.(address, path);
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
      response.on("end", () => complete(new Uint8Array(Buffer.concat(parts)), date));
      response.on("error", () => finish(null));
    });
    // This timeout covers the whole exchange. A socket timeout would restart with every byte received.
    const onTimeout = (): void => {
      if (!isFinished) options.onTimeout?.();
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
      if (!isReused) destroyOnAbort(socket, signal);
    });
    request.on("error", (error) =>
      isHandshakeTimeout(error) ? onTimeout() : finish(null, undefined, isReused ? agent : "no"),
    );
    if (agent === null && plain === direct) return begin();
    // A TLS session or a tunnel has its own time limit, so start ours once it is open.
    request.once("socket", (socket) => {
      const proof = agent?.proofOf(socket);
      if (proof !== undefined) request.setHeader(PROOF_HEADER, proof);
      begin();
    });
  }

  return {
    get(address, path, done, tls = false, extendedTimeout = false) {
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
      const agent = dialler?.wantsTls(address, tls) === true ? secure : null;
      get(address, path, agent, extendedTimeout ? 2 * pageMs : pageMs, done);
    },
  };
}
