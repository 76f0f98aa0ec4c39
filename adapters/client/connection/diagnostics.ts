/**
 * Records why connections to servers failed, so that error messages can give the right advice. The state machines learn only that a
 * connection failed. But a server that fails authentication is running, and a proxy can fail on its own, so the usual advice for an
 * unreachable server would be misleading.
 */
import type { Address } from "../../../kernel/core/model/ids.ts";
import type { ClientErrorCode } from "../report/reason-codes.ts";
import type { TrustFailure, TrustNotice } from "../../net/tls/client-dialler.ts";
import { printable } from "../report/text-formatting.ts";

const DENIAL_DESCRIPTIONS = {
  other_cluster: "has an unexpected cluster key",
  unknown_cluster: "has a cluster key that this job does not know",
  no_tls: "does not use TLS",
  key_not_allowed: "accepts none of your keys",
  may_not_read: "none of your keys may read this path",
} as const;

/** The reason why a running server cannot be used: it failed our TLS checks, or it denied this user access. */
export type AccessDenial = keyof typeof DENIAL_DESCRIPTIONS;

/** Returns true if access failed because of the user's keys rather than the server's. */
export function isCausedByUserKey(denial: AccessDenial | null): boolean {
  return denial === "key_not_allowed" || denial === "may_not_read";
}

/** Describes an access failure as a phrase that follows the server's name. */
export function describeDenial(denial: AccessDenial): string {
  return `is running, but ${DENIAL_DESCRIPTIONS[denial]}`;
}

/** Returns the reason code that `--json` errors use for an access failure. */
export function reasonOfDenial(denial: AccessDenial): ClientErrorCode {
  return denial === "other_cluster" ? "other_cluster_key" : denial;
}

/** The variables that other programs use. The client ignores them, because its traffic is not HTTP on port 443. */
const PROXY_VARIABLES = ["HTTPS_PROXY", "https_proxy", "ALL_PROXY", "all_proxy", "HTTP_PROXY", "http_proxy"];

export class ConnectionDiagnostics {
  readonly #authFailures = new Map<string, TrustFailure>();
  readonly #pinMismatches = new Set<string>();
  /** The authentication failure, if any, of the latest connection attempt to each address. A later attempt replaces or clears it. */
  readonly #latestAuthFailures = new Map<Address, TrustFailure>();
  readonly #tunnelFailures = new Map<string, string>();
  #unusedProxyVariable: string | null = null;

  recordAttempt(address: Address, failure: TrustFailure | null): void {
    if (failure === null) this.#latestAuthFailures.delete(address);
    else this.#latestAuthFailures.set(address, failure);
  }

  recordNotice(address: string, notice: TrustNotice): void {
    if (notice.kind !== "new_cluster" && notice.kind !== "outdated_fingerprint")
      this.#authFailures.set(address, notice.kind);
    if ("expected" in notice && notice.expected === "known") this.#pinMismatches.add(address);
  }

  /** Records that the client connects directly, and which proxy variable it ignores, if any. */
  recordDirectAccess(environment: Readonly<Record<string, string | undefined>>): void {
    this.#unusedProxyVariable = PROXY_VARIABLES.find((name) => (environment[name] ?? "") !== "") ?? null;
  }

  /** Records that a tunnel is being opened, so that a deadline that expires meanwhile is not blamed on the server. */
  recordTunnelStart(address: Address, proxyLabel: string): void {
    const advice = "check the proxy, or allow more time with --deadline";
    if (!this.#tunnelFailures.has(address))
      this.#tunnelFailures.set(
        address,
        `the proxy ${proxyLabel} has not yet opened a tunnel to ${address}; ${advice}`,
      );
  }

  /** Records the outcome of the latest tunnel to an address. `failure` is null if it was opened. */
  recordTunnelAttempt(address: Address, failure: string | null): void {
    if (failure === null) this.#tunnelFailures.delete(address);
    else this.#tunnelFailures.set(address, failure);
  }

  authFailureAt(address: Address | null): TrustFailure | null {
    return address === null ? null : (this.#latestAuthFailures.get(address) ?? null);
  }

  /** Returns true if a closed cluster has rejected all of the user's keys. */
  isKeyRefused(): boolean {
    return [...this.#authFailures.values()].includes("key_not_allowed");
  }

  /** Returns true if `known_clusters` pins a different key for this exact host. A relayed response does not override the mismatch. */
  contradictsPinnedKey(address: Address): boolean {
    return this.#pinMismatches.has(address) && this.#latestAuthFailures.has(address);
  }

  /** Describes an authentication failure from any server's latest connection attempt, or returns null if there is none. */
  describeLatestAuthFailure(): string | null {
    const [failure] = this.#latestAuthFailures.values();
    return failure === undefined ? null : `a server ${describeDenial(failure)}`;
  }

  /** Describes why authentication failed with this server, or with any server if no address is given, or returns null. */
  describeAuthFailure(address?: string): string | null {
    const [kind] = address === undefined ? this.#authFailures.values() : [this.#authFailures.get(address)];
    return kind === undefined
      ? null
      : `${address === undefined ? "a" : "the"} server ${describeDenial(kind)}`;
  }

  /** Like `describeAuthFailure`, but also refers to the error that has the remedy. */
  authFailureAdvice(address?: string): string | null {
    const failure = this.describeAuthFailure(address);
    return failure === null ? null : `${failure}: see the earlier error`;
  }

  /** Describes why the proxy has no tunnel to this server, or to any server if no address is given, or returns null. */
  describeProxyFailure(address?: string): string | null {
    const [failure] =
      address === undefined ? this.#tunnelFailures.values() : [this.#tunnelFailures.get(address)];
    return failure === undefined ? null : printable(failure);
  }

  /**
   * Returns the advice for a server that did not respond: the proxy's failure if there was one, or else `advice`.
   *
   * @param address omit it to explain why no server responded
   */
  withProxyAdvice(advice: string, address?: string): string {
    const failure = this.describeProxyFailure(address);
    if (failure !== null) return failure;
    const unused = this.#unusedProxyVariable;
    return unused === null
      ? advice
      : `${advice}; ${unused} is set but not used: to connect through that proxy, add --proxy "$${unused}"`;
  }

  /** Returns the advice for a server, or a whole cluster, that did not respond. `advice` applies if no cause is known. */
  unreachableAdvice(advice: string, address?: string): string {
    return this.authFailureAdvice(address) ?? this.withProxyAdvice(advice, address);
  }
}
