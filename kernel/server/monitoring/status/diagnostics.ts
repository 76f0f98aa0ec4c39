/** Builds the `/diagnostics/` page: the parts of this server's configuration and state that `ciruela doctor` compares. */
import {
  directoryAt,
  type DirectoryConfig,
  restrictsReads,
  runsHooksInVersion,
  settingsOf,
} from "../../../boundary/config.ts";
import {
  type Diagnostics,
  type DirectoryDiagnostics,
  NOT_SET,
  type VoterDiagnostics,
} from "../../../boundary/status/diagnostics-page.ts";
import { parseRfc3339 } from "../../../core/base/rfc3339.ts";
import { compareText } from "../../../core/base/text.ts";
import { supportsFeature } from "../../../core/features/feature.ts";
import { byHookEvent } from "../../../core/model/hook-events.ts";
import type { VPath } from "../../../core/model/ids.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";
import { lastSeenAtAddress } from "../../../gossip/peer-table.ts";
import { uploadersOf } from "../../cluster/auth/read-authorisation.ts";
import { addressesOfServers } from "../../cluster/membership/roster.ts";
import { isBelowReserve } from "../../maintenance/space/free-space-monitor.ts";
import { unavailableDirectories } from "../../maintenance/scrub/unmounted-volumes.ts";
import { authorisedKeysFor, everAcceptedKeysOf } from "../../cluster/auth/authorised-keys.ts";
import { isActiveVoter } from "../../replication/votes/register.ts";
import { isDissolved, unlessDissolved } from "../../../core/model/votes.ts";
import { supportsDissolution } from "../../replication/votes/dissolution.ts";
import { isUnusedPair, voterListModeOf } from "../../replication/votes/voter-list.ts";
import type { NodeState } from "../../state/node-state.ts";

export function diagnosticsPage(node: NodeState): Diagnostics {
  const { config, runtime, gossip } = node;
  const peers = [...addressesOfServers(node)]
    .filter(({ isDelisted }) => !isDelisted)
    .toSorted((a, b) => compareText(a.address, b.address));
  return {
    hostname: config.hostname,
    machine_id: config.machine,
    mode: config.security.mode,
    fingerprint: config.security.keys[0] ?? null,
    now: runtime.clock.wall,
    ...(node.membership.applied.own && { generation: node.membership.applied.own.generation }),
    peers: peers.map((entry) => {
      const seenAt = lastSeenAtAddress(gossip.view, entry);
      const silent_ms = seenAt === null ? null : Math.max(0, Math.round(runtime.clock.mono - seenAt));
      return { addr: entry.address, name: entry.name, machine_id: entry.lastMachine, silent_ms };
    }),
    directories: Object.fromEntries(
      config.directories.map((each) => [each.key, describeDirectory(node, each)]),
    ),
  };
}

function describeDirectory(node: NodeState, directory: DirectoryConfig): DirectoryDiagnostics {
  const { key, root, appendOnly, numLevels, autoClean, keepMin, keepMax, keepRecentMs } = directory;
  const { settings } = node.config;
  const own = settingsOf(settings, key);
  const { volumes } = node.space;
  const volume = volumes.get(root);
  const deployKeys = new Set(uploadersOf(node, directory));
  const retiredKeys = everAcceptedKeysOf(node, directory).filter((each) => !deployKeys.has(each));
  const names = findSelfApprovingNames(node, deployKeys, own.requiredSignatures ?? 1);
  const retention = {
    "keep-min-directories": `${keepMin}`,
    "keep-max-directories": `${keepMax}`,
    "keep-recent": `${keepRecentMs / 1_000}s`,
  };
  return {
    settings: {
      "num-levels": `${numLevels}`,
      "append-only": `${appendOnly}`,
      "auto-clean": `${autoClean}`,
      ...(autoClean ? retention : {}),
      "keep-versions": `${own.keepVersions}`,
      "mtime-step": own.mtimeStepMs === 1 ? "1ms" : "1s",
      voters: own.voters?.toSorted(compareText).join(" ") ?? NOT_SET,
      "voter-count": `${own.voterCount ?? NOT_SET}`,
      "required-signatures": `${own.requiredSignatures ?? 1}`,
      environment: own.environment ?? NOT_SET,
      "allow-delete": `${own.allowDelete ?? NOT_SET}`,
      "enforce-download-keys": `${restrictsReads(settings, directory)}`,
      // A hook's arguments may contain secrets, so the page shows only whether there is one.
      ...byHookEvent((event) => (own[event] === null ? NOT_SET : "set")),
    },
    deploy_keys: [...deployKeys].toSorted(compareText),
    ...(retiredKeys.length === 0 ? {} : { retired_keys: retiredKeys.toSorted(compareText) }),
    ...(names.length === 0 ? {} : { self_approving_names: names }),
    ...(runsHooksInVersion(own) && { hooks_in_version: true }),
    free_bytes: volume === undefined || volume.totalBytes === 0 ? null : volume.freeBytes,
    // `space.fullRoots` omits a full disk while the server is still deleting kept versions from it.
    is_full: [volume, volumes.get(null)].some((each) => each !== undefined && isBelowReserve(each)),
    directory: root,
    write_error: volume?.refusal?.code ?? null,
    unavailable: unavailableDirectories(node).filter((each) => `${each}/`.startsWith(`/${key}/`)),
    ...(supportsFeature(node.config, "membership") ? { voters: describeVoters(node, key) } : {}),
    ...(isDissolved(node.votes.directories.get(key)?.stored?.epoch) && { voters_dissolved: true }),
  };
}

/** Returns the key comments that occur often enough to meet a threshold. Such keys probably belong to one person. */
function findSelfApprovingNames(
  { auth }: NodeState,
  keys: ReadonlySet<PublicKey>,
  required: number,
): readonly string[] {
  if (required === 1) return [];
  const counts = new Map<string, number>();
  for (const key of keys) {
    const name = auth.keys.comments?.get(key) ?? "";
    if (name !== "") counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return [...counts].flatMap(([name, count]) => (count >= required ? name : [])).toSorted(compareText);
}

function describeVoters(node: NodeState, key: string): VoterDiagnostics | null {
  const directory = node.votes.directories.get(key);
  const epoch = unlessDissolved(directory?.stored?.epoch);
  if (directory === undefined || epoch === null) return null;
  const mode = voterListModeOf(node, directory);
  if (isUnusedPair(epoch, mode)) return null;
  return {
    cluster_id: epoch.cluster,
    epoch: epoch.number,
    mode,
    is_voting: isActiveVoter(directory),
    supports_dissolution: supportsDissolution(node, directory),
    members: epoch.members.map(({ machine, name, address }) => ({
      machine_id: machine,
      name,
      addr: address,
    })),
  };
}

/** Returns the keys whose signature of a path, made at a time in RFC 3339, this server would accept from a peer. */
export function keysAcceptedFromPeers(node: NodeState, path: VPath, signedAt: string): readonly PublicKey[] {
  const [directory, timestamp] = [directoryAt(node.config, path), parseRfc3339(signedAt)];
  if (directory === undefined || timestamp === null) return [];
  const offer = { sender: { kind: "peer" }, version: { timestamp } } as const;
  return authorisedKeysFor(node.auth.keys, directory, offer, node.now);
}
