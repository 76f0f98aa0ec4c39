/**
 * Reports disks, connections and downloads that have made no progress for minutes. Each check recomputes the full set
 * of stalls, so a problem clears itself as soon as progress resumes.
 */
import type { About } from "../about.ts";
import { unreachable } from "../assert.ts";
import { contactWords } from "../contact.ts";
import type { Space } from "../event.ts";
import type { Address, OpId, VPath } from "../ids.ts";
import type { NodeState } from "../node/state.ts";
import { problem } from "../problems/state.ts";
import { DATABASE, diskMoved, lookAtDisks, stillDisk } from "./disks.ts";
import { faultOf, tryLines } from "./lines.ts";
import { type Cause, causeFor, lookAtPaths } from "./paths.ts";
import type { Fault } from "./state.ts";

/**
 * Maximum time counted per stall check. Checks are a second or two apart, so a longer gap means that this process was
 * paused.
 */
const LOOK_MS_MAX = 5_000;
/** Time after which an unresponsive disk is reported. Backups freeze a file system for less than this. */
const FROZEN_MS = 60_000;
const DOWNLOAD = "download ";

/** Records that a disk request has completed, or that a long request is making progress. */
export function diskHeard(node: NodeState, op: OpId, isOver: boolean): void {
  diskMoved(node.stalls.disks, op, isOver);
  const waiting = node.runtime.operations.waiting.get(op);
  if (waiting?.kind === "fetch") node.stalls.diskProgress.add(waiting.path);
}

export function freezingTried({ stalls: standstill }: NodeState, places: readonly Space[]): void {
  standstill.disks.frozen = places.flatMap(({ root, isFrozen }) =>
    isFrozen === true ? [root ?? DATABASE] : [],
  );
}

/** Checks disks, connections and downloads for stalls, and updates their problems. Called once per gossip round. */
export function lookForStandstill(node: NodeState): void {
  const { stalls: standstill } = node;
  const ms = Math.min(node.now.mono - standstill.checkedAt, LOOK_MS_MAX);
  standstill.checkedAt = node.now.mono;
  lookAtDisks(standstill.disks, ms);
  lookAtPaths(node, ms);
  tryLines(node);
  const found = new Map<About, string>();
  const still = stillDisk(standstill.disks, Math.min(FROZEN_MS, node.config.limits.stillMs));
  for (const disk of [...standstill.disks.frozen, ...(still === null ? [] : [still])])
    found.set(`frozen disk ${disk}`, `the disk has not responded for at least a minute: ${FROZEN}`);
  for (const address of standstill.probes.keys()) {
    const fault = faultOf(node, address, node.now.mono);
    // Already reported as unreachable.
    const isTold = node.problems.list.has(`peer ${address}`) || node.membership.explainedSilences.has(address);
    if (fault !== null && !isTold) found.set(`connections of ${address}`, wordsOfLine(node, address, fault));
  }
  for (const path of standstill.paths.keys()) {
    if (node.problems.list.has(`damage of ${path}`)) continue; // the damage problem already covers the missing source
    const what = whatOf(node, path);
    if (what !== null) found.set(`${DOWNLOAD}${path}`, what);
  }
  tell(node, found);
}

function whatOf(node: NodeState, path: VPath): string | null {
  const download = node.downloads.running.get(path);
  // Keep the existing problem while the download is between an abort and its retry.
  if (download === undefined) return node.stalls.reported.get(`${DOWNLOAD}${path}`) ?? null;
  const cause = causeFor(node, download, node.now.mono);
  return cause === null ? null : `no data has arrived for several minutes: ${wordsOf(cause, node)}`;
}

/**
 * Updates the stall problems. A problem that another module reported under the same subject is more specific, so it is
 * kept.
 */
function tell(node: NodeState, found: ReadonlyMap<About, string>): void {
  const { list } = node.problems;
  const { reported: told } = node.stalls;
  for (const [about, what] of told) {
    if (found.has(about)) continue;
    if (list.get(about) === what) problem(node, about, null);
    told.delete(about);
  }
  for (const [about, what] of found) {
    const before = list.get(about);
    if (before === what || (before !== undefined && before !== told.get(about))) continue;
    problem(node, about, what);
    told.set(about, what);
  }
}

const FROZEN =
  "check the kernel log (dmesg), and whether a backup has frozen the file system (fsfreeze --unfreeze thaws it)";

function wordsOfLine(node: NodeState, address: Address, fault: Fault): string {
  const name = node.gossip.view.listed.get(address)?.name ?? address;
  const server = address.startsWith(name) ? address : `${name} (${address})`;
  if (fault === "closed") return `${server} ${contactWords("udp_only", address)}`;
  const port = address.slice(address.lastIndexOf(":") + 1);
  return `${server} is reachable over UDP, but ${FAULTS[fault].replace("PORT", `port ${port}`)}`;
}

const FAULTS: { readonly [Each in Exclude<Fault, "closed">]: string } = {
  narrow:
    "its large packets are lost over TCP before they reach this server: allow ICMP, or lower the MTU at both ends of the tunnel",
  barred:
    "WebSocket connections to it fail although HTTP works: allow WebSocket on PORT in the proxies and firewalls between the two servers",
};

function wordsOf(cause: Cause, node: NodeState): string {
  switch (cause.kind) {
    case "disk":
      return `the disk of ${cause.disk ?? "this server"} is not responding: ${FROZEN}`;
    case "line": {
      const own = node.membership.explainedSilences.has(cause.address) ? node.problems.list.get("network") : undefined;
      return own ?? wordsOfLine(node, cause.address, cause.fault);
    }
    case "gone":
      return "no server or client has the remaining data: deploy the version again";
    case "unknown":
      return "the servers that have the version are not sending it: check their problems with `ciruela status`";
    default:
      return unreachable(cause);
  }
}
