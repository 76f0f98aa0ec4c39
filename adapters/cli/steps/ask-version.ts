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
import { type Address, keyOf, nameOf, parentOf, suffixOf, type VPath } from "../../../kernel/ids.ts";
import {
  isPage,
  LIST_PAGE_BYTES_MAX,
  listPagePath,
  newestPagePaths,
  type Page,
  textIn,
} from "../../../kernel/page.ts";
import { normalHost, splitAddress } from "../../net/address.ts";
import { PAGE_MS } from "../../net/pages.ts";
import { accessOfRun } from "../access.ts";
import { refusalAt } from "../output/unreachable.ts";
import { createServerPages } from "./server-pages.ts";
import { serversIn } from "./servers-beside.ts";
import { type There, versionThere } from "./version-there.ts";

/** How often to refresh the list of fallback servers, or to retry the user's hosts while a fallback is in use. */
const AROUND_MS = 10_000;

export type Answer =
  | { readonly kind: "version"; readonly version: There; readonly address: Address }
  | { readonly kind: "nothing" }
  /** The server is downloading a newer version, and does not report which version it currently serves. */
  | { readonly kind: "unsaid" }
  | { readonly kind: "not_configured"; readonly address: Address }
  /** None of the user's keys is allowed to read the path on this server. */
  | { readonly kind: "refused" }
  | { readonly kind: "silent" };

export type AskOptions = {
  /** The default port, for hosts that are given without one. */
  readonly port: number;
  readonly entryPoints: readonly string[];
  /** If true, fall back to other servers of the cluster when the specified hosts do not respond. */
  readonly allowsFallback?: boolean;
};

export type VersionQuestion = {
  readonly poll: () => Promise<Answer>;
  /** Returns the duration of the last response, excluding time spent waiting for unresponsive servers. */
  readonly lastResponseMs: () => number;
  /** Returns true if an HTTP request timed out during the last poll. */
  readonly didTimeOut: () => boolean;
  /**
   * Returns the local directory of the path, if the server at this address runs on this machine and reports its
   * directory.
   */
  readonly directoryOf: (address: Address) => Promise<string | null>;
};

export function createVersionQuestion(
  path: VPath,
  { port, entryPoints, allowsFallback: withOthers = false }: AskOptions,
): VersionQuestion {
  const access = accessOfRun();
  let isForbidden = false;
  let isLate = false;
  const { get, resolve } = createServerPages(port, {
    onTimeout: () => (isLate = true),
    onForbidden: () => (isForbidden = true),
    keepAlive: true,
    bytesMax: LIST_PAGE_BYTES_MAX,
  });
  /** Older servers that cannot report a single path, so we must fetch the listing of its parent directory. */
  const older = new Set<Address>();
  let answering: Address | null = null;
  let isStandIn = false;
  let others: readonly Address[] = [];
  let aroundAt = 0;
  let answerMs = 0;
  const keysFailed = new Promise<never>((_, fail) => access?.onFailure(fail));
  keysFailed.catch(() => {}); // The next poll rejects with the error.

  /** Fetches the listing entry for the path, or the whole listing of its parent from an older server. */
  async function listingAt(address: Address): Promise<Page | null> {
    isForbidden = false;
    const askedAt = performance.now();
    const [target = ""] = newestPagePaths([path]);
    const newest = older.has(address) ? null : await get(address, target);
    if (newest !== null && Object.hasOwn(newest, path)) return { [nameOf(path)]: newest[path] };
    isForbidden = false;
    if (newest === null && performance.now() - askedAt >= PAGE_MS) return null;
    const listing = await get(address, listPagePath(parentOf(path) ?? path));
    if (newest === null && listing !== null) older.add(address);
    return listing;
  }

  async function askAt(address: Address): Promise<Answer> {
    const listing = await listingAt(address);
    if (listing === null) {
      if (isForbidden || refusalAt(address) === "key_not_allowed") return { kind: "refused" };
      // A directory has no listing before its first image, so check whether the server is configured for it.
      const configs = await get(address, "/configs/");
      if (configs === null) return isForbidden ? { kind: "not_configured", address } : { kind: "silent" };
      return Object.hasOwn(configs, keyOf(path)) ? { kind: "nothing" } : { kind: "not_configured", address };
    }
    const downloading = await get(address, "/downloading/");
    if (downloading === null)
      return { kind: isForbidden || refusalAt(address) === "key_not_allowed" ? "refused" : "silent" };
    const version = versionThere(path, listing, downloading);
    if (version === undefined) return { kind: "unsaid" };
    return version === null ? { kind: "nothing" } : { kind: "version", version, address };
  }

  async function directoryOf(address: Address): Promise<string | null> {
    if (!isOwn(address)) return null;
    const configs = await get(address, "/configs/");
    const config = configs !== null && Object.hasOwn(configs, keyOf(path)) ? configs[keyOf(path)] : null;
    const root = isPage(config) ? textIn(config, "directory") : null;
    const directory = root === null ? null : join(root, ...suffixOf(path));
    // Check that the directory exists here, because a server in a container sees a different file system.
    return directory !== null && existsSync(directory) ? directory : null;
  }

  async function askTimed(address: Address): Promise<Answer> {
    const askedAt = performance.now();
    const answer = await askAt(address);
    answerMs = answer.kind === "silent" ? 0 : performance.now() - askedAt;
    return answer;
  }

  /**
   * Discovers fallback servers from a server's peers. A local server has only local fallbacks, because the user's
   * command relies on its directory.
   */
  async function learnOthers(address: Address): Promise<void> {
    const [peers, configs] = [await get(address, "/peers/"), await get(address, "/cluster/configs/")];
    const found = serversIn(peers, (machine, other) => {
      const row = configs?.[machine];
      const served = isPage(row) ? row["configs"] : null;
      const serves = !Array.isArray(served) || served.length === 0 || served.includes(`/${keyOf(path)}`);
      return serves && (isOwn(other) || !isOwn(address));
    });
    if (found.length > 0) others = found; // Keep the old list, since a restarted server knows no peers yet.
  }

  async function ask(): Promise<Answer> {
    isLate = false;
    const isDue = performance.now() >= aroundAt;
    const before = answering;
    if (isDue && isStandIn) answering = null;
    const answer = await askAny();
    if (answering === null || (!isDue && answering === before)) return answer;
    if (withOthers && !isStandIn) await learnOthers(answering);
    aroundAt = performance.now() + AROUND_MS;
    return answer;
  }

  async function askAny(): Promise<Answer> {
    let last: Answer = answering === null ? { kind: "silent" } : await askTimed(answering);
    if (last.kind !== "silent" && last.kind !== "refused") return last;
    answering = null;
    for (const name of entryPoints) {
      for (const address of await resolve(name)) {
        const answer = await askTimed(address);
        if (answer.kind === "silent") continue;
        if (last.kind !== "refused") last = answer;
        // Another host may still serve the path.
        if (answer.kind === "not_configured" || answer.kind === "refused") continue;
        [answering, isStandIn] = [address, false];
        return answer;
      }
    }
    for (const address of others) {
      const answer = await askTimed(address);
      if (answer.kind === "refused") last = answer;
      if (answer.kind === "silent" || answer.kind === "refused" || answer.kind === "not_configured") continue;
      [answering, isStandIn] = [address, true];
      others = [address, ...others.filter((each) => each !== address)];
      return answer;
    }
    return last;
  }

  /** Polls again if the servers timed out while the user was being prompted, for example for a passphrase. */
  async function askInTime(): Promise<Answer> {
    const startedAt = performance.now();
    const answer = await ask();
    return answer.kind === "silent" && (await access?.wasBlockedByPrompt(startedAt)) === true ? askInTime() : answer;
  }

  return {
    poll: () => Promise.race([askInTime(), keysFailed]),
    lastResponseMs: () => answerMs,
    didTimeOut: () => isLate,
    directoryOf,
  };
}

function isOwn(address: Address): boolean {
  const { host } = splitAddress(address);
  if (isIPv4(host) && host.startsWith("127.")) return true; // Loopback range (RFC 1122, section 3.2.1.3).
  try {
    return Object.values(networkInterfaces())
      .flat()
      .some((each) => each !== undefined && normalHost(each.address) === host);
  } catch {
    return false; // A sandbox may forbid the netlink sockets that this needs.
  }
}
