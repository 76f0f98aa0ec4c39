/**
 * Opens a client's TLS sessions to servers. The client trusts the cluster keys given with `--cluster`, or else those
 * that it has seen at that host before. On the first connection it trusts the key that it sees and notifies the user,
 * as ssh does. A CI job has no user to notify and forgets the key, so it refuses instead.
 *
 * A mixed server offers TLS without requiring it. Its key is neither saved nor expected of its peers, because a mixed
 * cluster may contain servers without a key.
 *
 *   plaintext -> 426: TLS only -> session -> trusted -> 401: proof required -> session with a proof -> open
 *                                         \-> rejected                      \-> 401 again: none of the user's keys is allowed
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { KeyId } from "../../../kernel/boundary/security-mode.ts";
import { formatConfigProblem } from "../../config/config-problem.ts";
import { KeysWrong, type SigningKey } from "../../crypto/ssh-keys/private-keys.ts";
import type { AgentWarning } from "../../crypto/ssh-keys/key-signer.ts";
import { type TlsConnection, connectTls } from "./connect.ts";
import type { Dialler } from "./dialler.ts";
import { type KnownClusters, parseFingerprints } from "./known-clusters.ts";
import { FIRST_KEY_NAME, serverNameOf } from "./sni-name.ts";
import type { Tunnel } from "../proxy/tunnel.ts";
import { createSessionProver } from "./proof-signer.ts";

/** Where the expected cluster keys come from: `--cluster`, the project file, `known_clusters`, or this command. */
type KeyOrigin = "named" | "project" | "known" | "met";

export type TrustNotice =
  /**
   * The client has connected to this cluster for the first time. `why` explains why the cluster's key could not be
   * saved, and is null if it was saved.
   */
  | { readonly kind: "new_cluster"; readonly host: string; readonly key: KeyId; readonly why: string | null }
  /** The server's key is trusted only because `known_clusters` records it as the successor of the pinned key. */
  | {
      readonly kind: "outdated_fingerprint";
      readonly host: string;
      readonly key: KeyId;
      readonly origin: KeyOrigin;
    }
  /** A CI job knows no key for this server. */
  | { readonly kind: "unknown_cluster"; readonly host: string; readonly key: KeyId }
  /** The server's key is not trusted. */
  | {
      readonly kind: "other_cluster";
      readonly host: string;
      readonly key: KeyId;
      readonly expected: KeyOrigin;
    }
  | { readonly kind: "no_tls"; readonly host: string; readonly expected: KeyOrigin }
  | { readonly kind: "key_not_allowed"; readonly host: string; readonly keys: readonly SigningKey[] };

export type TrustFailure = Exclude<TrustNotice["kind"], "new_cluster" | "outdated_fingerprint">;

export type ClientTrustOptions = {
  readonly known: KnownClusters;
  /** The keys given with `--cluster`, or null without that option. */
  readonly named: readonly KeyId[] | null;
  /**
   * True if `named` comes from the project file. Anyone may have written that, so a server must then also match the
   * keys that are remembered for its host.
   */
  readonly isNamedByProject?: boolean;
  /** If false, a server whose key is neither pinned nor saved is refused. */
  readonly trustsOnFirstUse: boolean;
  readonly tunnel?: Tunnel | undefined;
  /** Closes all sessions. */
  readonly signal?: AbortSignal;
  /**
   * True if every host that this command contacts must belong to the same cluster. This includes hosts that it learns
   * about from servers.
   */
  readonly isOneCluster: boolean;
  /** Returns the host name of an address as the user or a server wrote it. */
  readonly hostOf: (address: Address) => string;
  /** Loads the user's keys. If `mayPrompt` is false, keys that need a passphrase are skipped. */
  readonly keys: (mayPrompt: boolean) => Promise<readonly SigningKey[]>;
  /** Notifies the user about a host's trust status. Called at most once per host for each kind of notice. */
  readonly notify: (notice: TrustNotice) => void;
  /**
   * Called on each attempt, with the reason why a running server cannot be used. Null if it can be used or did not
   * respond.
   */
  readonly onAttempt?: (address: Address, refused: TrustFailure | null) => void;
  readonly warn?: (warning: AgentWarning) => void;
  /** Called on a fatal key error: an SSH agent refuses to sign, or a key cannot be read. */
  readonly failed: (error: unknown) => void;
};

export function createClientDialler(trust: ClientTrustOptions): Dialler {
  const {
    known,
    named,
    isNamedByProject = false,
    tunnel,
    hostOf,
    onAttempt = () => {},
    warn = () => {},
  } = trust;
  const prover = createSessionProver(warn, trust.failed);
  const seenKeys = new Set<KeyId>();
  const presentedKeys = new Map<Address, KeyId>();
  /** The TLS offer of each server that has rejected plaintext. */
  const tlsPolicies = new Map<Address, "required" | "optional">();
  /**
   * Servers that rejected an earlier proof. For them we sign with all of the user's keys, even those that need a
   * passphrase.
   */
  const wantProof = new Set<Address>();
  /**
   * For each server, the number of TLS sessions that we opened without using all of the user's keys, minus those that
   * the server has rejected.
   */
  const unproved = new Map<Address, number>();
  const notified = new Set<string>();

  function notify(notice: TrustNotice): void {
    const about = `${notice.kind} ${notice.host}`;
    if (!notified.has(about)) trust.notify(notice);
    notified.add(about);
  }

  /**
   * Returns the cluster keys that we accept from a host, and where we learnt them. Returns null on the first connection
   * to a cluster.
   */
  function expectedAt(host: string): readonly [KeyOrigin, readonly KeyId[]] | null {
    if (named !== null) return [isNamedByProject ? "project" : "named", named];
    const before = known.keysOf(host);
    if (before !== null) return ["known", before];
    return trust.isOneCluster && seenKeys.size > 0 ? ["met", [...seenKeys]] : null;
  }

  /** Returns the origin of the expected keys that rule out the key that a host presented, or null if it is trusted. */
  function findContradiction(
    host: string,
    key: KeyId,
    [origin, keys]: readonly [KeyOrigin, readonly KeyId[]],
  ): KeyOrigin | null {
    const remembered = origin === "project" ? known.keysOf(host) : null;
    if (remembered !== null && !known.withSameCluster(remembered).has(key)) return "known";
    return (named === null ? known.withSameCluster(keys) : known.withSuccessors(keys)).has(key)
      ? null
      : origin;
  }

  async function connect(
    address: Address,
    localAddress: string | undefined,
    attempt = 0,
  ): Promise<TlsConnection> {
    const host = hostOf(address);
    const expected = expectedAt(host);
    if ((expected === null || isNamedByProject) && known.problem !== null)
      return failCommandOnError(Promise.reject(new KeysWrong(formatConfigProblem(known.problem))));
    // A host may have several `known_clusters` lines. Request a key from each line in turn, because a server presents
    // the requested key if it has it.
    const firsts =
      expected?.[0] === "known"
        ? known.linesOf(host).flatMap((keys) => keys[0] ?? [])
        : (expected?.[1].slice(0, 1) ?? []);
    const [first, next] = [...new Set(firsts)].slice(attempt);
    const serverName = first === undefined ? FIRST_KEY_NAME : serverNameOf(first);
    const options = { address, localAddress, serverName, tunnel, signal: trust.signal };
    const connected = await connectTls(options).catch((error: unknown) => {
      onAttempt(address, expected !== null && isNoTls(error) ? "no_tls" : null);
      if (expected !== null && isNoTls(error)) notify({ kind: "no_tls", host, expected: expected[0] });
      throw error;
    });
    const { socket, server: key } = connected;
    const contradiction = expected === null ? null : findContradiction(host, key, expected);
    if (contradiction !== null) {
      socket.destroy();
      if (next !== undefined) return connect(address, localAddress, attempt + 1);
      onAttempt(address, "other_cluster");
      notify({ kind: "other_cluster", host, key, expected: contradiction });
      throw new Error(`${host} presented the untrusted cluster key ${key}`);
    }
    const isNew = expected === null && !known.has(key) && !seenKeys.has(key);
    if (isNew && !trust.trustsOnFirstUse) {
      socket.destroy();
      onAttempt(address, "unknown_cluster");
      notify({ kind: "unknown_cluster", host, key });
      throw new Error(`${host} presented the unknown cluster key ${key}`);
    }
    if (expected === null && tlsPolicies.get(address) === "optional") return connected;
    if (named !== null && !named.includes(key) && !seenKeys.has(key))
      notify({ kind: "outdated_fingerprint", host, key, origin: isNamedByProject ? "project" : "named" });
    seenKeys.add(key);
    presentedKeys.set(address, key);
    if (known.keysOf(host) === null) {
      const why = known.save(host, [key]);
      if (isNew) notify({ kind: "new_cluster", host, key, why });
    }
    return connected;
  }

  /** Awaits an operation that loads or signs with the user's keys. If it fails, the whole command fails. */
  async function failCommandOnError<T>(work: Promise<T>): Promise<T> {
    try {
      return await work;
    } catch (error) {
      trust.failed(error);
      throw error;
    }
  }

  return {
    tunnel,
    prefersTls: true,
    wantsTls: (address) =>
      tlsPolicies.has(address) || expectedAt(hostOf(address)) !== null || known.problem !== null,
    plainRefused(address, isOptional) {
      tlsPolicies.set(address, isOptional ? "optional" : "required");
      return true;
    },
    proofRefused(address) {
      const open = unproved.get(address) ?? 0;
      if (open === 0) {
        prover.proofRefused();
        onAttempt(address, "key_not_allowed");
        const reportKeys = (keys: readonly SigningKey[]): void =>
          notify({ kind: "key_not_allowed", host: hostOf(address), keys });
        void trust.keys(false).then(reportKeys, trust.failed);
        return false;
      }
      unproved.set(address, open - 1);
      wantProof.add(address);
      return true;
    },
    acceptsKeys(address, fingerprints) {
      onAttempt(address, null);
      const host = hostOf(address);
      // Use only the `known_clusters` lines that match the key this server presented. The host's other lines may belong
      // to other clusters.
      const own = known.withSameCluster([presentedKeys.get(address) ?? []].flat());
      const matching = known.linesOf(host).filter((line) => line.some((key) => own.has(key)));
      const before = [...new Set(matching.flat())];
      const cluster = known.withSameCluster(before);
      // Ignore keys of other known clusters, because accepting one would merge the two clusters.
      const keys = (parseFingerprints(fingerprints) ?? []).filter(
        (key) => cluster.has(key) || !(known.has(key) || known.isReplaced(key)),
      );
      // Update `known_clusters` only if we already trust this server. Saved keys that the server no longer accepts are
      // removed.
      const isTrusted = keys.some((key) => cluster.has(key) && seenKeys.has(key));
      const isSame = keys.length === before.length && keys.every((key) => before.includes(key));
      if (isTrusted && !isSame) known.save(host, keys, before);
    },
    async open(address, localAddress) {
      const needsFullProof = wantProof.has(address);
      // Load the keys before connecting, because a server will not wait while the user types a passphrase.
      const all = needsFullProof ? await failCommandOnError(trust.keys(true)) : null;
      const connected = await connect(address, localAddress);
      if (!needsFullProof) unproved.set(address, (unproved.get(address) ?? 0) + 1);
      try {
        const keys = all ?? (await failCommandOnError(trust.keys(false)));
        const { connected: session, proof } = await prover.prove(connected, keys, () =>
          connect(address, localAddress),
        );
        return { socket: session.socket, proved: { by: "cluster", key: session.server }, proof };
      } catch (error) {
        connected.socket.destroy();
        throw error;
      }
    },
  };
}

/** Only a response that is not TLS is evidence. A server that is stopping or at its connection limit resets connections. */
function isNoTls(error: unknown): boolean {
  return error instanceof Error && "code" in error && /^(ERR_SSL|EPROTO)/.test(String(error.code));
}
