/**
 * Tells of all that brings nothing for minutes: disks, connections and downloads. Each look finds what is so now, so a problem ends by
 * itself when something arrives.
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

/** Rounds are a second or two apart: time in which this process itself stood still does not count. */
const LOOK_MS_MAX = 5_000;
/** A backup freezes a file system for less. */
const FROZEN_MS = 60_000;
const DOWNLOAD = "download ";

/** The disk has answered a request, or goes on with a long one. */
export function diskHeard(node: NodeState, op: OpId, isOver: boolean): void {
  diskMoved(node.standstill.disks, op, isOver);
  const waiting = node.life.operations.waiting.get(op);
  if (waiting?.kind === "fetch") node.standstill.served.add(waiting.path);
}

export function freezingTried({ standstill }: NodeState, places: readonly Space[]): void {
  standstill.disks.frozen = places.flatMap(({ root, isFrozen }) =>
    isFrozen === true ? [root ?? DATABASE] : [],
  );
}

/** Once a round. */
export function lookForStandstill(node: NodeState): void {
  const { standstill } = node;
  const ms = Math.min(node.now.mono - standstill.lookedAt, LOOK_MS_MAX);
  standstill.lookedAt = node.now.mono;
  lookAtDisks(standstill.disks, ms);
  lookAtPaths(node, ms);
  tryLines(node);
  const found = new Map<About, string>();
  const still = stillDisk(standstill.disks, Math.min(FROZEN_MS, node.config.limits.stillMs));
  for (const disk of [...standstill.disks.frozen, ...(still === null ? [] : [still])])
    found.set(`frozen disk ${disk}`, `the disk has not responded for at least a minute: ${FROZEN}`);
  for (const address of standstill.lines.keys()) {
    const fault = faultOf(node, address, node.now.mono);
    const isTold = node.problems.list.has(`peer ${address}`) || node.peers.excused.has(address); // that it does not answer at all
    if (fault !== null && !isTold) found.set(`connections of ${address}`, wordsOfLine(node, address, fault));
  }
  for (const path of standstill.paths.keys()) {
    if (node.problems.list.has(`damage of ${path}`)) continue; // it says that no other server has the image
    const what = whatOf(node, path);
    if (what !== null) found.set(`${DOWNLOAD}${path}`, what);
  }
  tell(node, found);
}

function whatOf(node: NodeState, path: VPath): string | null {
  const download = node.downloads.running.get(path);
  // While it is given up for a moment, what was told of it stays.
  if (download === undefined) return node.standstill.told.get(`${DOWNLOAD}${path}`) ?? null;
  const cause = causeFor(node, download, node.now.mono);
  return cause === null ? null : `no data has arrived for several minutes: ${wordsOf(cause, node)}`;
}

/** What another room has told under the same name says more, and stays. */
function tell(node: NodeState, found: ReadonlyMap<About, string>): void {
  const { list } = node.problems;
  const { told } = node.standstill;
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
      const own = node.peers.excused.has(cause.address) ? node.problems.list.get("network") : undefined;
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
