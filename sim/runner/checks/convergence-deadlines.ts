/**
 * Derives from a script how long the servers may take to converge after the last fault, and which checks do not apply
 * to it.
 */
import { hasNonUtf8Name } from "../../world/disk/content/generated-trees.ts";
import { actionOfVerb, type Line, type Verb, actionsOf } from "../../scenarios/script/script.ts";
import { hasForgottenTrees } from "../../invariants/white-box/problem-causes.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { hasConflictingUploads } from "../faults/heal.ts";
import type { SimulatedCluster } from "../cluster/cluster-state.ts";
import { roundsToConverge } from "../../invariants/black-box/replication/convergence.ts";
import { type FaultCause, indexFaultCauses } from "../../invariants/white-box/checker.ts";

const ASSUMED_BITS_PER_SECOND = 10_000_000; // bits per second assumed for a link without a bandwidth limit
const UNLISTED_POLL_MICROS = 10 * SECOND; // polling interval of a server that no peer lists, and that therefore gets no gossip
const BYZANTINE_RETRY_MICROS = 40 * SECOND; // allows for repeated requests to a Byzantine server, with growing backoff
export const ABANDON_MICROS = 125 * SECOND; // a download without a source is aborted after two minutes without a block
const RETRY_BACKOFF_MICROS = 120 * SECOND; // backoff before retrying an image whose atomic switch failed
/**
 * Disk error codes that block a download. After such an error ends, the download's backoff is at most as long as the
 * error lasted.
 */
const BLOCKING_ERROR_CODES: readonly string[] = ["read_only", "not_permitted"];
const STALE_PACKET_MICROS = 30 * SECOND; // duplicate packets delayed by more than this prevent quiescence
const SATURATED_BITS_PER_SECOND = 100_000; // gossip alone saturates a link this slow
const UNRESPONSIVE_PEER_MICROS = 35 * SECOND; // allows for three requests to a server that never responds
export const HOOK_DRAIN_MICROS = 15 * SECOND; // allows for hooks that started before the faults ended, which run a few at a time
const RESCAN_MIN_MICROS = 9 * SECOND; // minimum delay before a server rescans a directory that it could not read

/** Returns the time limits (in microseconds) and the exemptions for the cluster's script. */
export function allowancesOf(cluster: SimulatedCluster) {
  const { script, world, nodes, clients } = cluster;
  const { gossipIntervalMs, requestMs } = cluster.limits;
  const actions = actionsOf(script);
  const hasCause = indexFaultCauses(script);
  const has = (...causes: readonly FaultCause[]): boolean => hasCause("*", ...causes);
  /** True if the script changes a server's configuration or keys, so it may accept different images than its peers. */
  const isReconfigured = has("reload", "keys");
  /**
   * True if some servers have no check hook, so they may replace the version that the others need with a rejected one.
   */
  const hasMixedHooks =
    script.cluster.hooks !== undefined &&
    script.lines.some(
      ({ verb }) => verb.kind === "config" && (verb.isHookless === true || verb.old === true),
    );

  /** Returns the time that gossip may need to reach every server. */
  function gossipTime(): number {
    return roundsToConverge(nodes.size, 1) * Math.max(SECOND, gossipIntervalMs * MILLISECOND);
  }

  /** Returns the extra convergence time needed for the timeouts and backoffs that outlast the script's faults. */
  function faultRecoveryTime(): number {
    const isEveryoneListed = [...nodes.keys()].every((name) => cluster.left.has(name) || isListed(name));
    const listed = isEveryoneListed ? 0 : UNLISTED_POLL_MICROS;
    const flips = actions.some((verb) => verb.kind === "link" && (verb.flip?.hits ?? 0) > 0);
    const byzantineDelay = cluster.hostile.size === 0 && !flips ? 0 : BYZANTINE_RETRY_MICROS; // a corrupted block looks like a Byzantine source
    // Half-open or stalled connections and corrupted frames leave requests without a response until they time out.
    const hasHungConnections = has("halve", "stall");
    const hanging = Math.max(0, cluster.hangsUntil - world.timeline.now());
    const broken = script.cluster.core === undefined ? 0 : UNRESPONSIVE_PEER_MICROS;
    // While a listed server is down, its peers cannot know whether it supports non-UTF-8 names, so they reject the
    // image and back off.
    const isRefused = (verb: Verb): boolean =>
      verb.kind === "upload"
        ? hasNonUtf8Name(verb.content)
        : verb.kind === "fail" && verb.code === "unsupported";
    const refused = actions.some(isRefused) ? RETRY_BACKOFF_MICROS : 0;
    // In append-only mode, an incomplete image without a source blocks its path until the download is aborted.
    const isAppendOnly = actions.some((action) => "append" in action && action.append === true);
    const losesImages = has("remove", "swap"); // peers may wait for blocks that no longer exist
    const abandonDelay =
      isAppendOnly ||
      (script.cluster.append && (losesImages || cluster.hasDataLoss || cluster.hostile.size > 0))
        ? ABANDON_MICROS
        : 0;
    const steps = Math.max(0, ...actions.map((verb) => (verb.kind === "upload" && verb.canary?.length) || 0));
    return (
      listed +
      steps * gossipTime() +
      (flips || hasHungConnections ? requestMs * MILLISECOND : 0) +
      byzantineDelay +
      hanging +
      broken +
      (script.cluster.hooks === undefined ? 0 : HOOK_DRAIN_MICROS) +
      Math.max(refused, abandonDelay, diskErrorBackoff(), hookBackoff(), rescanBackoff(), abortBackoff())
    );
  }

  /**
   * Returns the rescan backoff for an unreadable directory, which may be as long as the directory has been unreadable.
   */
  function rescanBackoff(): number {
    const since = world.timeline.now() - cluster.unreadableSince;
    return since < 0 ? 0 : Math.max(RESCAN_MIN_MICROS, since);
  }

  /**
   * Returns the retry backoff that applies if the script shortens `abandonMs`, because servers may then have aborted a
   * download early.
   */
  function abortBackoff(): number {
    const { abandonMs = Infinity } = script.cluster.limits ?? {};
    return world.timeline.now() < abandonMs * MILLISECOND ? 0 : RETRY_BACKOFF_MICROS;
  }

  /** Returns the remaining backoff for a version whose check hook timed out. */
  function hookBackoff(): number {
    return Math.max(0, cluster.hookFailedAt + RETRY_BACKOFF_MICROS - world.timeline.now());
  }

  /**
   * Returns the backoff after a disk has rejected writes, which may last as long as the time since the first such
   * fault. An additional signature for an existing image gets the maximum backoff.
   */
  function diskErrorBackoff(): number {
    const first = script.lines.find(isBlockingDiskFault);
    if (first === undefined) return 0;
    const uploadKeys = [...clients.values()].map(({ upload }) => `${upload.path} ${upload.content}`);
    if (new Set(uploadKeys).size < uploadKeys.length) return RETRY_BACKOFF_MICROS;
    return Math.min(RETRY_BACKOFF_MICROS, world.timeline.now() - first.at);
  }

  function isBlockingDiskFault({ verb }: Line): boolean {
    const action = actionOfVerb(verb);
    return action.kind === "fail" && BLOCKING_ERROR_CODES.includes(action.code);
  }

  /**
   * Returns true if membership and configuration never change, so no client waits for a server that is absent or
   * unidentifiable.
   */
  function hasStableMembership(): boolean {
    return !isReconfigured && !has("leave", "peers", "names", "config", "clone");
  }

  /** Returns true if the script has no faults, so the stricter fault-free checks apply. */
  function isFaultFree(): boolean {
    // Auto-clean may remove an image before it reaches every server.
    if (script.cluster.clean !== undefined) return false;
    // The client reports a failure if either hook fails.
    const refused = [...(script.cluster.hooks?.check ?? []), ...(script.cluster.hooks?.after ?? [])];
    if (script.cluster.hooks?.timeout != null) return false;
    return script.lines.every(
      ({ at, verb }) =>
        (verb.kind === "secure" && at === 0) ||
        ["disable", "read", "look", "record"].includes(verb.kind) ||
        // A client that needs only a few confirmations does not wait for every server.
        (verb.kind === "upload" &&
          !refused.includes(verb.content) &&
          verb.key === "known" &&
          verb.skew === 0 &&
          typeof verb.confirm !== "number"),
    );
  }

  /**
   * Returns true if the cluster may never become quiescent. Append-only conflicts and differing configurations keep the
   * digests different, and very late packets or congested links keep delivering stale gossip.
   */
  function isNeverQuiescent(): boolean {
    if (duplicateDelayMax() > STALE_PACKET_MICROS || slowestLinkBits() < SATURATED_BITS_PER_SECOND)
      return true;
    if (isReconfigured || has("config")) return true;
    // A server permanently rejects a version whose files were modified during its check hook.
    if (has("edit") && script.cluster.hooks?.check != null) return true;
    if (cluster.oracle.hooks.wasMisled() || cluster.oracle.canaries.hasAnyAbandoned()) return true;
    // If a disk error prevents a server from storing a new signature of an existing image, its listing differs from its
    // peers' for the maximum backoff.
    if (isSignedAgain() && script.lines.some(isBlockingDiskFault)) return true;
    // Listings keep differing if servers retain different images, or disagree about the age of an image.
    if (script.cluster.clean !== undefined && (isSignedAgain() || has("keep", "clock"))) return true;
    return (
      script.cluster.append &&
      (hasConflictingUploads(cluster) || isBlockedByForeignDirectory() || hasForgottenTrees(script))
    );
  }

  /**
   * Returns true if another program creates a directory at an upload's path, which an append-only server never
   * replaces.
   */
  function isBlockedByForeignDirectory(): boolean {
    const paths = new Set([...clients.values()].map(({ upload }) => upload.path));
    return actions.some((verb) => verb.kind === "put" && paths.has(verb.path));
  }

  /**
   * Returns true if an image is signed twice. It then looks new to a server that has already removed it, but old to the
   * others.
   */
  function isSignedAgain(): boolean {
    const all = script.lines.flatMap(({ at, verb }) => {
      const action = actionOfVerb(verb);
      return action.kind === "upload" ? [{ ...action, signed: at + action.skew }] : [];
    });
    return all.some((a) =>
      all.some(
        (b) =>
          a.path === b.path &&
          a.content === b.content &&
          (a.signed < b.signed || (a !== b && b.looks === true)),
      ),
    );
  }

  /** Returns the maximum delay of a duplicated packet. */
  function duplicateDelayMax(): number {
    return Math.max(0, ...script.lines.map(({ verb }) => (verb.kind === "link" && verb.late) || 0));
  }

  function isListed(host: string): boolean {
    return [...nodes.values()].some(
      ({ name, peers }) => !cluster.left.has(name) && peers.some((peer) => peer.name === host),
    );
  }

  /**
   * Returns how many peers never respond to this server because it is not in their peer files. It greets each of them
   * in every gossip round.
   */
  function unresponsivePeers(host: string): number {
    return isListed(host) ? 0 : (nodes.get(host)?.peers.length ?? 0);
  }

  /** Returns the bandwidth of the slowest link, in bits per second. */
  function slowestLinkBits(): number {
    const lanes = world.hosts().flatMap(({ station: endpoint }) => [endpoint.up, endpoint.down]);
    return lanes.reduce((least, lane) => Math.min(least, lane.bitsPerSecond), ASSUMED_BITS_PER_SECOND);
  }

  const { uploadRate = Infinity, downloadRate = Infinity } = script.cluster;
  return {
    isReconfigured,
    hasMixedHooks,
    gossipTime,
    faultRecoveryTime,
    hookBackoff,
    duplicateDelayMax,
    hasStableMembership,
    isFaultFree,
    isNeverQuiescent,
    unresponsivePeers,
    slowestBits: () => Math.min(slowestLinkBits(), 8 * uploadRate, 8 * downloadRate),
  };
}
