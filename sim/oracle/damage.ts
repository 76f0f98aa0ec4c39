/**
 * Damaged images have to be found: by the next turn of reading, and before a client that uploads the same image again
 * hears that the server has it.
 */
import { DEFAULT_LIMITS, type Limits } from "../../kernel/config.ts";
import { byteString, fromHex } from "../../kernel/text.ts";
import { MILLISECOND } from "../world/timeline.ts";
import { blocksOf } from "./blocks.ts";
import { memberOf, readFrame } from "./frames.ts";
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Damage = Judge<"started" | "said" | "stepped"> & {
  /** A fault has changed files of a server, or its disk. */
  happened(host: string, time: number): void;
  /** The first image that is damaged and was not found so. `isRegular`: a turn of reading follows the other in seconds. */
  unfound(site: Site, isRegular: boolean): string | null;
  /** Requests that a server needs to read all its images once, each of so many blocks. */
  requestsOf(site: Site, blocks: number): number;
};

/** What comes to a path, or goes: a turn passes over such an image. */
const CHANGES: readonly string[] = [
  "upload_accepted",
  "download_started",
  "download_done",
  "download_aborted",
  "download_superseded",
];

/** After these a version may be on the disk that no commit of this process has made. */
const BREAKS: readonly string[] = ["download_aborted", "directory_added", "disk_failed"];
/** A first turn that begins later is not waited for. */
const FIRST_TURN_MS_MAX = 12_000;

/** Images of more than `readAtOnceBlocks` may be reported before they are read again. */
export function createDamage(
  ledger: Ledger,
  trees: Pick<Trees, "shownAt">,
  { readAtOnceBlocks: atOnceBlocks, scrubAfterMs, spareEntriesMin }: Limits = DEFAULT_LIMITS,
): Damage {
  /** By server: when a fault changed a file last, and when it learnt that its last run was cut. */
  const changedAt = new Map<string, number>();
  const cutAt = new Map<string, number>();
  /** By place: damage that the present process has found, and when something came there last. */
  const found = new Set<string>();
  const busyAt = new Map<string, number>();
  /** By place: the first upload that has had no answer yet. */
  const acceptedAt = new Map<string, number>();

  /** By server: before this time its first turn has not begun, also if its clock runs fast. By place: the first commit since its start. */
  const turnAt = new Map<string, number>();
  const committedAt = new Map<string, number>();

  /**
   * The commit of an image with a spare does not read all of it, so a turn must not pass over it, whatever versions come meanwhile. Judged
   * where all images are such, for damage that is older than the first turn.
   */
  function isOwed({ host, append }: Site, place: string): boolean {
    if (spareEntriesMin > 1 || scrubAfterMs > FIRST_TURN_MS_MAX || append) return false;
    const changed = changedAt.get(host) ?? 0;
    return (committedAt.get(place) ?? Infinity) < changed && changed < (turnAt.get(host) ?? 0);
  }

  function blocksAt(path: string, ids: readonly number[]): number {
    const upload = ledger.uploadsAt(path).find(({ id }) => ids.includes(id));
    return upload === undefined ? 0 : blocksOf(upload.content).length;
  }

  /** All images together are read at once, in whichever order they are uploaded again. */
  function areFew(): boolean {
    const all = [...ledger.uploads.values()].map(({ content }) => blocksOf(content).length);
    return all.reduce((sum, blocks) => sum + blocks, 0) <= atOnceBlocks;
  }

  /** A new version that is made of a spare has the unchanged files of the one before, unread, unless damage was found there. */
  function mayInherit(place: string, path: string, ids: readonly number[]): boolean {
    const upload = ledger.uploadsAt(path).find(({ id }) => ids.includes(id));
    return !found.has(place) && (upload?.content.size ?? 0) + 1 >= spareEntriesMin;
  }

  function received(host: string, path: string, image: string, isCommit: boolean): void {
    const place = placeOf(host, path);
    const since = acceptedAt.get(place);
    acceptedAt.delete(place);
    const { ids, spoilt } = trees.shownAt(host, path);
    if (!spoilt || since === undefined || since <= (changedAt.get(host) ?? 0) || !areFew()) return;
    if (isCommit && mayInherit(place, path, ids)) return;
    const isShown = ids.some((id) => {
      const signed = ledger.signed.get(id);
      return signed !== undefined && byteString(fromHex(signed.image)) === image;
    });
    if (isShown) throw new Violation("damage_unfound", `${host} confirmed ${path}, but its copy is damaged`);
  }

  return {
    started(host, time) {
      turnAt.set(host, time + 0.9 * scrubAfterMs * MILLISECOND);
      cutAt.delete(host);
      for (const map of [found, acceptedAt, committedAt])
        for (const place of map.keys()) if (place.startsWith(`${host} `)) map.delete(place);
    },
    happened: (host, time) => void changedAt.set(host, time),
    said({ host, mark, path, time }) {
      if (mark === "last_run_cut") cutAt.set(host, time);
      const place = placeOf(host, path);
      if (mark === "image_damaged") found.add(place);
      if (mark === "download_done") for (const map of [found, acceptedAt]) map.delete(place);
      if (mark === "download_done" && !committedAt.has(place)) committedAt.set(place, time);
      if (BREAKS.includes(mark)) turnAt.delete(host);
      if (mark === "upload_accepted" && !acceptedAt.has(place)) acceptedAt.set(place, time);
      if (CHANGES.includes(mark)) busyAt.set(place, time);
    },
    stepped({ host, event, effects, isHostile }) {
      const answer = event.kind === "disk_done" && event.result.ok ? event.result.value : null;
      if (answer?.kind === "recovered" && !answer.wasClean) turnAt.delete(host); // its first turn begins at once
      if (isHostile) return;
      for (const effect of effects) {
        const frame =
          effect.kind === "send_frame" && isReceipt(effect.bytes) ? readFrame(effect.bytes) : null;
        if (frame?.type !== "ReceivedImage" || memberOf(frame.body, "forwarded") === true) continue;
        const [path, image] = [memberOf(frame.body, "path"), memberOf(frame.body, "id")];
        const isCommit = effects.some((each) => each.kind === "trace" && each.mark === "download_done");
        if (typeof path === "string" && image instanceof Uint8Array)
          received(host, path, byteString(image), isCommit);
      }
    },
    unfound(site, isRegular) {
      const { host, key } = site;
      const cut = cutAt.get(host) ?? 0;
      for (const path of ledger.pathsBelow(key)) {
        const place = placeOf(host, path);
        if (!trees.shownAt(host, path).spoilt || found.has(place)) continue;
        const wasRead = cut > (changedAt.get(host) ?? 0) && cut > (busyAt.get(place) ?? 0);
        if (isRegular || wasRead || isOwed(site, place)) return path;
      }
      return null;
    },
    requestsOf({ host, key }, blocks) {
      return ledger.pathsBelow(key).reduce((sum, path) => {
        const { ids } = trees.shownAt(host, path);
        return ids.length === 0 ? sum : sum + 1 + Math.ceil(blocksAt(path, ids) / blocks);
      }, 0);
    },
  };
}

/** An array of three members: a notification, whose name has as many letters as `ReceivedImage`. */
function isReceipt(bytes: Uint8Array): boolean {
  return bytes[0] === 0x83 && bytes[1] === 0 && bytes[2] === 0x60 + "ReceivedImage".length;
}
