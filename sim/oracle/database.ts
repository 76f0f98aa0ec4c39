/**
 * Checks the durability of a server's database directory, independently of how its files are written:
 *
 * - A file appears under its name atomically, and a power cut leaves either its old or its new content.
 * - An accepted upload stays recorded on disk until a newer version replaces it.
 * - The floor of a path never drops below a committed version.
 */
import { versionOf } from "../../kernel/catalog/version.ts";
import type { RootName } from "../../kernel/storage/call.ts";
import { byteString, byteStringOfText, equalBytes, fromHex } from "../../kernel/text.ts";
import type { TreeEntry } from "../disk/disk.ts";
import { decodePromise } from "../../kernel/storage/promise.ts";
import type { Judge } from "./judge.ts";
import { isLess, type Ledger, levelOf, placeOf, printIds, type Signed } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Database = Judge<"performed" | "forget" | "copied"> & {
  /**
   * Records that a server accepted an upload. The upload record must now be durable, because the client relies on it.
   */
  recordAccepted(host: string, path: string, upload: number): void;
  /** Records that a server aborted a download and notified the waiting clients, so its upload record may disappear. */
  recordAborted(host: string, path: string, image: string): void;
  /** Checks that an index being deleted is no longer needed. `isFetched` returns true for downloads in progress. */
  checkIndexDeletion(site: Site, image: string, isFetched: (path: string, image: string) => boolean): void;
  /** Records that a server logged a commit. From now on, the floor of the path must not be older than this version. */
  committed(site: Site, path: string, image: string): void;
  /** Returns the newest version that the floor file of a path records. */
  floorAt(site: Site, path: string): Signed | null;
  /** Returns the images that the state file, upload record and floor file of a path refer to. */
  recordedAt(site: Site, path: string): readonly string[];
  /** Returns true if the path has a committed or pending image, even if its client has not been notified. */
  isPromised(site: Site, path: string): boolean;
  /** Checks the database after a power cut, before the server restarts. */
  crashed(site: Site): void;
  /** Checks that recovery has resumed every pending upload. `isFetched` returns true for downloads in progress. */
  recovered(site: Site, isFetched: (path: string, image: string) => boolean): void;
};

type Files = ReadonlyMap<string, TreeEntry>;
const LOCK = "lock"; // the lock file is empty, and is created without a rename

export function createDatabase(ledger: Ledger, trees: Trees, db: RootName): Database {
  /** Content of each file at the time it was renamed into place, by server and inode. */
  const whole = new Map<string, Uint8Array>();
  /**
   * Servers whose existing files are all recorded in `whole`. Later files are added when they are renamed into place.
   */
  const noted = new Set<string>();
  /** Temporary files, by server and inode. Recovery does not read them, so they may be written in place. */
  const hidden = new Set<string>();
  const promises = new Map<string, Set<number>>();
  /** The lowest permitted floor, by host and path. */
  const floors = new Map<string, Signed>();

  function isNamed(name: string): boolean {
    return name !== LOCK && !(name.split("/").at(-1) ?? "").startsWith(".");
  }

  function* filesOf(files: Files) {
    for (const [name, entry] of files) if (entry.kind === "file" && isNamed(name)) yield { name, entry };
  }

  /**
   * Returns the uploads whose image a database file refers to, by searching the file for the unique 32-byte image ID.
   */
  function namedIn(files: Files, path: string, suffix: string): readonly number[] {
    const file = files.get(`signatures${byteStringOfText(path)}${suffix}`);
    if (file?.kind !== "file") return [];
    const text = byteString(file.bytes);
    return ledger
      .uploadsAt(path)
      .map(({ id }) => id)
      .filter((id) => {
        const image = ledger.signed.get(id)?.image;
        return image !== undefined && text.includes(byteString(fromHex(image)));
      });
  }

  /**
   * Returns true if the state file names this upload only as the rollback target of a canary release. Other servers
   * hold that version.
   */
  function isRetreat(files: Files, path: string, id: number): boolean {
    const file = files.get(`signatures${byteStringOfText(path)}.state`);
    const record = file?.kind === "file" ? decodePromise(file.bytes) : null;
    return record?.canary !== undefined && record.state.image !== ledger.signed.get(id)?.image;
  }

  /**
   * Returns the version recorded in a database file. If the image was signed several times, the file holds one of those
   * signatures.
   */
  function versionIn(files: Files, path: string, suffix: string): Signed | null {
    const file = files.get(`signatures${byteStringOfText(path)}${suffix}`);
    const record = file?.kind === "file" ? decodePromise(file.bytes) : null;
    return record === null ? null : versionOf(record.state);
  }

  function checkWhole({ host }: Site, files: Files): void {
    for (const { name, entry } of filesOf(files)) {
      const bytes = whole.get(`${host} ${entry.inode}`);
      if (bytes === undefined || equalBytes(bytes, entry.bytes)) continue;
      throw new Violation("torn_file", `${host} has a torn file in its database: ${name}`);
    }
  }

  function checkPromises({ host, key }: Site, files: Files): void {
    for (const path of ledger.pathsBelow(key)) {
      for (const id of promises.get(placeOf(host, path)) ?? []) {
        const there = [".state", ".new.state"].flatMap((suffix) => namedIn(files, path, suffix));
        if (there.includes(id)) continue;
        const promised = ledger.signed.get(id);
        const versions = [".state", ".new.state"].flatMap((suffix) => versionIn(files, path, suffix) ?? []);
        if (versions.some((each) => promised !== undefined && !isLess(each, promised))) continue;
        const has = printIds(there);
        throw new Violation(
          "promise_lost",
          `${host} accepted #${id} at ${path}, but its upload record on disk holds ${has}`,
        );
      }
    }
  }

  function floorAt({ disk }: Site, path: string): Signed | null {
    return ledger.versionOf(namedIn(disk.tree(db), path, ".floor"));
  }

  function checkFloor(site: Site, path: string): void {
    const before = floors.get(placeOf(site.host, path));
    const now = floorAt(site, path);
    if (before === undefined || (now !== null && !isLess(now, before))) return;
    const [was, is] = [before, now].map((each) => each?.image.slice(0, 8) ?? "nothing");
    throw new Violation("floor_lost", `${site.host} lowered the floor of ${path} from ${was} to ${is}`);
  }

  return {
    floorAt,
    recordedAt({ disk }, path) {
      const files = disk.tree(db);
      return [".state", ".new.state", ".floor"]
        .flatMap((suffix) => namedIn(files, path, suffix))
        .flatMap((id) => ledger.signed.get(id)?.image ?? []);
    },
    isPromised({ disk }, path) {
      const files = disk.tree(db);
      return [".state", ".new.state"].some((suffix) => namedIn(files, path, suffix).length > 0);
    },
    committed({ host }, path, image) {
      // The image may have been signed several times and committed under any of those signatures, so assume the oldest.
      const versions = ledger.uploadsOf(path, image).flatMap(({ id }) => ledger.signed.get(id) ?? []);
      const place = placeOf(host, path);
      for (const each of versions.slice(0, 1)) {
        const least = versions.reduce((a, b) => (isLess(a, b) ? a : b), each);
        const before = floors.get(place);
        if (before === undefined || isLess(before, least)) floors.set(place, least);
      }
    },
    performed({ host, disk }, call) {
      if (call.call === "write" || call.call === "truncate") {
        if (disk.rootOf(call.handle) !== db) return;
        const inode = disk.inodeOf(call.handle);
        if (hidden.has(`${host} ${inode}`)) return;
        for (const { name, entry } of filesOf(disk.tree(db))) {
          if (entry.inode !== inode) continue;
          throw new Violation("torn_file", `${host} overwrote the database file ${name} in place`);
        }
      }
      if (call.call === "create_file" && !isNamed(call.name) && disk.rootOf(call.dir) === db) {
        const made = disk.entryAt(call.dir, call.name);
        if (made?.kind === "file") hidden.add(`${host} ${made.inode}`);
      }
      if (call.call !== "rename" || disk.rootOf(call.toDir) !== db) return;
      const moved = disk.entryAt(call.toDir, call.to);
      const isAlone = noted.has(host) && call.mode !== "exchange" && moved?.kind === "file";
      for (const { entry } of isAlone ? filesOf(new Map([[call.to, moved]])) : filesOf(disk.tree(db))) {
        const file = `${host} ${entry.inode}`;
        hidden.delete(file);
        if (!whole.has(file)) whole.set(file, entry.bytes);
      }
      noted.add(host);
    },
    recordAccepted(host, path, upload) {
      const place = placeOf(host, path);
      promises.set(place, (promises.get(place) ?? new Set()).add(upload));
    },
    recordAborted(host, path, image) {
      const here = promises.get(placeOf(host, path));
      const given = ledger.versionOf(
        [...(here ?? [])].filter((id) => ledger.signed.get(id)?.image === image),
      );
      // The aborted upload had superseded older uploads, whose clients were notified at that time.
      for (const id of here ?? []) {
        const each = ledger.signed.get(id);
        if (given !== null && each !== undefined && !isLess(given, each)) here?.delete(id);
      }
    },
    checkIndexDeletion(site, image, isFetched) {
      const files = site.disk.tree(db);
      for (const path of ledger.pathsBelow(site.key)) {
        const { ids, isCorrupted: spoilt } = trees.shownAt(site.host, path);
        // A corrupted tree may match any upload to its path, so ignore it.
        const shown = spoilt ? [] : ids;
        // If a fault deleted the image and no source could resupply it, only the state file refers to it. The next
        // start fetches the index again.
        const isGone = ids.length === 0 && trees.hasLost(site.host, path);
        // The images may have been restored from an older backup, so trust the state file, as the server does.
        const named = namedIn(files, path, ".state").filter((id) => !isRetreat(files, path, id));
        const needed = isGone ? [] : named.length > 0 ? named : shown;
        const isNeeded = needed.some((id) => ledger.signed.get(id)?.image === image);
        if (!isNeeded && !isFetched(path, image)) continue;
        throw new Violation(
          "index_lost",
          `${site.host} deleted the index ${image.slice(0, 8)}, which ${path} still needs`,
        );
      }
    },
    forget(host, path) {
      for (const place of promises.keys()) {
        if (path === undefined ? place.startsWith(`${host} `) : place === placeOf(host, path))
          promises.delete(place);
      }
      if (path !== undefined) return;
      for (const place of floors.keys()) if (place.startsWith(`${host} `)) floors.delete(place);
      for (const file of whole.keys()) if (file.startsWith(`${host} `)) whole.delete(file);
      noted.delete(host);
    },
    copied(from, to) {
      for (const [place, floor] of floors)
        if (place.startsWith(`${from} `)) floors.set(`${to}${place.slice(from.length)}`, floor);
    },
    crashed(site) {
      const files = site.disk.tree(db);
      for (const path of ledger.pathsBelow(site.key)) checkFloor(site, path);
      if (trees.isReadable(site.host)) checkWhole(site, files);
      checkPromises(site, files);
    },
    recovered(site, isFetched) {
      const files = site.disk.tree(db);
      for (const path of ledger.pathsBelow(site.key)) {
        if (levelOf(path) !== site.levels) continue; // the path does not match the current `num-levels`
        const [wanted, present] = [versionIn(files, path, ".new.state"), versionIn(files, path, ".state")];
        if (wanted === null || (present !== null && !isLess(present, wanted))) continue;
        if (isFetched(path, wanted.image)) continue;
        throw new Violation(
          "promise_lost",
          `${site.host} did not resume its pending upload at ${path} after a restart`,
        );
      }
    },
  };
}
