/**
 * Access control for HTTP requests and WebSocket upgrades, depending on the security mode:
 *
 *   open     all requests are allowed
 *   mixed    the same, but a client that would rather use TLS is sent there
 *   closed   only requests over TLS that carry a proof of key possession or a page token
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { TLSSocket } from "node:tls";
import { isRelayRequest, parseDelegatedRequest } from "../../../kernel/boundary/status/relay.ts";
import type { AuthProof } from "../../../kernel/boundary/security-mode.ts";
import type { PublicKey } from "../../../kernel/signatures/public-key.ts";
import type { Verifier } from "../../runtime/ports.ts";
import type { Keyring } from "../../crypto/auth/keyring.ts";
import { CLUSTERS_HEADER, OPTIONAL_TLS_HEADER } from "../tls/dialler.ts";
import { kindOfToken } from "../../crypto/auth/page-token.ts";
import { PROOF_HEADER } from "../../crypto/auth/proof-header.ts";
import { createProofCheck } from "../../crypto/auth/verify-proof.ts";
import { createSessionWatch } from "../tls/session-revocation.ts";

export type AccessOptions = {
  readonly keyring: Keyring;
  readonly verifier: Verifier;
  /** Returns true if a client with this proof may open a WebSocket connection to a closed server. */
  readonly mayOpen?: (proof: AuthProof) => boolean;
  /**
   * Rewrites a request target so that the page shows only data that this client may read. Returns null to deny access.
   */
  readonly pageFor?: (
    proof: AuthProof,
    target: string,
    remoteDirectories: readonly string[],
  ) => string | null;
  /**
   * Queries other servers for the base directories that this client may read there, if the requested page needs that
   * information.
   */
  readonly readElsewhere?: (
    proof: AuthProof,
    target: string,
    done: (keys: readonly string[]) => void,
  ) => void;
};

/** An HTTP error response. It reveals nothing about the server, not even the name of the software. */
export type AccessDenial = {
  readonly status: number;
  readonly reason: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
};

export type AccessGrant = {
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  /** The user keys that the requester has proved it holds. Set only for a relay request over TLS. */
  readonly userKeys?: readonly PublicKey[];
};

type OnDecision = (decision: AccessDenial | AccessGrant) => void;

/** Response to a plaintext request in closed mode (RFC 9110, section 15.5.22). */
const NEEDS_TLS: AccessDenial = {
  status: 426,
  reason: "Upgrade Required",
  headers: { Upgrade: "TLS/1.3, HTTP/1.1", Connection: "Upgrade, close" },
  body: "This cluster requires HTTPS. Use https:// with the same host and port.\n",
};
const OFFERS_TLS: AccessDenial = {
  ...NEEDS_TLS,
  headers: { ...NEEDS_TLS.headers, [OPTIONAL_TLS_HEADER]: "1" },
};
/** Basic authentication challenge (RFC 7617). Browsers display the realm in their login prompt. */
const NEEDS_PROOF: AccessDenial = {
  status: 401,
  reason: "Unauthorized",
  headers: { "WWW-Authenticate": 'Basic realm="any user name, and the page token as password"' },
  body: "Sign in with any user name, and use the page token as the password.\n",
};

/** Response to an authenticated client whose keys may not read the requested path. */
const NOT_READABLE: AccessDenial = {
  status: 403,
  reason: "Forbidden",
  headers: {},
  body: "None of your keys is allowed to read this path.\n",
};

const METRICS_ONLY: AccessDenial = { ...NOT_READABLE, body: "This token grants access only to /metrics.\n" };

export function createAccessControl(options: AccessOptions) {
  const { keyring, verifier, mayOpen, pageFor, readElsewhere = (_, __, done) => done([]) } = options;
  const check = createProofCheck(keyring, verifier);
  const watch = createSessionWatch(keyring);
  const isClosed = (): boolean => keyring.now().mode === "closed";
  const isServer = ({ by }: AuthProof): boolean => by === "cluster";

  function proofOf({ socket, headers }: IncomingMessage, done: (proof: AuthProof | null) => void): void {
    if (!(socket instanceof TLSSocket)) return done(null);
    const header = headers[PROOF_HEADER];
    check(socket, typeof header === "string" ? header : undefined, done);
  }

  function shouldOfferTls({ socket, headers }: IncomingMessage): boolean {
    return keyring.now().mode === "mixed" && OPTIONAL_TLS_HEADER in headers && !(socket instanceof TLSSocket);
  }

  const isKnown = (proof: AuthProof): boolean => (mayOpen ?? isServer)(proof);

  function grant(proof: AuthProof, target: string, done: OnDecision): void {
    readElsewhere(proof, target, (remoteDirectories) => {
      const allowedTarget = pageFor === undefined ? target : pageFor(proof, target, remoteDirectories);
      done(
        allowedTarget === null
          ? NOT_READABLE
          : { target: allowedTarget, headers: clusterKeyHeaders(proof, keyring) },
      );
    });
  }

  /**
   * Authorises a relay request. Only user keys are forwarded, since our page tokens and cluster keys may not be valid
   * at the target.
   */
  function grantRelay(
    proof: AuthProof | null,
    isSecure: boolean,
    target: string,
  ): AccessDenial | AccessGrant {
    if (!isSecure) return isClosed() ? NEEDS_TLS : { target, headers: {} };
    if (isClosed() && (proof === null || !isKnown(proof))) return NEEDS_PROOF;
    const headers = isClosed() ? clusterKeyHeaders(proof, keyring) : {};
    return { target, headers, userKeys: proof?.by === "user" ? proof.keys : [] };
  }

  return {
    isClosed,
    /** Authorises a WebSocket upgrade. `proof` is null for an unauthenticated client, which only a closed server rejects. */
    authoriseUpgrade(
      request: IncomingMessage,
      done: (denial: AccessDenial | null, proof: AuthProof | null) => void,
    ): void {
      if (shouldOfferTls(request)) return done(OFFERS_TLS, null);
      if (isClosed() && !(request.socket instanceof TLSSocket)) return done(NEEDS_TLS, null);
      proofOf(request, (proof) => {
        const isAllowed = !isClosed() || (proof !== null && isKnown(proof));
        done(isAllowed ? null : NEEDS_PROOF, proof);
      });
    },
    /** Authorises a page for a multiplexed connection, by the present permissions of the keys that have opened it. */
    authoriseStreamPage(socket: Duplex, proof: AuthProof | null, target: string, done: OnDecision): void {
      if (isRelayRequest(target)) return done(grantRelay(proof, socket instanceof TLSSocket, target));
      if (!isClosed()) return done({ target, headers: {} });
      if (proof === null || !isKnown(proof)) return done(NEEDS_PROOF);
      grant(proof, target, done);
    },
    authorisePage(request: IncomingMessage, target: string, done: OnDecision): void {
      if (shouldOfferTls(request)) return done(OFFERS_TLS);
      if (isRelayRequest(target))
        return proofOf(request, (proof) =>
          done(grantRelay(proof, request.socket instanceof TLSSocket, target)),
        );
      const delegated = parseDelegatedRequest(target);
      const granted: AccessGrant = { target, headers: {} };
      if (!isClosed()) return done({ ...granted, target: delegated?.page ?? target });
      if (!(request.socket instanceof TLSSocket)) return done(NEEDS_TLS);
      const token = parseToken(request.headers.authorization);
      const kind = token === null ? null : kindOfToken(keyring.now(), token);
      if (token !== null && kind !== null) {
        watch(request.socket, (trusted) => kindOfToken(trusted, token) === kind);
        return done(kind === "pages" || target === "/metrics" ? granted : METRICS_ONLY);
      }
      proofOf(request, (proof) => {
        if (proof === null || !isKnown(proof)) return done(NEEDS_PROOF);
        if (proof.by === "cluster")
          watch(request.socket, ({ keys }) => keys.some(({ id }) => id === proof.key));
        // Only a cluster member may make a request on behalf of a user.
        if (delegated === null || proof.by !== "cluster") return grant(proof, target, done);
        const user: AuthProof = { by: "user", keys: delegated.keys };
        if (isKnown(user)) grant(user, delegated.page, done);
        else done(NEEDS_PROOF);
      });
    },
  };
}

/**
 * Tells a user's client the fingerprints of all cluster keys, so that it knows the next key before the old one is
 * retired.
 */
export function clusterKeyHeaders(
  proof: AuthProof | null,
  keyring: Keyring,
): Readonly<Record<string, string>> {
  if (proof?.by !== "user") return {};
  const keys = keyring.now().keys.map(({ id }) => id);
  return { [CLUSTERS_HEADER]: keys.join(" ") };
}

/** Extracts the page token from a Bearer header (RFC 6750), or from the Basic password that a browser sends. */
function parseToken(authorization = ""): string | null {
  const [, scheme = "", text = ""] = /^(\w+) +([\w+/=~.-]+)$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === "bearer") return text;
  if (scheme.toLowerCase() !== "basic") return null;
  const pair = Buffer.from(text, "base64").toString();
  return pair.slice(pair.indexOf(":") + 1);
}
