/**
 * Checks the operator's hooks. The `check` hook sees each complete version before applications do, and a version that
 * it rejects is never served. The `after` hook runs exactly once for each version that stays current.
 *
 * State of the `after` hook for the current version of a path:
 *
 *   due --hook exits--> ended --result is durable, or a client gets a receipt--> over
 */
import type { HookRun } from "../../kernel/effect.ts";
import type { HookEnd } from "../../kernel/hook-report.ts";
import { nameOf } from "../../kernel/ids.ts";
import { stageName } from "../../kernel/storage/names.ts";
import type { DiskRequest } from "../../kernel/storage/request.ts";
import type { Content } from "../disk/content.ts";
import type { Judge } from "./judge.ts";
import { isLess, type Ledger, levelOf, placeOf, printIds } from "./ledger.ts";
import { insideOf, inUse, type Site, type Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Hooks = Judge<"shows" | "said" | "started" | "stepped" | "forget"> & {
  /** Checks a hook that is starting. Returns the contents of the files that it sees in the directory. */
  onHookStart(site: Site, run: HookRun): ReadonlyMap<string, Uint8Array>;
  /** Records that a hook has exited or timed out. */
  onHookExit(site: Site, run: HookRun, end: HookEnd): void;
  /**
   * Records that a server cannot see all of its disk. It may download the missing images again and rerun their hooks.
   */
  recordRescan(host: string): void;
  /**
   * Records that the hooks of a running server were reconfigured. Uploads that it has already accepted may use the old
   * or the new hooks.
   */
  recordReconfigured(site: Site): void;
  /** Returns true if the `after` hook is pending or still running for the current image at a path. */
  isDue(host: string, path: string, image: string): boolean;
  /** Checks that the `after` hook has finished when a client gets the receipt for its upload. */
  checkReceipt(site: Site, upload: number): void;
  /** Records that the check hook rejected a version. The server must remember this across restarts. */
  recordRejected(host: string, path: string, image: string): void;
  /** Returns true if a damaged file made a check hook accept a version that it rejects on other servers. */
  wasMisled(): boolean;
  /** Returns the paths at which the check hook has rejected a version that is newer than the current one. */
  rejectedPaths(site: Site): readonly string[];
  /** Describes the first current version whose `after` hook has not finished, or returns null if there is none. */
  findUnfinished(sites: readonly Site[]): string | null;
};

type Mark = Extract<DiskRequest, { kind: "put_mark" }>;
/** The current image at a path and the state of its `after` hook, which is `unknown` if a fault makes it uncertain. */
type Present = { readonly image: string; readonly after: "due" | "ended" | "over" | "unknown" };

/**
 * @param isDisturbed returns true if a disk call of the server has failed, so it may have lost hook state across a
 *   restart
 */
export function createHooks(ledger: Ledger, trees: Trees, isDisturbed: (host: string) => boolean): Hooks {
  const present = new Map<string, Present>();
  /** Versions whose `after` hook has finished, keyed by host, path and image. */
  const ended = new Set<string>();
  /** Versions whose `after` hook has failed, keyed by host, path and image. */
  const failed = new Set<string>();
  /**
   * For each path whose `after` hook failed in the current process, the number of signatures that the image had at that
   * time.
   */
  const again = new Map<string, number>();
  /** By host and path: the image that the check hook last rejected, and its number of signatures at that time. */
  const refused = new Map<string, { readonly image: string; readonly signings: number }>();
  /** By server: the uploads that it had already accepted when its hooks were reconfigured. */
  const between = new Map<string, Set<number>>();
  /** Versions that passed the check hook on a damaged disk, where the hook may have read corrupted files. */
  const doubted = new Set<string>();
  let wasMisled = false;
  /** Hook state writes in flight, by server and disk operation ID. */
  const writing = new Map<string, Map<number, Mark>>();

  function imageOf(ids: readonly number[]): string | null {
    return ids.map((id) => ledger.signed.get(id)?.image).find((image) => image !== undefined) ?? null;
  }

  function isBetween(host: string, path: string, image: string): boolean {
    const ids = between.get(host);
    return ids !== undefined && ledger.uploadsOf(path, image).some(({ id }) => ids.has(id));
  }

  function checkBegins(site: Site, run: HookRun): void {
    const { path } = run.place;
    const before = refused.get(placeOf(site.host, path));
    // Signing the image again creates a new version, which may be checked again.
    if (before?.image === run.image && before.signings === 1 && signingsOf(path, run.image) === 1)
      throw new Violation(
        "hook_again",
        `${site.host} ran the check hook again for ${path}, which it had already rejected`,
      );
  }

  function signingsOf(path: string, image: string): number {
    return ledger.uploadsOf(path, image).length;
  }

  function afterBegins({ host }: Site, { place: { path }, image }: HookRun): void {
    const now = present.get(placeOf(host, path));
    // A failed `after` hook may run again if its image is signed again.
    const mayRun = failed.has(`${placeOf(host, path)} ${image}`) && signingsOf(path, image) > 1;
    if (now?.image === image && now.after === "over" && !mayRun)
      throw new Violation("hook_again", `${host} ran the after hook again for ${path}`);
  }

  /**
   * Checks that a hook sees the version that it runs for, and returns the files. An `after` hook may also see a newer
   * version.
   */
  function look(site: Site, run: HookRun): ReadonlyMap<string, Uint8Array> {
    const { place, stage, image } = run;
    const inside = insideOf(site, place.path);
    const folder = inside.slice(0, inside.lastIndexOf("/") + 1);
    const seen = stage === null ? inside : `${folder}${stageName(nameOf(place.path), stage)}`;
    const [upload] = ledger.uploadsOf(place.path, image);
    if (stage === null) judgeShown(site, run);
    else if (upload !== undefined) {
      const difference = trees.differenceAt(site, seen, upload.content);
      if (difference !== null)
        throw new Violation(
          "hook_blind",
          `the check hook of ${site.host} saw an incomplete tree at ${place.path}: ${difference}`,
        );
    }
    const entries = site.disk.subtree(site.root, seen)?.entries ?? [];
    return new Map(
      [...entries].flatMap(([name, entry]) => (entry.kind === "file" ? [[name, entry.bytes]] : [])),
    );
  }

  function judgeShown({ host }: Site, { place: { path }, image }: HookRun): void {
    const { ids, isCorrupted: spoilt } = trees.shownAt(host, path);
    if (spoilt || trees.hasLost(host, path) || imageOf(ids) === image) return;
    const [shown, own] = [ids, ledger.uploadsOf(path, image).map(({ id }) => id)].map((each) =>
      ledger.versionOf(each),
    );
    if (shown != null && own != null && !isLess(shown, own)) return;
    throw new Violation("hook_blind", `the after hook of ${host} saw ${printIds(ids)} at ${path}`);
  }

  function written(host: string, { place: { path }, mark }: Mark): void {
    const at = placeOf(host, path);
    const now = present.get(at);
    if (now === undefined || mark.owed.some(({ image }) => image === now.image)) return;
    if (now.after === "ended") present.set(at, { ...now, after: "over" });
    if (now.after === "due" && !again.has(at))
      throw new Violation("hook_forgotten", `${host} recorded that no hook is pending for ${path}`);
  }

  return {
    wasMisled: () => wasMisled,
    onHookStart(site, run) {
      const files = look(site, run);
      if (run.event === "check") checkBegins(site, run);
      else afterBegins(site, run);
      return files;
    },
    onHookExit({ host }, { event, place, image }, end) {
      const at = placeOf(host, place.path);
      if (event === "check" && end.kind === "ok" && trees.isDamaged(host)) doubted.add(`${at} ${image}`);
      if (event === "check") return;
      const now = present.get(at);
      ended.add(`${at} ${image}`);
      if (end.kind !== "ok") failed.add(`${at} ${image}`);
      again.delete(at);
      if (end.kind !== "ok" && now?.image === image) again.set(at, signingsOf(place.path, image));
      if (now?.image === image) present.set(at, { image, after: now.after === "over" ? "over" : "ended" });
    },
    shows(site, path, ids, isCut) {
      const { host, hooks } = site;
      const image = imageOf(ids);
      const at = placeOf(host, path);
      const before = present.get(at)?.image;
      // If a fault has damaged the only file in which two images differ, the tree matches both, although it has not
      // been replaced.
      const isUnchanged = ids.some((id) => before !== undefined && ledger.signed.get(id)?.image === before);
      if (hooks === null || isUnchanged) return;
      again.delete(at);
      if (image === null) {
        present.delete(at);
        return;
      }
      const hasLost = trees.hasLost(host, path) || isBetween(host, path, image);
      const content = ledger.uploadsOf(path, image)[0]?.content;
      const isUnwanted = !hasLost && content !== undefined && isRefused(site, content);
      wasMisled ||= isUnwanted;
      if (isUnwanted && !doubted.has(`${at} ${image}`))
        throw new Violation(
          "refused_shown",
          `${host} serves ${printIds(ids)} at ${path}, which its check hook rejects`,
        );
      const isCertain = hooks.after !== null && !isCut && !hasLost;
      present.set(at, { image, after: isCertain ? "due" : "unknown" });
    },
    isDue(host, path, image) {
      const now = present.get(placeOf(host, path));
      return now?.image === image && now.after === "due" && !again.has(placeOf(host, path));
    },
    // Signing an image again makes its failed `after` hook due once more.
    said({ host, server: site, mark, fields, path, image }) {
      const at = placeOf(host, path);
      if (mark !== "upload_accepted" || present.get(at)?.image !== image || site.isChanged) return;
      const times = ledger.uploadsOf(path, image).map(({ id }) => ledger.signed.get(id)?.timestamp ?? 0);
      const isNews = times.slice(0, again.get(at)).every((time) => time < Number(fields["timestamp"]));
      if (again.has(at) && isNews && !isDisturbed(host)) present.set(at, { image, after: "due" });
    },
    started(host) {
      writing.delete(host);
      for (const [place, now] of present)
        if (place.startsWith(`${host} `) && again.delete(place) && now.after === "due")
          present.set(place, { ...now, after: "unknown" });
    },
    recordRescan(host) {
      for (const [place, now] of present)
        if (now.after === "over" && place.startsWith(`${host} `))
          present.set(place, { ...now, after: "unknown" });
    },
    recordReconfigured(site) {
      const { host } = site;
      const ids = between.get(host) ?? new Set();
      between.set(host, ids);
      for (const [id, hosts] of ledger.accepted) if (hosts.has(host)) ids.add(id);
      for (const path of inUse(site, ledger).flatMap(({ key }) => ledger.pathsBelow(key))) {
        const at = placeOf(host, path);
        const image = imageOf(trees.shownAt(host, path).ids);
        const now = present.get(at);
        refused.delete(at);
        if (image === null) present.delete(at);
        else if (now?.image !== image || now.after === "due") present.set(at, { image, after: "unknown" });
      }
    },
    stepped({ host, event, effects }) {
      const own = writing.get(host) ?? new Map<number, Mark>();
      writing.set(host, own);
      if (event.kind === "disk_done") {
        const mark = own.get(event.op);
        own.delete(event.op);
        if (mark !== undefined && event.result.ok) written(host, mark);
      }
      for (const effect of effects)
        if (effect.kind === "disk" && effect.request.kind === "put_mark") own.set(effect.op, effect.request);
    },
    checkReceipt({ host, hooks }, upload) {
      const path = ledger.uploads.get(upload)?.path ?? "";
      const image = ledger.signed.get(upload)?.image;
      if (hooks === null || hooks.after === null || image === undefined || trees.hasLost(host, path)) return;
      const at = placeOf(host, path);
      const now = present.get(at);
      // Success is reported only once it is durable. A failure is reported immediately, so that the rollback does not
      // wait for the disk.
      if (
        now?.after === "ended" &&
        !again.has(at) &&
        now.image === image &&
        !isDisturbed(host) &&
        !ledger.hasReportedBefore(host, upload)
      )
        present.set(at, { image, after: "over" });
      if (ended.has(`${at} ${image}`) || isBetween(host, path, image)) return;
      throw new Violation("received_early", `${host} confirmed #${upload} before its after hook finished`);
    },
    recordRejected(host, path, image) {
      if (isDisturbed(host)) return;
      refused.set(placeOf(host, path), { image, signings: signingsOf(path, image) });
    },
    forget(host, path) {
      const isGone = (place: string): boolean =>
        path === undefined ? place.startsWith(`${host} `) : place === placeOf(host, path);
      for (const places of [present, refused])
        for (const place of places.keys()) if (isGone(place)) places.delete(place);
    },
    rejectedPaths(site) {
      const { host, key } = site;
      return ledger.pathsBelow(key).filter((path) => {
        const { image, signings } = refused.get(placeOf(host, path)) ?? { image: "", signings: 0 };
        const uploads = ledger.uploadsOf(path, image);
        const version = ledger.versionOf(uploads.map(({ id }) => id));
        // The current image may have been signed again since. Servers learn of a new signature without logging it.
        const shown = imageOf(trees.shownAt(host, path).ids) ?? "";
        const present = ledger.uploadsOf(path, shown).map(({ id }) => ledger.signed.get(id));
        const isNewer =
          version !== null && !present.some((each) => each !== undefined && isLess(version, each));
        return isNewer && signings === uploads.length && !trees.hasLost(host, path) && !isDisturbed(host);
      });
    },
    findUnfinished(sites) {
      for (const { host, key, levels } of sites.flatMap((site) => inUse(site, ledger)))
        for (const path of ledger.pathsBelow(key))
          if (levelOf(path) === levels && present.get(placeOf(host, path))?.after === "due")
            return `${host} has ${path}, but its after hook never finished`;
      return null;
    },
  };
}

/**
 * Returns true if the server's check hook rejects this content. Like the simulated hook, it decides by the file
 * `number`.
 */
export function isRefused({ hooks }: Site, content: Content): boolean {
  const entry = content.get("number");
  if (entry?.kind !== "file" || hooks?.check == null) return false;
  return hooks.check.includes(Number(String.fromCharCode(...entry.bytes)));
}
