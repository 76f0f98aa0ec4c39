/**
 * Checks the trees that each server publishes, by walking its disk independently of the kernel.
 *
 * Each path must hold one complete, authorised image, must never revert to an older version, and must keep every
 * confirmed version until a newer one replaces it. The directories above the images must contain nothing else.
 */
import { type VPath, nameOf } from "../../../../kernel/core/model/ids.ts";
import { stageName } from "../../../../kernel/storage/io/on-disk-names.ts";
import type { RootName } from "../../../../kernel/storage/io/syscall-types.ts";
import { byteStringOfText, toHex } from "../../../../kernel/core/base/text.ts";
import type { AutoCleanRules } from "../../../scenarios/script/retention-rules.ts";
import type { Content } from "../../../world/disk/content/generated-trees.ts";
import type { SimDisk } from "../../../world/disk/disk.ts";
import type { Subtree } from "../../../world/disk/state/subtree-cache.ts";
import { type FileBytes, FILE_CHUNK_BYTES } from "../../../world/disk/state/file-bytes.ts";
import { equalBytesFast } from "../../../world/determinism/byte-interning.ts";
import type { HookRules } from "../../../scenarios/script/hook-rules.ts";
import type { SigningKey } from "../../../scenarios/script/operator-verbs.ts";
import {
  foreignMarkerName,
  hasForeignDirectory,
  isForeignDirectory,
} from "../../../world/disk/content/foreign-files.ts";
import { DB_ROOT } from "../../../world/network/addresses.ts";
import { createMtimeChecker } from "./file-mtimes.ts";
import {
  isOlderVersion,
  directoryKeyOf,
  type UploadLedger,
  formatUploadIds,
  type LedgerVersion,
  baseOf,
} from "../upload-ledger.ts";
import { Violation } from "../../violation.ts";
import { locationKey, deleteHost, getOrCreate } from "../../tables.ts";

/** The checkers' view of one configured directory (`key`) on one server: its disk, configuration and clock. */
export type CheckedServer = {
  readonly host: string;
  readonly disk: SimDisk;
  readonly key: string;
  readonly root: RootName;
  /**
   * Directory configuration. `append` means that a path keeps its first image, `levels` is `num-levels` (0 if the
   * directory is not served), and `keys` lists the keys that may upload now or could earlier.
   */
  readonly append: boolean;
  readonly levels: number;
  readonly keys: readonly SigningKey[];
  /** The signing keys that have been valid throughout the run, without an expiry date. */
  readonly lasting: readonly SigningKey[];
  /**
   * Returns true if the server accepts from peers a version that this key signed at `timestamp` (Unix milliseconds).
   */
  readonly takes: (key: SigningKey, timestamp: number) => boolean;
  /**
   * True if the configuration or keys have changed, so versions accepted under the earlier rules may exist or still
   * arrive.
   */
  readonly isChanged: boolean;
  readonly clean: AutoCleanRules | null;
  /** True if the server emulates version 0.6.12. */
  readonly isLegacy: boolean;
  /** True if the server's file system is case-insensitive. */
  readonly isCaseInsensitive: boolean;
  /** The server's hooks, or null if it has none. */
  readonly hooks: HookRules | null;
  /** Returns the server's wall clock, in Unix milliseconds. */
  readonly wall: () => number;
  /** The other configured directories of the same server. */
  readonly otherDirectories?: readonly CheckedServer[];
};

/**
 * The uploads that match the tree at a path. There may be several, because uploads with equal content are
 * indistinguishable.
 */
export type ServedUploads = {
  readonly ids: readonly number[];
  /** True if a fault has corrupted the tree, so peers cannot fetch the complete image from here. */
  readonly isCorrupted: boolean;
};

export type PublishedTreeChecker = {
  /**
   * Checks all trees of a server after its directory entries may have changed. After a power cut, a path may revert to
   * the last confirmed version.
   */
  review(server: CheckedServer, afterPowerCut: boolean): void;
  /**
   * Returns true if no upload was added since the last check. A new upload of the same image would change which uploads
   * match.
   */
  isCurrent(host: string): boolean;
  /** Returns the uploads that matched the tree at a path in the last check. */
  shownAt(host: string, path: string): ServedUploads;
  /** Describes how a directory differs from an image. Returns null if it matches, apart from injected corruption. */
  differenceAt(server: CheckedServer, inside: string, content: Content): string | null;
  /** Returns true if some server has ever had the complete image of an upload. */
  wasEverComplete(upload: number): boolean;
  /** Returns true if some server has had the complete image, and no fault has destroyed a copy since. */
  isSafe(upload: number): boolean;
  /** Returns true if a file has been part of a published image at any time since the last power cut. */
  wasPublished(host: string, inode: number): boolean;
  /** Returns true if a file is part of a currently published image. */
  isPublished(server: CheckedServer, inode: number): boolean;
  /** Records that another program created a directory at an image path. The server must never delete it. */
  recordForeignDirectory(server: CheckedServer, path: string): void;
  /** Returns true if a directory that another program created still occupies the path. */
  isBlocked(server: CheckedServer, path: string): boolean;
  /**
   * Returns true if the path is a directory, possibly empty, that was the parent of images when `num-levels` was
   * higher.
   */
  isFormerParent(server: CheckedServer, path: string): boolean;
  /** Returns true if a fault has destroyed the server's data at this path. */
  hasLost(host: string, path: string): boolean;
  /** Returns true if a fault has corrupted any image file or index on the server. */
  isDamaged(host: string): boolean;
  /** Returns true if the server's indexes are intact, so peers can fetch them. */
  isReadable(host: string): boolean;
  /**
   * Records that a fault has corrupted a file. Trees that currently contain the file may differ from their image there.
   */
  damaged(server: CheckedServer, file: string): void;
  /** Records that a fault has corrupted an index, so peers cannot fetch its image from this server. */
  indexDamaged(server: CheckedServer): void;
  /** Records that one server's disk was cloned to another, including any corruption. */
  copied(from: string, to: string): void;
  /** Records that a fault destroyed a server's images and pending uploads, either all of them or those at `path`. */
  forget(server: CheckedServer, path?: string): void;
  /** Records that a server's wall clock was stepped by `step` milliseconds. */
  readonly clockSet: (host: string, step: number) => void;
};

export type PublishedTreeOptions = {
  readonly ledger: UploadLedger;
  /** Returns true if a server is Byzantine. */
  readonly isHostile: (host: string) => boolean;
  /** Called when the uploads that match the tree at a path have changed. */
  readonly shows: (server: CheckedServer, path: string, ids: readonly number[]) => void;
  /** Called when the tree at a path has disappeared. Returns false if the removal is not allowed. */
  readonly vanished: (server: CheckedServer, path: string, ids: readonly number[]) => boolean;
};

/**
 * A directory that another program created, originally on `host`. `mayBeDeleted` is true if the server mistakes it for its own
 * image and may delete it.
 */
type ForeignDirectory = { readonly host: string; readonly path: string; readonly mayBeDeleted?: boolean };

type Comparison = Pick<CheckedServer, "keys"> & { subtree: Subtree; facts: number; shown: ServedUploads };

const NOTHING_SERVED: ServedUploads = { ids: [], isCorrupted: false };
/**
 * Matches the stage directory in a path. Damage in a stage carries over to the image, because the stage is renamed
 * without being read again.
 */
const STAGE_IN_PATH = /(^|\/)\.tmp\.([^/]+)\.[^./]+\//;

export function createPublishedTreeChecker(options: PublishedTreeOptions): PublishedTreeChecker {
  const { ledger, isHostile, shows, vanished } = options;
  const served = new Map<string, ServedUploads>();
  const everServed = new Set<number>();
  /** Uploads of which a fault has destroyed at least one copy. */
  const lostUploads = new Set<number>();
  const damagedFiles = new Set<string>();
  /**
   * Caches the last comparison for each host and path. `facts` counts the uploads and corruptions that were known at
   * the time.
   */
  const comparisons = new Map<string, Comparison>();
  /** Servers with a damaged index, from which peers cannot fetch the image. */
  const unreadable = new Set<string>();

  const damagedHosts = new Set<string>();
  /** Servers that run on a clone of another server's disk, and so may hold images signed with that server's keys. */
  const clonedHosts = new Set<string>();
  const losses = new Set<string>();
  /** Paths whose image another program has deleted. The server may not know yet, and may confirm the image again. */
  const deletedExternally = new Set<string>();
  /**
   * By server: the inodes of files that are or were published. By host and path: the tree from which they were last
   * collected.
   */
  const inodes = new Map<string, Set<number>>();
  const scannedTrees = new Map<string, Subtree>();

  /** By server: the directories that other programs have created on its disk. */
  const foreign = new Map<string, readonly ForeignDirectory[]>();
  /** By server, all foreign directories that its disk ever had. Restoring a backup can bring any of them back. */
  const everForeign = new Map<string, readonly ForeignDirectory[]>();
  /** For each server, how many uploads the upload ledger held when the server's trees were last checked. */
  const reviewed = new Map<string, number>();
  const times = createMtimeChecker();

  const shownAt = (host: string, path: string): ServedUploads =>
    served.get(locationKey(host, path)) ?? NOTHING_SERVED;

  /** Returns true if the tree is a directory that another program created. */
  function isForeignTree({ host }: CheckedServer, path: string, subtree: Subtree): boolean {
    return foreignAt(host).some((each) => each.path === path && isForeignDirectory(subtree, each.host, path));
  }

  function foreignAt(host: string): readonly ForeignDirectory[] {
    return foreign.get(host) ?? [];
  }

  function addForeign(host: string, added: readonly ForeignDirectory[]): void {
    foreign.set(host, [...foreignAt(host), ...added]);
    everForeign.set(host, [...(everForeign.get(host) ?? []), ...added]);
  }

  function leadsToForeignTree(server: CheckedServer, inside: string): boolean {
    return foreignAt(server.host).some(({ path }) =>
      `${relativeDiskPath(server, path)}/`.startsWith(`${inside}/`),
    );
  }

  /**
   * Returns the uploads that match the tree at a path, if any. The result is cached until the tree or the ledger
   * changes.
   */
  function matchUploads(server: CheckedServer, path: string): ServedUploads {
    const subtree = treeAt(server, path);
    if (subtree === null || isForeignTree(server, path, subtree)) return NOTHING_SERVED;
    const location = locationKey(server.host, path);
    const facts = ledger.uploadsAt(path).length + damagedFiles.size;
    const { keys } = server;
    const last = comparisons.get(location);
    if (last !== undefined && last.subtree === subtree && last.facts === facts && last.keys === keys)
      return last.shown;
    const found = compare(server, path, subtree);
    // Reuse the previous object if the result is the same, so that an unrelated new upload does not look like a version
    // change.
    const isSame =
      last?.subtree === subtree &&
      last.shown.isCorrupted === found.isCorrupted &&
      last.shown.ids.join() === found.ids.join();
    const now = isSame ? last.shown : found;
    comparisons.set(location, { subtree, facts, keys, shown: now });
    return now;
  }

  function compare(server: CheckedServer, path: string, subtree: Subtree): ServedUploads {
    const inside = relativeDiskPath(server, path);
    let isCorrupted = false;
    let isExact = true;
    const damage = (name: string, inode: number): boolean => {
      const known = damagedFiles.has(`${server.host} ${inode} ${inside}/${name}`);
      if (known) isExact = false;
      return known;
    };
    const uploads = ledger.uploadsAt(path);
    const same = uploads.filter((upload) => {
      isExact = true;
      const isSame = describeTreeDifference(subtree, upload.content, damage) === null;
      isCorrupted ||= isSame && !isExact;
      return isSame;
    });
    const mayWrite = (key: SigningKey): boolean =>
      server.keys.includes(key) || (clonedHosts.has(server.host) && key !== "stranger");
    const ids = same.filter(({ key }) => mayWrite(key)).map(({ id }) => id);
    if (isCorrupted) for (const id of ids) lostUploads.add(id);
    if (ids.length > 0) return { ids, isCorrupted };
    const unauthorised = `${formatUploadIds(same.map(({ id }) => id))} at ${path}, which no authorised key signed`;
    if (same.length > 0) throw new Violation("unauthorised", `${server.host} serves ${unauthorised}`);
    if (isParentOfImages(server, path, subtree)) return NOTHING_SERVED;
    const why = uploads.map(
      (upload) => `not #${upload.id}: ${describeTreeDifference(subtree, upload.content, damage)}`,
    );
    throw new Violation("mixed_tree", `${server.host} ${path} matches no uploaded image; ${why.join("; ")}`);
  }

  /**
   * Returns true if the tree is the parent directory of deeper images, which are compared separately. Apart from those
   * images, it may contain only their ancestors, stages, and files that other programs created earlier.
   */
  function isParentOfImages(server: CheckedServer, path: string, { kind, entries }: Subtree): boolean {
    if (kind !== "directory") return false;
    const inside = `${relativeDiskPath(server, path)}/`;
    const others = foreignAt(server.host).map((each) => each.path);
    const below = [...ledger.pathsBelow(server.key), ...others]
      .map((other) => relativeDiskPath(server, other))
      .filter((other) => other.startsWith(inside))
      .map((other) => other.slice(inside.length));
    if (below.length === 0) return false;
    const images = new Set(below);
    const leading = new Set(below.flatMap((other) => prefixesOf(other)));
    const before = foreignAt(server.host).filter((each) => each.path === path);
    const files: readonly string[] = before.map((each) => foreignMarkerName(each.host, path));
    return [...entries].every(([name, entry]) => {
      if (files.includes(name)) return true;
      if (name.split("/").some((part) => part.startsWith("."))) return true;
      if (leading.has(name) && entry.kind === "directory") return true;
      return [...prefixesOf(name), name].some((part) => images.has(part));
    });
  }

  /** Checks that the directories above the images contain no stray entries. */
  function checkStray(server: CheckedServer): void {
    const inner = new Set(ledger.pathsBelow(server.key).map((path) => relativeDiskPath(server, path)));
    const leading = new Set([...inner].flatMap((path) => prefixesOf(path)));
    for (const dir of leading) {
      if (inner.has(dir)) continue; // an image from a different `num-levels`, which is compared as a whole
      for (const name of server.disk.names(server.root, dir)) {
        if (name.startsWith(".")) continue; // stages and trees awaiting deletion are hidden
        const path = dir === "" ? name : `${dir}/${name}`;
        if (!inner.has(path) && !leading.has(path) && !leadsToForeignTree(server, path))
          throw new Violation("stray_entry", `${server.host} has the stray entry ${path} in ${server.root}`);
      }
    }
  }

  function checkForeign({ host, disk, root }: CheckedServer): void {
    for (const { host: first, path, mayBeDeleted = false } of foreignAt(host))
      if (!mayBeDeleted && !hasForeignDirectory(disk, root, first, path))
        throw new Violation(
          "foreign_deleted",
          `${host} deleted the directory that another program created at ${path}`,
        );
  }

  /**
   * Returns the served version. The ledger does not record what a Byzantine server accepts, so it may hold an image
   * under any signature.
   */
  function servedVersion({ host }: CheckedServer, { ids }: ServedUploads): LedgerVersion | null {
    if (!isHostile(host)) return ledger.versionOf(ids);
    return ledger.newestOf(ids);
  }

  function checkReported(server: CheckedServer, path: string, now: ServedUploads): void {
    const location = locationKey(server.host, path);
    if (now.ids.length > 0) deletedExternally.delete(location);
    if (deletedExternally.has(location)) return;
    for (const id of ledger.reportedAt(server.host, path)) {
      if (now.ids.includes(id)) continue;
      const confirmed = ledger.signed.get(id);
      // A commit counts for every upload of that version, even one whose key this server does not accept.
      if (confirmed !== undefined && ledger.imagesOf(now.ids).includes(confirmed.image)) continue;
      const present = servedVersion(server, now);
      const mayReplace = confirmed !== undefined && present !== null && (!server.append || server.isChanged);
      if (mayReplace && !isOlderVersion(present, confirmed)) continue;
      const has = formatUploadIds(now.ids);
      throw new Violation("acked_lost", `${server.host} confirmed #${id} at ${path}, but has ${has}`);
    }
  }

  function checkTransition(
    server: CheckedServer,
    path: string,
    before: ServedUploads,
    now: ServedUploads,
  ): void {
    if (before.ids.length === 0) return;
    if (now.ids.length === 0) {
      if (vanished(server, path, before.ids)) return;
      throw new Violation("went_back", `${server.host} ${path} has disappeared`);
    }
    if (now.ids.some((id) => before.ids.includes(id))) return;
    const change = `${server.host} ${path} went back from ${formatUploadIds(before.ids)} to ${formatUploadIds(now.ids)}`;
    if (server.append && !server.isChanged) throw new Violation("append_replaced", change);
    // Prefer the uploads that this server itself accepted, because another server may have accepted a later signature
    // of the same image.
    const taken = before.ids.filter((id) => ledger.accepted.get(id)?.has(server.host));
    const older = ledger.versionOf(taken.length > 0 ? taken : before.ids);
    const newer = servedVersion(server, now);
    if (older === null || newer === null || !isOlderVersion(newer, older)) return;
    // If only the database was restored from a backup, a newer tree looks damaged and is repaired to the recorded image.
    const state = server.disk.tree(DB_ROOT).get(stateFileOf(path));
    const isRecorded = state?.kind === "file" && toHex(state.bytes).includes(newer.image);
    if (!isRecorded || !losses.has(locationKey(server.host, path))) throw new Violation("went_back", change);
  }

  /**
   * Records the inodes of a published tree. A parent directory of deeper images is skipped, because it also contains
   * stages.
   */
  function recordInodes(server: CheckedServer, path: string, { ids }: ServedUploads): void {
    const location = locationKey(server.host, path);
    const subtree = treeAt(server, path);
    if (subtree === null || scannedTrees.get(location) === subtree) return;
    if (ids.length === 0 && !isForeignTree(server, path, subtree)) return;
    scannedTrees.set(location, subtree);
    const known = getOrCreate(inodes, server.host, () => new Set());
    for (const entry of subtree.entries.values()) if (entry.kind === "file") known.add(entry.inode);
  }

  function review(server: CheckedServer, afterPowerCut: boolean): void {
    reviewed.set(server.host, ledger.uploads.size);
    checkStray(server);
    checkForeign(server);
    // A power cut may undo a rename and turn a published tree back into a stage, so forget which files were published.
    if (afterPowerCut) {
      inodes.delete(server.host);
      deleteHost(server.host, scannedTrees);
    }
    for (const each of directoriesInUse(server, ledger)) reviewPaths(each, afterPowerCut);
  }

  /**
   * A rollback matches the tree that it wants to keep even before a server has accepted it. If a commit that was
   * already running replaces this tree, the rollback does not count as having been complete on this server.
   */
  function discountSupersededRollbacks(
    { host }: CheckedServer,
    before: ServedUploads,
    now: ServedUploads,
  ): void {
    const replacement = ledger.versionOf(now.ids);
    if (replacement === null) return;
    for (const id of before.ids) {
      if (now.ids.includes(id) || ledger.hasAccepted(host, id)) continue;
      const version = ledger.signed.get(id);
      if (version === undefined || isOlderVersion(replacement, version)) everServed.delete(id);
    }
  }

  function reviewPaths(server: CheckedServer, afterPowerCut: boolean): void {
    for (const path of ledger.pathsBelow(server.key)) {
      const now = matchUploads(server, path);
      recordInodes(server, path, now);
      const image = now.ids.length > 0 ? treeAt(server, path) : null;
      times.review(server, path, image, afterPowerCut);
      const before = shownAt(server.host, path);
      if (!afterPowerCut) checkTransition(server, path, before, now);
      if (now !== before) shows(server, path, now.ids);
      checkReported(server, path, now);
      if (now !== before) discountSupersededRollbacks(server, before, now);
      for (const id of now.ids) everServed.add(id);
      served.set(locationKey(server.host, path), now);
    }
  }

  return {
    review,
    isCurrent: (host) => reviewed.get(host) === ledger.uploads.size,
    shownAt,
    differenceAt(server, inside, content) {
      const subtree = server.disk.subtree(server.root, inside);
      if (subtree === null) return "the path does not exist";
      return describeTreeDifference(subtree, content, (name, inode) =>
        damagedFiles.has(`${server.host} ${inode} ${inside}/${name}`),
      );
    },
    wasEverComplete: (upload) => everServed.has(upload),
    isSafe: (upload) => everServed.has(upload) && !lostUploads.has(upload),
    wasPublished: (host, inode) => inodes.get(host)?.has(inode) === true,
    isPublished: (server, inode) =>
      ledger.pathsBelow(server.key).some((path) => {
        const subtree = treeAt(server, path);
        // If the path has too few components, it names a parent directory of images, and the stages inside it are not
        // published.
        const isImage = shownAt(server.host, path).ids.length > 0;
        return [...(subtree?.entries ?? [])].some(
          ([name, entry]) =>
            entry.kind === "file" && entry.inode === inode && (isImage || !STAGE_IN_PATH.test(name)),
        );
      }),
    // If the state file of a deleted image remains, the server cannot distinguish the directory from a damaged image.
    recordForeignDirectory: ({ host, disk }, path) =>
      addForeign(host, [{ host, path, mayBeDeleted: disk.tree(DB_ROOT).has(stateFileOf(path)) }]),
    isBlocked(server, path) {
      const subtree = treeAt(server, path);
      return subtree !== null && isForeignTree(server, path, subtree);
    },
    isFormerParent(server, path) {
      const subtree = server.isChanged ? treeAt(server, path) : null;
      return subtree !== null && isParentOfImages(server, path, subtree);
    },
    hasLost: (host, path) => losses.has(locationKey(host, path)),
    isDamaged: (host) => damagedHosts.has(host) || unreadable.has(host),
    isReadable: (host) => !unreadable.has(host),
    damaged(server, file) {
      const tree = server.disk.tree(server.root);
      const found = tree.get(file);
      if (found?.kind !== "file") return;
      damagedHosts.add(server.host);
      for (const [name, entry] of tree) {
        if (entry.kind !== "file" || entry.inode !== found.inode) continue;
        for (const each of [name, name.replace(STAGE_IN_PATH, "$1$2/")])
          damagedFiles.add(`${server.host} ${entry.inode} ${each}`);
      }
      review(server, true);
    },
    clockSet: (host, step) => times.clockSet(host, step),
    indexDamaged({ host, key }) {
      unreadable.add(host);
      for (const path of ledger.pathsBelow(key))
        for (const id of shownAt(host, path).ids) lostUploads.add(id);
    },
    copied(from, to) {
      clonedHosts.add(to);
      addForeign(to, foreignAt(from));
      for (const each of damagedFiles)
        if (each.startsWith(`${from} `)) damagedFiles.add(`${to}${each.slice(from.length)}`);
      if (unreadable.has(from)) unreadable.add(to);
      if (damagedHosts.has(from)) damagedHosts.add(to);
    },
    forget(server, path) {
      for (const each of path === undefined ? ledger.pathsBelow(server.key) : [path]) {
        for (const id of shownAt(server.host, each).ids) lostUploads.add(id);
        for (const id of ledger.reportedAt(server.host, each)) lostUploads.add(id);
        ledger.releaseReports(server.host, each);
        losses.add(locationKey(server.host, each));
        if (path !== undefined) deletedExternally.add(locationKey(server.host, each));
        served.delete(locationKey(server.host, each));
        times.forget(server.host, each);
      }
      if (path !== undefined) {
        const others = foreignAt(server.host).filter((each) => each.path !== path);
        foreign.set(server.host, others);
        return;
      }
      // Inspect the disk itself rather than the server, because the disk remains after a server leaves the cluster.
      const { host, disk, root } = server;
      // If a restored backup has a foreign directory where an image used to be, the server mistakes it for its own
      // damaged image.
      const hadImage = (at: string): boolean =>
        ledger.uploadsAt(at).some(({ id }) => ledger.hasAccepted(host, id));
      const remaining = (everForeign.get(host) ?? [])
        .filter((each) => hasForeignDirectory(disk, root, each.host, each.path))
        .map((each) => ({ ...each, mayBeDeleted: hadImage(each.path) }));
      foreign.set(host, remaining);
      ledger.releaseAcceptance(server.host);
      review(server, true);
    },
  };
}

/** Returns the server's main directory, and each of its other directories that has uploads. */
export function directoriesInUse(server: CheckedServer, ledger: UploadLedger): readonly CheckedServer[] {
  return [server, ...(server.otherDirectories ?? []).filter(({ key }) => ledger.pathsBelow(key).length > 0)];
}

/** Returns the server's configured directory that contains `path`. */
export function serverDirectoryAt(server: CheckedServer, path: string): CheckedServer {
  return server.otherDirectories?.find(({ key }) => key === directoryKeyOf(path)) ?? server;
}

/** Returns the tree at a virtual path. The same object is returned for as long as the tree is unchanged. */
export function treeAt(server: CheckedServer, path: string): Subtree | null {
  const own = serverDirectoryAt(server, path);
  return own.disk.subtree(own.root, relativeDiskPath(own, path));
}

/**
 * Converts a virtual path to a path relative to the directory's root, with one character per byte as on the simulated
 * disk.
 */
export function relativeDiskPath(server: CheckedServer, path: string): string {
  return byteStringOfText(path.slice(server.key.length + 2));
}

/** Like `relativeDiskPath`, for a stage or a retained version of the path. */
export function hiddenTreePath(server: CheckedServer, path: string, stage: string): string {
  return relativeDiskPath(server, `${baseOf(path)}/`) + stageName(nameOf(path as VPath), stage);
}

function stateFileOf(path: string): string {
  return `signatures${byteStringOfText(path)}.state`;
}

/** Returns the ancestors of a path. For `a/b/c`, these are the root, `a` and `a/b`. */
function prefixesOf(path: string): readonly string[] {
  const parts = path.split("/");
  return parts.map((_, at) => parts.slice(0, at).join("/"));
}

/** Describes the first difference between a tree on disk and an image, or returns null if they match. */
export function describeTreeDifference(
  { kind, entries }: Subtree,
  content: Content,
  damage: (name: string, inode: number) => boolean,
): string | null {
  if (kind !== "directory") return "not a directory";
  for (const [name, wanted] of content) {
    const found = entries.get(name);
    if (found === undefined) return `${JSON.stringify(name)} is missing`;
    if (found.kind !== wanted.kind) return `${JSON.stringify(name)} is a ${found.kind}`;
    if (found.kind === "file" && wanted.kind === "file") {
      if (!hasBytes(found.content, wanted.bytes) && !damage(name, found.inode))
        return `${JSON.stringify(name)} has the wrong content`;
      if (((found.mode & 0o111) !== 0) !== wanted.executable)
        return `${JSON.stringify(name)} has mode ${found.mode.toString(8)}`;
    }
    if (found.kind === "link" && wanted.kind === "link" && found.target !== wanted.target)
      return `${JSON.stringify(name)} has the wrong link target`;
  }
  for (const name of entries.keys()) {
    if (!content.has(name)) return `${JSON.stringify(name)} is not part of the image`;
  }
  return null;
}

/**
 * Caches successful comparisons. File pieces are immutable and shared between disks, so each needs to be compared only
 * once.
 */
const VERIFIED_PIECES = new WeakMap<Uint8Array, { readonly wanted: Uint8Array; readonly from: number }>();

function hasBytes({ size, chunks }: FileBytes, wanted: Uint8Array): boolean {
  if (size !== wanted.length) return false;
  return chunks.every((piece, at) => {
    const from = at * FILE_CHUNK_BYTES;
    const known = VERIFIED_PIECES.get(piece);
    if (known?.wanted === wanted && known.from === from) return true;
    if (!equalBytesFast(piece, wanted.subarray(from, from + piece.length))) return false;
    VERIFIED_PIECES.set(piece, { wanted, from });
    return true;
  });
}
