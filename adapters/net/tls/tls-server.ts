/**
 * Accepts TLS sessions. A caller that requests a cluster key by its SNI name gets that key's certificate. Prometheus
 * requests one from the cluster's authority. Others, such as browsers, get the operator's certificate if there is one,
 * and the first key's otherwise. Key changes apply to new sessions.
 */
import type { Socket } from "node:net";
import { createSecureContext, createServer, type SecureContext, type Server, type TLSSocket } from "node:tls";
import { rawSocketOf } from "../tcp/raw-socket.ts";
import { type TlsCertificate, generateCertificate } from "../../crypto/auth/self-signed-certificate.ts";
import { AUTHORITY_SERVER_NAME, issueServerCertificate } from "./cluster-authority.ts";
import { NO_AUTHORITIES, TLS_CIPHERS, TLS_VERSION } from "./connect.ts";
import type { CertificateStore } from "./stored-certificate.ts";
import type { Keyring, ServerCredentials } from "../../crypto/auth/keyring.ts";
import { isKeyName, serverNameOf } from "./sni-name.ts";

const HANDSHAKE_TIMEOUT_MS = 5_000; // Longer than the handshake timeout of our own clients.

export type TlsServer = {
  /**
   * Starts the TLS handshake on a new connection from which nothing has been read. Closes the connection if this server
   * has no cluster key.
   */
  accept(raw: Socket): void;
};

export function createTlsServer(
  keyring: Keyring,
  store: CertificateStore,
  opened: (session: TLSSocket) => void,
): TlsServer {
  let last: { trusted: ServerCredentials; first: TlsCertificate; server: Promise<Server> } | null = null;

  /** Returns the TLS server for the current credentials, or null if there is no cluster key. */
  async function current(): Promise<Server | null> {
    const trusted = keyring.now();
    const [key] = trusted.keys;
    if (key === undefined) return null;
    const first = await store.certificateFor(key);
    if (last?.trusted !== trusted) void store.saveAuthorities(trusted.keys);
    if (last?.trusted !== trusted || last.first !== first)
      last = { trusted, first, server: buildServer(trusted, first, opened) };
    return await last.server;
  }

  void current();
  keyring.onChange(() => void current());
  return {
    async accept(raw) {
      const server = await current();
      if (server === null) raw.destroy();
      else if (!raw.destroyed) server.emit("connection", raw);
    },
  };
}

/** Creates a TLS server for a set of credentials. `first` is the certificate of the first cluster key. */
async function buildServer(
  { keys, certificate }: ServerCredentials,
  first: TlsCertificate,
  opened: (session: TLSSocket) => void,
): Promise<Server> {
  const certificates = [first, ...(await Promise.all(keys.slice(1).map((key) => generateCertificate(key))))];
  const contexts = new Map(
    keys.map(({ id }, at) => [
      serverNameOf(id),
      createSecureContext(tlsOptionsOf(certificates[at] ?? first)),
    ]),
  );
  const [firstContext] = contexts.values();
  let issued: Promise<SecureContext> | undefined; // Generated on first use, so that it does not delay the start.
  // This server never listens on a port. We pass connections to it directly.
  const server = createServer(
    {
      ...tlsOptionsOf(certificate ?? first),
      handshakeTimeout: HANDSHAKE_TIMEOUT_MS,
      SNICallback(name, done) {
        // If the requested key is unknown, present our first key, which the caller may also know.
        if (isKeyName(name)) return done(null, contexts.get(name) ?? firstContext);
        if (name !== AUTHORITY_SERVER_NAME) return done(null, undefined);
        issued ??= issueServerCertificate(keys).then((each) => createSecureContext(tlsOptionsOf(each)));
        issued.then((context) => done(null, context), done);
      },
    },
    opened,
  );
  server.on("tlsClientError", (_, session) => {
    rawSocketOf(session)?.destroy();
    session.destroy();
  });
  return server;
}

function tlsOptionsOf({ chain, privateKey }: TlsCertificate) {
  return { cert: chain, key: privateKey, ca: NO_AUTHORITIES, minVersion: TLS_VERSION, ciphers: TLS_CIPHERS };
}
