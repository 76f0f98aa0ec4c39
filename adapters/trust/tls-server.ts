/**
 * The accepting side of TLS sessions. A program that asks for the name of a cluster key gets the certificate of that key; others,
 * such as browsers, get the one of the operator, or else that of the first key. Changed keys count for the next session.
 */
import type { Socket } from "node:net";
import { createSecureContext, createServer, type Server, type TLSSocket } from "node:tls";
import { rawOf } from "../net/raw-socket.ts";
import { type Certificate, certificateOf } from "./certificate.ts";
import { NO_AUTHORITIES, TLS_CIPHERS, TLS_VERSION } from "./connect-tls.ts";
import type { KeptCertificate } from "./kept-certificate.ts";
import type { Keyring, Trusted } from "./keyring.ts";
import { isKeyName, serverNameOf } from "./server-name.ts";

const HANDSHAKE_MS = 5_000; // more than any dialler of ours waits

export type TlsServer = {
  /** Makes a session of a connection whose bytes are still unread, or ends it. */
  accept(raw: Socket): void;
};

export function createTlsServer(
  keyring: Keyring,
  kept: KeptCertificate,
  opened: (session: TLSSocket) => void,
): TlsServer {
  let last: { trusted: Trusted; first: Certificate; server: Promise<Server> } | null = null;

  /** Null without a key. */
  async function current(): Promise<Server | null> {
    const trusted = keyring.now();
    const [key] = trusted.keys;
    if (key === undefined) return null;
    const first = await kept.of(key);
    if (last?.trusted !== trusted || last.first !== first)
      last = { trusted, first, server: serverOf(trusted, first, opened) };
    return await last.server;
  }

  void current();
  keyring.changed(() => void current());
  return {
    async accept(raw) {
      const made = await current();
      if (made === null) raw.destroy();
      else if (!raw.destroyed) made.emit("connection", raw);
    },
  };
}

/** @param first  of the first key */
async function serverOf(
  { keys, certificate }: Trusted,
  first: Certificate,
  opened: (session: TLSSocket) => void,
): Promise<Server> {
  const certificates = [first, ...(await Promise.all(keys.slice(1).map((key) => certificateOf(key))))];
  const contexts = new Map(
    keys.map(({ id }, at) => [serverNameOf(id), createSecureContext(settingsOf(certificates[at] ?? first))]),
  );
  const [firstContext] = contexts.values();
  // It listens nowhere: connections are given to it.
  const server = createServer(
    {
      ...settingsOf(certificate ?? first),
      handshakeTimeout: HANDSHAKE_MS,
      // A dialler whose first key is not known here may have another one of ours.
      SNICallback: (name, done) =>
        done(null, isKeyName(name) ? (contexts.get(name) ?? firstContext) : undefined),
    },
    opened,
  );
  server.on("tlsClientError", (_, session) => {
    rawOf(session)?.destroy();
    session.destroy();
  });
  return server;
}

function settingsOf({ chain, privateKey }: Certificate) {
  return { cert: chain, key: privateKey, ca: NO_AUTHORITIES, minVersion: TLS_VERSION, ciphers: TLS_CIPHERS };
}
