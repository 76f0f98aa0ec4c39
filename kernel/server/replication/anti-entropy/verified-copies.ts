/**
 * Finds out whether a reachable peer serves a verified copy of each path that is unverified here. If so, `/caught-up` fails,
 * and a load balancer uses that peer. Otherwise it passes, so that the restore of every server causes no outage.
 *
 *   unverified paths -> batches -> each peer's `/newest/`, until the batch is found -> pause -> next pass
 *
 * Digests and listings cannot settle this, because they name the version that a server has recorded, whatever its files are.
 * Any version counts, as it does for a missing path. A 0.6.12 server verifies nothing, and does not count.
 */
import { asObject } from "../../../boundary/status/json-values.ts";
import {
  newestPagePaths,
  parseJsonPage,
  parsePathParameters,
} from "../../../boundary/status/status-page-parser.ts";
import type { Address, MonoMs, VPath } from "../../../core/model/ids.ts";
import { addressesOfServers } from "../../cluster/membership/roster.ts";
import { requestPage } from "../../state/network-effects.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { SurveyPass } from "../../state/replication/copy-survey.ts";
import { isUnverifiedAt } from "../../state/path-state.ts";
import { unverifiedPaths } from "../../state/path-inventory.ts";

const REQUESTS_IN_FLIGHT_MAX = 8;
/** A peer that does not respond may still serve a copy for this long, so that one lost request does not make the probe pass. */
const UNREACHABLE_MS = 10_000;
const PAUSE_MS = 2_000;
/** Lengthens the pause, so that a server with many paths or peers averages at most 20 requests per second. */
const PAUSE_PER_REQUEST_MS = 50;

/** Returns true if a peer serves a verified copy of an unverified path, or if the peers have yet to respond. */
export function mayBeVerifiedElsewhere(node: NodeState, path: VPath): boolean {
  const seenAt = node.antiEntropy.copySurvey.results.get(path);
  return seenAt === undefined ? surveyedPeers(node).length > 0 : seenAt !== null;
}

function surveyedPeers(node: NodeState): readonly Address[] {
  return [...addressesOfServers(node)].flatMap(({ address, isDelisted, currentPeer }) =>
    isDelisted || currentPeer?.features?.length === 0 ? [] : [address],
  );
}

/** Called once per gossip round, after `updateCatchUp`. */
export function surveyVerifiedCopies(node: NodeState): void {
  const { copySurvey: survey, catchUp } = node.antiEntropy;
  // An earlier pass could miss the peers that the catch-up is waiting for, and its result would then let the probe pass.
  if (survey.pass !== null || catchUp.awaited === null || node.now.mono < survey.nextPassAt) return;
  for (const path of survey.results.keys()) if (!isUnverifiedAt(node, path)) survey.results.delete(path);
  const paths = unverifiedPaths(node);
  const peers = new Set(paths.length === 0 ? [] : surveyedPeers(node));
  if (peers.size === 0) return survey.results.clear();
  const targets = [...newestPagePaths(paths)];
  survey.pass = {
    targets,
    peers,
    wanted: new Set(),
    unasked: [],
    hasFailed: false,
    inFlight: 0,
    requests: 0,
  };
  beginBatch(survey.pass);
  advancePass(node, survey.pass);
}

export function handlePeerCopies(node: NodeState, address: Address, body: Uint8Array | null): void {
  const { pass, results } = node.antiEntropy.copySurvey;
  if (pass === null || node.runtime.phase !== "running") return;
  const page = parseJsonPage(body);
  pass.inFlight -= 1;
  if (page === null) pass.peers.delete(address);
  pass.hasFailed ||= page === null;
  for (const path of pass.wanted) {
    if (!isVerifiedEntry(page?.[path])) continue;
    pass.wanted.delete(path);
    results.set(path, node.now.mono);
  }
  advancePass(node, pass);
}

function isVerifiedEntry(entry: unknown): boolean {
  const { committed = entry } = asObject(entry);
  const { image, verifying, missing } = asObject(committed);
  return typeof image === "string" && verifying !== true && missing !== true;
}

function recordNotFound({ antiEntropy, now }: NodeState, { hasFailed }: SurveyPass, path: VPath): void {
  const { results } = antiEntropy.copySurvey;
  const seenAt = results.has(path) ? (results.get(path) ?? null) : now.mono;
  const isPresumed = hasFailed && seenAt !== null && now.mono - seenAt < UNREACHABLE_MS;
  results.set(path, isPresumed ? seenAt : null);
}

function beginBatch(pass: SurveyPass): void {
  pass.wanted = new Set(parsePathParameters(pass.targets.at(-1) ?? ""));
  pass.unasked = [...pass.peers];
}

function advancePass(node: NodeState, pass: SurveyPass): void {
  const survey = node.antiEntropy.copySurvey;
  for (let target = pass.targets.at(-1); target !== undefined; target = pass.targets.at(-1)) {
    const slots = pass.wanted.size === 0 ? 0 : REQUESTS_IN_FLIGHT_MAX - pass.inFlight;
    for (const address of pass.unasked.splice(0, slots)) {
      requestPage(node, { kind: "peer_copies", address }, target);
      pass.inFlight += 1;
      pass.requests += 1;
    }
    if (pass.inFlight > 0) return;
    for (const path of pass.wanted) recordNotFound(node, pass, path);
    pass.targets.pop();
    beginBatch(pass);
  }
  survey.pass = null;
  survey.nextPassAt = (node.now.mono + PAUSE_MS + pass.requests * PAUSE_PER_REQUEST_MS) as MonoMs;
}
