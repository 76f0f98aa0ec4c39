/**
 * The oracle: creates the black-box checkers and dispatches the events of a run to them.
 *
 * The checkers are written independently of the code that they check. Each invariant has its own file, and its code is
 * listed in `violation.ts`. To add a checker, append it to `checkers` below; `checker.ts` defines the events that it
 * can handle.
 */
import type { Limits, ServerSettings } from "../../../kernel/boundary/config.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import { CHECK_CHANGED } from "../../../kernel/core/model/hook-report.ts";
import type { FsCall } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { combineHandlers, parseTraceEvent, type DecodedStep } from "../dispatch.ts";
import { createLegacyPeerChecker, checkAccusation } from "./reporting/false-accusations.ts";
import { createAnnouncementChecker } from "./network/block-announcements.ts";
import { createCanaryOrderChecker, type CanaryOrderChecker } from "./releases/canary-order.ts";
import { createFileWriteChecker } from "./storage/file-writes.ts";
import { createFaultFreeChecker, type FaultFreeChecker } from "./replication/fault-free-runs.ts";
import { createUploadResultChecker, type UploadResultChecker } from "./clients/upload-results.ts";
import {
  type ConvergenceContext,
  type ConvergenceResult,
  checkConvergence,
  FUTURE_SIGNATURE_MAX_MS,
} from "./replication/convergence.ts";
import { createDamageDetectionChecker, type DamageDetectionChecker } from "./storage/damage-detection.ts";
import { createDatabaseChecker } from "./storage/database-durability.ts";
import { createRejectedVersionChecker } from "./releases/rejected-versions.ts";
import { createVersionHistoryChecker, type VersionHistoryChecker } from "./retention/version-history.ts";
import { createHookChecker, type HookChecker } from "./releases/hook-execution.ts";
import type { CheckerHandlers, Checker, ObservedTraceEvent } from "./checker.ts";
import { createUploadLedger, type UploadObservation, type UploadLedger } from "./upload-ledger.ts";
import { createNewestFirstChecker } from "./replication/newest-first.ts";
import { createBandwidthChecker } from "./network/bandwidth-limits.ts";
import { createDownloadSlotChecker } from "./replication/download-slots.ts";
import { createProblemLogChecker, type ProblemLogChecker } from "./reporting/problem-logging.ts";
import { createListingRequestChecker } from "./network/listing-requests.ts";
import { createReadResultChecker, type ReadResultChecker } from "./clients/read-results.ts";
import { createQuiescenceChecker, type QuiescenceChecker } from "./replication/quiescence.ts";
import { createAutoCleanChecker, type AutoCleanChecker } from "./retention/auto-clean.ts";
import { createSpareTreeChecker } from "./storage/spare-trees.ts";
import { createFailureDetectionChecker } from "./membership/failure-detection.ts";
import { createMessageChecker } from "./network/message-limits.ts";
import {
  createPublishedTreeChecker,
  directoriesInUse,
  type CheckedServer,
  serverDirectoryAt,
  type PublishedTreeChecker,
} from "./storage/published-trees.ts";
import { createAdmissionChecker, type AdmissionChecker } from "./replication/admission.ts";
import { createMachineIdChecker } from "./membership/peer-views.ts";
import { locationKey } from "../tables.ts";
import type { Crypto } from "../../world/determinism/cached-crypto.ts";

export type OracleOptions = {
  /** True if the servers run Ciruela's kernel, so their messages, trace events and databases can be checked too. */
  readonly runsKernel: boolean;
  readonly crypto: Crypto;
  /** Returns the current time in virtual microseconds. */
  readonly time: () => number;
  /** Returns true if a server is Byzantine. The checkers ignore its reports and the data that it serves. */
  readonly isHostile: (host: string) => boolean;
  /** Returns true if the server's peer list has always included a 0.6.12 server. */
  readonly hasLegacyPeer: (host: string) => boolean;
  /** Returns true if the host runs several client state machines, as a `change` does. */
  readonly runsSeveralClients: (host: string) => boolean;
  /** True if the script has no server or network faults, although clients may exit early. */
  readonly isFaultFree: boolean;
  readonly settingsOf: (host: string) => ServerSettings | undefined;
  /** The kernel limits, which are the same on all servers. */
  readonly limits: Limits;
};

/**
 * The interface through which the runner reports the events of a run, and the checkers whose checks it starts itself.
 * Methods throw `Violation` if an invariant is violated.
 */
export type Oracle = Checker<"onStart" | "onClockStep" | "onDiskFault" | "onFsCall"> & {
  readonly ledger: UploadLedger;
  readonly trees: PublishedTreeChecker;
  readonly admission: AdmissionChecker;
  readonly autoClean: AutoCleanChecker;
  readonly canaries: CanaryOrderChecker;
  readonly clientReads: ReadResultChecker;
  readonly uploadResults: UploadResultChecker;
  readonly damage: DamageDetectionChecker;
  readonly faultFree: FaultFreeChecker;
  readonly histories: VersionHistoryChecker;
  readonly hooks: HookChecker;
  readonly problems: ProblemLogChecker;
  readonly quiescence: QuiescenceChecker;
  readonly shared: Crypto["shared"];
  observe(observation: UploadObservation): void;
  /** Relaxes the checks from now on, because messages may be corrupted or may come from a Byzantine server. */
  allowCorruptMessages(): void;
  mayBeCorrupt(): boolean;
  onStep(host: string, server: CheckedServer | undefined, step: DecodedStep): void;
  onTraceEvent(server: CheckedServer, mark: string, fields: TraceFields): void;
  /** Records the addresses in a server's peer file. */
  onPeerListChange(host: string, addresses: readonly string[]): void;
  /**
   * Records that a fault has corrupted a file. Trees that currently contain the file may differ from their image there.
   */
  damaged(server: CheckedServer, file: string, isEdit?: boolean): void;
  /** Records that a fault has corrupted an index, so peers cannot fetch its image from this server. */
  indexDamaged(server: CheckedServer): void;
  /** Records that a server's disk was replaced. `from` names the server that it was cloned from, if any. */
  replaced(server: CheckedServer, from: string | null): void;
  /** Records that a fault destroyed a server's images and pending uploads, either all of them or those at `path`. */
  onDataLoss(server: CheckedServer, path?: string): void;
  /** Checks a server after a power cut, which may revert a path, but never to before the last confirmed version. */
  crashed(server: CheckedServer): void;
  convergence(context: ConvergenceContext): ConvergenceResult;
};

export function createOracle(options: OracleOptions): Oracle {
  const { runsKernel, crypto, time: clock, isHostile, settingsOf, limits } = options;
  const ledger = createUploadLedger(runsKernel);
  const retention = createAutoCleanChecker(ledger);
  const trees = createPublishedTreeChecker({
    ledger,
    isHostile,
    shows: (server, path, ids) => dispatchTreeChange(server, path, ids, afterPowerCut, clock()),
    vanished(server, path, ids) {
      if (!retention.isRemoval(server, path, ids)) return false;
      releasePath(server.host, path);
      return true;
    },
  });
  const clientReads = createReadResultChecker(ledger, trees);
  const hooks = createHookChecker(ledger, trees, (host) => hostsWithDiskFaults.has(host));
  const isDamaged = (host: string): boolean => trees.isDamaged(host) || isHostile(host);
  const histories = createVersionHistoryChecker(
    ledger,
    trees,
    (host) => hostsWithDiskFaults.has(host) || isDamaged(host),
  );
  const database = createDatabaseChecker(ledger, trees);
  const traffic = createMessageChecker({ ...options, ledger, trees, isDamaged, retryMs: limits.retryMs });
  const admission = createAdmissionChecker(
    ledger,
    trees,
    retention.wasRemoved,
    traffic.lastOfferedAt,
    database.recordedAt,
    (...args) => (options.isFaultFree ? traffic.lastOfferedAnywhere(...args) : null),
  );
  const listingRequests = createListingRequestChecker();
  const spares = createSpareTreeChecker(ledger, trees, limits.spareEntriesMin);
  const versionsOf = (host: string): number => settingsOf(host)?.everywhere.keepVersions ?? 0;
  const quiescence = createQuiescenceChecker(ledger, trees, traffic, listingRequests, spares, versionsOf);
  const damage = createDamageDetectionChecker(ledger, trees, limits);
  const faultFree = createFaultFreeChecker(ledger, listingRequests);
  const fileWrites = createFileWriteChecker(ledger, trees, crypto.shared);
  const problems = createProblemLogChecker();
  const silence = createFailureDetectionChecker(limits.silentAfterMs);
  const canaries = createCanaryOrderChecker(ledger, trees);
  let mayBeCorrupt = false;
  /** True while the trees are being checked after a power cut. */
  let afterPowerCut = false;
  /** Servers on which a disk call has failed. */
  const hostsWithDiskFaults = new Set<string>();
  /**
   * Versions that a server rejects because their files changed during the check hook, keyed by host, path and image.
   */
  const changedVersions = new Set<string>();
  /** True once a fault has corrupted a file on any disk. */
  let hasCorruptedFile = false;
  /**
   * Servers whose recovery may be incomplete, because part of the disk was unreadable or the directory was not
   * configured at startup.
   */
  const partlyRecovered = new Set<string>();

  /** All checkers, in the order in which they receive events. */
  const checkers: readonly Partial<CheckerHandlers>[] = [
    { onStart, onFsCall },
    quiescence,
    problems,
    createRejectedVersionChecker(),
    createLegacyPeerChecker(ledger, options.hasLegacyPeer),
    createDownloadSlotChecker(limits.downloadsPerBaseMax, limits.requestMs),
    traffic,
    listingRequests,
    createBandwidthChecker(settingsOf),
    createAnnouncementChecker(),
    createMachineIdChecker(),
    damage,
    { ...silence, onIdleDatagram: silence.onStep },
    faultFree,
    createNewestFirstChecker(ledger, trees),
    { onTraceEvent: beforeAdmission },
    retention,
    clientReads,
    hooks,
    histories,
    admission,
    { onClockStep: trees.clockSet, onDiskFault: (host) => void hostsWithDiskFaults.add(host) },
    canaries,
    spares,
    fileWrites,
    runsKernel ? database : { onDataLoss: database.onDataLoss, onDiskClone: database.onDiskClone },
  ];
  const all = <Name extends keyof CheckerHandlers>(name: Name): CheckerHandlers[Name] =>
    combineHandlers(checkers, name);
  const [dispatchTreeChange, dispatchStep, dispatchIdleDatagram] = [
    all("onTreeChange"),
    all("onStep"),
    all("onIdleDatagram"),
  ];
  const [dispatchAnyTraceEvent, dispatchHonestTraceEvent] = [all("onAnyTraceEvent"), all("onTraceEvent")];

  function onStart(host: string, _: number, server?: CheckedServer): void {
    partlyRecovered.delete(host);
    if (server?.levels === 0) partlyRecovered.add(host);
  }

  /**
   * Handles a trace event before the admission checker does, so `admission.downloadingAt` still returns the state
   * before the event.
   */
  function beforeAdmission(event: ObservedTraceEvent): void {
    const { host, server, mark, fields, path, image, reason, time } = event;
    checkAccusation(host, mark, fields, {
      hasCorruption: mayBeCorrupt || hasCorruptedFile || traffic.hasSentReplaced(path),
      hasDiskFault: hostsWithDiskFaults.has(host) || server.isChanged || trees.hasLost(host, path),
    });
    if (mark === "problem") partlyRecovered.add(host);
    if (mark === "recovered" && !partlyRecovered.has(host))
      database.recovered(server, (at, pendingImage) => admission.downloadingAt(host, at) === pendingImage);
    if (path === "" || image === "") return;
    if (reason === CHECK_CHANGED) changedVersions.add(locationKey(host, path, image));
    if (mark === "upload_accepted" || mark === "download_started") {
      if (trees.shownAt(host, path).ids.length === 0 && admission.downloadingAt(host, path) === null)
        retention.checkAccepted(server, path, image, time);
    } else if (mark === "image_removed") {
      retention.removed(server, path, image, time);
      releasePath(host, path);
    }
  }

  function onFsCall(server: CheckedServer, call: FsCall, request: DiskRequest["kind"]): void {
    if (request === "drop_index" && call.call === "unlink" && runsKernel)
      database.checkIndexDeletion(
        server,
        call.name.slice(0, call.name.indexOf(".")),
        // The log of a Byzantine server is ignored, so we do not know whether its download has finished.
        (path, image) => !isHostile(server.host) && admission.downloadingAt(server.host, path) === image,
      );
    if (changesDirectoryEntries(call) && (changesImages(server, call) || !trees.isCurrent(server.host)))
      trees.review(server, false);
  }

  /**
   * After an image is removed, stops requiring the server to honour its earlier receipts and pending uploads at that
   * path.
   */
  function releasePath(host: string, path: string): void {
    ledger.releaseReports(host, path);
    database.onDataLoss(host, path);
    admission.vanished(host, path);
  }

  function onDataLoss(server: CheckedServer, path?: string): void {
    all("onDataLoss")(server.host, path);
    trees.forget(server, path);
  }

  return {
    ledger,
    trees,
    admission,
    autoClean: retention,
    canaries,
    clientReads,
    uploadResults: createUploadResultChecker(ledger, trees, retention),
    damage,
    faultFree,
    histories,
    hooks,
    problems,
    quiescence,
    shared: crypto.shared,
    observe(observation) {
      ledger.note(observation);
      if (observation.kind !== "accepted") return;
      const upload = ledger.uploads.get(observation.upload);
      if (upload !== undefined && upload.key !== "stranger")
        database.recordAccepted(observation.host, upload.path, upload.id);
    },
    allowCorruptMessages: () => void (mayBeCorrupt = true),
    mayBeCorrupt: () => mayBeCorrupt,
    onStart: all("onStart"),
    onClockStep: all("onClockStep"),
    onDiskFault: all("onDiskFault"),
    onFsCall: all("onFsCall"),
    onStep(host, server, { event, effects, received, sent, finished }) {
      // Take a fast path for datagrams without effects, which make up most events in an idle cluster.
      const dispatch =
        event.kind === "datagram" && effects.length === 0 ? dispatchIdleDatagram : dispatchStep;
      dispatch({
        host,
        server,
        event,
        effects,
        received,
        sent,
        finished,
        time: clock(),
        mayBeCorrupt,
        isHostile: isHostile(host),
      });
    },
    onTraceEvent(own, mark, fields) {
      if (!runsKernel) return;
      const logged = parseTraceEvent(mark, fields);
      const [{ host, wall }, server] = [own, serverDirectoryAt(own, logged.path)];
      const latest = wall() + FUTURE_SIGNATURE_MAX_MS;
      const event = { ...logged, host, server, time: clock(), latest, mayBeCorrupt };
      dispatchAnyTraceEvent(event);
      if (!isHostile(host)) dispatchHonestTraceEvent(event);
    },
    onPeerListChange: (host, addresses) => all("onPeerListChange")(host, addresses, clock()),
    damaged(server, file, isEdit) {
      hasCorruptedFile = true;
      damage.recordFault(server.host, clock(), isEdit);
      trees.damaged(server, file);
      fileWrites.damaged(server.host);
    },
    indexDamaged(server) {
      hasCorruptedFile = true;
      trees.indexDamaged(server);
    },
    onDataLoss,
    replaced(server, from) {
      damage.recordFault(server.host, clock());
      if (from !== null) trees.copied(from, server.host); // this must precede the check of the cloned trees
      onDataLoss(server);
      retention.diskReplaced(server);
      if (from !== null) all("onDiskClone")(from, server.host);
    },
    crashed(server) {
      afterPowerCut = true;
      trees.review(server, true);
      afterPowerCut = false;
      // Skip Byzantine servers, because their logs are ignored and we do not know which uploads they have aborted.
      if (runsKernel && !isHostile(server.host))
        for (const each of directoriesInUse(server, ledger)) database.crashed(each);
    },
    convergence(context) {
      // Re-signing an image leaves the files unchanged, so it does not trigger a check of the trees. Check any server
      // with outdated results now.
      for (const server of context.servers) if (!trees.isCurrent(server.host)) trees.review(server, false);
      const servers = context.servers.flatMap((server) => directoriesInUse(server, ledger));
      const keepsOut = (host: string, path: string, image: string): boolean =>
        changedVersions.has(locationKey(host, path, image)) || canaries.hasAbandoned(host, path, image);
      return checkConvergence(ledger, trees, retention, database, keepsOut, { ...context, servers });
    },
  };
}

type DirectoryEntryCall = Extract<FsCall, { call: "rename" | "unlink" | "remove_directory" }>;

function changesDirectoryEntries(call: FsCall): call is DirectoryEntryCall {
  return call.call === "rename" || call.call === "unlink" || call.call === "remove_directory";
}

function changesImages(
  { disk, root, otherDirectories = [] }: CheckedServer,
  call: DirectoryEntryCall,
): boolean {
  const changedRoot = disk.rootOf(call.call === "rename" ? call.toDir : call.dir);
  return changedRoot === root || otherDirectories.some((each) => each.root === changedRoot);
}
