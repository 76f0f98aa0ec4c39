/**
 * The oracle: creates the black-box checkers and dispatches the events of a run to them.
 *
 * The checkers are written independently of the code that they check. Each invariant has its own file, and its code is
 * listed in `violation.ts`. To add a checker, append it to `judges` below; `judge.ts` defines the events that it can
 * handle.
 */
import type { Limits } from "../../kernel/config.ts";
import type { Effect } from "../../kernel/effect.ts";
import type { TraceFields } from "../../kernel/log-events.ts";
import type { Event } from "../../kernel/event.ts";
import { CHECK_CHANGED, CHECK_REFUSED } from "../../kernel/hook-report.ts";
import type { Report } from "../../kernel/report.ts";
import type { FsCall, RootName } from "../../kernel/storage/call.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import type { Content } from "../disk/content.ts";
import { createAges } from "./ages.ts";
import { createGuests, judgeBlame } from "./blame.ts";
import { createAnnounced } from "./announced.ts";
import { createCanaries } from "./canary.ts";
import { createCalls } from "./calls.ts";
import { createCalm } from "./calm.ts";
import { createClients } from "./clients.ts";
import { type Circumstances, type Convergence, judgeConvergence } from "./convergence.ts";
import { createDamage } from "./damage.ts";
import { createDatabase } from "./database.ts";
import { createGone } from "./gone.ts";
import { createHistories, type Histories } from "./history.ts";
import { createHooks, type Hooks, isRefused } from "./hooks.ts";
import { type Handlers, type Judge, type Said, type Step, toAll } from "./judge.ts";
import { createLedger, levelOf, type Observation, type Upload, placeOf } from "./ledger.ts";
import { createOrder } from "./order.ts";
import { type Pages, wrongOnPages } from "./pages.ts";
import { createPaces, type Rates } from "./pace.ts";
import { createPlaces, type PlaceLimits } from "./places.ts";
import { createProblems } from "./problems.ts";
import { createQuestions } from "./questions.ts";
import { createReadings, type Readings } from "./readings.ts";
import { createRest, type RestEnd } from "./rest.ts";
import { createRetention } from "./retention.ts";
import { createSpares } from "./spares.ts";
import { createSilence } from "./silence.ts";
import { createTraffic } from "./traffic.ts";
import { createTrees, inUse, type Site, siteAt } from "./trees.ts";
import { createVerdicts } from "./verdicts.ts";
import { createIdentities } from "./views.ts";
import { Violation } from "./violation.ts";

export { type Convergence, type Excuse, roundsToConverge, transferMicros } from "./convergence.ts";
export type { Observation, Upload } from "./ledger.ts";
export type { Site } from "./trees.ts";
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
  /** True if the script has no server or network faults, although clients may exit early. */
  readonly isFaultFree: boolean;
  readonly downloadSlots: PlaceLimits;
  /** Returns the bandwidth limits of a server. */
  readonly ratesOf: (host: string) => Rates | undefined;
  /** The kernel limits, which are the same on all servers. */
  readonly limits: Limits;
  /** Returns the number of replaced versions that a server retains per path. The default is none. */
  readonly versionsOf?: (host: string) => number;
};

/**
 * The time of a trace event (virtual microseconds), and the latest signature timestamp that the server then accepts
 * (Unix milliseconds).
 */
export type Moment = { readonly time: number; readonly latest: number };

/**
 * The interface through which the runner drives the checkers. Methods throw `Violation` if an invariant is violated.
 */
export type Oracle = Judge<"started" | "clockSet" | "disturbed" | "performed"> & {
  expectUpload(upload: Upload): void;
  /** Registers the canary plan of an upload: the servers of each step, in order. */
  expectCanary(upload: number, steps: readonly (readonly string[])[], isFirst: boolean): void;
  /** Returns true if some server leaves a path empty because the canary release of its first version failed. */
  hasAbandonedFirstRelease(): boolean;
  observe(observation: Observation): void;
  /**
   * Fails if a server accepted an upload signed later than `latest` (Unix milliseconds), the limit that its clock
   * allows.
   */
  checkNotFromFuture(upload: number, host: string, latest: number): void;
  /** Relaxes the checks from now on, because messages may be corrupted or may come from a Byzantine server. */
  allowCorruptMessages(): void;
  /** Returns the microseconds until no image is recent enough for auto-clean to retain it on these servers. */
  timeUntilExpiry(sites: readonly Site[]): number;
  /** Returns true if the removal of an expired image is delayed by a download to the same path. */
  isCleaningHeld(sites: readonly Site[]): boolean;
  /**
   * Returns true if a server is downloading a version that its check hook rejects. If all peers have rejected it, the
   * download ends only by timeout.
   */
  isFetchingRefused(sites: readonly Site[]): boolean;
  /** Checks that auto-clean has removed every image that no retention rule protects. */
  checkAutoCleanDone(sites: readonly Site[]): void;
  stepped(host: string, site: Site | undefined, event: Event, effects: readonly Effect[]): void;
  said(site: Site, mark: string, fields: TraceFields, moment: Moment): void;
  /** Checks a progress or result report that a client prints for its upload. */
  reported(
    upload: number,
    report: Report,
    siteOf: (host: string) => Site | undefined,
    /** For the upload to succeed, at least `count` of these hosts must hold the image. */
    wanted: { readonly hosts: readonly string[]; readonly count: number },
  ): void;
  /** Checks the exit status of a client. `ok` is true if the status indicates success. */
  ended(upload: number, ok: boolean): void;
  /** Records the addresses in a server's peer file. */
  listed(host: string, addresses: readonly string[]): void;
  /**
   * Records that a fault has corrupted a file. Trees that currently contain the file may differ from their image there.
   */
  damaged(site: Site, file: string): void;
  /** Records that a fault has corrupted an index, so peers cannot fetch its image from this server. */
  indexDamaged(site: Site): void;
  /** Records that a server's disk was replaced. `from` names the server that it was cloned from, if any. */
  replaced(site: Site, from: string | null): void;
  /** Records that another program created a directory at an image path. The server must never delete it. */
  recordForeignDirectory(site: Site, path: string): void;
  /** Records that a fault destroyed a server's images and pending uploads, either all of them or those at `path`. */
  forget(site: Site, path?: string): void;
  check(site: Site): void;
  readonly clientReads: Readings;
  readonly hooks: Hooks;
  readonly histories: Histories;
  /** Checks a server after a power cut, which may revert a path, but never to before the last confirmed version. */
  crashed(site: Site): void;
  convergence(circumstances: Circumstances): Convergence;
  /**
   * Describes the first damaged image that its server should have detected. `isRegular` means that scrubs run every few
   * seconds.
   */
  findUndetectedDamage(sites: readonly Site[], isRegular: boolean): string | null;
  /**
   * Returns the number of disk requests that one scrub pass needs on the busiest server, at `blocks` blocks per
   * request.
   */
  scrubRequestsOf(sites: readonly Site[], blocks: number): number;
  /** Starts the quiescence check. The servers must stay idle until `endQuiescence` is called. */
  beginQuiescence(sites: readonly Site[], time: number): void;
  endQuiescence(end: RestEnd): void;
  /**
   * Describes the first error on a server's status pages, or returns null if they are correct.
   *
   * @param keys  the keys of the server's directories
   * @param isSteady  true if no disk operation is adding, renaming or removing entries
   */
  findStatusPageError(site: Site, keys: readonly string[], isSteady: boolean, page: Pages): string | null;
  /**
   * Returns true if another server has an image in the same directory at a depth that this server's `num-levels` does
   * not allow.
   */
  hasImagesOfOtherLevels(site: Site, others: readonly Site[]): boolean;
  /** Returns the problems that have left a server's status page, but are not yet logged as resolved. */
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
  const { db, runsKernel: speaks, digest, shared, time: clock, isHostile } = options;
  const ledger = createLedger(speaks);
  const ages = createAges(ledger);
  const retention = createRetention(ledger, ages, db);
  const trees = createTrees({
    ledger,
    isHostile,
    shows: (site, path, ids) => shows(site, path, ids, isCut, clock()),
    vanished(site, path, ids) {
      if (!retention.isRemoval(site, path, ids)) return false;
      promisesEnd(site.host, path);
      ages.invalidate(site.host, path);
      return true;
    },
  });
  const readings = createReadings(ledger, trees);
  const hooks = createHooks(ledger, trees, (host) => disturbed.has(host));
  const histories = createHistories(
    ledger,
    trees,
    (host) => disturbed.has(host) || trees.isDamaged(host) || isHostile(host),
  );
  const database = createDatabase(ledger, trees, db);
  const clients = createClients(ledger, trees, (...asked) => retention.hasRemoved(...asked));
  const isDamaged = (host: string): boolean => trees.isDamaged(host) || isHostile(host);
  const replacedBy = (host: string, path: string): Content | null => {
    const { ids } = trees.shownAt(host, path);
    const present = ledger.uploadsAt(path).find(({ id }) => ids.includes(id));
    return trees.hasLost(host, path) ? (present?.content ?? null) : null;
  };
  const traffic = createTraffic({ ledger, digest, shared, isDamaged, replacedBy });
  const verdicts = createVerdicts(
    ledger,
    trees,
    (path, version) => retention.wasRemoved(path, version),
    (...asked) => traffic.lastOfferedAt(...asked),
    (...asked) => database.recordedAt(...asked),
    (...asked) => (options.isFaultFree ? traffic.lastOfferedAnywhere(...asked) : null),
  );
  const questions = createQuestions();
  const spares = createSpares(ledger, trees, options.limits.spareEntriesMin);
  const rest = createRest({
    spares,
    ledger,
    traffic,
    listingRequests: questions,
    trees,
    db,
    versionsOf: options.versionsOf ?? (() => 0),
  });
  const damage = createDamage(ledger, trees, options.limits);
  const calm = createCalm(ledger, questions);
  const calls = createCalls(ledger, trees, shared);
  const problems = createProblems();
  const silence = createSilence();
  const canaries = createCanaries(ledger, trees);
  let doubt = false;
  /** True while the trees are being checked after a power cut. */
  let isCut = false;
  /** Servers on which a disk call has failed. */
  const disturbed = new Set<string>();
  /**
   * Versions that a server rejects because their files changed during the check hook, keyed by host, path and image.
   */
  const changed = new Set<string>();
  /** True once a fault has corrupted a file on any disk. */
  let isSpoilt = false;
  /**
   * Servers whose recovery may be incomplete, because part of the disk was unreadable or the directory was not
   * configured at startup.
   */
  const puzzled = new Set<string>();

  /** All checkers, in the order in which they receive events. */
  const judges: readonly Partial<Handlers>[] = [
    {
      started,
      claimed,
      performed,
      disturbed: (host) => ages.invalidate(host),
      forget: (...what) => ages.invalidate(...what),
    },
    rest,
    problems,
    createGone(),
    createGuests(ledger, options.hasLegacyPeer),
    createPlaces(options.downloadSlots),
    traffic,
    questions,
    createPaces(options.ratesOf),
    createAnnounced(),
    createIdentities(),
    damage,
    { ...silence, heard: silence.stepped },
    calm,
    createOrder(ledger, trees),
    { said: beforeVerdicts, stepped: configured },
    retention,
    { shows: ({ host }, path, ids, _, time) => readings.shows(host, path, ids, time) },
    hooks,
    histories,
    verdicts,
    {
      said: afterVerdicts,
      clockSet: (host, step) => trees.clockSet(host, step),
      disturbed: (host) => void disturbed.add(host),
    },
    canaries,
    spares,
    calls,
    speaks ? database : { forget: database.forget, copied: database.copied },
  ];
  const all = <Name extends keyof Handlers>(name: Name): Handlers[Name] => toAll(judges, name);
  const [shows, stepped, heard] = [all("shows"), all("stepped"), all("heard")];
  const [claims, says] = [all("claimed"), all("said")];

  function started(host: string, _: number, site?: Site): void {
    puzzled.delete(host);
    if (site?.levels === 0) puzzled.add(host);
    ages.invalidate(host);
  }

  function configured({ host, event }: Step): void {
    if (event.kind === "config_changed") retention.configured(host, event.directories);
  }

  function claimed({ host, mark }: Said): void {
    if (mark === "recovered") retention.recovered(host);
    if (mark === "looks_again") hooks.recordRescan(host);
    if (mark === "directory_added") ages.invalidate(host); // the server rescans the directory, as it does at startup
  }

  /** Runs before the admission checker, so `verdicts.downloadingAt` still returns the state before this trace event. */
  function beforeVerdicts({ host, server: site, mark, fields, path, image, time }: Said): void {
    judgeBlame(host, mark, fields, {
      hasCorruption: doubt || isSpoilt || traffic.hasSentReplaced(path),
      hasDiskFault: disturbed.has(host) || site.isChanged || trees.hasLost(host, path),
    });
    if (mark === "problem") puzzled.add(host);
    if (mark === "recovered" && !puzzled.has(host))
      database.recovered(site, (at, fetched) => verdicts.downloadingAt(host, at) === fetched);
    if (path === "" || image === "") return;
    if (mark === "canary_failed") histories.recordCanaryFailure(host, path, image);
    if (mark === "upload_accepted" || mark === "download_started") {
      if (trees.shownAt(host, path).ids.length === 0 && verdicts.downloadingAt(host, path) === null)
        retention.checkAccepted(site, path, image, time);
    } else if (mark === "image_removed") {
      retention.removed(site, path, image, time);
      promisesEnd(host, path);
    }
  }

  function afterVerdicts({ host, server: site, mark, path, image, reason, time }: Said): void {
    if (path === "" || image === "") return;
    if (mark === "download_done") {
      database.committed(site, path, image);
      ages.committed(host, path, image, time);
    }
    if (mark === "download_aborted" && reason === CHECK_REFUSED) hooks.recordRejected(host, path, image);
    if (reason === CHECK_CHANGED) changed.add(`${placeOf(host, path)} ${image}`);
    if (mark === "download_aborted") database.recordAborted(host, path, image);
  }

  function performed(site: Site, call: FsCall, request: DiskRequest["kind"]): void {
    if (request === "drop_index" && call.call === "unlink" && speaks)
      database.checkIndexDeletion(
        site,
        call.name.slice(0, call.name.indexOf(".")),
        // The log of a Byzantine server is ignored, so we do not know whether its download has finished.
        (path, image) => !isHostile(site.host) && verdicts.downloadingAt(site.host, path) === image,
      );
    if (changesNames(call) && (changesImages(site, call) || !trees.isCurrent(site.host)))
      trees.review(site, false);
  }

  /** Releases a server from its receipts and pending uploads at a path, after the image was removed. */
  function promisesEnd(host: string, path: string): void {
    ledger.releaseReports(host, path);
    database.forget(host, path);
    verdicts.vanished(host, path);
  }

  function forget(site: Site, path?: string): void {
    all("forget")(site.host, path);
    trees.forget(site, path);
  }

  return {
    clientReads: readings,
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
      doubt = true;
    },
    started: all("started"),
    clockSet: all("clockSet"),
    disturbed: all("disturbed"),
    performed: all("performed"),
    timeUntilExpiry: (sites) => Math.max(0, ...sites.map((site) => retention.timeUntilExpiry(site))),
    isCleaningHeld(sites) {
      return sites.some((site) => {
        const path = site.clean === null ? null : retention.overdue(site, clock());
        return path !== null && verdicts.downloadingAt(site.host, path) !== null;
      });
    },
    isFetchingRefused: (sites) =>
      sites
        .flatMap((site) => inUse(site, ledger))
        .some((site) =>
          ledger.pathsBelow(site.key).some((path) => {
            const image = verdicts.downloadingAt(site.host, path);
            return (
              image !== null && ledger.uploadsOf(path, image).some(({ content }) => isRefused(site, content))
            );
          }),
        ),
    checkAutoCleanDone(sites) {
      const time = clock();
      for (const site of sites) {
        if (site.clean === null || retention.isSuspended(site, time)) continue;
        const path = retention.overdue(site, time);
        if (path !== null)
          throw new Violation(
            "kept_too_long",
            `${site.host} still has ${path}, although no retention rule keeps it`,
          );
      }
    },
    stepped(host, site, event, effects) {
      if (!speaks) return;
      // Take a fast path for datagrams without effects, which make up most events in an idle cluster.
      const tell = event.kind === "datagram" && effects.length === 0 ? heard : stepped;
      tell({ host, server: site, event, effects, time: clock(), mayBeCorrupt: doubt, isHostile: isHostile(host) });
    },
    said(site, mark, fields, { time, latest }) {
      if (!speaks) return;
      const { host } = site;
      const word = (name: string): string => String(fields[name] ?? "");
      const [path, image, reason] = [word("path"), word("image"), word("reason")];
      const said = { host, server: siteAt(site, path), mark, fields, path, image, reason, time, latest, mayBeCorrupt: doubt };
      claims(said);
      if (!isHostile(host)) says(said);
    },
    reported: (upload, report, siteOf, wanted) =>
      clients.reported(upload, report, (host) => (isHostile(host) ? undefined : siteOf(host)), wanted),
    ended: (upload, ok) => clients.ended(upload, ok),
    listed: (host, addresses) => all("listed")(host, addresses, clock()),
    damaged(site, file) {
      isSpoilt = true;
      damage.recordFault(site.host, clock());
      trees.damaged(site, file);
      calls.damaged(site.host);
    },
    indexDamaged(site) {
      isSpoilt = true;
      trees.indexDamaged(site);
    },
    recordForeignDirectory: (site, path) => trees.recordForeignDirectory(site, path),
    forget,
    replaced(site, from) {
      damage.recordFault(site.host, clock());
      if (from !== null) trees.copied(from, site.host); // this must precede the check of the cloned trees
      forget(site);
      retention.diskReplaced(site);
      if (from !== null) all("copied")(from, site.host);
    },
    check: (site) => trees.review(site, false),
    crashed(site) {
      isCut = true;
      trees.review(site, true);
      isCut = false;
      // Skip Byzantine servers, because their logs are ignored and we do not know which uploads they have aborted.
      if (speaks && !isHostile(site.host)) for (const each of inUse(site, ledger)) database.crashed(each);
    },
    convergence(circumstances) {
      // Signing an image again changes nothing in the file tree and so triggers no check. Refresh any stale results
      // first.
      for (const site of circumstances.servers) if (!trees.isCurrent(site.host)) trees.review(site, false);
      return judgeConvergence(ledger, trees, retention, database, {
        ...circumstances,
        servers: circumstances.servers.flatMap((site) => inUse(site, ledger)),
        keepsOut: (host, path, image) =>
          changed.has(`${placeOf(host, path)} ${image}`) || canaries.hasAbandoned(host, path, image),
      });
    },
    findUndetectedDamage(sites, isRegular) {
      for (const site of sites) {
        const path = damage.findUndetected(site, isRegular);
        if (path !== null) return `${site.host} finished a scrub without detecting the damage in ${path}`;
      }
      return null;
    },
    scrubRequestsOf: (sites, blocks) => Math.max(0, ...sites.map((site) => damage.scrubRequestsOf(site, blocks))),
    beginQuiescence: (sites, time) => rest.begin(sites, time),
    endQuiescence: (end) => rest.end(end),
    findStatusPageError(site, keys, isSteady, page) {
      const { host } = site;
      const paths = inUse(site, ledger).flatMap(({ key }) => ledger.pathsBelow(key));
      const imagesAt = (path: string): readonly string[] =>
        trees.shownAt(host, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
      const fetched = paths.flatMap((path) => {
        const image = verdicts.downloadingAt(host, path);
        return image === null ? [] : [[path, image] as const];
      });
      const shown = new Map(
        paths.filter((path) => !trees.hasLost(host, path)).map((path) => [path, imagesAt(path)]),
      );
      return wrongOnPages(
        {
          host,
          keys: site.isChanged ? null : keys,
          isStable: isSteady && !site.isChanged,
          served: shown,
          fetched: new Map(fetched),
        },
        page,
      );
    },
    hasImagesOfOtherLevels: (site, others) =>
      ledger
        .pathsBelow(site.key)
        .filter((path) => levelOf(path) !== site.levels)
        .some((path) =>
          others.some(
            (each) => each.levels === levelOf(path) && trees.shownAt(each.host, path).ids.length > 0,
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
      calm.checkAtEnd(servers);
      clients.checkFaultFreeEnd(servers);
    },
  };
}

type NameCall = Extract<FsCall, { call: "rename" | "unlink" | "remove_directory" }>;

function changesNames(call: FsCall): call is NameCall {
  return call.call === "rename" || call.call === "unlink" || call.call === "remove_directory";
}

function changesImages({ disk, root, otherDirectories: beside = [] }: Site, call: NameCall): boolean {
  const changed = disk.rootOf(call.call === "rename" ? call.toDir : call.dir);
  return changed === root || beside.some((each) => each.root === changed);
}
