/** What each path of each server shows, by a walker of its own: whole images, never older ones, and nothing else. */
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

/** A server's images: the root of the directory whose key is `key`. */
export type Site = {
  readonly host: string;
  readonly disk: SimDisk;
  readonly key: string;
  readonly root: RootName;
  /**
   * As it is configured: a path keeps its first image; components of its paths, 0 where it serves none; keys that may
   * write, or might before.
   */
  readonly append: boolean;
  readonly levels: number;
  readonly keys: readonly SigningKey[];
  /** Those of them that have counted without an end, all the time. */
  readonly lasting: readonly SigningKey[];
  /** Whether it takes from others what this key has signed then, in milliseconds since 1970. */
  readonly takes: (key: SigningKey, timestamp: number) => boolean;
  /** Its configuration or its keys were others before: what was accepted under those may be here, or come. */
  readonly isChanged: boolean;
  readonly clean: CleanRules | null;
  /** It plays a server of 0.6.12. */
  readonly isOld: boolean;
  /** Its file system takes two names for one that differ in case. */
  readonly folds: boolean;
  /** Commands for each version; null: it has none. */
  readonly hooks: HookRules | null;
  /** Its wall clock, in milliseconds since 1970. */
  readonly wall: () => number;
  /** Other directories of its server. */
  readonly beside?: readonly Site[];
};

/** What a path shows: uploads of equal content cannot be told apart. */
export type Shown = {
  readonly ids: readonly number[];
  /** A fault has changed it: no server can take all of it from here. */
  readonly spoilt: boolean;
};

export type Trees = {
  /** After anything that may have changed names there. `afterCut`: it may go back to what was reported. */
  review(site: Site, afterCut: boolean): void;
  /** No upload has come since the last review: what is shown may be another one of the same image. */
  isCurrent(host: string): boolean;
  /** As it was when it was last reviewed. */
  shownAt(host: string, path: string): Shown;
  /** How a directory of a server differs from an image, in words; null where only a fault has changed it. */
  differenceAt(site: Site, inside: string, content: Content): string | null;
  /** Whether an upload was ever whole anywhere. */
  wasWhole(upload: number): boolean;
  /** Whether it was, and no server has lost it by a fault since. */
  isSafe(upload: number): boolean;
  /** Whether a file is or was part of a visible image, since the power was cut last. */
  wasShown(host: string, inode: number): boolean;
  /** Whether a file is part of an image that is visible just now. */
  isShownNow(site: Site, inode: number): boolean;
  /** Others have put a directory there: it is never deleted. */
  put(site: Site, path: string): void;
  /** Whether that still stands there. */
  isBlocked(site: Site, path: string): boolean;
  /** Whether the path is a parent directory, possibly empty, that remains from a higher `num-levels`. */
  isFormerParent(site: Site, path: string): boolean;
  /** Whether a fault has taken what a path had. */
  hasLost(host: string, path: string): boolean;
  /** Whether a fault has changed what a server reads. */
  isDamaged(host: string): boolean;
  /** Whether the index of what is there can be asked for. */
  isReadable(host: string): boolean;
  /** A file of a site is not what it was, by a fault: where it is visible now it may be as it is. */
  damaged(site: Site, file: string): void;
  /** An index of a site is not what it was, by a fault: no server can learn from there what is in its image. */
  indexDamaged(site: Site): void;
  /** One server's disk becomes a copy of another's: what faults did to that is here, too. */
  copied(from: string, to: string): void;
  /** What a site had and had promised is gone, by a fault: all of it, or what is at one path. */
  forget(site: Site, path?: string): void;
  /** A wall clock was set by so many milliseconds. */
  clockSet(host: string, step: number): void;
};

export type TreesOptions = {
  readonly ledger: Ledger;
  /** Whether a server lies. */
  readonly isHostile: (host: string) => boolean;
  /** A path shows something else than before. */
  readonly shows: (site: Site, path: string, ids: readonly number[]) => void;
  /** What a path has shown is gone: false where it may not. */
  readonly vanished: (site: Site, path: string, ids: readonly number[]) => boolean;
};

/** A directory that others have put at a path, first on the disk of this server. `mayGo`: the server takes it for its own image. */
type Foreign = { readonly host: string; readonly path: string; readonly mayGo?: boolean };

const EMPTY: Shown = { ids: [], spoilt: false };
/** What is in a stage gets the name of its image without being read again. */
const IN_STAGE = /(^|\/)\.tmp\.([^/]+)\.[^./]+\//;

export function createTrees({ ledger, isHostile, shows, vanished }: TreesOptions): Trees {
  const shown = new Map<string, Shown>();
  const everShown = new Set<number>();
  /** Uploads that some server has lost by a fault. */
  const forgotten = new Set<number>();
  const damages = new Set<string>();
  /** What a place showed when it was last compared, and how many facts that was judged by. */
  const looks = new Map<
    string,
    {
      readonly subtree: Subtree;
      readonly facts: number;
      readonly keys: Site["keys"];
      readonly shown: Shown;
    }
  >();
  /** Servers with a damaged index: no peer can get its image from them. */
  const unreadable = new Set<string>();

  const damagedHosts = new Set<string>();
  /** Servers with the disk of another, whose keys may have been others. */
  const adopted = new Set<string>();
  const losses = new Set<string>();
  /** Where another program has deleted an image and none has come back: its server may not know, and report it once more. */
  const stolen = new Set<string>();
  /** Of files that are or were visible, by server; and the trees that they were noted of, by place. */
  const inodes = new Map<string, Set<number>>();
  const noted = new Map<string, Subtree>();

  /** By server, directories that others have put on its disk. */
  const foreign = new Map<string, readonly Foreign[]>();
  /** By server, all foreign directories that its disk ever had. Restoring a backup can bring any of them back. */
  const everForeign = new Map<string, readonly Foreign[]>();
  /** How many uploads there were when a server was looked at last. */
  const reviewed = new Map<string, number>();
  const times = createTimes();

  const shownAt = (host: string, path: string): Shown => shown.get(placeOf(host, path)) ?? EMPTY;

  /** A directory that others have put there, and not the server. */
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

  /** Which uploads a path shows now: none when it is empty. Compared again only when something may differ. */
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
    // An upload that has come meanwhile is no change of what is shown.
    const isSame =
      last?.subtree === subtree &&
      last.shown.spoilt === found.spoilt &&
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
    if (ids.length > 0) return { ids, spoilt };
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
   * It is the folder of images of other levels, each of which is compared for itself. Beside them there are only folders that
   * lead to them, stages, and what others had put there before.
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

  /** In the directories that lead to images is nothing else; what is in an image is compared with it. */
  function checkStray(site: Site): void {
    const inner = new Set(ledger.pathsBelow(site.key).map((path) => insideOf(site, path)));
    const leading = new Set([...inner].flatMap((path) => prefixesOf(path)));
    for (const dir of leading) {
      if (inner.has(dir)) continue; // an image of other levels, which is compared as a whole
      for (const name of site.disk.names(site.root, dir)) {
        if (name.startsWith(".")) continue; // stages, trash: not visible as images
        const path = dir === "" ? name : `${dir}/${name}`;
        if (!inner.has(path) && !leading.has(path) && !leadsToPut(site, path))
          throw new Violation("stray_entry", `${site.host} has the stray entry ${path} in ${site.root}`);
      }
    }
  }

  function checkForeign({ host, disk, root }: Site): void {
    for (const { host: first, path, mayGo = false } of foreignAt(host))
      if (!mayGo && !hasForeign(disk, root, first, path))
        throw new Violation(
          "foreign_deleted",
          `${host} deleted the directory that another program created at ${path}`,
        );
  }

  /** The ledger does not record what a lying server accepts, so such a server may hold an image under any of its signatures. */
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
    // Another may have taken a later signing of what was shown here.
    const taken = before.ids.filter((id) => ledger.accepted.get(id)?.has(site.host));
    const older = ledger.versionOf(taken.length > 0 ? taken : before.ids);
    const newer = versionShown(site, now);
    if (older !== null && newer !== null && isLess(newer, older)) throw new Violation("went_back", change);
  }

  /** Not of a folder with images of other levels, where stages are: each image is noted by its own path. */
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

  /** A cut may have brought a stage back from under its name: then it is one again. */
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
   * A rollback matches the tree that it wants to keep even before a server has accepted it. If a commit that was already running
   * replaces this tree, the server never held it for the rollback.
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
    wasWhole: (upload) => everShown.has(upload),
    isSafe: (upload) => everShown.has(upload) && !forgotten.has(upload),
    wasShown: (host, inode) => inodes.get(host)?.has(inode) === true,
    isShownNow: (site, inode) =>
      ledger.pathsBelow(site.key).some((path) => {
        const subtree = site.disk.subtree(site.root, insideOf(site, path));
        // An upload with too few path components names a directory of images. The stages in it are not visible.
        const isImage = shownAt(site.host, path).ids.length > 0;
        return [...(subtree?.entries ?? [])].some(
          ([name, entry]) =>
            entry.kind === "file" && entry.inode === inode && (isImage || !IN_STAGE.test(name)),
        );
      }),
    put: ({ host }, path) => addForeign(host, [{ host, path }]),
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
      // A server that leaves keeps its disk.
      const { host, disk, root } = site;
      // Where an image was and an older copy of the disk has such a directory, the server takes that for its damaged image.
      const hadImage = (at: string): boolean =>
        ledger.uploadsAt(at).some(({ id }) => ledger.accepted.get(id)?.has(host) === true);
      const kept = (everForeign.get(host) ?? [])
        .filter((each) => hasForeign(disk, root, each.host, each.path))
        .map((each) => ({ ...each, mayGo: hadImage(each.path) }));
      foreign.set(host, kept);
      ledger.releaseAcceptance(site.host);
      review(site, true);
    },
  };
}

/** A site, and the other directories of its server for which something was uploaded. */
export function inUse(site: Site, ledger: Ledger): readonly Site[] {
  return [site, ...(site.beside ?? []).filter(({ key }) => ledger.pathsBelow(key).length > 0)];
}

/** The directory of the same server that a path belongs to. */
export function siteAt(site: Site, path: string): Site {
  return site.beside?.find(({ key }) => key === keyOf(path)) ?? site;
}

/** The same object as long as nothing of it has changed. */
export function treeAt(site: Site, path: string): Subtree | null {
  const own = siteAt(site, path);
  return own.disk.subtree(own.root, insideOf(own, path));
}

/** The path in a base directory, one byte a character as on disks. */
export function insideOf(site: Site, path: string): string {
  return byteStringOfText(path.slice(site.key.length + 2));
}

/** `a/b/c`: the root, `a` and `a/b`. */
function prefixesOf(path: string): readonly string[] {
  const parts = path.split("/");
  return parts.map((_, at) => parts.slice(0, at).join("/"));
}

/** The first difference between a visible tree and an image, in words, or null. */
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

/** Pieces are never changed, and disks share them: what is compared with one is compared once. */
const PROVEN = new WeakMap<Uint8Array, { readonly wanted: Uint8Array; readonly from: number }>();

function holds({ size, pieces }: FileBytes, wanted: Uint8Array): boolean {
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
