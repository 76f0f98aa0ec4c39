/**
 * Decides whether the initial catch-up (`catch-up.ts`) may skip a version whose signature this server rejects.
 *
 * A signature does not identify its key, so a revoked key looks the same as one that this server was never given. The
 * peer that has the version settles it: if that peer accepts no key that we do not, it would now reject the version
 * too, and no server can ever fetch it. If the peer's keys are unknown, we keep waiting.
 */
import { directoryAt } from "../../../boundary/config.ts";
import { DIAGNOSTICS_ROUTE, parseDiagnostics } from "../../../boundary/status/diagnostics-page.ts";
import { parseJsonPage } from "../../../boundary/status/status-page-parser.ts";
import { type Address, keyOf } from "../../../core/model/ids.ts";
import type { NodeState } from "../../state/node-state.ts";
import { isUnsigned, type MissingVersion, type PeerReport } from "../../state/replication/catch-up.ts";
import { everAcceptedKeysOf } from "../../cluster/auth/authorised-keys.ts";
import { requestPage } from "../../state/network-effects.ts";

/** A key is revoked one server at a time, so a peer's keys are requested repeatedly. */
const KEY_REQUEST_INTERVAL_MS = 5_000;

/** Returns true if we reject the version's signature, and the reporting peer would now reject it too. */
export function isRevoked(node: NodeState, { keys }: PeerReport, missing: MissingVersion): boolean {
  const [directory, theirs] = [directoryAt(node.config, missing.path), keys?.get(keyOf(missing.path))];
  if (directory === undefined || theirs === undefined || !isUnsigned(node.antiEntropy.catchUp, missing))
    return false;
  const ours: readonly string[] = everAcceptedKeysOf(node, directory);
  return theirs.every((key) => ours.includes(key));
}

/** Requests a peer's deploy keys, unless it has done so recently. */
export function requestPeerKeys(node: NodeState, address: Address, report: PeerReport): void {
  if (report.keysRequestedAt !== null && node.now.mono - report.keysRequestedAt < KEY_REQUEST_INTERVAL_MS)
    return;
  report.keysRequestedAt = node.now.mono;
  requestPage(node, { kind: "peer_keys", address }, DIAGNOSTICS_ROUTE);
}

export function handlePeerKeys(node: NodeState, address: Address, body: Uint8Array | null): void {
  const report = node.antiEntropy.catchUp.reports.get(address);
  const page = parseDiagnostics(parseJsonPage(body));
  if (report === undefined || page === null) return;
  report.keys = new Map(
    Object.entries(page.directories).map(([key, each]) => [
      key,
      [...each.deploy_keys, ...(each.retired_keys ?? [])],
    ]),
  );
}
