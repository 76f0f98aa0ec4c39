/**
 * Checks that a converged cluster is quiescent: servers request nothing from each other, send only routine gossip, and
 * leave no temporary files.
 */
import { containsForeignMarker } from "../../../world/disk/content/foreign-files.ts";
import { SECOND } from "../../../world/hosts/timeline.ts";
import type { Checker } from "../checker.ts";
import { type UploadLedger, baseOf } from "../upload-ledger.ts";
import type { ListingRequestChecker } from "../network/listing-requests.ts";
import type { SpareTreeChecker } from "../storage/spare-trees.ts";
import type { MessageChecker } from "../network/message-limits.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";
import { checkRetainedTrees } from "../retention/retained-versions.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost } from "../../tables.ts";
import { DB_ROOT } from "../../../world/network/addresses.ts";

export type QuiescenceChecker = Checker<"onStart" | "onStep" | "onAnyTraceEvent" | "onDiskFault"> & {
  /** Starts the period during which the servers must be idle. */
  begin(checkedServers: readonly CheckedServer[], time: number): void;
  end(end: QuiescenceReport): void;
};

export type QuiescenceReport = {
  readonly checkedServers: readonly CheckedServer[];
  readonly time: number;
  /** The gossip interval in virtual microseconds, and the number of peers that a server gossips to in each round. */
  readonly round: number;
  readonly fanout: number;
  /**
   * Number of servers that existed at any time in the run. It matters because a listed server that never responds is
   * sent a packet in every gossip round.
   */
  readonly servers: number;
  /**
   * Number of paths for which a client is waiting for receipts. Each causes extra gossip packets and their
   * acknowledgements.
   */
  readonly awaited: number;
  /**
   * Number of paths that any client has ever waited for. A returning server is notified of all of them, and
   * acknowledges each packet.
   */
  readonly paths: number;
  /**
   * Returns the number of listed peers that never respond because their own peer files omit this server. It keeps
   * sending greetings to them.
   */
  readonly unresponsivePeers: (host: string) => number;
};

/** Number of listing requests allowed in an idle cluster, because delayed gossip can still trigger some. */
const LISTING_REQUESTS_MAX = 2;
const PACKETS_PER_AWAITED_PATH = 3; // packets per awaited path, peer and round
const LATE_RESPONSES_MAX = 4; // packets per path in response to delayed gossip
const PACKETS_PER_PROBE = 3; // a ping, the response to its challenge, and the list of directories
const RESPONSE_LIMIT_MICROS = 12 * SECOND;
const REPAIR_LIMIT_MICROS = 30 * SECOND;
const PROPAGATION_LIMIT_MICROS = 15 * SECOND; // a lost request is retried after ten seconds

/** A server deletes nothing from a directory of which its database knows nothing, so leftovers stay until the next start. */
function hasTreesWithoutRecords({ disk, root, key }: CheckedServer): boolean {
  const hasLeftover = [...disk.tree(root).keys()].some((name) => /(?:^|\/)\.tmp\./.test(name));
  return hasLeftover && !disk.tree(DB_ROOT).has(`signatures/${key}`);
}

/** `versionsOf` returns the number of replaced versions that a server retains per path. */
export function createQuiescenceChecker(
  ledger: UploadLedger,
  trees: PublishedTreeChecker,
  traffic: MessageChecker,
  listingRequests: ListingRequestChecker,
  spares: SpareTreeChecker,
  versionsOf: (host: string) => number,
): QuiescenceChecker {
  const mayHaveLeftovers = new Set<string>();
  /**
   * Servers on which a disk call has ever failed. A tree that a failed commit left without a state file is preserved as
   * a foreign directory.
   */
  const everFailed = new Set<string>();
  const listingRequestCounts = new Map<string, number>();
  const downloadCounts = new Map<string, number>();
  /** A connection attempt from before the faults ended may fail late, and its server then probes its peers once. */
  let probes = 0;
  /** Number of damaged images that each server has detected. Each of them justifies one more download. */
  const damaged = new Map<string, number>();
  /** When each damaged image that has not been downloaded again was detected, by host and path. */
  const detectedDamage = new Map<string, number>();
  const sentBefore = new Map<string, number>();
  let startTime = 0;

  function checkNoTemporaryEntries(server: CheckedServer): void {
    const { host, disk, root, key } = server;
    if (mayHaveLeftovers.has(host)) return;
    // An image whose state file was lost looks like a directory that another program created.
    const hasLost = ledger.pathsBelow(key).some((path) => trees.hasLost(host, path));
    const retained = checkRetainedTrees(server, ledger, trees, versionsOf(host));
    const spareTrees = spares.staying(server, retained);
    for (const each of [root, DB_ROOT]) {
      const tree = disk.tree(each);
      for (const name of tree.keys()) {
        const own = name.split("/").at(-1) ?? "";
        const isPreserved =
          own.startsWith(".tmp.foreign.") &&
          (hasLost || everFailed.has(host) || containsForeignMarker(tree.keys(), name));
        if (own.startsWith(".tmp.") && !isPreserved && !retained.has(own) && !spareTrees.has(name))
          throw new Violation("not_at_rest", `${host} left the temporary entry ${name} in ${each}`);
      }
    }
  }

  /**
   * Checks that all servers gossip the same digests, because otherwise they would keep requesting each other's
   * listings. Recent changes get a grace period: if only a signature is new, no server checks that its peers have
   * received it.
   */
  function checkDigestsAgree(checkedServers: readonly CheckedServer[], now: number): void {
    const paths = checkedServers.flatMap(({ key }) => ledger.pathsBelow(key));
    for (const base of new Set(paths.map(baseOf))) {
      const hostsByDigest = new Map<string, string>();
      let since = 0;
      for (const { host } of checkedServers) {
        const last = listingRequests.lastDigest(host, base);
        if (last === null) continue;
        hostsByDigest.set(last.digest, host);
        since = Math.max(since, last.since);
      }
      const [one, other] = hostsByDigest.values();
      if (other !== undefined && now - since >= PROPAGATION_LIMIT_MICROS)
        throw new Violation("not_at_rest", `${one} and ${other} have different listings of ${base}`);
    }
  }

  /** Checks that a server has repaired each damaged image that it detected, if a peer has an intact copy. */
  function checkRepairs(checkedServers: readonly CheckedServer[], now: number): void {
    for (const [location, time] of detectedDamage) {
      const [host = "", path = ""] = location.split(" ");
      const { ids, isCorrupted } = trees.shownAt(host, path);
      if (
        !isCorrupted ||
        now - time < REPAIR_LIMIT_MICROS ||
        !checkedServers.some((server) => server.host === host)
      )
        continue;
      const hasIntactCopy = checkedServers.some((server) => {
        const peerTree = trees.shownAt(server.host, path);
        return (
          !peerTree.isCorrupted &&
          trees.isReadable(server.host) &&
          peerTree.ids.some((id) => ids.includes(id))
        );
      });
      if (hasIntactCopy)
        throw new Violation("not_converged", `${host} detected damage in ${path}, but did not repair it`);
    }
  }

  return {
    onStart(host, _, server) {
      mayHaveLeftovers.delete(host);
      if (server !== undefined && hasTreesWithoutRecords(server)) mayHaveLeftovers.add(host);
      // A restart cancels any repair in progress, and the server must detect the damage again.
      deleteHost(host, detectedDamage);
    },
    onStep({ effects }) {
      for (const effect of effects) if (effect.kind === "http_get" && effect.path === "/livez") probes += 1;
    },
    onAnyTraceEvent({ host, mark, path, time }) {
      if (mark === "disk_failed" || mark === "problem") mayHaveLeftovers.add(host);
      if (mark === "image_damaged") {
        damaged.set(host, (damaged.get(host) ?? 0) + 1);
        const location = locationKey(host, path);
        if (!detectedDamage.has(location)) detectedDamage.set(location, time);
      }
      // A finished download repairs the damage detected so far at this path. Any later damage must be detected again.
      if (mark === "download_done") detectedDamage.delete(locationKey(host, path));
      if (mark === "listing_asked") listingRequestCounts.set(host, (listingRequestCounts.get(host) ?? 0) + 1);
      if (mark === "download_started") downloadCounts.set(host, (downloadCounts.get(host) ?? 0) + 1);
    },
    // After a disk fault, temporary files may remain until the next start removes them.
    onDiskFault(host) {
      mayHaveLeftovers.add(host);
      everFailed.add(host);
    },
    begin(checkedServers, time) {
      startTime = time;
      probes = 0;
      listingRequestCounts.clear();
      downloadCounts.clear();
      for (const { host } of checkedServers) sentBefore.set(host, traffic.datagrams(host));
    },
    end({ checkedServers, time, round, fanout: peers, servers, awaited, paths, unresponsivePeers }) {
      checkDigestsAgree(
        checkedServers.filter(({ host }) => unresponsivePeers(host) === 0),
        time,
      );
      checkRepairs(checkedServers, time);
      const rounds = Math.ceil((time - startTime) / round) + 1;
      for (const server of checkedServers) {
        const { host } = server;
        const requestCount = listingRequestCounts.get(host) ?? 0;
        if (requestCount > LISTING_REQUESTS_MAX)
          throw new Violation(
            "not_at_rest",
            `${host} requested ${requestCount} listings in ${rounds} rounds`,
          );
        if ((downloadCounts.get(host) ?? 0) > (damaged.get(host) ?? 0))
          throw new Violation("not_at_rest", `${host} is still downloading although all servers agree`);
        const packets = traffic.datagrams(host) - (sentBefore.get(host) ?? 0);
        // In a large cluster, gossip needs more rounds to notify every server that no client is waiting any more.
        const broadcastCost = servers * Math.ceil(Math.log2(servers));
        const waits = broadcastCost > peers * rounds ? paths : awaited;
        const fanout = Math.min(peers, servers - 1) * (1 + PACKETS_PER_AWAITED_PATH * waits);
        const packetLimit =
          (fanout + 2 * unresponsivePeers(host) + servers - checkedServers.length + requestCount) * rounds +
          PACKETS_PER_PROBE * Math.min(probes, servers - 1) +
          LATE_RESPONSES_MAX * Math.max(1, paths);
        if (packets > packetLimit)
          throw new Violation("not_at_rest", `${host} sent ${packets} datagrams in ${rounds} rounds`);
        const waiting = traffic.oldestPendingRequest(host);
        if (waiting !== null && time - waiting.since > RESPONSE_LIMIT_MICROS)
          throw new Violation(
            "wrong_answer",
            `${host} has not responded to ${waiting.type} for ${time - waiting.since} us`,
          );
        checkNoTemporaryEntries(server);
      }
    },
  };
}
