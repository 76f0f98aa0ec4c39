/**
 * Decides which requests a server answers, by its mode:
 *
 *   open, mixed   all
 *   closed        those over TLS that carry a proof or the page token
 */
import type { IncomingMessage } from "node:http";
import { TLSSocket } from "node:tls";
import type { Proof } from "../../kernel/security.ts";
import type { Verifier } from "../port.ts";
import type { Keyring } from "../trust/keyring.ts";
import { CLUSTERS_HEADER } from "../trust/dialler.ts";
import { isPageToken } from "../trust/page-token.ts";
import { PROOF_HEADER } from "../trust/proof.ts";
import { createProofCheck } from "../trust/proof-check.ts";
import { createSessionWatch } from "../trust/session-watch.ts";

export type AccessOptions = {
  readonly keyring: Keyring;
  readonly verifier: Verifier;
  /** Whether a program that has proved this may open a link to a closed server. */
  readonly mayOpen?: (proof: Proof) => boolean;
  /** The target whose page it gets for this one: of what it may read. Null: none. */
  readonly pageFor?: (proof: Proof, target: string) => string | null;
};

/** Says nothing of the server, not even its program. */
export type Refusal = {
  readonly status: number;
  readonly reason: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: string;
};

export type Granted = {
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
};

export type Access = {
  isClosed(): boolean;
  /** `proof`: null where there is none, which only a closed server refuses. */
  link(request: IncomingMessage, done: (refusal: Refusal | null, proof: Proof | null) => void): void;
  page(request: IncomingMessage, target: string, done: (answer: Refusal | Granted) => void): void;
};

/** RFC 9110, section 15.5.22. */
const NEEDS_TLS: Refusal = {
  status: 426,
  reason: "Upgrade Required",
  headers: { Upgrade: "TLS/1.3, HTTP/1.1", Connection: "Upgrade, close" },
  body: "Ask with https.\n",
};
/** RFC 7617. The realm is what browsers show. */
const NEEDS_PROOF: Refusal = {
  status: 401,
  reason: "Unauthorized",
  headers: { "WWW-Authenticate": 'Basic realm="any user name, and the page token as password"' },
  body: "Sign in with any user name, and the page token as password.\n",
};

/** To a client whose keys the cluster knows. */
const NOT_READABLE: Refusal = {
  status: 403,
  reason: "Forbidden",
  headers: {},
  body: "None of your keys may read this.\n",
};

export function createAccess({ keyring, verifier, mayOpen, pageFor }: AccessOptions): Access {
  const check = createProofCheck(keyring, verifier);
  const watch = createSessionWatch(keyring);
  const isClosed = (): boolean => keyring.now().mode === "closed";
  const isServer = ({ by }: Proof): boolean => by === "cluster";

  function proofOf({ socket, headers }: IncomingMessage, done: (proof: Proof | null) => void): void {
    if (!(socket instanceof TLSSocket)) return done(null);
    const header = headers[PROOF_HEADER];
    check(socket, typeof header === "string" ? header : undefined, done);
  }

  const isKnown = (proof: Proof): boolean => (mayOpen ?? isServer)(proof);

  return {
    isClosed,
    link(request, done) {
      if (isClosed() && !(request.socket instanceof TLSSocket)) return done(NEEDS_TLS, null);
      proofOf(request, (proof) => {
        const isAllowed = !isClosed() || (proof !== null && isKnown(proof));
        done(isAllowed ? null : NEEDS_PROOF, proof);
      });
    },
    page(request, target, done) {
      const granted: Granted = { target, headers: {} };
      if (!isClosed()) return done(granted);
      if (!(request.socket instanceof TLSSocket)) return done(NEEDS_TLS);
      const token = tokenIn(request.headers.authorization);
      if (token !== null && isPageToken(keyring.now().keys, token)) {
        watch(request.socket, ({ keys }) => isPageToken(keys, token));
        return done(granted);
      }
      proofOf(request, (proof) => {
        if (proof === null || !isKnown(proof)) return done(NEEDS_PROOF);
        if (proof.by === "cluster")
          watch(request.socket, ({ keys }) => keys.some(({ id }) => id === proof.key));
        const shown = pageFor === undefined ? target : pageFor(proof, target);
        done(shown === null ? NOT_READABLE : { target: shown, headers: headersFor(proof, keyring) });
      });
    },
  };
}

/** A client learns all keys of the cluster, so that it knows the next one before the old one goes. */
export function headersFor(proof: Proof | null, keyring: Keyring): Readonly<Record<string, string>> {
  if (proof?.by !== "user") return {};
  const keys = keyring.now().keys.map(({ id }) => id);
  return { [CLUSTERS_HEADER]: keys.join(" ") };
}

/** As monitoring sends it (RFC 6750), or as the password that a person has typed into a browser. */
function tokenIn(authorization = ""): string | null {
  const [, scheme = "", text = ""] = /^(\w+) +([\w+/=~.-]+)$/.exec(authorization) ?? [];
  if (scheme.toLowerCase() === "bearer") return text;
  if (scheme.toLowerCase() !== "basic") return null;
  const pair = Buffer.from(text, "base64").toString();
  return pair.slice(pair.indexOf(":") + 1);
}
