/**
 * Polls a cluster for the version that it serves at a path.
 *
 * The poller keeps using one server for as long as that server responds. If none of the hosts that the user specified
 * responds, it can fall back to peers that it discovered earlier.
 */
import { existsSync } from "node:fs";
import { isIPv4 } from "node:net";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import {
  type Address,
  keyOf,
  nameOf,
  parentOf,
  suffixOf,
  type VPath,
} from "../../../kernel/core/model/ids.ts";
import {
  isJsonObject,
  LIST_PAGE_BYTES_MAX,
  listPagePath,
  newestPagePaths,
  type JsonPage,
  stringFieldOf,
} from "../../../kernel/boundary/status/status-page-parser.ts";
import { normaliseHost, splitAddress } from "../../net/address.ts";
import { PAGE_TIMEOUT_MS } from "../../net/http/page-client.ts";
import { createStatusClient } from "../connection/status-client.ts";
import { selectPeerAddresses } from "../connection/fallback-servers.ts";
import { type ServedVersion, servedVersionOf } from "./served-version.ts";
import { tryOr } from "../../process/io/os-error.ts";
import { ClusterAccess } from "../connection/cluster-access.ts";
import { unlessAborted } from "../../runtime/unless-aborted.ts";

/** How often to refresh the list of fallback servers, or to retry the user's hosts while a fallback is in use. */
const REDISCOVERY_INTERVAL_MS = 10_000;

export type VersionPollResult =
  | { readonly kind: "version"; readonly version: ServedVersion; readonly address: Address }
  | { readonly kind: "nothing" }
  /** The server is downloading a newer version, and does not report which version it currently serves. */
  | { readonly kind: "unsaid" }
  | { readonly kind: "not_configured"; readonly address: Address }
  /** None of the user's keys is allowed to read the path on this server. */
  | { readonly kind: "refused" }
  | { readonly kind: "silent" };

export type VersionPollOptions = {
  readonly access: ClusterAccess;
  readonly entryPoints: readonly string[];
  /** If true, fall back to other servers of the cluster when the specified hosts do not respond. */
  readonly allowsFallback?: boolean;
};

export type VersionPoller = {
  readonly poll: () => Promise<VersionPollResult>;
  /**
   * Returns how long the server took to respond to the last poll, excluding time spent on servers that did not respond.
   */
  readonly lastResponseMs: () => number;
  /** Returns true if an HTTP request timed out during the last poll. */
  readonly didTimeOut: () => boolean;
  /**
   * Returns the local directory of the path, if the server at this address runs on this machine and reports its
   * directory.
   */
  readonly directoryOf: (address: Address) => Promise<string | null>;
};

export function createVersionPoller(
  path: VPath,
  { access, entryPoints, allowsFallback = false }: VersionPollOptions,
): VersionPoller {
  let isForbidden = false;
  let hasTimedOut = false;
  const { get, resolve } = createStatusClient(access, {
    onTimeout: () => (hasTimedOut = true),
    onForbidden: () => (isForbidden = true),
    keepAlive: true,
    bytesMax: LIST_PAGE_BYTES_MAX,
  });
  /**
   * Servers too old to return the listing entry of a single path. From these we fetch the whole listing of the parent
   * directory.
   */
  const olderServers = new Set<Address>();
  let currentServer: Address | null = null;
  let isUsingFallback = false;
  let fallbacks: readonly Address[] = [];
  let rediscoverAt = 0;
  let lastResponseMs = 0;
  const keyFailure = new AbortController();
  access.onFailure = (error) => keyFailure.abort(error);

  /** Fetches the listing entry for the path, or the whole listing of its parent from an older server. */
  async function fetchListing(address: Address): Promise<JsonPage | null> {
    isForbidden = false;
    const startedAt = performance.now();
    const [target = ""] = newestPagePaths([path]);
    const newest = olderServers.has(address) ? null : await get(address, target);
    if (newest !== null && Object.hasOwn(newest, path)) return { [nameOf(path)]: newest[path] };
    isForbidden = false;
    if (newest === null && performance.now() - startedAt >= PAGE_TIMEOUT_MS) return null;
    const listing = await get(address, listPagePath(parentOf(path) ?? path));
    if (newest === null && listing !== null) olderServers.add(address);
    return listing;
  }

  async function queryServer(address: Address): Promise<VersionPollResult> {
    const listing = await fetchListing(address);
    if (listing === null) {
      if (isForbidden || access.diagnostics.authFailureAt(address) === "key_not_allowed")
        return { kind: "refused" };
      // A server has no listing for a directory until the first image is uploaded, so use `/configs/` to check whether
      // it is configured for the directory.
      const configs = await get(address, "/configs/");
      if (configs === null) return isForbidden ? { kind: "not_configured", address } : { kind: "silent" };
      return Object.hasOwn(configs, keyOf(path)) ? { kind: "nothing" } : { kind: "not_configured", address };
    }
    const downloading = await get(address, "/downloading/");
    if (downloading === null)
      return {
        kind:
          isForbidden || access.diagnostics.authFailureAt(address) === "key_not_allowed"
            ? "refused"
            : "silent",
      };
    const version = servedVersionOf(path, listing, downloading);
    if (version === undefined) return { kind: "unsaid" };
    return version === null ? { kind: "nothing" } : { kind: "version", version, address };
  }

  async function directoryOf(address: Address): Promise<string | null> {
    if (!isLocalAddress(address)) return null;
    const configs = await get(address, "/configs/");
    const config = configs !== null && Object.hasOwn(configs, keyOf(path)) ? configs[keyOf(path)] : null;
    const root = stringFieldOf(config, "directory");
    const directory = root === null ? null : join(root, ...suffixOf(path));
    // The server reported its local directory. Check that it also exists for this process, because a server in a
    // container sees a different file system.
    return directory !== null && existsSync(directory) ? directory : null;
  }

  async function queryAndMeasure(address: Address): Promise<VersionPollResult> {
    const startedAt = performance.now();
    const result = await queryServer(address);
    lastResponseMs = result.kind === "silent" ? 0 : performance.now() - startedAt;
    return result;
  }

  /**
   * Discovers fallback servers from a server's peers. A local server has only local fallbacks, because the user's
   * command relies on its directory.
   */
  async function discoverFallbacks(address: Address): Promise<void> {
    const [peers, configs] = [await get(address, "/peers/"), await get(address, "/cluster/configs/")];
    const found = selectPeerAddresses(peers, (machine, other) => {
      const row = configs?.[machine];
      const served = isJsonObject(row) ? row["configs"] : null;
      const serves = !Array.isArray(served) || served.length === 0 || served.includes(`/${keyOf(path)}`);
      return serves && (isLocalAddress(other) || !isLocalAddress(address));
    });
    if (found.length > 0) fallbacks = found; // Keep the old list, since a restarted server knows no peers yet.
  }

  async function pollOnce(): Promise<VersionPollResult> {
    hasTimedOut = false;
    const isDue = performance.now() >= rediscoverAt;
    const before = currentServer;
    if (isDue && isUsingFallback) currentServer = null;
    const result = await queryAnyServer();
    if (currentServer === null || (!isDue && currentServer === before)) return result;
    if (allowsFallback && !isUsingFallback) await discoverFallbacks(currentServer);
    rediscoverAt = performance.now() + REDISCOVERY_INTERVAL_MS;
    return result;
  }

  async function queryAnyServer(): Promise<VersionPollResult> {
    let last: VersionPollResult =
      currentServer === null ? { kind: "silent" } : await queryAndMeasure(currentServer);
    if (last.kind !== "silent" && last.kind !== "refused") return last;
    currentServer = null;
    for (const name of entryPoints) {
      for (const address of await resolve(name)) {
        const result = await queryAndMeasure(address);
        if (result.kind === "silent") continue;
        if (last.kind !== "refused") last = result;
        // Another host may still serve the path.
        if (result.kind === "not_configured" || result.kind === "refused") continue;
        [currentServer, isUsingFallback] = [address, false];
        return result;
      }
    }
    for (const address of fallbacks) {
      const result = await queryAndMeasure(address);
      if (result.kind === "refused") last = result;
      if (result.kind === "silent" || result.kind === "refused" || result.kind === "not_configured") continue;
      [currentServer, isUsingFallback] = [address, true];
      fallbacks = [address, ...fallbacks.filter((each) => each !== address)];
      return result;
    }
    return last;
  }

  /**
   * Polls the cluster, and polls again if the requests timed out because the user was answering a prompt, such as for a
   * passphrase.
   */
  async function pollWithPromptRetry(): Promise<VersionPollResult> {
    const startedAt = performance.now();
    const result = await pollOnce();
    return result.kind === "silent" && (await access.wasBlockedByPrompt(startedAt))
      ? pollWithPromptRetry()
      : result;
  }

  return {
    poll: async () =>
      (await unlessAborted(pollWithPromptRetry(), keyFailure.signal)) ??
      Promise.reject(keyFailure.signal.reason),
    lastResponseMs: () => lastResponseMs,
    didTimeOut: () => hasTimedOut,
    directoryOf,
  };
}

function isLocalAddress(address: Address): boolean {
  const { host } = splitAddress(address);
  if (isIPv4(host) && host.startsWith("127.")) return true; // Loopback range (RFC 1122, section 3.2.1.3).
  // A sandbox may forbid the netlink sockets that this needs.
  const interfaces = tryOr([], () => Object.values(networkInterfaces()).flat());
  return interfaces.some((each) => each !== undefined && normaliseHost(each.address) === host);
}
