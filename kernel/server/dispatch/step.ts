/**
 * The entry point of the server state machine: `step` dispatches each event to the module that handles it.
 *
 * Modules request I/O by appending to one ordered list of effects. Every outstanding operation is recorded in one
 * table, which routes its result back to the module that started it.
 */
import { problemOf } from "../../boundary/status/problem-codes/catalog.ts";
import { unreachable } from "../../core/base/assert.ts";
import { announceShutdown } from "../../gossip/address-aliases.ts";
import { createCatalog } from "../../reconciliation/catalog.ts";
import { replacePeerList } from "../cluster/membership/departures.ts";
import { handleCleanupResult } from "../maintenance/gc/delete-queue.ts";
import { handleIndexGcResult } from "../maintenance/gc/index-gc.ts";
import { handleSpareTrimmed } from "../maintenance/gc/tree-recycling.ts";
import { updatePolicy } from "../records/policy-history.ts";
import { handlePeerHistory } from "../records/refused-removals.ts";
import { createGcState } from "../state/maintenance/gc.ts";
import type { Config } from "../../boundary/config.ts";
import { handleRecoveryResult, handleRestoreResult } from "../maintenance/directories/startup-recovery.ts";
import { handleStartupCheck } from "../maintenance/directories/clear-startup-problems.ts";
import { createDirectoriesState } from "../state/maintenance/directories.ts";
import { dispatchDownloadDiskResult } from "../replication/downloads/downloads.ts";
import { createSpaceState } from "../state/maintenance/space.ts";
import { createDownloadsState, findDownloadByStage } from "../state/replication/downloads.ts";
import { createGossip, setSealOverhead, scheduleRoundNow } from "../../gossip/state.ts";
import { handleReclaimEstimate } from "../releases/history/eviction.ts";
import { freeUnretained, handleRetainResult } from "../releases/history/retained-versions.ts";
import { handleLinkedImageScan, handleStageScan } from "../releases/hooks/tamper-check.ts";
import { createMembershipState } from "../state/cluster/membership.ts";
import { reportMounts } from "../monitoring/problems/mount-points.ts";
import { reportRefusedConnection } from "../monitoring/problems/refused-connections.ts";
import { createProblemsState } from "../state/monitoring/problems.ts";
import { advanceCanaries } from "../releases/canary/canary.ts";
import { createCanaryState } from "../state/releases/canary.ts";
import { createHooksState } from "../state/releases/hooks.ts";
import { createWatchersState } from "../state/releases/watchers.ts";
import { reloadSettings } from "../releases/hooks/settings-reload.ts";
import { handleChangesListed, handleTreeLocated, handleHookExit, runHooks } from "../releases/hooks/queue.ts";
import { createAdmissionState } from "../state/replication/admission.ts";
import { refreshDigests, setOwnDigest } from "../replication/anti-entropy/digests.ts";
import { handlePeerCopies } from "../replication/anti-entropy/verified-copies.ts";
import { handlePeerKeys } from "../replication/anti-entropy/revoked-versions.ts";
import { admitOffers } from "../replication/anti-entropy/download-queue.ts";
import { createAntiEntropyState } from "../state/replication/anti-entropy.ts";
import { handleKeepListChange, handleRemovalResult } from "../maintenance/retention/retention.ts";
import { createRetentionState, recordFailedSave } from "../state/maintenance/retention.ts";
import {
  handleRecheckResult,
  handleScrubResult,
  runRepairs,
  handleReportedBlock,
} from "../maintenance/scrub/repairs.ts";
import { handlePresenceResult } from "../maintenance/scrub/presence-check.ts";
import { trackVolumes } from "../maintenance/scrub/unmounted-volumes.ts";
import { createPresenceState } from "../state/maintenance/presence.ts";
import { createScrubState } from "../state/maintenance/scrub.ts";
import { handleBlocksRead, handleIndexLoaded, isReadFromImage } from "../replication/serving/serve-blocks.ts";
import { handleIndexRead } from "../replication/serving/serve-indexes.ts";
import { createServingState } from "../state/replication/serving.ts";
import {
  logDiskFailure,
  createRuntimeState,
  type NodeState,
  type PendingOperation,
} from "../state/node-state.ts";
import type { Effect } from "../../boundary/effect.ts";
import type { Event } from "../../boundary/event.ts";
import type { Address, Now } from "../../core/model/ids.ts";
import { handleConfigsPage } from "../cluster/membership/config-lists.ts";
import { handleDatagram } from "./datagrams.ts";
import {
  invalidatePeerVersions,
  forgetUnlistedPeerVersions,
  handleVersionProbe,
} from "../cluster/membership/version-detection.ts";
import { handleIdentityPage } from "../cluster/membership/verify-machine-id.ts";
import { saveOnShutdown } from "../maintenance/gc/save-counters-and-clock.ts";
import { serveQueuedRequests } from "./handle-requests.ts";
import { reloadDirectories, reloadKeys } from "../maintenance/directories/reload.ts";
import { finishStartup, handleDirectoryScan, scanNextDirectory } from "../maintenance/directories/scan.ts";
import { runPacedDownloads } from "../replication/downloads/bandwidth-limits.ts";
import {
  handleTcpFailure,
  recordTcpResponse,
  updatePeerListProblems,
  handleSilenceProbe,
} from "../cluster/membership/failure-detector.ts";
import { recordIncarnation } from "../cluster/membership/duplicate-ids.ts";
import { sendPendingSubscriptions, announceNewBlocks } from "../replication/downloads/subscriptions.ts";
import { recomputeReservations } from "../maintenance/space/space-reservations.ts";
import { detectReplacedRoots, handleSpaceMeasurement } from "../maintenance/space/free-space-monitor.ts";
import { reportWriteFailures } from "../maintenance/space/write-failures.ts";
import { createHistoryState } from "../state/releases/history.ts";
import { setProblemAndRelog, logProblemChanges } from "../monitoring/problems/logging.ts";
import { keyedPrng, nextUint32 } from "../../core/base/prng.ts";
import {
  evaluateNextUpload,
  evaluateQueuedUploads,
  rejectQueuedUploads,
  handleAttachedVerified,
  handleStoreResult,
  handleVerifyResult,
} from "../replication/admission/admission.ts";
import {
  attributeToPendingRevert,
  handleRevertResult,
} from "../replication/admission/revert-failed-writes.ts";
import { createReceiptsState } from "../state/replication/receipts.ts";
import { processListing, readBaseDirsPage } from "../replication/anti-entropy/anti-entropy.ts";
import { createConnectionTable, handleConnOpened } from "../../rpc/connections.ts";
import { recordPeerClock } from "../cluster/membership/clock-skew.ts";
import { setAppliedConfig } from "../cluster/membership/missed-config.ts";
import { handleDecompressed } from "../../rpc/compression.ts";
import { handleCompressed } from "../replication/serving/send-response.ts";
import { markFrameSent } from "../../rpc/flow-control.ts";
import { handleDeltaRead } from "../replication/serving/serve-deltas.ts";
import { handleChecksumsRead } from "../replication/serving/serve-checksums.ts";
import { handleTimesRead } from "../replication/serving/serve-mtimes.ts";
import {
  startProbingPeer,
  handleProbeResult,
  recordOpenPort,
} from "../monitoring/stalls/connectivity-probes.ts";
import { handleDiskProgress, recordFrozenDisks } from "../monitoring/stalls/stall-detector.ts";
import { createStallsState } from "../state/monitoring/stalls.ts";
import { closeRevokedConnections, isConnectionAuthorised } from "../cluster/auth/revocation.ts";
import { applySecurityChange } from "../cluster/auth/reload.ts";
import { recordModeFromPage } from "../cluster/auth/peer-modes.ts";
import { protectOutgoingEffects } from "../cluster/auth/outgoing-traffic.ts";
import { forgetAuthenticatedPeers, handleUndecryptableDatagram } from "../cluster/auth/key-problems.ts";
import { createAuthState, setPeerListResolved, sealOverheadBytes } from "../state/cluster/auth.ts";
import { takeOperation } from "../../boundary/pending-operations.ts";
import {
  advanceVotes,
  handleCommandVerified,
  handlePeerListChange,
  handleVoterSettingsChange,
  handleVotesDiskResult,
  handleVoteVerified,
  noteConnectionChange,
} from "../replication/votes/votes.ts";
import { createVotesState } from "../state/replication/votes.ts";
import { handleExamination } from "../maintenance/scrub/unrecorded-trees.ts";
import { removeDeletedPaths } from "../maintenance/retention/deletion.ts";
import { handleLogSaved, saveLogs } from "../records/log-store.ts";
import { advanceReconciliation } from "../records/reconcile-logs.ts";
import { finishVerification, respondToWaitingClients } from "../replication/serving/serve-records.ts";
import { createRecordsState, forgetReconciledLogs } from "../state/replication/records.ts";
import { isInBulkMode } from "../state/replication/bulk-mode.ts";
import { handleWake } from "./timers.ts";
import { handleConnectionClosed, handleFrame, routeResponse } from "./connections.ts";
import { announceHookResults } from "../releases/hooks/report-results.ts";
import type { DiskResult } from "../../storage/disk-results.ts";
import { handleServicesSaved, handleSystemctlResult, runServices } from "../releases/services/scheduler.ts";
import { createServicesState } from "../state/releases/services.ts";
import { handleHookStatePersisted, handleHookStatesLoaded } from "../releases/hooks/stored-results.ts";
import { updateJoin } from "../replication/anti-entropy/join.ts";
import { extendBlockRequests } from "../replication/downloads/large-block-transfers.ts";

export type { NodeState } from "../state/node-state.ts";
export { requiresTls } from "../cluster/auth/authenticated-peers.ts";
export { mayConnect, authorisePageRequest } from "../cluster/auth/read-authorisation.ts";
export { wakeAt } from "./timers.ts";

export function createNode(config: Config, seed: string, now: Now): NodeState {
  const { limits } = config;
  const gossip = createGossip(config, now);
  setSealOverhead(gossip, sealOverheadBytes(config.security));
  return {
    config,
    now,
    effects: [],
    runtime: createRuntimeState(keyedPrng(seed, "node", config.machine), now),
    catalog: createCatalog(),
    connections: createConnectionTable(limits, config.features),
    gossip,
    membership: createMembershipState(now, nextUint32(keyedPrng(seed, "run", config.machine)).toString(16)),
    admission: createAdmissionState(),
    votes: createVotesState(),
    records: createRecordsState(now),
    receipts: createReceiptsState(),
    downloads: createDownloadsState(),
    antiEntropy: createAntiEntropyState(),
    serving: createServingState(limits),
    retention: createRetentionState(now),
    scrub: createScrubState(now.mono, limits.scrubAfterMs),
    presence: createPresenceState(now),
    gc: createGcState(now, limits),
    space: createSpaceState(now),
    history: createHistoryState(),
    directories: createDirectoriesState(config.directories),
    problems: createProblemsState(),
    auth: createAuthState(config.security),
    hooks: createHooksState(),
    services: createServicesState(),
    canary: createCanaryState(),
    stalls: createStallsState(now),
    watchers: createWatchersState(),
  };
}

/** Processes one event and returns the resulting effects, in the order in which they must be performed. */
export function step(node: NodeState, event: Event, now: Now): readonly Effect[] {
  node.now = now;
  handle(node, event);
  logProblemChanges(node);
  if (node.runtime.phase === "starting" && node.runtime.isStarted) scanNextDirectory(node);
  // Fast path: a gossip packet that caused no effects leaves nothing to plan, unless a canary release is in progress.
  const isIdle =
    event.kind === "datagram" &&
    node.effects.length === 0 &&
    node.canary.running.size === 0 &&
    node.records.reconciliation === null &&
    !node.votes.isDirty;
  if (node.runtime.phase === "running" && !isIdle) {
    advanceVotes(node);
    advanceCanaries(node);
    runHooks(node);
    runServices(node);
    advanceReconciliation(node);
    if (node.records.isRemovalDue) removeDeletedPaths(node);
    admitOffers(node);
    saveLogs(node);
    if (!isInBulkMode(node)) refreshDigests(node);
    if (node.directories.wanted !== null || node.directories.states.size > 0) scanNextDirectory(node);
    serveQueuedRequests(node);
    runPacedDownloads(node);
    const { announceAt } = node.downloads.subscriptions;
    if (announceAt !== null && now.mono >= announceAt) announceNewBlocks(node);
  }
  protectOutgoingEffects(node);
  const { effects } = node;
  node.effects = [];
  return effects;
}

function handle(node: NodeState, event: Event): void {
  switch (event.kind) {
    case "wake":
      return handleWake(node);
    case "datagram":
      return handleDatagram(node, event);
    case "conn_open":
      if (!isConnectionAuthorised(node, event.side, event.proof ?? null))
        return void node.effects.push({ kind: "close", conn: event.conn });
      handleConnOpened(node.connections, event, node.now.mono, node.effects);
      invalidatePeerVersions(node, node.connections.conns.get(event.conn)?.address);
      if (event.side === "dialled") {
        recordReachable(node, event.address);
        sendPendingSubscriptions(node, event.conn);
      }
      noteConnectionChange(node);
      return;
    case "sent":
      return markFrameSent(node.serving.credit, event.conn, node.now.mono);
    case "conn_closed":
      return handleConnectionClosed(node, event.conn);
    case "conn_refused":
      return reportRefusedConnection(node, event);
    case "frame":
      return handleFrame(node, event.conn, event.bytes);
    case "disk_moves":
      return handleDiskProgress(node, event.op, false);
    case "disk_done": {
      handleDiskProgress(node, event.op, true);
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting === null) return;
      handleDiskResult(node, waiting, event.result);
      if (node.runtime.phase === "stopping" && delaysStop(waiting)) finishStopIfSaved(node);
      return;
    }
    case "verified": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "verify") handleVerifyResult(node, waiting.ticket, event.holds);
      if (waiting?.kind === "verify_attached") handleAttachedVerified(node, waiting, event.holds);
      if (waiting?.kind === "verify_records") finishVerification(node, waiting, event.holds);
      if (waiting?.kind === "verify_vote") handleVoteVerified(node, waiting, event.holds[0] === true);
      if (waiting?.kind === "verify_command")
        handleCommandVerified(node, waiting, event.holds.includes(true));
      return;
    }
    case "digested": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "own_digest") setOwnDigest(node, waiting.base, event.digest, waiting.revision);
      if (waiting?.kind === "listing_digest")
        processListing(node, waiting.key, waiting.listing, event.digest);
      return;
    }
    case "compressed": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "serve_compress") handleCompressed(node, waiting, event.bytes);
      return;
    }
    case "decompressed":
      return routeResponse(node, handleDecompressed(node.connections, event, node.effects));
    case "arriving":
      return extendBlockRequests(node, event.conn);
    case "resolved":
    case "signed":
    case "want_blocks":
      return; // these events are only delivered to clients
    case "http_got": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "mode") return recordModeFromPage(node, waiting.address, event.body);
      if (waiting?.kind === "trial") return handleProbeResult(node, waiting, event.body !== null);
      if (waiting !== null && "address" in waiting) {
        recordPeerClock(node, waiting.address, event.date);
        if (event.body === null) {
          startProbingPeer(node, waiting.address);
          handleTcpFailure(node, waiting.address);
        } else recordReachable(node, waiting.address);
      }
      if (waiting?.kind === "page" && event.body !== null)
        readBaseDirsPage(node, waiting.address, event.body);
      if (waiting?.kind === "peer_keys") handlePeerKeys(node, waiting.address, event.body);
      if (waiting?.kind === "peer_copies") handlePeerCopies(node, waiting.address, event.body);
      if (waiting?.kind === "peer_history") handlePeerHistory(waiting.refusal, event.body);
      if (waiting?.kind === "identity") handleIdentityPage(node, waiting.address, event.body);
      if (waiting?.kind === "identity" || waiting?.kind === "silent")
        recordIncarnation(node, waiting.address, event.body);
      if (waiting?.kind === "silent") handleSilenceProbe(node, waiting.address, event.body);
      if (waiting?.kind === "configs") handleConfigsPage(node, waiting.address, event.body);
      if (waiting?.kind === "dialect") handleVersionProbe(node, waiting.address, event.body);
      return;
    }
    case "hook_done": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "hook" && node.runtime.phase === "running")
        handleHookExit(node, event.op, event.end);
      return;
    }
    case "systemctl_done": {
      const waiting = takeOperation(node.runtime.operations, event.op);
      if (waiting?.kind === "systemctl" && node.runtime.phase === "running")
        handleSystemctlResult(node, waiting.unit, event.result);
      return;
    }
    case "datagram_unopened":
      return handleUndecryptableDatagram(node, event.from);
    case "security_changed":
      return applySecurityChange(node, event.security);
    case "applied_changed":
      return setAppliedConfig(node, event.applied);
    case "keep_list":
      return handleKeepListChange(node, event.place, event.file);
    case "keys_changed":
      reloadKeys(node, event.keys);
      for (const key of node.records.directories.keys()) updatePolicy(node, key);
      forgetReconciledLogs(node.records, node.now);
      return closeRevokedConnections(node);
    case "config_changed": // only sent when the server receives SIGHUP
      forgetAuthenticatedPeers(node);
      if (event.settings !== undefined) reloadSettings(node, event.settings);
      reloadDirectories(node, event.directories);
      for (const key of node.records.directories.keys()) updatePolicy(node, key);
      forgetReconciledLogs(node.records, node.now);
      handleVoterSettingsChange(node);
      return closeRevokedConnections(node);
    case "space":
      trackVolumes(node, event.places);
      detectReplacedRoots(node, event.places);
      reportWriteFailures(node, event.places);
      reportMounts(node, event.places);
      recordFrozenDisks(node, event.places);
      handleSpaceMeasurement(node, event.places);
      return recomputeReservations(node, event.places);
    case "files_kept":
      return setProblemAndRelog(
        node,
        event.files,
        event.why === null ? null : problemOf("config_file", { detail: event.why }),
      );
    case "peers_resolved":
      replacePeerList(node, event.peers);
      updatePeerListProblems(node, event);
      setPeerListResolved(node.auth, event.isPartial !== true, event.unresolved ?? []);
      forgetUnlistedPeerVersions(node);
      handlePeerListChange(node, event);
      scheduleRoundNow(node.gossip, node.now);
      node.runtime.pollAt = node.now.mono;
      return;
    case "stop":
      return stop(node);
    default:
      return unreachable(event);
  }
}

function recordReachable(node: NodeState, address: Address): void {
  recordTcpResponse(node, address);
  recordOpenPort(node, address);
}

/** Routes the result of a disk request to the module that issued it. */
function handleDiskResult(node: NodeState, waiting: PendingOperation, result: DiskResult): void {
  if (!result.ok && result.code === "no_space") freeUnretained(node, null);
  switch (waiting.kind) {
    case "recover":
      handleRecoveryResult(node, result);
      return finishStartup(node);
    case "adopt":
      return handleDirectoryScan(node, waiting.directory, result);
    case "check_start":
      return handleStartupCheck(node, waiting.check, result);
    case "draft_record":
      return;
    case "store":
      return handleStoreResult(node, waiting.ticket, result);
    case "fetch": {
      const download = findDownloadByStage(node.downloads, waiting.path, waiting.stage);
      if (download === undefined) return;
      const isRecovery = download.staging.mayBePublished;
      dispatchDownloadDiskResult(
        node,
        download,
        waiting.purpose,
        attributeToPendingRevert(node, waiting.path, result),
      );
      if (waiting.purpose.kind !== "commit") return;
      if (isRecovery && !result.ok) rejectQueuedUploads(node, waiting.path, result.code);
      evaluateNextUpload(node, waiting.path);
      return runRepairs(node);
    }
    case "load_votes":
    case "save_votes":
      return handleVotesDiskResult(node, waiting, result);
    case "save_log":
      handleLogSaved(node, waiting, result);
      if (node.runtime.phase !== "running") return;
      respondToWaitingClients(node, waiting.directory);
      return evaluateQueuedUploads(node);
    case "hook_marks":
      return handleHookStatesLoaded(node, waiting, result);
    case "hook_tree":
      return handleTreeLocated(node, waiting, result);
    case "confirm_pin":
      return result.ok ? undefined : logDiskFailure(node, waiting.kind, result, waiting.path);
    case "hook_changes":
      return handleChangesListed(node, waiting, result);
    case "hook_written":
      return handleStageScan(node, waiting, result);
    case "written_beside":
      return handleLinkedImageScan(node, waiting, result);
    case "hook_marked":
      return handleHookStatePersisted(node, waiting, result);
    case "serve_index":
      return handleIndexRead(node, waiting, result);
    case "serve_load": {
      const index = result.ok && result.value.kind === "index" ? result.value.index : null;
      return handleIndexLoaded(node, waiting.image, index);
    }
    case "serve_blocks":
      return handleBlocksRead(node, waiting, result);
    case "serve_delta":
      return handleDeltaRead(node, waiting, result, isReadFromImage(node, waiting));
    case "serve_sums":
      return handleChecksumsRead(node, waiting, result);
    case "serve_times":
      return handleTimesRead(node, waiting, result);
    case "restore":
      return handleRestoreResult(node, waiting, result);
    case "revert_records":
      return handleRevertResult(node, waiting.path, result);
    case "scrub":
      return handleScrubResult(node, waiting.path, result, announceHookResults);
    case "reported_block":
      return handleReportedBlock(node, waiting.path, waiting.image, result);
    case "find_deleted":
      handlePresenceResult(node, waiting, result);
      return runRepairs(node);
    case "examine_path":
      return handleExamination(node, waiting, result);
    case "recheck":
      return handleRecheckResult(node, waiting, result, announceHookResults);
    case "list_index_folders":
    case "list_indexes":
    case "drop_index":
      return handleIndexGcResult(node, waiting, result);
    case "remove":
      return handleRemovalResult(node, waiting, result);
    case "cleanup":
      return handleCleanupResult(node, waiting, result);
    case "trim_spare":
      return handleSpareTrimmed(node, waiting, result);
    case "count_reclaimable":
      return handleReclaimEstimate(node, waiting, result);
    case "keep_version":
      return handleRetainResult(node, waiting, result);
    case "save":
      if (!result.ok && waiting.what === "save_protected") recordFailedSave(node.retention);
      if (waiting.what !== "save_services") return;
      handleServicesSaved(node, result.ok);
      if (node.services.join?.isEnding) updateJoin(node);
      return;
    default:
      return;
  }
}

/** A running commit counts, because the version that it replaces is recorded as kept only afterwards. */
function delaysStop(operation: PendingOperation): boolean {
  if (operation.kind === "fetch") return operation.purpose.kind === "commit";
  return operation.kind === "save" || operation.kind === "save_log" || operation.kind === "keep_version";
}

function finishStopIfSaved({ runtime, effects }: NodeState): void {
  if (![...runtime.operations.waiting.values()].some(delaysStop)) effects.push({ kind: "stopped" });
}

function stop(node: NodeState): void {
  const { phase } = node.runtime;
  node.runtime.phase = "stopping";
  if (phase === "running") announceShutdown(node.gossip.view, node.effects);
  for (const conn of node.connections.conns.keys()) node.effects.push({ kind: "close", conn });
  // Do not save the transfer counters if start-up has not loaded them yet, because that would reset them to zero.
  if (phase === "running" || node.directories.wasClean !== null) saveOnShutdown(node, phase === "running");
  else node.effects.push({ kind: "stopped" });
}
