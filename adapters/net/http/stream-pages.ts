/**
 * Serves status pages to multiplexed connections, with the access rules and the rendering queues of HTTP.
 *
 * HTTP responses share one rendered page, whereas each frame is a copy. Every copy, also of a relayed page, is therefore charged to
 * the queue's budget before it is made. If it does not fit, the client is referred to HTTP. A connection has one page in the queue at
 * a time, and starts none while much of its earlier ones is unsent.
 */
import { EventEmitter } from "node:events";
import type { Duplex } from "node:stream";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import { isRelayRequest } from "../../../kernel/boundary/status/relay.ts";
import type { UnixMs } from "../../../kernel/core/model/ids.ts";
import { MULTIPLEXED_PAGE_BYTES_MAX, PAGE_TOO_LARGE } from "../../../kernel/rpc/stream-acceptor.ts";
import type { PageResponder } from "../../runtime/stream-server.ts";
import type { createAccessControl } from "./access-control.ts";
import type { PageQueue } from "./page-queue.ts";
import type { PageSources } from "./page-sources.ts";

const UNSENT_BYTES_MAX = 128 * 1024;

export type StreamPageServer = (
  socket: Duplex,
  proof: AuthProof | null,
  target: string,
  respond: PageResponder,
) => void;

type StreamPageOptions = PageSources & {
  readonly authorise: ReturnType<typeof createAccessControl>["authoriseStreamPage"];
  readonly queueOf: (socket: Duplex) => PageQueue;
};

/** The pages of one connection. */
type Session = {
  readonly waiting: (() => void)[];
  /** The responses that have been started, but not written. */
  readonly open: Set<PendingResponse>;
  isRendering: boolean;
  unsentBytes: number;
};

class PendingResponse extends EventEmitter {
  readonly #socket: Duplex;

  constructor(socket: Duplex) {
    super();
    this.#socket = socket;
  }

  get destroyed(): boolean {
    return this.#socket.destroyed;
  }

  destroy(): void {
    this.#socket.destroy();
  }
}

export function createStreamPageServer(options: StreamPageOptions): StreamPageServer {
  const { wall = Date.now, health, relay, authorise, queueOf } = options;
  const sessions = new WeakMap<Duplex, Session>();

  function sessionOf(socket: Duplex): Session {
    const known = sessions.get(socket);
    if (known !== undefined) return known;
    const session: Session = { waiting: [], open: new Set(), isRendering: false, unsentBytes: 0 };
    sessions.set(socket, session);
    socket.once("close", () => {
      session.waiting.length = 0;
      for (const response of session.open) response.emit("close");
    });
    return session;
  }

  function advance(session: Session): void {
    while (session.waiting.length > 0 && !session.isRendering && session.unsentBytes < UNSENT_BYTES_MAX)
      session.waiting.shift()?.();
  }

  return (socket, proof, requested, respond) =>
    authorise(socket, proof, requested, (decision) => {
      if (socket.destroyed) return;
      if ("status" in decision) return respond({ status: decision.status, body: null });
      const [{ target, userKeys = null }, session] = [decision, sessionOf(socket)];
      const response = new PendingResponse(socket);
      session.open.add(response);
      const queue = queueOf(socket);
      const send = (status: number, page: Uint8Array | string | null): void => {
        if (socket.destroyed) return;
        const size = page === null ? 0 : Buffer.byteLength(page);
        const fits = queue.reserveCopy(size > MULTIPLEXED_PAGE_BYTES_MAX ? Infinity : size, response);
        const bytes = fits ? size : 0;
        const content = fits
          ? { status, body: typeof page === "string" ? Buffer.from(page) : page }
          : { status: PAGE_TOO_LARGE, body: null };
        // Clients allow for the resolution of the `Date` header, which is one second.
        const date = (Math.floor(wall() / 1_000) * 1_000) as UnixMs;
        session.unsentBytes += bytes;
        // The callback must not refer to the page, or it would keep the original in memory beside the copy.
        respond({ ...content, date, ...(relay && { machine: relay.machine }) }, () => {
          session.unsentBytes -= bytes;
          session.open.delete(response);
          response.emit("close");
          advance(session);
        });
      };
      const probe = health?.(target) ?? null;
      if (probe !== null) return send(probe.ok ? 200 : 503, null);
      session.waiting.push(() => {
        if (relay !== undefined && isRelayRequest(target)) {
          const release = relay.forward(userKeys, target, ({ status, body }) =>
            send(status, status === 200 ? body : null),
          );
          response.once("close", release);
          return;
        }
        const original = new PendingResponse(socket);
        session.isRendering = true;
        queue.request(target, original, (page) => {
          session.isRendering = false;
          original.emit("close");
          if (page === null || page === "failed") send(page === null ? 404 : 500, null);
          else send(200, page.bytes);
          advance(session);
        });
      });
      advance(session);
    });
}
