/**
 * Checks that downloads leave the disk reserve free, and that a server accepts an image that fits.
 *
 * A simulated disk reports the same free space at every measurement, regardless of writes. The downloads between two
 * measurements therefore share the space beyond the reserve. Their usage is measured as the size of new inodes, so it
 * includes copies that the server does not report.
 */
import { type Content, contentBytes } from "../../world/disk/content/generated-trees.ts";
import { IMAGES_ROOT } from "../../world/network/addresses.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import {
  contentAt,
  type HasFault,
  DISK_FAULT_CAUSES,
  type InspectedCluster,
  type WhiteBoxChecker,
  committedImageAt,
} from "./checker.ts";
import { Violation } from "../violation.ts";
import { DOWNLOAD_END_EVENTS } from "../dispatch.ts";

export const RESERVE_BYTES = 256 * 2 ** 20;
const PAGE_BYTES = 4_096;

type TrackedDownload = {
  /**
   * True if the download may use the reserve, because it is a repair or is smaller than the version that it replaces.
   */
  readonly isExempt: boolean;
  /** The inodes that existed when the download started. */
  readonly inodes: ReadonlySet<number>;
  /** Sequence number of the last free space measurement before the download started. */
  readonly measurement: number;
  /** Maximum and minimum free bytes beyond the reserve since the download started. */
  freeMax: number;
  freeMin: number;
};

type DiskUsage = {
  looks: number;
  /** Free bytes beyond the reserve. It is negative if the image disk or the database disk is below its reserve. */
  freeBytes: number;
  /** Free bytes beyond the reserve on the image disk alone. */
  images: number;
  /** Bytes written by the downloads that both started and finished since the server last measured its free space. */
  written: number;
  /**
   * Inodes whose size has already been counted against a download. Another download may hard-link them without using
   * more space.
   */
  readonly charged: Set<number>;
  /** For each path, the bytes that downloads may have reserved since the server last measured its free space. */
  readonly reserved: Map<string, number>;
  readonly downloads: Map<string, TrackedDownload>;
};

/** Returns the size of each file whose path in the images directory has this prefix, by inode. */
function filesOf(host: Host, prefix: string): ReadonlyMap<number, number> {
  const sizes = new Map<number, number>();
  for (const [path, entry] of host.disk.tree(IMAGES_ROOT))
    if (entry.kind === "file" && path.startsWith(prefix)) sizes.set(entry.inode, entry.bytes.length);
  return sizes;
}

function chargeNewFiles(
  { charged }: DiskUsage,
  { inodes }: TrackedDownload,
  files: ReadonlyMap<number, number>,
): number {
  let bytes = 0;
  for (const [inode, size] of files) {
    if (!inodes.has(inode) && !charged.has(inode)) bytes += size;
    charged.add(inode);
  }
  return bytes;
}

export function createDiskReserveChecker(cluster: InspectedCluster, has: HasFault): WhiteBoxChecker {
  if (!has("*", "space")) return {};
  const disks = new Map<string, DiskUsage>();
  const spaceNeededFor = (content: Content): number => contentBytes(content) + content.size * PAGE_BYTES;

  function checkNoSpaceReport(name: string, disk: DiskUsage, path: string, image: string): void {
    const others = [...disk.reserved].reduce((sum, [at, bytes]) => sum + (at === path ? 0 : bytes), 0);
    const own = Math.max(disk.reserved.get(path) ?? 0, spaceNeededFor(contentAt(cluster, path, image)));
    const freeMin = Math.min(disk.freeBytes, disk.downloads.get(path)?.freeMin ?? Infinity);
    if (own + others <= freeMin && !has(name, ...DISK_FAULT_CAUSES))
      throw new Violation(
        "wrongly_refused",
        `${name} reports no space for ${path}, but has ${freeMin} bytes free beyond the reserve`,
      );
  }

  function checkReserveUntouched(
    name: string,
    disk: DiskUsage,
    { isExempt, measurement, freeMax }: TrackedDownload,
    bytes: number,
  ): void {
    if (isExempt) return;
    if (measurement === disk.looks) disk.written += bytes;
    const used = measurement === disk.looks ? disk.written : bytes;
    if (used > Math.max(0, freeMax))
      throw new Violation(
        "reserve_used",
        `${name} wrote ${used} bytes, but had only ${freeMax} free beyond the reserve`,
      );
  }

  return {
    onStart({ name }) {
      disks.set(name, {
        looks: 0,
        freeBytes: Infinity,
        images: Infinity,
        written: 0,
        charged: new Set(),
        reserved: new Map(),
        downloads: new Map(),
      });
    },
    onStep({ name }, { event }) {
      const disk = disks.get(name);
      if (event.kind !== "space" || disk === undefined) return;
      const freeByVolume = event.places.map(({ root, freeBytes }) =>
        root === null && freeBytes >= RESERVE_BYTES ? Infinity : freeBytes - RESERVE_BYTES,
      );
      const images = (event.places.find(({ root }) => root !== null)?.freeBytes ?? Infinity) - RESERVE_BYTES;
      Object.assign(disk, {
        looks: disk.looks + 1,
        freeBytes: Math.min(...freeByVolume),
        images,
        written: 0,
      });
      for (const path of disk.reserved.keys()) if (!disk.downloads.has(path)) disk.reserved.delete(path);
      for (const download of disk.downloads.values()) {
        download.freeMax = Math.max(download.freeMax, images);
        download.freeMin = Math.min(download.freeMin, disk.freeBytes);
      }
    },
    onTraceEvent(host, { mark, path, image, reason }) {
      const { name } = host;
      const disk = disks.get(name);
      if (disk === undefined) return;
      if (mark === "download_started") {
        const present = committedImageAt(cluster, name, path);
        const [content, before] = [contentAt(cluster, path, image), contentAt(cluster, path, present)];
        const isExempt =
          present === image ||
          contentBytes(content) < contentBytes(before) ||
          has(name, ...DISK_FAULT_CAUSES);
        const inodes = new Set(filesOf(host, "").keys());
        disk.downloads.set(path, {
          isExempt,
          inodes,
          measurement: disk.looks,
          freeMax: disk.images,
          freeMin: disk.freeBytes,
        });
        disk.reserved.set(path, (disk.reserved.get(path) ?? 0) + spaceNeededFor(content));
      }
      if (reason === "no_space") checkNoSpaceReport(name, disk, path, image);
      const download = disk.downloads.get(path);
      if (download === undefined || !DOWNLOAD_END_EVENTS.includes(mark)) return;
      disk.downloads.delete(path);
      if (mark !== "download_done") return;
      const files = filesOf(host, `${path.split("/").slice(2).join("/")}/`);
      checkReserveUntouched(name, disk, download, chargeNewFiles(disk, download, files));
    },
  };
}
