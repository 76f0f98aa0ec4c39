/**
 * Test fixture: a server's HTTP listener, WebSocket transport and HTTP client, wired together as in the daemon but
 * without a state machine.
 */
import { type HttpServer, openHttpServer } from "../../../../../adapters/net/http/http-server.ts";
import { createPageClient } from "../../../../../adapters/net/http/page-client.ts";
import {
  createWebSocketLinks,
  type WebSocketLinks,
} from "../../../../../adapters/net/websocket/transport.ts";
import type { HttpPort } from "../../../../../adapters/runtime/ports.ts";
import type { TlsCertificate } from "../../../../../adapters/crypto/auth/self-signed-certificate.ts";
import { type ClusterKey, clusterKeyOf } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import type { Dialler } from "../../../../../adapters/net/tls/dialler.ts";
import { createKeyring, type Keyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { createPeerDialler } from "../../../../../adapters/net/tls/peer-dialler.ts";
import { createVerifier } from "../../../../../adapters/crypto/primitives/signature-verifier.ts";
import type { Features } from "../../../../../kernel/core/features/feature.ts";
import type { AuthProof, SecurityMode } from "../../../../../kernel/boundary/security-mode.ts";

export const CLUSTER_KEY_ONE = clusterKeyOf(Buffer.alloc(32, 1));
export const CLUSTER_KEY_TWO = clusterKeyOf(Buffer.alloc(32, 2));

export type SecureTestServer = {
  readonly http: HttpServer;
  readonly links: WebSocketLinks;
  readonly pages: HttpPort;
  readonly keyring: Keyring;
  /** Log of connection events: opens, frames and closes. */
  readonly events: string[];
  readonly proofs: AuthProof[];
  /** Returns the number of TLS sessions that this side has dialled. */
  sessions(): number;
  close(): Promise<void>;
};

export async function openSecureTestServer(
  mode: SecurityMode,
  keys: readonly ClusterKey[],
  certificate: TlsCertificate | null = null,
  echoes = false,
  features: Features = [],
): Promise<SecureTestServer> {
  const keyring = createKeyring({ mode, keys, certificate });
  const peers = createPeerDialler(keyring);
  let sessions = 0;
  const dialler: Dialler = {
    ...peers,
    open(address, localAddress) {
      sessions += 1;
      return peers.open(address, localAddress);
    },
  };
  const events: string[] = [];
  const proofs: AuthProof[] = [];
  const links: WebSocketLinks = createWebSocketLinks({
    localHost: "127.0.0.1",
    features,
    dialler,
    events: {
      open(conn, _, side, __, proof) {
        events.push(`open ${conn} ${side} ${proof?.by ?? "in plaintext"}`);
        if (proof !== null) proofs.push(proof);
      },
      frame(conn, bytes) {
        events.push(`frame ${conn} ${bytes.length}`);
        if (echoes) links.send(conn, bytes);
      },
      closed: (conn, why) => events.push(`closed ${conn} ${why}`),
    },
  });
  const http = await openHttpServer({
    host: "127.0.0.1",
    port: 0,
    version: "1.2.3",
    ownNames: () => new Set(),
    page: (path) => (path === "/status/" ? { hostname: "secret-name" } : null),
    health: (path) => (path === "/livez" ? { ok: true, reason: "ok" } : null),
    pageFailed(path, error) {
      throw new Error(path, { cause: error });
    },
    upgrade: (request, socket, head, slot, proof) => links.upgrade(request, socket, head, slot, proof),
    access: { keyring, verifier: createVerifier() },
  });
  const pages = createPageClient({ localHost: "127.0.0.1", dialler });
  return {
    http,
    links,
    pages,
    keyring,
    events,
    proofs,
    sessions: () => sessions,
    async close() {
      links.closeAll();
      await http.close();
    },
  };
}
