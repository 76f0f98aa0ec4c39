/**
 * Commands of the operator: a check sees each version before programs do, and keeps out what it refuses; the other command runs for
 * each version that stays, and once.
 *
 *   due --the command ends--> ended --that is on the disk, or a client is told--> over          of the version that a path shows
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
  /** A command begins. Returns the bytes of the files that it sees at the top of the directory. */
  begins(site: Site, run: HookRun): ReadonlyMap<string, Uint8Array>;
  /** It has ended by itself, or because its time is over. */
  ends(site: Site, run: HookRun, end: HookEnd): void;
  /** A disk does not show all that it has: what the server misses it may fetch again, as a new version. */
  unseen(host: string): void;
  /** The operator has given a running server these commands, or none. What it has accepted by then may be treated either way. */
  changed(site: Site): void;
  /** The command after the swap has to run for the image that a path shows, or still runs. */
  isDue(host: string, path: string, image: string): boolean;
  /** A client is told that a server has received its upload. */
  received(site: Site, upload: number): void;
  /** A server gives up a version because its check has refused it, and will know that after a start, too. */
  refused(host: string, path: string, image: string): void;
  /** Whether a damaged file has made a check pass a version that it refuses at other servers. */
  wasMisled(): boolean;
  /** Paths for which a server's check keeps out something newer than what is there. */
  keptOut(site: Site): readonly string[];
  /** The first version that is here and whose command has not ended yet; null when none is left. */
  unended(sites: readonly Site[]): string | null;
};

type Mark = Extract<DiskRequest, { kind: "put_mark" }>;
/** `unknown`: by a fault it may be either. */
type Present = { readonly image: string; readonly after: "due" | "ended" | "over" | "unknown" };

/** @param isDisturbed  a call of this server's disk has failed: what it could not write down it does not know after a start */
export function createHooks(ledger: Ledger, trees: Trees, isDisturbed: (host: string) => boolean): Hooks {
  const present = new Map<string, Present>();
  /** Places and images for which the command after the swap has ended. */
  const ended = new Set<string>();
  /** The same where it has not ended well. */
  const failed = new Set<string>();
  /** By place, where it has failed in the present process: how often its image was signed when it ended. */
  const again = new Map<string, number>();
  /** By place, the image that its check has refused last, and how often that had been signed. */
  const refused = new Map<string, { readonly image: string; readonly signings: number }>();
  /** By server, what it had accepted when its commands were changed. */
  const between = new Map<string, Set<number>>();
  /** Versions that a check has let pass on a damaged disk: it may have read other bytes than those of the image. */
  const doubted = new Set<string>();
  let wasMisled = false;
  /** By server, what its disk writes down. */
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
    // Signed again it is another version, which the server may not have known then.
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
    // A command that has failed may run again when its version is signed again.
    const mayRun = failed.has(`${placeOf(host, path)} ${image}`) && signingsOf(path, image) > 1;
    if (now?.image === image && now.after === "over" && !mayRun)
      throw new Violation("hook_again", `${host} ran the after hook again for ${path}`);
  }

  /** What a command sees has to be the version that it is run for. After the swap a newer one may have come. */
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
    const { ids, spoilt } = trees.shownAt(host, path);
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
    begins(site, run) {
      const files = look(site, run);
      if (run.event === "check") checkBegins(site, run);
      else afterBegins(site, run);
      return files;
    },
    ends({ host }, { event, place, image }, end) {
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
      // If a fault has damaged the only file in which two images differ, the tree matches both. It has not been replaced.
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
    // Signed again, a version has the command run once more that has failed for it.
    said({ host, site, mark, fields, path, image }) {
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
    unseen(host) {
      for (const [place, now] of present)
        if (now.after === "over" && place.startsWith(`${host} `))
          present.set(place, { ...now, after: "unknown" });
    },
    changed(site) {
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
    received({ host, hooks }, upload) {
      const path = ledger.uploads.get(upload)?.path ?? "";
      const image = ledger.signed.get(upload)?.image;
      if (hooks === null || hooks.after === null || image === undefined || trees.hasLost(host, path)) return;
      const at = placeOf(host, path);
      const now = present.get(at);
      // Success is reported after it is durable. A failure is reported at once, so that the rollback does not wait for the disk.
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
    refused(host, path, image) {
      if (isDisturbed(host)) return;
      refused.set(placeOf(host, path), { image, signings: signingsOf(path, image) });
    },
    forget(host, path) {
      const isGone = (place: string): boolean =>
        path === undefined ? place.startsWith(`${host} `) : place === placeOf(host, path);
      for (const places of [present, refused])
        for (const place of places.keys()) if (isGone(place)) places.delete(place);
    },
    keptOut(site) {
      const { host, key } = site;
      return ledger.pathsBelow(key).filter((path) => {
        const { image, signings } = refused.get(placeOf(host, path)) ?? { image: "", signings: 0 };
        const uploads = ledger.uploadsOf(path, image);
        const version = ledger.versionOf(uploads.map(({ id }) => id));
        // What is there may have been signed again since, and all servers know that without a word in their logs.
        const shown = imageOf(trees.shownAt(host, path).ids) ?? "";
        const present = ledger.uploadsOf(path, shown).map(({ id }) => ledger.signed.get(id));
        const isNewer =
          version !== null && !present.some((each) => each !== undefined && isLess(version, each));
        return isNewer && signings === uploads.length && !trees.hasLost(host, path) && !isDisturbed(host);
      });
    },
    unended(sites) {
      for (const { host, key, levels } of sites.flatMap((site) => inUse(site, ledger)))
        for (const path of ledger.pathsBelow(key))
          if (levelOf(path) === levels && present.get(placeOf(host, path))?.after === "due")
            return `${host} has ${path}, but its after hook never finished`;
      return null;
    },
  };
}

/** Whether the check of a server refuses a directory: by the number in it, as the command does. */
export function isRefused({ hooks }: Site, content: Content): boolean {
  const entry = content.get("number");
  if (entry?.kind !== "file" || hooks?.check == null) return false;
  return hooks.check.includes(Number(String.fromCharCode(...entry.bytes)));
}
