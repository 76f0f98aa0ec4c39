/**
 * Checks the trees that each server publishes, by walking its disk independently of the kernel.
 *
 * Each path must hold one complete, authorised image, must never revert to an older version, and must keep every
 * confirmed version until a newer one replaces it. The directories above the images must contain nothing else.
 */
import type { RootName } from "../../kernel/storage/call.ts";
import { byteStringOfText } from "../../kernel/text.ts";
import type { CleanRules } from "../script/retention-rules.ts";
import type { Content } from "../disk/content.ts";
import type { SimDisk } from "../disk/disk.ts";
import type { Subtree } from "../disk/trees.ts";
import { type FileBytes, PIECE_BYTES } from "../disk/file-bytes.ts";
import { equalWords } from "../digest/pieces.ts";
import type { HookRules } from "../script/hook-rules.ts";
import type { SigningKey } from "../script/life.ts";
import { fileOfForeign, hasForeign, isForeign } from "../disk/foreign.ts";
import { createTimes } from "./times.ts";
import { isLess, keyOf, type Ledger, placeOf, printIds, type Signed } from "./ledger.ts";
import { Violation } from "./violation.ts";

/** The checkers' view of one configured directory (`key`) on one server: its disk, configuration and clock. */
export type Site = {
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
  readonly clean: CleanRules | null;
  /** True if the server emulates version 0.6.12. */
  readonly isLegacy: boolean;
  /** True if the server's file system is case-insensitive. */
  readonly isCaseInsensitive: boolean;
  /** The server's hooks, or null if it has none. */
  readonly hooks: HookRules | null;
  /** Returns the server's wall clock, in Unix milliseconds. */
  readonly wall: () => number;
  /** The other configured directories of the same server. */
  readonly otherDirectories?: readonly Site[];
};

/**
 * The uploads that match the tree at a path. There may be several, because uploads with equal content are
 * indistinguishable.
 */
export type Shown = {
  readonly ids: readonly number[];
  /** True if a fault has corrupted the tree, so peers cannot fetch the complete image from here. */
  readonly isCorrupted: boolean;
};

export type Trees = {
  /**
   * Checks all trees of a server after its directory entries may have changed. After a power cut, a path may revert to
   * the last confirmed version.
   */
  review(site: Site, afterCut: boolean): void;
  /**
   * Returns true if no upload was added since the last check. A new upload of the same image would change which uploads
   * match.
   */
  isCurrent(host: string): boolean;
  /** Returns the uploads that matched the tree at a path in the last check. */
  shownAt(host: string, path: string): Shown;
  /** Describes how a directory differs from an image. Returns null if it matches, apart from injected corruption. */
  differenceAt(site: Site, inside: string, content: Content): string | null;
  /** Returns true if some server has ever had the complete image of an upload. */
  wasEverComplete(upload: number): boolean;
  /** Returns true if some server has had the complete image, and no fault has destroyed a copy since. */
  isSafe(upload: number): boolean;
  /** Returns true if a file has been part of a published image at any time since the last power cut. */
  wasPublished(host: string, inode: number): boolean;
  /** Returns true if a file is part of a currently published image. */
  isPublished(site: Site, inode: number): boolean;
  /** Records that another program created a directory at an image path. The server must never delete it. */
  recordForeignDirectory(site: Site, path: string): void;
  /** Returns true if a directory that another program created still occupies the path. */
  isBlocked(site: Site, path: string): boolean;
  /** Returns true if the path is a parent directory, possibly empty, that remains from a higher `num-levels`. */
  isFormerParent(site: Site, path: string): boolean;
  /** Returns true if a fault has destroyed the server's data at this path. */
  hasLost(host: string, path: string): boolean;
  /** Returns true if a fault has corrupted any image file or index on the server. */
  isDamaged(host: string): boolean;
  /** Returns true if the server's indexes are intact, so peers can fetch them. */
  isReadable(host: string): boolean;
  /**
   * Records that a fault has corrupted a file. Trees that currently contain the file may differ from their image there.
   */
  damaged(site: Site, file: string): void;
  /** Records that a fault has corrupted an index, so peers cannot fetch its image from this server. */
  indexDamaged(site: Site): void;
  /** Records that one server's disk was cloned to another, including any corruption. */
  copied(from: string, to: string): void;
  /** Records that a fault destroyed a server's images and pending uploads, either all of them or those at `path`. */
  forget(site: Site, path?: string): void;
  /** Records that a server's wall clock was stepped by `step` milliseconds. */
  clockSet(host: string, step: number): void;
};

export type TreesOptions = {
  readonly ledger: Ledger;
  /** Returns true if a server is Byzantine. */
  readonly isHostile: (host: string) => boolean;
  /** Called when the uploads that match the tree at a path have changed. */
  readonly shows: (site: Site, path: string, ids: readonly number[]) => void;
  /** Called when the tree at a path has disappeared. Returns false if the removal is not allowed. */
  readonly vanished: (site: Site, path: string, ids: readonly number[]) => boolean;
};

/**
 * A directory that another program created, originally on `host`. `mayBeDeleted` is true if the server mistakes it for its own
 * image and may delete it.
 */
type Foreign = { readonly host: string; readonly path: string; readonly mayBeDeleted?: boolean };

const EMPTY: Shown = { ids: [], isCorrupted: false };
/**
 * Matches the stage directory in a path. Damage in a stage carries over to the image, because the stage is renamed
 * without being read again.
 */
const IN_STAGE = /(^|\/)\.tmp\.([^/]+)\.[^./]+\//;

export function createTrees({ ledger, isHostile, shows, vanished }: TreesOptions): Trees {
  const shown = new Map<string, Shown>();
  const everShown = new Set<number>();
  /** Uploads of which a fault has destroyed at least one copy. */
  const forgotten = new Set<number>();
  const damages = new Set<string>();
  /**
   * Caches the last comparison for each host and path. `facts` counts the uploads and corruptions that were known at
   * the time.
   */
  const looks = new Map<
    string,
    {
      readonly subtree: Subtree;
      readonly facts: number;
      readonly keys: Site["keys"];
      readonly shown: Shown;
    }
  >();
  /** Servers with a damaged index, from which peers cannot fetch the image. */
  const unreadable = new Set<string>();

  const damagedHosts = new Set<string>();
  /** Servers that run on a clone of another server's disk, and so may hold images signed with that server's keys. */
  const adopted = new Set<string>();
  const losses = new Set<string>();
  /** Paths whose image another program has deleted. The server may not know yet, and may confirm the image again. */
  const stolen = new Set<string>();
  /**
   * By server: the inodes of files that are or were published. By host and path: the tree from which they were last
   * collected.
   */
  const inodes = new Map<string, Set<number>>();
  const noted = new Map<string, Subtree>();

  /** By server: the directories that other programs have created on its disk. */
  const foreign = new Map<string, readonly Foreign[]>();
  /** By server, all foreign directories that its disk ever had. Restoring a backup can bring any of them back. */
  const everForeign = new Map<string, readonly Foreign[]>();
  /** Number of uploads in the ledger when each server was last checked. */
  const reviewed = new Map<string, number>();
  const times = createTimes();

  const shownAt = (host: string, path: string): Shown => shown.get(placeOf(host, path)) ?? EMPTY;

  /** Returns true if the tree is a directory that another program created. */
  function isPut({ host }: Site, path: string, subtree: Subtree): boolean {
    return foreignAt(host).some((each) => each.path === path && isForeign(subtree, each.host, path));
  }

  function foreignAt(host: string): readonly Foreign[] {
    return foreign.get(host) ?? [];
  }

  function addForeign(host: string, added: readonly Foreign[]): void {
    foreign.set(host, [...foreignAt(host), ...added]);
    everForeign.set(host, [...(everForeign.get(host) ?? []), ...added]);
  }

  function leadsToPut(site: Site, inside: string): boolean {
    return foreignAt(site.host).some(({ path }) => `${insideOf(site, path)}/`.startsWith(`${inside}/`));
  }

  /**
   * Returns the uploads that match the tree at a path, if any. The result is cached until the tree or the ledger
   * changes.
   */
  function look(site: Site, path: string): Shown {
    const subtree = site.disk.subtree(site.root, insideOf(site, path));
    if (subtree === null || isPut(site, path, subtree)) return EMPTY;
    const place = placeOf(site.host, path);
    const facts = ledger.uploadsAt(path).length + damages.size;
    const { keys } = site;
    const last = looks.get(place);
    if (last !== undefined && last.subtree === subtree && last.facts === facts && last.keys === keys)
      return last.shown;
    const found = compare(site, path, subtree);
    // Reuse the previous object if the result is the same, so that an unrelated new upload does not look like a version
    // change.
    const isSame =
      last?.subtree === subtree &&
      last.shown.isCorrupted === found.isCorrupted &&
      last.shown.ids.join() === found.ids.join();
    const now = isSame ? last.shown : found;
    looks.set(place, { subtree, facts, keys, shown: now });
    return now;
  }

  function compare(site: Site, path: string, subtree: Subtree): Shown {
    const inside = insideOf(site, path);
    let spoilt = false;
    let isExact = true;
    const damage = (name: string, inode: number): boolean => {
      const known = damages.has(`${site.host} ${inode} ${inside}/${name}`);
      if (known) isExact = false;
      return known;
    };
    const here = ledger.uploadsAt(path);
    const same = here.filter((upload) => {
      isExact = true;
      const isSame = differenceOf(subtree, upload.content, damage) === null;
      spoilt ||= isSame && !isExact;
      return isSame;
    });
    const mayWrite = (key: SigningKey): boolean =>
      site.keys.includes(key) || (adopted.has(site.host) && key !== "stranger");
    const ids = same.filter(({ key }) => mayWrite(key)).map(({ id }) => id);
    if (spoilt) for (const id of ids) forgotten.add(id);
    if (ids.length > 0) return { ids, isCorrupted: spoilt };
    if (same.length > 0) {
      const strangers = same.map(({ id }) => id);
      throw new Violation(
        "unauthorised",
        `${site.host} serves ${printIds(strangers)} at ${path}, which no authorised key signed`,
      );
    }
    if (isGroup(site, path, subtree)) return EMPTY;
    const why = here.map((upload) => `not #${upload.id}: ${differenceOf(subtree, upload.content, damage)}`);
    throw new Violation("mixed_tree", `${site.host} ${path} matches no uploaded image; ${why.join("; ")}`);
  }

  /**
   * Returns true if the tree is the parent directory of deeper images, which are compared separately. Apart from those
   * images, it may contain only their ancestors, stages, and files that other programs created earlier.
   */
  function isGroup(site: Site, path: string, { kind, entries }: Subtree): boolean {
    if (kind !== "directory") return false;
    const inside = `${insideOf(site, path)}/`;
    const others = foreignAt(site.host).map((each) => each.path);
    const below = [...ledger.pathsBelow(site.key), ...others]
      .map((other) => insideOf(site, other))
      .filter((other) => other.startsWith(inside))
      .map((other) => other.slice(inside.length));
    if (below.length === 0) return false;
    const images = new Set(below);
    const leading = new Set(below.flatMap((other) => prefixesOf(other)));
    const before = foreignAt(site.host).filter((each) => each.path === path);
    const files: readonly string[] = before.map((each) => fileOfForeign(each.host, path));
    return [...entries].every(([name, entry]) => {
      if (files.includes(name)) return true;
      if (name.split("/").some((part) => part.startsWith("."))) return true;
      if (leading.has(name) && entry.kind === "directory") return true;
      return [...prefixesOf(name), name].some((part) => images.has(part));
    });
  }

  /** Checks that the directories above the images contain no stray entries. */
  function checkStray(site: Site): void {
    const inner = new Set(ledger.pathsBelow(site.key).map((path) => insideOf(site, path)));
    const leading = new Set([...inner].flatMap((path) => prefixesOf(path)));
    for (const dir of leading) {
      if (inner.has(dir)) continue; // an image from a different `num-levels`, which is compared as a whole
      for (const name of site.disk.names(site.root, dir)) {
        if (name.startsWith(".")) continue; // stages and trees awaiting deletion are hidden
        const path = dir === "" ? name : `${dir}/${name}`;
        if (!inner.has(path) && !leading.has(path) && !leadsToPut(site, path))
          throw new Violation("stray_entry", `${site.host} has the stray entry ${path} in ${site.root}`);
      }
    }
  }

  function checkForeign({ host, disk, root }: Site): void {
    for (const { host: first, path, mayBeDeleted: mayGo = false } of foreignAt(host))
      if (!mayGo && !hasForeign(disk, root, first, path))
        throw new Violation(
          "foreign_deleted",
          `${host} deleted the directory that another program created at ${path}`,
        );
  }

  /**
   * Returns the served version. The ledger does not record what a Byzantine server accepts, so it may hold an image
   * under any signature.
   */
  function versionShown({ host }: Site, { ids }: Shown): Signed | null {
    if (!isHostile(host)) return ledger.versionOf(ids);
    const versions = ids.flatMap((id) => ledger.signed.get(id) ?? []);
    return versions.reduce<Signed | null>((a, b) => (a === null || isLess(a, b) ? b : a), null);
  }

  function checkReported(site: Site, path: string, now: Shown): void {
    const place = placeOf(site.host, path);
    if (now.ids.length > 0) stolen.delete(place);
    if (stolen.has(place)) return;
    for (const id of ledger.reportedAt(site.host, path)) {
      if (now.ids.includes(id)) continue;
      const promised = ledger.signed.get(id);
      const present = versionShown(site, now);
      const kept =
        promised !== undefined &&
        present !== null &&
        (!site.append || site.isChanged) &&
        !isLess(present, promised);
      if (!kept) {
        throw new Violation(
          "acked_lost",
          `${site.host} confirmed #${id} at ${path}, but has ${printIds(now.ids)}`,
        );
      }
    }
  }

  function checkStep(site: Site, path: string, before: Shown, now: Shown): void {
    if (before.ids.length === 0) return;
    if (now.ids.length === 0) {
      if (vanished(site, path, before.ids)) return;
      throw new Violation("went_back", `${site.host} ${path} has disappeared`);
    }
    if (now.ids.some((id) => before.ids.includes(id))) return;
    const change = `${site.host} ${path} went back from ${printIds(before.ids)} to ${printIds(now.ids)}`;
    if (site.append && !site.isChanged) throw new Violation("append_replaced", change);
    // Prefer the signatures that this server accepted, because another server may have accepted a later signature of
    // the same image.
    const taken = before.ids.filter((id) => ledger.accepted.get(id)?.has(site.host));
    const older = ledger.versionOf(taken.length > 0 ? taken : before.ids);
    const newer = versionShown(site, now);
    if (older !== null && newer !== null && isLess(newer, older)) throw new Violation("went_back", change);
  }

  /**
   * Records the inodes of a published tree. A parent directory of deeper images is skipped, because it also contains
   * stages.
   */
  function noteInodes(site: Site, path: string, { ids }: Shown): void {
    const place = placeOf(site.host, path);
    const subtree = site.disk.subtree(site.root, insideOf(site, path));
    if (subtree === null || noted.get(place) === subtree) return;
    if (ids.length === 0 && !isPut(site, path, subtree)) return;
    noted.set(place, subtree);
    const known = inodes.get(site.host) ?? new Set<number>();
    inodes.set(site.host, known);
    for (const entry of subtree.entries.values()) if (entry.kind === "file") known.add(entry.inode);
  }

  /**
   * Forgets which files were published, because a power cut may undo a rename and turn a published tree back into a
   * stage.
   */
  function forgetInodes(site: Site): void {
    inodes.delete(site.host);
    for (const place of noted.keys()) if (place.startsWith(`${site.host} `)) noted.delete(place);
  }

  function review(site: Site, afterCut: boolean): void {
    reviewed.set(site.host, ledger.uploads.size);
    checkStray(site);
    checkForeign(site);
    if (afterCut) forgetInodes(site);
    for (const each of inUse(site, ledger)) reviewPaths(each, afterCut);
  }

  /**
   * A rollback matches the tree that it wants to keep even before a server has accepted it. If a commit that was
   * already running replaces this tree, the rollback does not count as having been complete on this server.
   */
  function discountOvertaken({ host }: Site, before: Shown, now: Shown): void {
    const replacement = ledger.versionOf(now.ids);
    if (replacement === null) return;
    for (const id of before.ids) {
      if (now.ids.includes(id) || ledger.accepted.get(id)?.has(host) === true) continue;
      const version = ledger.signed.get(id);
      if (version === undefined || isLess(replacement, version)) everShown.delete(id);
    }
  }

  function reviewPaths(site: Site, afterCut: boolean): void {
    for (const path of ledger.pathsBelow(site.key)) {
      const now = look(site, path);
      noteInodes(site, path, now);
      const image = now.ids.length > 0 ? site.disk.subtree(site.root, insideOf(site, path)) : null;
      times.review(site, path, image, afterCut);
      const before = shownAt(site.host, path);
      if (!afterCut) checkStep(site, path, before, now);
      if (now !== before) shows(site, path, now.ids);
      checkReported(site, path, now);
      if (now !== before) discountOvertaken(site, before, now);
      for (const id of now.ids) everShown.add(id);
      shown.set(placeOf(site.host, path), now);
    }
  }

  return {
    review,
    isCurrent: (host) => reviewed.get(host) === ledger.uploads.size,
    shownAt,
    differenceAt(site, inside, content) {
      const subtree = site.disk.subtree(site.root, inside);
      if (subtree === null) return "the path does not exist";
      return differenceOf(subtree, content, (name, inode) =>
        damages.has(`${site.host} ${inode} ${inside}/${name}`),
      );
    },
    wasEverComplete: (upload) => everShown.has(upload),
    isSafe: (upload) => everShown.has(upload) && !forgotten.has(upload),
    wasPublished: (host, inode) => inodes.get(host)?.has(inode) === true,
    isPublished: (site, inode) =>
      ledger.pathsBelow(site.key).some((path) => {
        const subtree = site.disk.subtree(site.root, insideOf(site, path));
        // If the path has too few components, it names a parent directory of images, and the stages inside it are not
        // published.
        const isImage = shownAt(site.host, path).ids.length > 0;
        return [...(subtree?.entries ?? [])].some(
          ([name, entry]) =>
            entry.kind === "file" && entry.inode === inode && (isImage || !IN_STAGE.test(name)),
        );
      }),
    recordForeignDirectory: ({ host }, path) => addForeign(host, [{ host, path }]),
    isBlocked(site, path) {
      const subtree = site.disk.subtree(site.root, insideOf(site, path));
      return subtree !== null && isPut(site, path, subtree);
    },
    isFormerParent(site, path) {
      const subtree = site.isChanged ? site.disk.subtree(site.root, insideOf(site, path)) : null;
      return subtree !== null && isGroup(site, path, subtree);
    },
    hasLost: (host, path) => losses.has(placeOf(host, path)),
    isDamaged: (host) => damagedHosts.has(host) || unreadable.has(host),
    isReadable: (host) => !unreadable.has(host),
    damaged(site, file) {
      const tree = site.disk.tree(site.root);
      const found = tree.get(file);
      if (found?.kind !== "file") return;
      damagedHosts.add(site.host);
      for (const [name, entry] of tree) {
        if (entry.kind !== "file" || entry.inode !== found.inode) continue;
        for (const each of [name, name.replace(IN_STAGE, "$1$2/")])
          damages.add(`${site.host} ${entry.inode} ${each}`);
      }
      review(site, true);
    },
    clockSet: (host, step) => times.clockSet(host, step),
    indexDamaged({ host, key }) {
      unreadable.add(host);
      for (const path of ledger.pathsBelow(key)) for (const id of shownAt(host, path).ids) forgotten.add(id);
    },
    copied(from, to) {
      adopted.add(to);
      addForeign(to, foreignAt(from));
      for (const each of damages)
        if (each.startsWith(`${from} `)) damages.add(`${to}${each.slice(from.length)}`);
      if (unreadable.has(from)) unreadable.add(to);
      if (damagedHosts.has(from)) damagedHosts.add(to);
    },
    forget(site, path) {
      for (const each of path === undefined ? ledger.pathsBelow(site.key) : [path]) {
        for (const id of shownAt(site.host, each).ids) forgotten.add(id);
        for (const id of ledger.reportedAt(site.host, each)) forgotten.add(id);
        ledger.releaseReports(site.host, each);
        losses.add(placeOf(site.host, each));
        if (path !== undefined) stolen.add(placeOf(site.host, each));
        shown.delete(placeOf(site.host, each));
        times.forget(site.host, each);
      }
      if (path !== undefined) {
        const others = foreignAt(site.host).filter((each) => each.path !== path);
        foreign.set(site.host, others);
        return;
      }
      // Look at what remains on the disk, because a server that leaves the cluster keeps its disk.
      const { host, disk, root } = site;
      // If a restored backup has a foreign directory where an image used to be, the server mistakes it for its own
      // damaged image.
      const hadImage = (at: string): boolean =>
        ledger.uploadsAt(at).some(({ id }) => ledger.accepted.get(id)?.has(host) === true);
      const kept = (everForeign.get(host) ?? [])
        .filter((each) => hasForeign(disk, root, each.host, each.path))
        .map((each) => ({ ...each, mayBeDeleted: hadImage(each.path) }));
      foreign.set(host, kept);
      ledger.releaseAcceptance(site.host);
      review(site, true);
    },
  };
}

/** Returns the server's main directory, and each of its other directories that has uploads. */
export function inUse(site: Site, ledger: Ledger): readonly Site[] {
  return [site, ...(site.otherDirectories ?? []).filter(({ key }) => ledger.pathsBelow(key).length > 0)];
}

/** Returns the server's configured directory that contains `path`. */
export function siteAt(site: Site, path: string): Site {
  return site.otherDirectories?.find(({ key }) => key === keyOf(path)) ?? site;
}

/** Returns the tree at a virtual path. The same object is returned for as long as the tree is unchanged. */
export function treeAt(site: Site, path: string): Subtree | null {
  const own = siteAt(site, path);
  return own.disk.subtree(own.root, insideOf(own, path));
}

/**
 * Converts a virtual path to a path relative to the directory's root, with one character per byte as on the simulated
 * disk.
 */
export function insideOf(site: Site, path: string): string {
  return byteStringOfText(path.slice(site.key.length + 2));
}

/** Returns the ancestors of a path. For `a/b/c`, these are the root, `a` and `a/b`. */
function prefixesOf(path: string): readonly string[] {
  const parts = path.split("/");
  return parts.map((_, at) => parts.slice(0, at).join("/"));
}

/** Describes the first difference between a tree on disk and an image, or returns null if they match. */
export function differenceOf(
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
      if (!holds(found.content, wanted.bytes) && !damage(name, found.inode))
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
const PROVEN = new WeakMap<Uint8Array, { readonly wanted: Uint8Array; readonly from: number }>();

function holds({ size, chunks: pieces }: FileBytes, wanted: Uint8Array): boolean {
  if (size !== wanted.length) return false;
  return pieces.every((piece, at) => {
    const from = at * PIECE_BYTES;
    const known = PROVEN.get(piece);
    if (known?.wanted === wanted && known.from === from) return true;
    if (!equalWords(piece, wanted.subarray(from, from + piece.length))) return false;
    PROVEN.set(piece, { wanted, from });
    return true;
  });
}
