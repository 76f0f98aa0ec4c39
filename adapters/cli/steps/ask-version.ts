/**
 * Asks servers of one cluster which version they have at a path, again and again: one that answers is asked until it does not.
 * While no named server answers, the other servers that it knew may stand in for it.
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

/** Between two looks for other servers, or for the named ones while another stands in. */
const AROUND_MS = 10_000;

export type Answer =
  | { readonly kind: "version"; readonly version: There; readonly address: Address }
  | { readonly kind: "nothing" }
  /** A newer version is on its way, and the server does not say what is there. */
  | { readonly kind: "unsaid" }
  | { readonly kind: "not_configured"; readonly address: Address }
  /** None of the user's keys may read the path there. */
  | { readonly kind: "refused" }
  | { readonly kind: "silent" };

export type AskOptions = {
  /** Of servers that are named without one. */
  readonly port: number;
  readonly entryPoints: readonly string[];
  /** Whether the other servers of the cluster may answer, too. */
  readonly withOthers?: boolean;
};

export type VersionQuestion = {
  readonly ask: () => Promise<Answer>;
  /** How long the last answer has taken its server, without the wait for silent ones. */
  readonly answerMs: () => number;
  /** Whether a server has let the time for a page run out during the last question. */
  readonly wasLate: () => boolean;
  /** Where this machine has the path, if the server at this address is on it and says that. */
  readonly directoryOf: (address: Address) => Promise<string | null>;
};

export function createVersionQuestion(
  path: VPath,
  { port, entryPoints, withOthers = false }: AskOptions,
): VersionQuestion {
  const access = accessOfRun();
  let isForbidden = false;
  let isLate = false;
  const { get, resolve } = createServerPages(port, {
    silent: () => (isLate = true),
    forbidden: () => (isForbidden = true),
    keepAlive: true,
    bytesMax: LIST_PAGE_BYTES_MAX,
  });
  /** Servers that have no page of single paths. */
  const older = new Set<Address>();
  let answering: Address | null = null;
  let isStandIn = false;
  let others: readonly Address[] = [];
  let aroundAt = 0;
  let answerMs = 0;
  const keysFailed = new Promise<never>((_, fail) => access?.onFailure(fail));
  keysFailed.catch(() => {}); // the next question has it

  /** What a server lists beside the path, or of the path alone. */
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
      // There is no list before the first image.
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
    // A server in a container has other directories than this machine.
    return directory !== null && existsSync(directory) ? directory : null;
  }

  async function askTimed(address: Address): Promise<Answer> {
    const askedAt = performance.now();
    const answer = await askAt(address);
    answerMs = answer.kind === "silent" ? 0 : performance.now() - askedAt;
    return answer;
  }

  /** A command beside a named server of this machine relies on its directory, so no other machine stands in for that one. */
  async function learnOthers(address: Address): Promise<void> {
    const [peers, configs] = [await get(address, "/peers/"), await get(address, "/cluster/configs/")];
    const found = serversIn(peers, (machine, other) => {
      const row = configs?.[machine];
      const served = isPage(row) ? row["configs"] : null;
      const serves = !Array.isArray(served) || served.length === 0 || served.includes(`/${keyOf(path)}`);
      return serves && (isOwn(other) || !isOwn(address));
    });
    if (found.length > 0) others = found; // a server that has just started knows none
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
        if (answer.kind === "not_configured" || answer.kind === "refused") continue; // another one may serve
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

  /** A question to the user, as for a passphrase, may have taken longer than servers are waited for. */
  async function askInTime(): Promise<Answer> {
    const startedAt = performance.now();
    const answer = await ask();
    return answer.kind === "silent" && (await access?.wasHeldUp(startedAt)) === true ? askInTime() : answer;
  }

  return {
    ask: () => Promise.race([askInTime(), keysFailed]),
    answerMs: () => answerMs,
    wasLate: () => isLate,
    directoryOf,
  };
}

function isOwn(address: Address): boolean {
  const { host } = splitAddress(address);
  if (isIPv4(host) && host.startsWith("127.")) return true; // RFC 1122, section 3.2.1.3
  try {
    return Object.values(networkInterfaces())
      .flat()
      .some((each) => each !== undefined && normalHost(each.address) === host);
  } catch {
    return false; // a sandbox may forbid netlink sockets
  }
}
