/**
 * Checks the durability of a server's database directory, independently of how its files are written:
 *
 * - A file appears under its name atomically, and a power cut leaves either its old or its new content.
 * - An accepted upload stays recorded on disk until a newer version replaces it.
 * - The floor of a path never drops below a committed version.
 */
import { versionOf } from "../../../../kernel/reconciliation/version.ts";
import { byteString, byteStringOfText, equalBytes, fromHex } from "../../../../kernel/core/base/text.ts";
import type { TreeEntry } from "../../../world/disk/disk.ts";
import { decodeUploadRecord } from "../../../../kernel/storage/database/state-files.ts";
import type { Checker, ObservedTraceEvent } from "../checker.ts";
import {
  isOlderVersion,
  type UploadLedger,
  pathDepthOf,
  formatUploadIds,
  type LedgerVersion,
} from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "./published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, copyHost, deleteHost, getOrCreate } from "../../tables.ts";
import { DB_ROOT } from "../../../world/network/addresses.ts";

export type DatabaseChecker = Checker<"onFsCall" | "onTraceEvent" | "onDataLoss" | "onDiskClone"> & {
  /**
   * Records that a server accepted an upload. The upload record must now be durable, because the client relies on it.
   */
  recordAccepted(host: string, path: string, upload: number): void;
  /** Checks that an index being deleted is no longer needed. `isDownloading` returns true for downloads in progress. */
  checkIndexDeletion(
    server: CheckedServer,
    image: string,
    isDownloading: (path: string, image: string) => boolean,
  ): void;
  /** Returns the newest version that the floor file of a path records. */
  floorAt(server: CheckedServer, path: string): LedgerVersion | null;
  /** Returns the images that the state file, upload record and floor file of a path refer to. */
  readonly recordedAt: (server: CheckedServer, path: string) => readonly string[];
  /** Returns true if the path has a committed or pending image, even if its client has not been notified. */
  isPromised(server: CheckedServer, path: string): boolean;
  /** Checks the database after a power cut, before the server restarts. */
  crashed(server: CheckedServer): void;
  /** Checks that recovery has resumed every pending upload. `isDownloading` returns true for downloads in progress. */
  recovered(server: CheckedServer, isDownloading: (path: string, image: string) => boolean): void;
};

type DatabaseFiles = ReadonlyMap<string, TreeEntry>;
const LOCK_FILE_NAME = "lock"; // the lock file is empty, and is created without a rename

export function createDatabaseChecker(ledger: UploadLedger, trees: PublishedTreeChecker): DatabaseChecker {
  /** Content of each file at the time it was renamed into place, by server and inode. */
  const publishedBytes = new Map<string, Uint8Array>();
  /**
   * Servers whose existing files are all recorded in `publishedBytes`. Later files are added when they are renamed into place.
   */
  const scannedHosts = new Set<string>();
  /** Temporary files, by server and inode. Recovery does not read them, so they may be written in place. */
  const temporaryFiles = new Set<string>();
  const pendingUploads = new Map<string, Set<number>>();
  /** The oldest version that each floor file may record, keyed by host and path. */
  const floors = new Map<string, LedgerVersion>();

  function isPermanentName(name: string): boolean {
    return name !== LOCK_FILE_NAME && !(name.split("/").at(-1) ?? "").startsWith(".");
  }

  function* filesOf(files: DatabaseFiles) {
    for (const [name, entry] of files)
      if (entry.kind === "file" && isPermanentName(name)) yield { name, entry };
  }

  /**
   * Returns the uploads whose image a database file refers to, by searching the file for the unique 32-byte image ID.
   */
  function uploadsNamedIn(files: DatabaseFiles, path: string, suffix: string): readonly number[] {
    const file = files.get(`signatures${byteStringOfText(path)}${suffix}`);
    if (file?.kind !== "file") return [];
    const text = byteString(file.bytes);
    const isNamed = (image: string): boolean => text.includes(byteString(fromHex(image)));
    return ledger.uploadsAt(path).flatMap(({ id }) => (ledger.imagesOf([id]).some(isNamed) ? [id] : []));
  }

  /**
   * Returns true if the state file names this upload only as the rollback target of a canary release. Other servers
   * hold that version.
   */
  function isRollbackTarget(files: DatabaseFiles, path: string, id: number): boolean {
    const file = files.get(`signatures${byteStringOfText(path)}.state`);
    const record = file?.kind === "file" ? decodeUploadRecord(file.bytes) : null;
    return record?.canary !== undefined && record.state.image !== ledger.signed.get(id)?.image;
  }

  /**
   * Returns the version recorded in a database file. If the image was signed several times, the file holds one of those
   * signatures.
   */
  function versionIn(files: DatabaseFiles, path: string, suffix: string): LedgerVersion | null {
    const file = files.get(`signatures${byteStringOfText(path)}${suffix}`);
    const record = file?.kind === "file" ? decodeUploadRecord(file.bytes) : null;
    return record === null ? null : versionOf(record.state);
  }

  function checkNoTornFiles({ host }: CheckedServer, files: DatabaseFiles): void {
    for (const { name, entry } of filesOf(files)) {
      const bytes = publishedBytes.get(`${host} ${entry.inode}`);
      if (bytes === undefined || equalBytes(bytes, entry.bytes)) continue;
      throw new Violation("torn_file", `${host} has a torn file in its database: ${name}`);
    }
  }

  function checkPendingUploads({ host, key }: CheckedServer, files: DatabaseFiles): void {
    for (const path of ledger.pathsBelow(key)) {
      for (const id of pendingUploads.get(locationKey(host, path)) ?? []) {
        const recorded = [".state", ".new.state"].flatMap((suffix) => uploadsNamedIn(files, path, suffix));
        if (recorded.includes(id)) continue;
        const pending = ledger.signed.get(id);
        const versions = [".state", ".new.state"].flatMap((suffix) => versionIn(files, path, suffix) ?? []);
        if (versions.some((each) => pending !== undefined && !isOlderVersion(each, pending))) continue;
        const has = formatUploadIds(recorded);
        throw new Violation(
          "promise_lost",
          `${host} accepted #${id} at ${path}, but its upload record on disk holds ${has}`,
        );
      }
    }
  }

  function floorAt({ disk }: CheckedServer, path: string): LedgerVersion | null {
    return ledger.versionOf(uploadsNamedIn(disk.tree(DB_ROOT), path, ".floor"));
  }

  function checkFloor(server: CheckedServer, path: string): void {
    const before = floors.get(locationKey(server.host, path));
    const now = floorAt(server, path);
    if (before === undefined || (now !== null && !isOlderVersion(now, before))) return;
    const [was, is] = [before, now].map((each) => each?.image.slice(0, 8) ?? "nothing");
    throw new Violation("floor_lost", `${server.host} lowered the floor of ${path} from ${was} to ${is}`);
  }

  /** After a commit, the path's floor file must record this version or a newer one. */
  function onCommitted({ host, path, image }: ObservedTraceEvent): void {
    // The image may have been signed several times and committed under any of those signatures, so assume the oldest.
    const [least] = ledger.signaturesOf(path, image).toSorted((a, b) => a.timestamp - b.timestamp);
    const before = floors.get(locationKey(host, path));
    if (least !== undefined && (before === undefined || isOlderVersion(before, least)))
      floors.set(locationKey(host, path), least);
  }

  /** After a server has aborted a download and notified the waiting clients, its upload record may disappear. */
  function onAborted({ host, path, image }: ObservedTraceEvent): void {
    const pending = pendingUploads.get(locationKey(host, path)) ?? new Set();
    const aborted = ledger.versionOf([...pending].filter((id) => ledger.signed.get(id)?.image === image));
    // Release the older uploads too: the aborted upload had superseded them, and their clients were notified then.
    for (const id of pending) {
      const each = ledger.signed.get(id);
      if (aborted !== null && each !== undefined && !isOlderVersion(aborted, each)) pending.delete(id);
    }
  }

  return {
    floorAt,
    onTraceEvent(event) {
      if (event.mark === "download_done") onCommitted(event);
      if (event.mark === "download_aborted") onAborted(event);
    },
    recordedAt({ disk }, path) {
      const files = disk.tree(DB_ROOT);
      return ledger.imagesOf(
        [".state", ".new.state", ".floor"].flatMap((suffix) => uploadsNamedIn(files, path, suffix)),
      );
    },
    isPromised({ disk }, path) {
      const files = disk.tree(DB_ROOT);
      return [".state", ".new.state"].some((suffix) => uploadsNamedIn(files, path, suffix).length > 0);
    },
    onFsCall({ host, disk }, call) {
      if (call.call === "write" || call.call === "truncate") {
        if (disk.rootOf(call.handle) !== DB_ROOT) return;
        const inode = disk.inodeOf(call.handle);
        if (temporaryFiles.has(`${host} ${inode}`)) return;
        for (const { name, entry } of filesOf(disk.tree(DB_ROOT))) {
          if (entry.inode !== inode) continue;
          throw new Violation("torn_file", `${host} overwrote the database file ${name} in place`);
        }
      }
      if (call.call === "create_file" && !isPermanentName(call.name) && disk.rootOf(call.dir) === DB_ROOT) {
        const created = disk.entryAt(call.dir, call.name);
        if (created?.kind === "file") temporaryFiles.add(`${host} ${created.inode}`);
      }
      if (call.call !== "rename" || disk.rootOf(call.toDir) !== DB_ROOT) return;
      const moved = disk.entryAt(call.toDir, call.to);
      const isSingleFile = scannedHosts.has(host) && call.mode !== "exchange" && moved?.kind === "file";
      for (const { entry } of isSingleFile
        ? filesOf(new Map([[call.to, moved]]))
        : filesOf(disk.tree(DB_ROOT))) {
        const file = `${host} ${entry.inode}`;
        temporaryFiles.delete(file);
        if (!publishedBytes.has(file)) publishedBytes.set(file, entry.bytes);
      }
      scannedHosts.add(host);
    },
    recordAccepted(host, path, upload) {
      getOrCreate(pendingUploads, locationKey(host, path), () => new Set()).add(upload);
    },
    checkIndexDeletion(server, image, isDownloading) {
      const files = server.disk.tree(DB_ROOT);
      for (const path of ledger.pathsBelow(server.key)) {
        const { ids, isCorrupted } = trees.shownAt(server.host, path);
        // A corrupted tree may match any upload to its path, so ignore it.
        const served = isCorrupted ? [] : ids;
        // If a fault deleted the image and no source could resupply it, only the state file refers to it. The next
        // start fetches the index again.
        const isGone = ids.length === 0 && trees.hasLost(server.host, path);
        // The images may have been restored from an older backup, so trust the state file, as the server does.
        const named = uploadsNamedIn(files, path, ".state").filter(
          (id) => !isRollbackTarget(files, path, id),
        );
        const needed = isGone ? [] : named.length > 0 ? named : served;
        if (!ledger.imagesOf(needed).includes(image) && !isDownloading(path, image)) continue;
        throw new Violation(
          "index_lost",
          `${server.host} deleted the index ${image.slice(0, 8)}, which ${path} still needs`,
        );
      }
    },
    onDataLoss(host, path) {
      if (path === undefined) {
        deleteHost(host, pendingUploads, floors, publishedBytes);
        scannedHosts.delete(host);
      } else pendingUploads.delete(locationKey(host, path));
    },
    onDiskClone: (from, to) => copyHost(from, to, floors),
    crashed(server) {
      const files = server.disk.tree(DB_ROOT);
      for (const path of ledger.pathsBelow(server.key)) checkFloor(server, path);
      if (trees.isReadable(server.host)) checkNoTornFiles(server, files);
      checkPendingUploads(server, files);
    },
    recovered(server, isDownloading) {
      const files = server.disk.tree(DB_ROOT);
      for (const path of ledger.pathsBelow(server.key)) {
        if (pathDepthOf(path) !== server.levels) continue; // the path does not match the current `num-levels`
        const [wanted, present] = [versionIn(files, path, ".new.state"), versionIn(files, path, ".state")];
        if (wanted === null || (present !== null && !isOlderVersion(present, wanted))) continue;
        if (isDownloading(path, wanted.image)) continue;
        throw new Violation(
          "promise_lost",
          `${server.host} did not resume its pending upload at ${path} after a restart`,
        );
      }
    },
  };
}
