/** Runs the kernel's stream acceptor (`kernel/rpc/stream-acceptor.ts`) between a server's sockets and its driver. */
import type { AuthProof, KeyId } from "../../kernel/boundary/security-mode.ts";
import type { Features } from "../../kernel/core/features/feature.ts";
import type { ConnId } from "../../kernel/core/model/ids.ts";
import {
  type AcceptorAction,
  type AcceptorEnvironment,
  announceKeys,
  createStreamAcceptor,
  handleLinkEvent,
  isClosedStream,
  type LinkEvent,
  type PageResult,
  respondWithPage,
  routeClose,
  routeFrame,
} from "../../kernel/rpc/stream-acceptor.ts";
import type { ConnectionPort } from "./ports.ts";

/** `onSent` is called once the response has been written, but not if the connection closes first. */
export type PageResponder = (result: PageResult, onSent?: () => void) => void;

export type StreamServerPorts = AcceptorEnvironment & {
  readonly sockets: ConnectionPort;
  /** Passes an event to the server's driver. */
  readonly feed: (event: LinkEvent) => void;
  readonly getPage: (conn: ConnId, proof: AuthProof | null, target: string, respond: PageResponder) => void;
};

export type StreamServer = {
  /** The driver's port. */
  readonly links: ConnectionPort;
  /** Handles an event of a socket. */
  receive(event: LinkEvent): void;
  /** Must be called whenever the cluster keys change. */
  announceKeys(keys: readonly KeyId[]): void;
};

export function createStreamServer(features: Features, ports: StreamServerPorts): StreamServer {
  const acceptor = createStreamAcceptor(features);
  const { sockets } = ports;

  function perform(action: AcceptorAction): void {
    if (action.kind === "send") return sockets.send(action.conn, action.bytes);
    if (action.kind === "close") return sockets.close(action.conn);
    if (action.kind !== "get_page") return ports.feed(action);
    ports.getPage(action.conn, action.proof, action.target, (result, onSent) => {
      const frame = respondWithPage(acceptor, action, result);
      if (frame !== null) sockets.send(action.conn, frame, onSent);
    });
  }

  return {
    links: {
      dial: (...target) => sockets.dial(...target),
      send(stream, bytes, sent, asksIndex) {
        const { conn, prefix } = routeFrame(acceptor, stream);
        for (const frame of prefix) sockets.send(conn, frame);
        const onSent =
          sent &&
          ((): void => {
            if (!isClosedStream(acceptor, stream)) sent();
          });
        sockets.send(conn, bytes, onSent, asksIndex);
      },
      close: (stream) => sockets.close(routeClose(acceptor, stream)),
      relaxKeepalive: (dialled) => sockets.relaxKeepalive?.(dialled),
    },
    receive: (event) => handleLinkEvent(acceptor, event, ports).forEach(perform),
    announceKeys: (keys) => announceKeys(acceptor, keys).forEach(perform),
  };
}
