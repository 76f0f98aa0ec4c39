/**
 * Which downloads get room. A prepared stage shows what its image needs beyond the files that are here, and the reserve has to stay
 * free after that and after all other downloads of the disk.
 *
 *   prepared -> fits: granted
 *      ^   `-> does not: replaced versions go, and the next look at the disk is awaited -> still does not: given up
 *
 * A version that is smaller than the one that it replaces may use the reserve: that is how a full disk is freed.
 */
import { getEntry } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { avoidFor } from "../downloads/avoided.ts";
import type { Space } from "../event.ts";
import { countOf } from "../fetch/slots.ts";
import type { Download } from "../fetch/state.ts";
import { makeRoom } from "../history/history.ts";
import type { MonoMs } from "../ids.ts";
import type { PackedIndex } from "../index/packed.ts";
import type { NodeState } from "../node/state.ts";
import { endSeen, tellSeen } from "../problems/sightings.ts";
import type { RootName } from "../storage/call.ts";
import { isStored } from "../storage/prepared.ts";
import type { DiskRequest, DiskValue } from "../storage/request.ts";
import { reserveOf } from "./space.ts";

type Stage = Extract<DiskValue, { kind: "stage" }>;

/** A file takes whole pages. */
const PAGE_BYTES = 4_096;
/** A look says nothing of what was deleted just before it. */
const DELETING_MS = 1_000;
/** By then the image is taken from other servers again anyway. */
const UNFIT_MS = 120_000;

/** A look at the disks has all that was written so far. Images that fit now are taken again. */
export function grantsAnew(node: NodeState, places: readonly Space[]): void {
  const { room } = node.chores;
  const running = new Map(Array.from(node.downloads.running.values(), (each) => [each.promised.stage, each]));
  room.places = new Map(places.map((place) => [place.root, place]));
  room.lookedAt = node.now.mono;
  room.granted.clear();
  for (const stage of room.awaited.keys()) if (!running.has(stage)) room.awaited.delete(stage);
  for (const [stage, blockBytes] of room.grants) {
    const download = running.get(stage);
    if (download === undefined) room.grants.delete(stage);
    else if (download.slots !== null)
      take(
        node,
        download.directory.root,
        blockBytes * (download.slots.count - countOf(download.slots, "stored")),
      );
  }
  for (const [path, { version, root, bytes, at }] of room.unfit) {
    const fits = bytes <= roomIn(node, root).spare;
    if (fits) {
      avoidFor(node.downloads, path, version, node.now.mono);
      endSeen(node, `download ${path}`);
    }
    if (fits || node.now.mono - at >= UNFIT_MS) room.unfit.delete(path);
  }
}

/** A stage copies blocks of changed files while it is prepared: no more than it could be granted. */
export function withRoom(node: NodeState, download: Download, request: DiskRequest): DiskRequest {
  if (request.kind !== "prepare_stage" || isExempt(node, download)) return request;
  const { awaited, lookedAt } = node.chores.room;
  const { after = lookedAt, copied = 0 } = awaited.get(download.promised.stage) ?? {};
  const { spare, utmost } = roomIn(node, download.directory.root, lookedAt < after ? 0 : copied);
  return utmost === Infinity ? request : { ...request, copyBytesMax: Math.max(spare, utmost) - copied };
}

/** Whether a download may fill its stage. `never`: a problem says why. */
export function grant(node: NodeState, download: Download, stage: Stage): "now" | "later" | "never" {
  const { index, path, promised, directory } = download;
  const { root } = directory;
  const { room, fullRoots } = node.chores;
  if (index === null || isExempt(node, download)) return "now";
  const awaited = room.awaited.get(promised.stage);
  const copied = (awaited?.copied ?? 0) + stage.reusedBytes;
  const later = (after = (node.now.mono + DELETING_MS) as MonoMs): "later" => {
    room.awaited.set(promised.stage, { after, copied });
    return "later";
  };
  if (awaited !== undefined && room.lookedAt < awaited.after)
    return stage.reusedBytes > 0 ? later() : later(awaited.after);
  const { spare, utmost, most } = roomIn(node, root, awaited?.copied);
  const lack = lackOf(index, stage);
  const bytes = lack.bytes + copied;
  const isSmaller = index.totalBytes < (stage.replacedBytes ?? 0);
  if (bytes <= spare || (isSmaller && bytes <= utmost)) {
    if (room.places.size === 0) return "now";
    room.grants.set(promised.stage, Math.ceil(lack.bytes / Math.max(1, lack.blocks)));
    take(node, root, lack.bytes + stage.reusedBytes);
    return "now";
  }
  const isSure = awaited !== undefined || fullRoots.has(root) || fullRoots.has(null);
  if (bytes <= most && (makeRoom(node, root) || !isSure)) return later();
  room.unfit.set(path, {
    version: { image: promised.image, timestamp: promised.timestamp },
    root,
    bytes,
    at: node.now.mono,
  });
  const needs = `the image needs ${Math.ceil(bytes / 2 ** 20)} MiB, and ${Math.floor(spare / 2 ** 20)} MiB are free beyond the reserve`;
  const remedy = "make room; the server then fetches the image, if another server has it";
  endSeen(node, `download ${path}`);
  tellSeen(node, `download ${path}`, `${needs} (no_space): ${remedy}`);
  return "never";
}

/** The reserve is there for downloads that have begun, and for repairs. */
function isExempt({ catalog, chores }: NodeState, { path, promised }: Download): boolean {
  const isRepair =
    getEntry(catalog, path).committed?.image === promised.image && !rareAt(catalog.rare, path).isMissing;
  return isRepair || chores.room.grants.has(promised.stage);
}

/** Blocks that are still to be written, and at most how much of the disk they take. */
function lackOf(
  index: PackedIndex,
  { stored, linkedBytes, reusedBytes }: Stage,
): { readonly blocks: number; readonly bytes: number } {
  let blocks = 0;
  for (let block = 0; block < index.blockCount; block++) if (!isStored(stored, block)) blocks += 1;
  const rest = index.totalBytes - linkedBytes - reusedBytes + Math.min(blocks, index.entryCount) * PAGE_BYTES;
  return { blocks, bytes: Math.min(blocks * index.blockBytes, rest) };
}

/** In bytes; without bounds before the first look, and where a file system says nothing of its size. */
type Room = {
  /** Free beyond the reserve. */
  readonly spare: number;
  /** Half of all that is free. */
  readonly utmost: number;
  /** Beyond the reserve of the empty disk. */
  readonly most: number;
};

/** @param ownBytes  what the last look has seen of the stage in question */
function roomIn({ chores: { room, fullRoots } }: NodeState, root: RootName, ownBytes = 0): Room {
  const { totalBytes = 0, freeBytes = 0 } = room.places.get(root) ?? {};
  const isKnown = totalBytes > 0;
  const free = isKnown
    ? Math.max(0, freeBytes + ownBytes - (room.granted.get(diskOf(room.places, root)) ?? 0))
    : Infinity;
  const reserve = reserveOf(totalBytes);
  return {
    spare: fullRoots.has(null) ? 0 : Math.max(0, free - reserve),
    utmost: Math.floor(free / 2),
    most: isKnown ? totalBytes - reserve : Infinity,
  };
}

function take({ chores: { room } }: NodeState, root: RootName, bytes: number): void {
  const disk = diskOf(room.places, root);
  room.granted.set(disk, (room.granted.get(disk) ?? 0) + bytes);
}

/** Directories of one device share its room. */
function diskOf(places: ReadonlyMap<Space["root"], Space>, root: RootName): string {
  return places.get(root)?.identity?.split(":")[0] ?? root;
}
