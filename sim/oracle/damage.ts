/**
 * Damaged images have to be found: by the next turn of reading, and before a client that uploads the same image again
 * hears that the server has it.
 */
import { DEFAULT_LIMITS } from "../../kernel/config.ts";
import { byteString, fromHex } from "../../kernel/text.ts";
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

/** @param atOnceBlocks  images of more blocks may be reported before they are read again */
export function createDamage(
  ledger: Ledger,
  trees: Pick<Trees, "shownAt">,
  atOnceBlocks: number = DEFAULT_LIMITS.readAtOnceBlocks,
): Damage {
  /** By server: when a fault changed a file last, and when it learnt that its last run was cut. */
  const changedAt = new Map<string, number>();
  const cutAt = new Map<string, number>();
  /** By place: damage that the present process has found, and when something came there last. */
  const found = new Set<string>();
  const busyAt = new Map<string, number>();
  /** By place: the first upload that has had no answer yet. */
  const acceptedAt = new Map<string, number>();

  function blocksAt(path: string, ids: readonly number[]): number {
    const upload = ledger.uploadsAt(path).find(({ id }) => ids.includes(id));
    return upload === undefined ? 0 : blocksOf(upload.content).length;
  }

  /** All images together are read at once, in whichever order they are uploaded again. */
  function areFew(): boolean {
    const all = [...ledger.uploads.values()].map(({ content }) => blocksOf(content).length);
    return all.reduce((sum, blocks) => sum + blocks, 0) <= atOnceBlocks;
  }

  function received(host: string, path: string, image: string): void {
    const place = placeOf(host, path);
    const since = acceptedAt.get(place);
    acceptedAt.delete(place);
    const { ids, spoilt } = trees.shownAt(host, path);
    if (!spoilt || since === undefined || since <= (changedAt.get(host) ?? 0) || !areFew()) return;
    const isShown = ids.some((id) => {
      const signed = ledger.signed.get(id);
      return signed !== undefined && byteString(fromHex(signed.image)) === image;
    });
    if (isShown) throw new Violation("damage_unfound", `${host} reports ${path}, which is damaged there`);
  }

  return {
    started(host) {
      cutAt.delete(host);
      for (const map of [found, acceptedAt])
        for (const place of map.keys()) if (place.startsWith(`${host} `)) map.delete(place);
    },
    happened: (host, time) => void changedAt.set(host, time),
    said({ host, mark, path, time }) {
      if (mark === "last_run_cut") cutAt.set(host, time);
      const place = placeOf(host, path);
      if (mark === "image_damaged") found.add(place);
      if (mark === "download_done") for (const map of [found, acceptedAt]) map.delete(place);
      if (mark === "upload_accepted" && !acceptedAt.has(place)) acceptedAt.set(place, time);
      if (CHANGES.includes(mark)) busyAt.set(place, time);
    },
    stepped({ host, effects, isHostile }) {
      if (isHostile) return;
      for (const effect of effects) {
        const frame =
          effect.kind === "send_frame" && isReceipt(effect.bytes) ? readFrame(effect.bytes) : null;
        if (frame?.type !== "ReceivedImage" || memberOf(frame.body, "forwarded") === true) continue;
        const [path, image] = [memberOf(frame.body, "path"), memberOf(frame.body, "id")];
        if (typeof path === "string" && image instanceof Uint8Array) received(host, path, byteString(image));
      }
    },
    unfound(site, isRegular) {
      const { host, key } = site;
      const cut = cutAt.get(host) ?? 0;
      for (const path of ledger.pathsBelow(key)) {
        const place = placeOf(host, path);
        if (!trees.shownAt(host, path).spoilt || found.has(place)) continue;
        const wasRead = cut > (changedAt.get(host) ?? 0) && cut > (busyAt.get(place) ?? 0);
        if (isRegular || wasRead) return path;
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
