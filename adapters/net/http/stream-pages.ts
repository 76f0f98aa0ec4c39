/**
 * Serves status pages to multiplexed connections, with the access rules and the rendering queues of HTTP.
 *
 * HTTP responses share one rendered page, whereas each frame is a copy. A connection therefore has one page in the queue at a
 * time, and none while much of its earlier ones is unsent.
 */
import { EventEmitter } from "node:events";
import type { Duplex } from "node:stream";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import { isRelayRequest } from "../../../kernel/boundary/status/relay.ts";
import type { UnixMs } from "../../../kernel/core/model/ids.ts";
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
    socket.once("close", () => session.open.forEach((each) => each.emit("close")));
    return session;
  }

  function advance(session: Session): void {
    if (!session.isRendering && session.unsentBytes < UNSENT_BYTES_MAX) session.waiting.shift()?.();
  }

  return (socket, proof, requested, respond) =>
    authorise(socket, proof, requested, (decision) => {
      if (socket.destroyed) return;
      if ("status" in decision) return respond({ status: decision.status, body: null });
      const [{ target, userKeys = null }, session] = [decision, sessionOf(socket)];
      const response = new PendingResponse(socket);
      session.open.add(response);
      const send = (status: number, body: Uint8Array | null): void => {
        // Clients allow for the resolution of the `Date` header, which is one second.
        const date = (Math.floor(wall() / 1_000) * 1_000) as UnixMs;
        session.unsentBytes += body?.length ?? 0;
        respond({ status, body, date, ...(relay && { machine: relay.machine }) }, () => {
          session.unsentBytes -= body?.length ?? 0;
          session.open.delete(response);
          response.emit("close");
          advance(session);
        });
      };
      const probe = health?.(target) ?? null;
      if (probe !== null) return send(probe.ok ? 200 : 503, null);
      if (relay !== undefined && isRelayRequest(target)) {
        const release = relay.forward(userKeys, target, ({ status, body }) =>
          send(status, status === 200 ? Buffer.from(body) : null),
        );
        return void response.once("close", release);
      }
      session.waiting.push(() => {
        session.isRendering = true;
        queueOf(socket).request(target, response, (page) => {
          session.isRendering = false;
          if (page === null || page === "failed") send(page === null ? 404 : 500, null);
          else send(200, page.bytes);
          advance(session);
        });
      });
      advance(session);
    });
}
