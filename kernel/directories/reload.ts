/**
 * A configuration that changes while the server runs. A start is the same of an empty one, except that it serves all of its
 * directories at once or fails, and that after an orderly stop their images are not read again.
 *
 *   wanted -> what goes has ended, what stays has its new rules -> nothing of a new key is on its way any more
 *          -> adopting (the disk says what is there, or cannot just now and is asked again) -> served, or a problem
 *
 * A directory that moves to another place, or has other levels, goes and comes again. One that goes leaves its images
 * and their states on the disk, as a start without it would; only what was on its way is dropped.
 */
import type { About } from "../about.ts";
import { deleteSoon } from "../chores/old-trees.ts";
import { basesOf, getEntry, setHidden } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import { forgetLineages } from "../chores/spares.ts";
import type { Download } from "../fetch/state.ts";
import type { DirectoryConfig, KeyRing } from "../config.ts";
import { askLongListsAgain } from "../gossip/view.ts";
import { type MonoMs, type Now, type VPath, keyOf } from "../ids.ts";
import { indexesKnown } from "../chores/state.ts";
import { takeKept } from "../history/history.ts";
import { happened } from "../node/facts.ts";
import { judgeNext } from "../publish/publish.ts";
import { agree, roundSoon } from "../gossip/state.ts";
import { forgetAllContained, forgetContainedOf } from "../reconcile/state.ts";
import { forgetKeepList, rulesChanged } from "../retention/state.ts";
import { scrubAgainAt, scrubBases } from "../scrub/state.ts";
import { putKeys } from "../trust/state.ts";
import type { DiskResult, FoundImage, Inventory, KeptTree } from "../storage/request.ts";
import { wordsOfDisk } from "../storage/words.ts";
import { digestOfConfigList } from "../wire/state-file.ts";
import { leaveCleanups } from "../chores/cleaning.ts";
import { againAt, mergeScans, SCANS_AGAIN_MAX, tellFound } from "./scans.ts";
import { SEEN } from "./state.ts";
import { forgetDamage, keyForgotten } from "../problems/texts.ts";
import { endSeen } from "../problems/sightings.ts";
import { tellProblems } from "../problems/telling.ts";
import { next } from "../prng.ts";
import { failureOf, startFailed, takeAll } from "./start.ts";
import { type NodeState, disk, enter, pollSoon, sweepBy, trace } from "../node/state.ts";
import { problem } from "../problems/state.ts";

export function configChanged(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  if (node.life.phase === "stopping" || node.life.phase === "failed") return;
  const { directories } = node;
  forgetKeepLists(node, directories.wanted ?? node.config.directories, wanted);
  for (const key of directories.refused.keys()) problem(node, aboutDirectory(key), null);
  directories.refused.clear();
  directories.wanted = wanted;
  if (node.life.phase === "running") change(node, wanted); // a start ends first with what it has begun with
}

/**
 * Forgets the keep lists of changed directories; until the new lists are read nothing is removed. It happens at once, also
 * during a start, since the program that reads the files reports each list only once.
 */
function forgetKeepLists(
  node: NodeState,
  before: readonly DirectoryConfig[],
  wanted: readonly DirectoryConfig[],
): void {
  for (const old of before) {
    const isSame = wanted.some((each) => isSamePlace(each, old) && each.keepListFile === old.keepListFile);
    if (isSame) continue;
    forgetKeepList(node.retention, old.key, !wanted.some(({ key }) => key === old.key));
  }
}

function change(node: NodeState, wanted: readonly DirectoryConfig[]): void {
  const before = new Map(node.config.directories.map((each) => [each.key, each]));
  const stay = wanted.filter((each) => isSamePlace(each, before.get(each.key)));
  const staying = new Set(stay.map(({ key }) => key));
  const { scans, partlyRead } = node.directories;
  let removed = before.size - stay.length;
  for (const [key, { directory }] of scans) {
    if (wanted.some((each) => isSamePlace(each, directory))) continue;
    scans.delete(key);
    forgetDamage(node, key);
    if (partlyRead.delete(key)) removed += 1; // it was out of service only for a rescan
  }
  setDirectories(node, stay);
  for (const each of before.values()) {
    if (staying.has(each.key)) continue;
    drop(node, each);
    forgetDamage(node, each.key);
  }
  leaveCleanups(node);
  for (const each of stay) {
    const old = before.get(each.key);
    if (old !== undefined && JSON.stringify(old) !== JSON.stringify(each)) newRules(node, each);
  }
  trace(node, "config_changed", { directories: wanted.length, added: wanted.length - stay.length, removed });
}

function isSamePlace(a: DirectoryConfig, b: DirectoryConfig | undefined): boolean {
  return a.key === b?.key && a.root === b.root && a.numLevels === b.numLevels;
}

function setDirectories(node: NodeState, directories: readonly DirectoryConfig[]): void {
  const paths = directories.map(({ key }) => `/${key}` as VPath);
  node.config = { ...node.config, directories };
  node.directories.paths = new Set(paths);
  node.directories.digest = digestOfConfigList(paths);
  node.directories.areKeysChecked = false;
  agree(node.gossip, null);
  askLongListsAgain(node.gossip.view);
}

function drop(node: NodeState, directory: DirectoryConfig): void {
  happened(node, { kind: "directory_gone", directory });
  for (const path of node.publish.turns.keys()) if (keyOf(path) === directory.key) judgeNext(node, path);
}

function newRules(node: NodeState, { key, ...rules }: DirectoryConfig): void {
  rulesChanged(node.retention, key);
  endSeen(node, aboutUploadKeys(key));
  forgetContainedOf(node.reconcile, key);
  if (rules.autoClean && rules.keepListFile !== null) return;
  problem(node, `keep list of ${key}`, null);
  if (rules.autoClean) return;
  for (const path of node.catalog.rare.keys()) if (keyOf(path) === key) setHidden(node.catalog, path, false);
}

/** Asks the disk for the next directory that is to be served, once nothing else is under way there. */
export function adoptNext(node: NodeState): void {
  const { refused, scans } = node.directories;
  const coming = comingOf(node).filter(({ key }) => !refused.has(key));
  if (coming.length === 0 && refused.size === 0 && node.life.phase === "running")
    node.directories.wanted = null;
  // One after the other: two of one place would try its exchange at once.
  if (coming.length === 0 || isLooking(node)) return;
  const isDue = (key: string): boolean => node.now.mono >= (scans.get(key)?.at ?? 0);
  const directory = coming.find(({ key }) => isDue(key) && !isBusy(node, key));
  if (directory === undefined) return;
  const { key, root, numLevels } = directory;
  const tag = next(node.life.prng).toString(16);
  disk(
    node,
    { kind: "adopt", directory },
    { kind: "adopt", key, root, numLevels, tag, leftEntriesMin: node.config.limits.spareEntriesMin },
  );
}

export function isLooking({ life }: NodeState): boolean {
  for (const { kind } of life.operations.waiting.values())
    if (kind === "adopt" || kind === "recover") return true;
  return false;
}

/** What is to be served and is not yet. A start ends first with what it has begun with. */
function comingOf({ config, directories: { paths, wanted }, life }: NodeState): readonly DirectoryConfig[] {
  if (life.phase === "starting") return config.directories;
  return wanted?.filter(({ key }) => !paths.has(`/${key}` as VPath)) ?? [];
}

/** Something of this key is still on its way to the disk. */
function isBusy(node: NodeState, key: string): boolean {
  const isOfKey = ({ path }: { readonly path: VPath }): boolean => keyOf(path) === key;
  for (const each of node.life.operations.waiting.values()) if ("path" in each && isOfKey(each)) return true;
  for (const upload of node.publish.uploads.values()) if (isOfKey(upload)) return true;
  for (const removal of node.retention.running.values()) if (isOfKey(removal)) return true;
  return node.chores.oldTrees.some(isOfKey);
}

export function adopted(node: NodeState, asked: DirectoryConfig, result: DiskResult): void {
  const { wanted, refused, scans, paths } = node.directories;
  const directory = comingOf(node).find((each) => isSamePlace(each, asked));
  if (directory === undefined) return; // it was changed again meanwhile
  const { key, root } = directory;
  const before = scans.get(key);
  const after = result.ok && result.value.kind === "adopted" ? result.value : before?.inventory;
  if (after === undefined) {
    const why = failureOf(result);
    refused.set(key, why);
    if (node.life.phase === "starting") return begin(node);
    return problem(node, aboutDirectory(key), `cannot serve ${root}: ${wordsOfDisk(why)}`);
  }
  const inventory = before === undefined ? after : mergeScans(before.inventory, after);
  const count = before?.scans ?? 0;
  const at = againAt(node, inventory, count);
  scans.set(key, { directory, inventory, scans: count + 1, at });
  if (node.life.phase === "starting") return begin(node);
  if (at !== SEEN || wanted === null) return;
  const isServed = ({ key: each }: DirectoryConfig): boolean =>
    each === key || paths.has(`/${each}` as VPath);
  setDirectories(node, wanted.filter(isServed));
  const images = serve(node, [directory]);
  indexesKnown(node.chores, directory);
  // Other programs may have copied or changed the images while no server served them.
  scrubBases(
    node.scrub,
    basesOf(node.catalog).filter((base) => keyOf(base) === key),
  );
  recheckDamage(node, key);
  trace(node, "directory_added", { directory: key, images });
}

/** After a rescan, images that were damaged before it are read again at once. Damage of images that are gone is forgotten. */
function recheckDamage(node: NodeState, key: string): void {
  const isPartial = node.directories.partlyRead.has(key);
  forgetDamage(node, key, (path) => isPartial || getEntry(node.catalog, path).committed !== null);
  for (const path of node.scrub.damaged.keys())
    if (keyOf(path) === key) scrubAgainAt(node.scrub, path, node.now.mono);
}

/** Serves all directories at once, when each was looked at: peers would take the others for not configured. */
export function begin(node: NodeState): void {
  const { wasClean, wanted, refused, scans } = node.directories;
  const { directories } = node.config;
  const isOpen = (key: string): boolean => !refused.has(key) && scans.get(key)?.at !== SEEN;
  if (node.life.phase !== "starting" || directories.some(({ key }) => isOpen(key))) return;
  const reasons = directories.flatMap(({ key }) => refused.get(key) ?? []);
  const [first] = reasons;
  if (first !== undefined)
    return startFailed(node, { ...first, detail: reasons.map(({ detail }) => detail).join("; ") });
  enter(node.life, "running");
  const images = serve(node, directories);
  if (wasClean === false && images > 0) trace(node, "last_run_cut", { images });
  sweepBy(node.life, node.now.mono);
  tellProblems(node); // what was found comes before it
  trace(node, "recovered", { images: node.catalog.images, downloads: node.downloads.running.size });
  if (node.trust.quiet === null) node.out.push({ kind: "ready" }); // a new server asks the others first
  if (wanted !== null) change(node, wanted); // what has changed meanwhile
}

/** How many images the disk has there. */
function serve(node: NodeState, coming: readonly DirectoryConfig[]): number {
  const found: FoundImage[] = [];
  const kept: KeptTree[] = [];
  for (const directory of coming) {
    const { key } = directory;
    const scan = node.directories.scans.get(key);
    if (scan === undefined) continue;
    node.directories.scans.delete(key);
    tellFound(node, scan.inventory);
    noteUnread(node, key, scan.inventory, node.now);
    // Of another key there may be downloads that run.
    found.push(...scan.inventory.found.filter(({ path }) => keyOf(path) === key));
    kept.push(...scan.inventory.kept.filter(({ path }) => keyOf(path) === key));
    for (const tree of scan.inventory.left ?? []) deleteSoon(node, { ...tree, directory });
  }
  takeAll(node, found);
  takeKept(node, kept);
  roundSoon(node.gossip, node.now);
  pollSoon(node.life, node.now); // a peer may have more
  return found.length;
}

function noteUnread(node: NodeState, key: string, { unread }: Inventory, { mono }: Now): void {
  const { partlyRead } = node.directories;
  const since = partlyRead.get(key)?.since ?? mono;
  partlyRead.delete(key);
  if (unread.length === 0) return;
  const wait = Math.min(Math.max(LOOK_MS_MIN, mono - since), LOOK_MS_MAX);
  partlyRead.set(key, { since, againAt: (mono + wait) as MonoMs, unread });
}
/** For as long as the disk has failed, within bounds: a disk that works again needs no restart. */
const LOOK_MS_MIN = 8_000;
const LOOK_MS_MAX = 600_000;

/**
 * Once a round: takes a partly read directory out of service, so that it is adopted again. A scan of a directory in use would mistake
 * stages for leftovers. If some of its images are being served, this waits until the directory is readable and idle.
 */
export function lookAgain(node: NodeState): void {
  const { partlyRead, scans, wanted } = node.directories;
  if (partlyRead.size === 0 || wanted !== null) return;
  const { directories } = node.config;
  for (const directory of directories) {
    const { key } = directory;
    const known = partlyRead.get(key);
    if (known === undefined || node.now.mono < known.againAt || isBusy(node, key)) continue;
    const isInUse = basesOf(node.catalog).some((base) => keyOf(base) === key);
    if (isInUse && (known.isReadable !== true || !isIdle(node, key))) continue;
    // Spares are deleted first: that may take long, and the directory would not be served meanwhile.
    if (forgetLineages(node, (each) => each.key === key)) continue;
    keyForgotten(node, key);
    node.directories.wanted = directories;
    const inventory = { found: [], kept: [], problems: [], unread: known.unread, complete: true };
    scans.set(key, { directory, inventory, scans: SCANS_AGAIN_MAX, at: node.now.mono });
    setDirectories(
      node,
      directories.filter((each) => each !== directory),
    );
    if (!isInUse) return;
    drop(node, directory);
    return leaveCleanups(node);
  }
}

/** No accepted upload, hook or canary release would be interrupted. A download that restores a missing image starts again by itself. */
function isIdle({ catalog, downloads, hooks, canary }: NodeState, key: string): boolean {
  const isRestoring = ({ path, promised }: Download): boolean =>
    rareAt(catalog.rare, path).isMissing && getEntry(catalog, path).committed?.image === promised.image;
  const uploads = [...downloads.running.values()].filter((each) => !isRestoring(each));
  const paths = [...[...uploads, ...hooks.due].map(({ path }) => path), ...hooks.running.keys()];
  return canary.running.size === 0 && paths.every((path) => keyOf(path) !== key);
}

function aboutDirectory(key: string): About {
  return `directory ${key}`;
}

export function keysChanged(node: NodeState, keys: KeyRing): void {
  putKeys(node.trust, keys);
  node.directories.areKeysChecked = false;
  // What no key had signed may be signed by a new one.
  for (const { key } of node.config.directories) endSeen(node, aboutUploadKeys(key));
  forgetAllContained(node.reconcile);
}

/** Names in `upload-keys` that no key has: 0.6.12 goes on without them, and so do we. Once a round, when it may differ. */
export function checkKeyNames(node: NodeState): void {
  if (node.directories.areKeysChecked) return;
  node.directories.areKeysChecked = true;
  for (const { key, uploadKeys } of node.config.directories) {
    const absent = uploadKeys.filter(
      (name) =>
        !node.trust.keys.named.has(name) && !node.trust.keys.ending.some((each) => each.name === name),
    );
    const about = aboutUploadKeys(key);
    if (absent.length > 0) problem(node, about, noKey(key, absent));
    else if (!node.problems.sightings.has(about)) problem(node, about, null);
  }
}

function aboutUploadKeys(key: string): About {
  return `upload-keys of ${key}`;
}

function noKey(key: string, absent: readonly string[]): string {
  const whole = absent.find((name) => name.endsWith(".key"));
  if (whole !== undefined)
    return `upload-keys in configs/${key}.yaml lists ${whole}: write the name without the .key extension`;
  const files = absent.map((name) => `keys/${name}.key`).join(", ");
  return `missing key file ${files}: add the public key there, or remove its name from upload-keys in configs/${key}.yaml`;
}
