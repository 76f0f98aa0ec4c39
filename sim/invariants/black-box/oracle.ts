/**
 * The oracle: creates the black-box checkers and dispatches the events of a run to them.
 *
 * The checkers are written independently of the code that they check. Each invariant has its own file, and its code is
 * listed in `violation.ts`. To add a checker, append it to `checkers` below; `checker.ts` defines the events that it
 * can handle.
 */
import type { Limits } from "../../../kernel/boundary/config.ts";
import type { Effect } from "../../../kernel/boundary/effect.ts";
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import type { Event } from "../../../kernel/boundary/event.ts";
import { CHECK_CHANGED, CHECK_REFUSED } from "../../../kernel/core/model/hook-report.ts";
import type { UploaderReport } from "../../../kernel/boundary/upload-events.ts";
import type { FsCall, RootName } from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { Content } from "../../world/disk/content/generated-trees.ts";
import { combineHandlers, parseTraceEvent } from "../dispatch.ts";
import { createImageAgeTracker } from "./retention/image-ages.ts";
import { createLegacyPeerChecker, checkAccusation } from "./reporting/false-accusations.ts";
import { createAnnouncementChecker } from "./network/block-announcements.ts";
import { createCanaryOrderChecker } from "./releases/canary-order.ts";
import { createFileWriteChecker } from "./storage/file-writes.ts";
import { createFaultFreeChecker } from "./replication/fault-free-runs.ts";
import { createUploadResultChecker } from "./clients/upload-results.ts";
import {
  type ConvergenceContext,
  type ConvergenceResult,
  checkConvergence,
} from "./replication/convergence.ts";
import { createDamageDetectionChecker } from "./storage/damage-detection.ts";
import { createDatabaseChecker } from "./storage/database-durability.ts";
import { createRejectedVersionChecker } from "./releases/rejected-versions.ts";
import { createVersionHistoryChecker, type VersionHistoryChecker } from "./retention/version-history.ts";
import { createHookChecker, type HookChecker, isRejectedByCheckHook } from "./releases/hook-execution.ts";
import type { CheckerHandlers, Checker, ObservedTraceEvent, ObservedStep } from "./checker.ts";
import {
  createUploadLedger,
  pathDepthOf,
  type UploadObservation,
  type LedgerUpload,
  locationKey,
} from "./upload-ledger.ts";
import { createNewestFirstChecker } from "./replication/newest-first.ts";
import { type StatusPageReader, findStatusError } from "./reporting/status-accuracy.ts";
import { createBandwidthChecker, type BandwidthLimits } from "./network/bandwidth-limits.ts";
import { createDownloadSlotChecker, type DownloadSlotLimits } from "./replication/download-slots.ts";
import { createProblemLogChecker } from "./reporting/problem-logging.ts";
import { createListingRequestChecker } from "./network/listing-requests.ts";
import { createReadResultChecker, type ReadResultChecker } from "./clients/read-results.ts";
import { createQuiescenceChecker, type QuiescenceReport } from "./replication/quiescence.ts";
import { createAutoCleanChecker } from "./retention/auto-clean.ts";
import { createSpareTreeChecker } from "./storage/spare-trees.ts";
import { createFailureDetectionChecker } from "./membership/failure-detection.ts";
import { createMessageChecker } from "./network/message-limits.ts";
import {
  createPublishedTreeChecker,
  directoriesInUse,
  type CheckedServer,
  serverDirectoryAt,
} from "./storage/published-trees.ts";
import { createAdmissionChecker } from "./replication/admission.ts";
import { createMachineIdChecker } from "./membership/peer-views.ts";
import { Violation } from "./violation.ts";

export {
  type ConvergenceResult,
  type ConvergenceExemption,
  roundsToConverge,
  transferMicros,
} from "./replication/convergence.ts";
export type { UploadObservation, LedgerUpload } from "./upload-ledger.ts";
export type { CheckedServer } from "./storage/published-trees.ts";
export { Violation, type ViolationCode } from "./violation.ts";

export type OracleOptions = {
  readonly db: RootName;
  /** True if the servers run Ciruela's kernel, so their messages, trace events and databases can be checked too. */
  readonly runsKernel: boolean;
  /** Returns the 32-byte hash of a block, in hex. */
  readonly digest: (bytes: Uint8Array) => string;
  /** Interns a byte array, so that equal contents are the same object. The result must not be modified. */
  readonly shared: (bytes: Uint8Array) => Uint8Array;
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
  readonly downloadSlots: DownloadSlotLimits;
  /** Returns the bandwidth limits of a server. */
  readonly ratesOf: (host: string) => BandwidthLimits | undefined;
  /** The kernel limits, which are the same on all servers. */
  readonly limits: Limits;
  /** Returns the number of replaced versions that a server retains per path. The default is none. */
  readonly versionsOf?: (host: string) => number;
};

/**
 * The time of a trace event (virtual microseconds), and the latest signature timestamp that the server then accepts
 * (Unix milliseconds).
 */
export type TraceEventTime = { readonly time: number; readonly latest: number };

/**
 * The interface through which the runner drives the checkers. Methods throw `Violation` if an invariant is violated.
 */
export type Oracle = Checker<"onStart" | "onClockStep" | "onDiskFault" | "onFsCall"> & {
  expectUpload(upload: LedgerUpload): void;
  /** Registers the canary plan of an upload: the servers of each step, in order. */
  expectCanary(upload: number, steps: readonly (readonly string[])[], isFirst: boolean): void;
  /**
   * Returns true if some server leaves a path empty because the first version ever uploaded to it failed its canary
   * plan.
   */
  hasAbandonedFirstRelease(): boolean;
  observe(observation: UploadObservation): void;
  /** Returns true if any server has accepted the upload. */
  wasAccepted(upload: number): boolean;
  /**
   * Fails if a server accepted an upload signed later than `latest` (Unix milliseconds), the limit that its clock
   * allows.
   */
  checkNotFromFuture(upload: number, host: string, latest: number): void;
  /** Relaxes the checks from now on, because messages may be corrupted or may come from a Byzantine server. */
  allowCorruptMessages(): void;
  /** Returns the microseconds until every image on these servers is too old for auto-clean to keep it for its age. */
  timeUntilExpiry(servers: readonly CheckedServer[]): number;
  /** Returns true if the removal of an expired image is delayed by a download to the same path. */
  isCleaningHeld(servers: readonly CheckedServer[]): boolean;
  /**
   * Returns true if a server is downloading a version that its check hook rejects. If all peers have rejected it, the
   * download ends only by timeout.
   */
  isFetchingRefused(servers: readonly CheckedServer[]): boolean;
  /** Checks that auto-clean has removed every image that no retention rule protects. */
  checkAutoCleanDone(servers: readonly CheckedServer[]): void;
  onStep(host: string, server: CheckedServer | undefined, event: Event, effects: readonly Effect[]): void;
  onTraceEvent(server: CheckedServer, mark: string, fields: TraceFields, moment: TraceEventTime): void;
  /** Checks a progress or result report that a client prints for its upload. */
  reported(
    upload: number,
    report: UploaderReport,
    serverOf: (host: string) => CheckedServer | undefined,
    /** For the upload to succeed, at least `count` of these hosts must hold the image. */
    wanted: { readonly hosts: readonly string[]; readonly count: number },
  ): void;
  /** Checks the exit status of a client. `ok` is true if the status indicates success. */
  ended(upload: number, ok: boolean): void;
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
  /** Records that another program created a directory at an image path. The server must never delete it. */
  recordForeignDirectory(server: CheckedServer, path: string): void;
  /** Records that a fault destroyed a server's images and pending uploads, either all of them or those at `path`. */
  onDataLoss(server: CheckedServer, path?: string): void;
  check(server: CheckedServer): void;
  readonly uploads: ReadonlyMap<number, LedgerUpload>;
  readonly shared: OracleOptions["shared"];
  readonly clientReads: ReadResultChecker;
  readonly hooks: HookChecker;
  readonly histories: VersionHistoryChecker;
  /** Checks a server after a power cut, which may revert a path, but never to before the last confirmed version. */
  crashed(server: CheckedServer): void;
  convergence(context: ConvergenceContext): ConvergenceResult;
  /**
   * Describes the first damaged image that its server should have detected. `isRegular` means that scrubs run every few
   * seconds.
   */
  findUndetectedDamage(servers: readonly CheckedServer[], isRegular: boolean): string | null;
  /**
   * Returns the number of disk requests that one scrub pass needs on the busiest server, at `blocks` blocks per
   * request.
   */
  scrubRequestsOf(servers: readonly CheckedServer[], blocks: number): number;
  /** Starts checking that the converged cluster is idle. The servers must stay idle until `endQuiescence` is called. */
  beginQuiescence(servers: readonly CheckedServer[], time: number): void;
  endQuiescence(end: QuiescenceReport): void;
  /**
   * Describes the first error on a server's status pages, or returns null if they are correct.
   *
   * @param keys  the keys of the server's directories
   * @param isStable  true if no disk operation is adding, renaming or removing entries
   */
  findStatusPageError(
    server: CheckedServer,
    keys: readonly string[],
    isStable: boolean,
    page: StatusPageReader,
  ): string | null;
  /**
   * Returns true if another server has an image in the same directory at a depth that this server's `num-levels` does
   * not allow.
   */
  hasImagesOfOtherLevels(server: CheckedServer, others: readonly CheckedServer[]): boolean;
  /** Returns the problems that a server no longer shows on its status page, but has not yet logged as resolved. */
  unresolvedProblems(host: string, page: readonly string[]): readonly string[];
  /**
   * Fails if the client of a winning version is still running well after convergence. `waiting` lists the uploads of
   * running clients.
   */
  checkClientsExited(waiting: readonly number[]): void;
  /** Runs the stricter checks at the end of a fault-free run. `servers` lists every server. */
  checkFaultFreeEnd(servers: readonly string[]): void;
};

export function createOracle(options: OracleOptions): Oracle {
  const { db, runsKernel, digest, shared: intern, time: clock, isHostile } = options;
  const ledger = createUploadLedger(runsKernel);
  const ages = createImageAgeTracker(ledger);
  const retention = createAutoCleanChecker(ledger, ages, db);
  const trees = createPublishedTreeChecker({
    ledger,
    isHostile,
    shows: (server, path, ids) => dispatchTreeChange(server, path, ids, afterPowerCut, clock()),
    vanished(server, path, ids) {
      if (!retention.isRemoval(server, path, ids)) return false;
      releasePath(server.host, path);
      ages.invalidate(server.host, path);
      return true;
    },
  });
  const clientReads = createReadResultChecker(ledger, trees);
  const hooks = createHookChecker(ledger, trees, (host) => hostsWithDiskFaults.has(host));
  const histories = createVersionHistoryChecker(
    ledger,
    trees,
    (host) => hostsWithDiskFaults.has(host) || trees.isDamaged(host) || isHostile(host),
  );
  const database = createDatabaseChecker(ledger, trees, db);
  const clients = createUploadResultChecker(ledger, trees, (...args) => retention.hasRemoved(...args));
  const isDamaged = (host: string): boolean => trees.isDamaged(host) || isHostile(host);
  const replacedBy = (host: string, path: string): Content | null => {
    const { ids } = trees.shownAt(host, path);
    const present = ledger.uploadsAt(path).find(({ id }) => ids.includes(id));
    return trees.hasLost(host, path) ? (present?.content ?? null) : null;
  };
  const traffic = createMessageChecker({
    ledger,
    digest,
    shared: intern,
    isDamaged,
    replacedBy,
    runsSeveralClients: options.runsSeveralClients,
    retryMs: options.limits.retryMs,
  });
  const admission = createAdmissionChecker(
    ledger,
    trees,
    (path, version) => retention.wasRemoved(path, version),
    (...args) => traffic.lastOfferedAt(...args),
    (...args) => database.recordedAt(...args),
    (...args) => (options.isFaultFree ? traffic.lastOfferedAnywhere(...args) : null),
  );
  const listingRequests = createListingRequestChecker();
  const spares = createSpareTreeChecker(ledger, trees, options.limits.spareEntriesMin);
  const quiescence = createQuiescenceChecker({
    spares,
    ledger,
    traffic,
    listingRequests,
    trees,
    db,
    versionsOf: options.versionsOf ?? (() => 0),
  });
  const damage = createDamageDetectionChecker(ledger, trees, options.limits);
  const faultFree = createFaultFreeChecker(ledger, listingRequests);
  const fileWrites = createFileWriteChecker(ledger, trees, intern);
  const problems = createProblemLogChecker();
  const silence = createFailureDetectionChecker();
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
    {
      onStart,
      onAnyTraceEvent,
      onFsCall,
      onDiskFault: (host) => ages.invalidate(host),
      onDataLoss: (...args) => ages.invalidate(...args),
    },
    quiescence,
    problems,
    createRejectedVersionChecker(),
    createLegacyPeerChecker(ledger, options.hasLegacyPeer),
    createDownloadSlotChecker(options.downloadSlots),
    traffic,
    listingRequests,
    createBandwidthChecker(options.ratesOf),
    createAnnouncementChecker(),
    createMachineIdChecker(),
    damage,
    { ...silence, onIdleDatagram: silence.onStep },
    faultFree,
    createNewestFirstChecker(ledger, trees),
    { onTraceEvent: beforeAdmission, onStep: configured },
    retention,
    { onTreeChange: ({ host }, path, ids, _, time) => clientReads.shows(host, path, ids, time) },
    hooks,
    histories,
    admission,
    {
      onTraceEvent: afterAdmission,
      onClockStep: (host, step) => trees.clockSet(host, step),
      onDiskFault: (host) => void hostsWithDiskFaults.add(host),
    },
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
    ages.invalidate(host);
  }

  function configured({ host, event }: ObservedStep): void {
    if (event.kind === "config_changed") retention.configured(host, event.directories);
  }

  function onAnyTraceEvent({ host, mark }: ObservedTraceEvent): void {
    if (mark === "recovered") retention.recovered(host);
    if (mark === "looks_again") hooks.recordRescan(host);
    if (mark === "directory_added") ages.invalidate(host); // the server rescans the directory, as it does at startup
  }

  /**
   * Handles a trace event before the admission checker does, so `admission.downloadingAt` still returns the state
   * before the event.
   */
  function beforeAdmission({ host, server, mark, fields, path, image, time }: ObservedTraceEvent): void {
    checkAccusation(host, mark, fields, {
      hasCorruption: mayBeCorrupt || hasCorruptedFile || traffic.hasSentReplaced(path),
      hasDiskFault: hostsWithDiskFaults.has(host) || server.isChanged || trees.hasLost(host, path),
    });
    if (mark === "problem") partlyRecovered.add(host);
    if (mark === "recovered" && !partlyRecovered.has(host))
      database.recovered(server, (at, pendingImage) => admission.downloadingAt(host, at) === pendingImage);
    if (path === "" || image === "") return;
    if (mark === "canary_failed") histories.recordCanaryFailure(host, path, image);
    if (mark === "upload_accepted" || mark === "download_started") {
      if (trees.shownAt(host, path).ids.length === 0 && admission.downloadingAt(host, path) === null)
        retention.checkAccepted(server, path, image, time);
    } else if (mark === "image_removed") {
      retention.removed(server, path, image, time);
      releasePath(host, path);
    }
  }

  function afterAdmission({ host, server, mark, path, image, reason, time }: ObservedTraceEvent): void {
    if (path === "" || image === "") return;
    if (mark === "download_done") {
      database.committed(server, path, image);
      ages.committed(host, path, image, time);
    }
    if (mark === "download_aborted" && reason === CHECK_REFUSED) hooks.recordRejected(host, path, image);
    if (reason === CHECK_CHANGED) changedVersions.add(`${locationKey(host, path)} ${image}`);
    if (mark === "download_aborted") database.recordAborted(host, path, image);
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
    uploads: ledger.uploads,
    shared: intern,
    clientReads,
    hooks,
    histories,
    expectUpload: (upload) => ledger.expect(upload),
    expectCanary: (upload, steps, isFirst) => canaries.expect(upload, steps, isFirst),
    hasAbandonedFirstRelease: () => canaries.hasAnyAbandoned(),
    observe(observation) {
      ledger.note(observation);
      if (observation.kind !== "accepted") return;
      const upload = ledger.uploads.get(observation.upload);
      if (upload !== undefined && upload.key !== "stranger")
        database.recordAccepted(observation.host, upload.path, upload.id);
    },
    wasAccepted: (id) => ledger.accepted.has(id),
    checkNotFromFuture(id, host, latest) {
      const timestamp = ledger.signed.get(id)?.timestamp ?? 0;
      if (timestamp <= latest) return;
      const ahead = Math.round((timestamp - latest) / 1000);
      throw new Violation(
        "future_taken",
        `${host} accepted #${id}, whose timestamp is ${ahead} s beyond the limit`,
      );
    },
    allowCorruptMessages() {
      mayBeCorrupt = true;
    },
    onStart: all("onStart"),
    onClockStep: all("onClockStep"),
    onDiskFault: all("onDiskFault"),
    onFsCall: all("onFsCall"),
    timeUntilExpiry: (servers) => Math.max(0, ...servers.map((server) => retention.timeUntilExpiry(server))),
    isCleaningHeld(servers) {
      return servers.some((server) => {
        const path = server.clean === null ? null : retention.overdue(server, clock());
        return path !== null && admission.downloadingAt(server.host, path) !== null;
      });
    },
    isFetchingRefused: (servers) =>
      servers
        .flatMap((server) => directoriesInUse(server, ledger))
        .some((server) =>
          ledger.pathsBelow(server.key).some((path) => {
            const image = admission.downloadingAt(server.host, path);
            return (
              image !== null &&
              ledger.uploadsOf(path, image).some(({ content }) => isRejectedByCheckHook(server, content))
            );
          }),
        ),
    checkAutoCleanDone(servers) {
      const time = clock();
      for (const server of servers) {
        if (server.clean === null || retention.isSuspended(server, time)) continue;
        const path = retention.overdue(server, time);
        if (path !== null)
          throw new Violation(
            "kept_too_long",
            `${server.host} still has ${path}, although no retention rule keeps it`,
          );
      }
    },
    onStep(host, server, event, effects) {
      if (!runsKernel) return;
      // Take a fast path for datagrams without effects, which make up most events in an idle cluster.
      const dispatch =
        event.kind === "datagram" && effects.length === 0 ? dispatchIdleDatagram : dispatchStep;
      dispatch({ host, server, event, effects, time: clock(), mayBeCorrupt, isHostile: isHostile(host) });
    },
    onTraceEvent(server, mark, fields, { time, latest }) {
      if (!runsKernel) return;
      const { host } = server;
      const { path, image, reason } = parseTraceEvent(mark, fields);
      const traceEvent = {
        host,
        server: serverDirectoryAt(server, path),
        mark,
        fields,
        path,
        image,
        reason,
        time,
        latest,
        mayBeCorrupt,
      };
      dispatchAnyTraceEvent(traceEvent);
      if (!isHostile(host)) dispatchHonestTraceEvent(traceEvent);
    },
    reported: (upload, report, serverOf, wanted) =>
      clients.reported(upload, report, (host) => (isHostile(host) ? undefined : serverOf(host)), wanted),
    ended: (upload, ok) => clients.ended(upload, ok),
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
    recordForeignDirectory: (server, path) => trees.recordForeignDirectory(server, path),
    onDataLoss,
    replaced(server, from) {
      damage.recordFault(server.host, clock());
      if (from !== null) trees.copied(from, server.host); // this must precede the check of the cloned trees
      onDataLoss(server);
      retention.diskReplaced(server);
      if (from !== null) all("onDiskClone")(from, server.host);
    },
    check: (server) => trees.review(server, false),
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
      return checkConvergence(ledger, trees, retention, database, {
        ...context,
        servers: context.servers.flatMap((server) => directoriesInUse(server, ledger)),
        keepsOut: (host, path, image) =>
          changedVersions.has(`${locationKey(host, path)} ${image}`) ||
          canaries.hasAbandoned(host, path, image),
      });
    },
    findUndetectedDamage(servers, isRegular) {
      for (const server of servers) {
        const path = damage.findUndetected(server, isRegular);
        if (path !== null) return `${server.host} finished a scrub without detecting the damage in ${path}`;
      }
      return null;
    },
    scrubRequestsOf: (servers, blocks) =>
      Math.max(0, ...servers.map((server) => damage.scrubRequestsOf(server, blocks))),
    beginQuiescence: (servers, time) => quiescence.begin(servers, time),
    endQuiescence: (end) => quiescence.end(end),
    findStatusPageError(server, keys, isStable, page) {
      const { host } = server;
      const paths = directoriesInUse(server, ledger).flatMap(({ key }) => ledger.pathsBelow(key));
      const imagesAt = (path: string): readonly string[] =>
        trees.shownAt(host, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
      const downloading = paths.flatMap((path) => {
        const image = admission.downloadingAt(host, path);
        return image === null ? [] : [[path, image] as const];
      });
      const served = new Map(
        paths.filter((path) => !trees.hasLost(host, path)).map((path) => [path, imagesAt(path)]),
      );
      return findStatusError(
        {
          host,
          keys: server.isChanged ? null : keys,
          isStable: isStable && !server.isChanged,
          served,
          fetched: new Map(downloading),
        },
        page,
      );
    },
    hasImagesOfOtherLevels: (server, others) =>
      ledger
        .pathsBelow(server.key)
        .filter((path) => pathDepthOf(path) !== server.levels)
        .some((path) =>
          others.some(
            (each) => each.levels === pathDepthOf(path) && trees.shownAt(each.host, path).ids.length > 0,
          ),
        ),
    unresolvedProblems: (host, page) => problems.unresolved(host, page),
    checkClientsExited(waiting) {
      const forgotten = waiting.find((id) => ledger.isWinner(id));
      if (forgotten === undefined) return;
      const path = ledger.uploads.get(forgotten)?.path ?? "";
      throw new Violation(
        "client_forgotten",
        `every server has #${forgotten} at ${path}, but its client is still waiting`,
      );
    },
    checkFaultFreeEnd(servers) {
      faultFree.checkAtEnd(servers);
      clients.checkFaultFreeEnd(servers);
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
