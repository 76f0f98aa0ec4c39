/**
 * What must hold, judged by code of its own that shares nothing with what it judges. Each promise has a file below
 * `oracle/`, and its name in `violation.ts`. A new judge is a line of `judges` below; `judge.ts` says what it can be told.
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
  /** Messages, marks and databases are the kernel's, and are judged. */
  readonly speaks: boolean;
  /** Of a block, 32 bytes in hex. */
  readonly digest: (bytes: Uint8Array) => string;
  /** The one array that stands for all with these bytes; not to be changed. */
  readonly shared: (bytes: Uint8Array) => Uint8Array;
  /** Virtual microseconds. */
  readonly time: () => number;
  /** Whether a server lies: nothing that it says or serves counts. */
  readonly isHostile: (host: string) => boolean;
  /** Whether a server has always listed one of 0.6.12. */
  readonly isBesideOld: (host: string) => boolean;
  /** Nothing harms servers or their network: at most clients end early. */
  readonly isUnharmed: boolean;
  readonly places: PlaceLimits;
  /** The bounds of bandwidth of a server. */
  readonly ratesOf: (host: string) => Rates | undefined;
  /** Of all servers. */
  readonly limits: Limits;
  /** Replaced versions of a path that a server keeps; without it, none. */
  readonly versionsOf?: (host: string) => number;
};

/** When something is said: virtual microseconds, and the latest signature in milliseconds that counts at that server. */
export type Moment = { readonly time: number; readonly latest: number };

/** Everything that judges throws `Violation`. */
export type Oracle = Judge<"started" | "clockSet" | "disturbed" | "performed"> & {
  expectUpload(upload: Upload): void;
  /** These servers try an upload first, step by step. */
  expectCanary(upload: number, steps: readonly (readonly string[])[], isFirst: boolean): void;
  /** Some server stays without a first version whose canary release has failed. */
  isHalfReleased(): boolean;
  observe(observation: Observation): void;
  /** An upload was accepted by a server whose clock allows no signature after `latest`, in milliseconds. */
  expectPresent(upload: number, host: string, latest: number): void;
  /** Messages may have been damaged on their way from here on, or come from a server that lies. */
  doubt(): void;
  /** So long until all that is signed is old at these servers, and nothing of it stays for its age. */
  untilOld(sites: readonly Site[]): number;
  /** What nothing keeps stays while another image of its path is on its way. */
  isCleaningHeld(sites: readonly Site[]): boolean;
  /** A server fetches what its check refuses: where all others have done so, no server gives it, and it is given up later. */
  isFetchingRefused(sites: readonly Site[]): boolean;
  /** All that nothing keeps has had the time to go. */
  cleanEnds(sites: readonly Site[]): void;
  stepped(host: string, site: Site | undefined, event: Event, effects: readonly Effect[]): void;
  said(site: Site, mark: string, fields: TraceFields, moment: Moment): void;
  /** A client to its user, of its upload. */
  reported(
    upload: number,
    report: Report,
    siteOf: (host: string) => Site | undefined,
    /** So many servers of these have to hold it, where it ends well. */
    wanted: { readonly hosts: readonly string[]; readonly count: number },
  ): void;
  /** A client's program ends, with the status of a success or not. */
  ended(upload: number, ok: boolean): void;
  /** A server's peer file names these. */
  listed(host: string, addresses: readonly string[]): void;
  /** A file of a site is not what it was, by a fault: where it is visible now it may be as it is. */
  damaged(site: Site, file: string): void;
  /** An index of a site is not what it was, by a fault: no server can learn from there what is in its image. */
  indexDamaged(site: Site): void;
  /** A site's disk becomes another one, in which `from` has a copy of its own where it is a server. */
  replaced(site: Site, from: string | null): void;
  /** Others have put a directory where an image may come: from here on it is never deleted. */
  put(site: Site, path: string): void;
  /** What a site had and had promised is gone, by a fault: all of it, or what is at one path. */
  forget(site: Site, path?: string): void;
  check(site: Site): void;
  readonly readings: Readings;
  readonly hooks: Hooks;
  readonly histories: Histories;
  /** After a power cut: the state of signatures may go back to what was reported, and not further. */
  crashed(site: Site): void;
  convergence(circumstances: Circumstances): Convergence;
  /** The first damaged image that none of these servers has found. `isRegular`: all images are read every few seconds. */
  unfoundDamage(sites: readonly Site[], isRegular: boolean): string | null;
  /** Requests that the busiest of them needs to read all its images once, each of so many blocks. */
  readingOf(sites: readonly Site[], blocks: number): number;
  /** From here to the next call all is expected to be quiet. */
  restBegins(sites: readonly Site[], time: number): void;
  restEnds(end: RestEnd): void;
  /**
   * What is wrong on the status pages of a server just now; null when nothing is. `keys`: of its directories. `isSteady`: no
   * name changes on its disk.
   */
  wrongPage(site: Site, keys: readonly string[], isSteady: boolean, page: Pages): string | null;
  /** Whether some of the others have an image in the same directory, at a path that is none for this server. */
  hasImagesOfOtherLevels(site: Site, others: readonly Site[]): boolean;
  /** Problems that a server's log still has, though its status page has them no more. */
  unendedProblems(host: string, page: readonly string[]): readonly string[];
  /** All servers agree since a while; `waiting`: uploads whose clients are there and have not ended. */
  clientsRest(waiting: readonly number[]): void;
  /** Nothing has gone wrong: more is promised. `servers`: all there are. */
  calmEnds(servers: readonly string[]): void;
};

export function createOracle(options: OracleOptions): Oracle {
  const { db, speaks, digest, shared, time: clock, isHostile } = options;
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
      ages.doubt(site.host, path);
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
    (...asked) => traffic.fedAt(...asked),
    (...asked) => database.recordedAt(...asked),
    (...asked) => (options.isUnharmed ? traffic.fedAnywhere(...asked) : null),
  );
  const questions = createQuestions();
  const spares = createSpares(ledger, trees, options.limits.spareEntriesMin);
  const rest = createRest({
    spares,
    ledger,
    traffic,
    questions,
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
  /** A power cut has just changed what paths show. */
  let isCut = false;
  /** Servers with a disk of which some call has failed. */
  const disturbed = new Set<string>();
  /** Versions by place that a server keeps out, since files were changed there during a check. */
  const changed = new Set<string>();
  /** Some copy on a disk is not as it was written. */
  let isSpoilt = false;
  /** Servers that could not read a part of their disk at the start, or did not serve the directory then. */
  const puzzled = new Set<string>();

  /** In the order in which they are told. */
  const judges: readonly Partial<Handlers>[] = [
    {
      started,
      claimed,
      performed,
      disturbed: (host) => ages.doubt(host),
      forget: (...what) => ages.doubt(...what),
    },
    rest,
    problems,
    createGone(),
    createGuests(ledger, options.isBesideOld),
    createPlaces(options.places),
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
    ages.doubt(host);
  }

  function configured({ host, event }: Step): void {
    if (event.kind === "config_changed") retention.configured(host, event.directories);
  }

  function claimed({ host, mark }: Said): void {
    if (mark === "recovered") retention.recovered(host);
    if (mark === "looks_again") hooks.unseen(host);
    if (mark === "directory_added") ages.doubt(host); // read anew, as at a start
  }

  /** `verdicts.fetchedAt` is still what it was before the mark. */
  function beforeVerdicts({ host, site, mark, fields, path, image, time }: Said): void {
    judgeBlame(host, mark, fields, {
      ofBytes: doubt || isSpoilt || traffic.hasSentReplaced(path),
      ofDisk: disturbed.has(host) || site.isChanged || trees.hasLost(host, path),
    });
    if (mark === "problem") puzzled.add(host);
    if (mark === "recovered" && !puzzled.has(host))
      database.recovered(site, (at, fetched) => verdicts.fetchedAt(host, at) === fetched);
    if (path === "" || image === "") return;
    if (mark === "canary_failed") histories.failed(host, path, image);
    if (mark === "upload_accepted" || mark === "download_started") {
      if (trees.shownAt(host, path).ids.length === 0 && verdicts.fetchedAt(host, path) === null)
        retention.taken(site, path, image, time);
    } else if (mark === "image_removed") {
      retention.removed(site, path, image, time);
      promisesEnd(host, path);
    }
  }

  function afterVerdicts({ host, site, mark, path, image, reason, time }: Said): void {
    if (path === "" || image === "") return;
    if (mark === "download_done") {
      database.committed(site, path, image);
      ages.committed(host, path, image, time);
    }
    if (mark === "download_aborted" && reason === CHECK_REFUSED) hooks.refused(host, path, image);
    if (reason === CHECK_CHANGED) changed.add(`${placeOf(host, path)} ${image}`);
    if (mark === "download_aborted") database.givenUp(host, path, image);
  }

  function performed(site: Site, call: FsCall, request: DiskRequest["kind"]): void {
    if (request === "drop_index" && call.call === "unlink" && speaks)
      database.dropping(
        site,
        call.name.slice(0, call.name.indexOf(".")),
        // Reports of a server that lies do not count, also not that it has what it fetched.
        (path, image) => !isHostile(site.host) && verdicts.fetchedAt(site.host, path) === image,
      );
    if (changesNames(call) && (changesImages(site, call) || !trees.isCurrent(site.host)))
      trees.review(site, false);
  }

  /** What was at a path is not promised any more. */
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
    readings,
    hooks,
    histories,
    expectUpload: (upload) => ledger.expect(upload),
    expectCanary: (upload, steps, isFirst) => canaries.expect(upload, steps, isFirst),
    isHalfReleased: () => canaries.hasAnyLeft(),
    observe(observation) {
      ledger.note(observation);
      if (observation.kind !== "accepted") return;
      const upload = ledger.uploads.get(observation.upload);
      if (upload !== undefined && upload.key !== "stranger")
        database.promised(observation.host, upload.path, upload.id);
    },
    expectPresent(id, host, latest) {
      const timestamp = ledger.signed.get(id)?.timestamp ?? 0;
      if (timestamp <= latest) return;
      const ahead = Math.round((timestamp - latest) / 1000);
      throw new Violation(
        "future_taken",
        `${host} accepted #${id}, whose timestamp is ${ahead} s beyond the limit`,
      );
    },
    doubt() {
      doubt = true;
    },
    started: all("started"),
    clockSet: all("clockSet"),
    disturbed: all("disturbed"),
    performed: all("performed"),
    untilOld: (sites) => Math.max(0, ...sites.map((site) => retention.untilOld(site))),
    isCleaningHeld(sites) {
      return sites.some((site) => {
        const path = site.clean === null ? null : retention.overdue(site, clock());
        return path !== null && verdicts.fetchedAt(site.host, path) !== null;
      });
    },
    isFetchingRefused: (sites) =>
      sites
        .flatMap((site) => inUse(site, ledger))
        .some((site) =>
          ledger.pathsBelow(site.key).some((path) => {
            const image = verdicts.fetchedAt(site.host, path);
            return (
              image !== null && ledger.uploadsOf(path, image).some(({ content }) => isRefused(site, content))
            );
          }),
        ),
    cleanEnds(sites) {
      const time = clock();
      for (const site of sites) {
        if (site.clean === null || retention.isHeld(site, time)) continue;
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
      // Most events of a cluster at rest.
      const tell = event.kind === "datagram" && effects.length === 0 ? heard : stepped;
      tell({ host, site, event, effects, time: clock(), doubt, isHostile: isHostile(host) });
    },
    said(site, mark, fields, { time, latest }) {
      if (!speaks) return;
      const { host } = site;
      const word = (name: string): string => String(fields[name] ?? "");
      const [path, image, reason] = [word("path"), word("image"), word("reason")];
      const said = { host, site: siteAt(site, path), mark, fields, path, image, reason, time, latest, doubt };
      claims(said);
      if (!isHostile(host)) says(said);
    },
    reported: (upload, report, siteOf, wanted) =>
      clients.reported(upload, report, (host) => (isHostile(host) ? undefined : siteOf(host)), wanted),
    ended: (upload, ok) => clients.ended(upload, ok),
    listed: (host, addresses) => all("listed")(host, addresses, clock()),
    damaged(site, file) {
      isSpoilt = true;
      damage.happened(site.host, clock());
      trees.damaged(site, file);
      calls.damaged(site.host);
    },
    indexDamaged(site) {
      isSpoilt = true;
      trees.indexDamaged(site);
    },
    put: (site, path) => trees.put(site, path),
    forget,
    replaced(site, from) {
      damage.happened(site.host, clock());
      if (from !== null) trees.copied(from, site.host); // before they are looked at
      forget(site);
      retention.diskReplaced(site);
      if (from !== null) all("copied")(from, site.host);
    },
    check: (site) => trees.review(site, false),
    crashed(site) {
      isCut = true;
      trees.review(site, true);
      isCut = false;
      // What a server says after it began to lie is not believed, also that it has given something up.
      if (speaks && !isHostile(site.host)) for (const each of inUse(site, ledger)) database.crashed(each);
    },
    convergence(circumstances) {
      // An image that was signed again changes no name on a disk.
      for (const site of circumstances.sites) if (!trees.isCurrent(site.host)) trees.review(site, false);
      return judgeConvergence(ledger, trees, retention, database, {
        ...circumstances,
        sites: circumstances.sites.flatMap((site) => inUse(site, ledger)),
        keepsOut: (host, path, image) =>
          changed.has(`${placeOf(host, path)} ${image}`) || canaries.hasLeft(host, path, image),
      });
    },
    unfoundDamage(sites, isRegular) {
      for (const site of sites) {
        const path = damage.unfound(site, isRegular);
        if (path !== null) return `${site.host} finished a scrub without detecting the damage in ${path}`;
      }
      return null;
    },
    readingOf: (sites, blocks) => Math.max(0, ...sites.map((site) => damage.requestsOf(site, blocks))),
    restBegins: (sites, time) => rest.begin(sites, time),
    restEnds: (end) => rest.end(end),
    wrongPage(site, keys, isSteady, page) {
      const { host } = site;
      const paths = inUse(site, ledger).flatMap(({ key }) => ledger.pathsBelow(key));
      const imagesAt = (path: string): readonly string[] =>
        trees.shownAt(host, path).ids.flatMap((id) => ledger.signed.get(id)?.image ?? []);
      const fetched = paths.flatMap((path) => {
        const image = verdicts.fetchedAt(host, path);
        return image === null ? [] : [[path, image] as const];
      });
      const shown = new Map(
        paths.filter((path) => !trees.hasLost(host, path)).map((path) => [path, imagesAt(path)]),
      );
      return wrongOnPages(
        {
          host,
          keys: site.isChanged ? null : keys,
          isSteady: isSteady && !site.isChanged,
          shown,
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
    unendedProblems: (host, page) => problems.unended(host, page),
    clientsRest(waiting) {
      const forgotten = waiting.find((id) => ledger.isWinner(id));
      if (forgotten === undefined) return;
      const path = ledger.uploads.get(forgotten)?.path ?? "";
      throw new Violation(
        "client_forgotten",
        `every server has #${forgotten} at ${path}, but its client is still waiting`,
      );
    },
    calmEnds(servers) {
      calm.judge(servers);
      clients.calmEnds(servers);
    },
  };
}

type NameCall = Extract<FsCall, { call: "rename" | "unlink" | "remove_directory" }>;

function changesNames(call: FsCall): call is NameCall {
  return call.call === "rename" || call.call === "unlink" || call.call === "remove_directory";
}

function changesImages({ disk, root, beside = [] }: Site, call: NameCall): boolean {
  const changed = disk.rootOf(call.call === "rename" ? call.toDir : call.dir);
  return changed === root || beside.some((each) => each.root === changed);
}
