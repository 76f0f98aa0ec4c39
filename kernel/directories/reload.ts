/**
 * Applies configuration changes to the set of served directories while the server runs.
 *
 *   new configuration -> drop removed directories, update the others -> wait until a new directory has no pending I/O
 *                     -> scan it (with retries) -> serve it, or report a problem
 *
 * Startup is a reload from an empty configuration, with two differences: it serves all directories at once or fails,
 * and after a clean shutdown it does not scrub their images.
 *
 * A directory whose root or depth changes is removed and added again. Removing a directory aborts its downloads, but
 * leaves its images and state files on the disk, just as starting without it would.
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
  if (node.runtime.phase === "stopping" || node.runtime.phase === "failed") return;
  const { directories } = node;
  forgetKeepLists(node, directories.wanted ?? node.config.directories, wanted);
  for (const key of directories.failures.keys()) problem(node, aboutDirectory(key), null);
  directories.failures.clear();
  directories.wanted = wanted;
  if (node.runtime.phase === "running") change(node, wanted); // during startup, `begin` applies the change later
}

/**
 * Discards the keep lists of changed directories, which suspends removals until the new lists are read. This must
 * happen immediately, even during startup, because the file reader reports each list only once.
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
    if (partlyRead.delete(key)) removed += 1; // it was only out of service for a rescan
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
  for (const path of node.admission.queues.keys()) if (keyOf(path) === directory.key) judgeNext(node, path);
}

function newRules(node: NodeState, { key, ...rules }: DirectoryConfig): void {
  rulesChanged(node.retention, key);
  endSeen(node, aboutUploadKeys(key));
  forgetContainedOf(node.antiEntropy, key);
  if (rules.autoClean && rules.keepListFile !== null) return;
  problem(node, `keep list of ${key}`, null);
  if (rules.autoClean) return;
  for (const path of node.catalog.sparse.keys()) if (keyOf(path) === key) setHidden(node.catalog, path, false);
}

/** Starts scanning the next directory that is waiting to be served, once it has no pending work. */
export function adoptNext(node: NodeState): void {
  const { failures: refused, scans } = node.directories;
  const coming = comingOf(node).filter(({ key }) => !refused.has(key));
  if (coming.length === 0 && refused.size === 0 && node.runtime.phase === "running")
    node.directories.wanted = null;
  // Scan one directory at a time, because two scans of the same root would run conflicting tests of atomic exchange.
  if (coming.length === 0 || isLooking(node)) return;
  const isDue = (key: string): boolean => node.now.mono >= (scans.get(key)?.at ?? 0);
  const directory = coming.find(({ key }) => isDue(key) && !isBusy(node, key));
  if (directory === undefined) return;
  const { key, root, numLevels } = directory;
  const tag = next(node.runtime.prng).toString(16);
  disk(
    node,
    { kind: "adopt", directory },
    { kind: "adopt", key, root, numLevels, tag, leftEntriesMin: node.config.limits.spareEntriesMin },
  );
}

export function isLooking({ runtime: life }: NodeState): boolean {
  for (const { kind } of life.operations.waiting.values())
    if (kind === "adopt" || kind === "recover") return true;
  return false;
}

/**
 * Returns the directories that are configured but not yet served. During startup, that is the initial configuration.
 */
function comingOf({ config, directories: { paths, wanted }, runtime: life }: NodeState): readonly DirectoryConfig[] {
  if (life.phase === "starting") return config.directories;
  return wanted?.filter(({ key }) => !paths.has(`/${key}` as VPath)) ?? [];
}

/** Returns true if the directory has disk operations, uploads, removals or deletions pending. */
function isBusy(node: NodeState, key: string): boolean {
  const isOfKey = ({ path }: { readonly path: VPath }): boolean => keyOf(path) === key;
  for (const each of node.runtime.operations.waiting.values()) if ("path" in each && isOfKey(each)) return true;
  for (const upload of node.admission.uploads.values()) if (isOfKey(upload)) return true;
  for (const removal of node.retention.running.values()) if (isOfKey(removal)) return true;
  return node.gc.oldTrees.some(isOfKey);
}

export function adopted(node: NodeState, asked: DirectoryConfig, result: DiskResult): void {
  const { wanted, failures: refused, scans, paths } = node.directories;
  const directory = comingOf(node).find((each) => isSamePlace(each, asked));
  if (directory === undefined) return; // the configuration changed again during the scan
  const { key, root } = directory;
  const before = scans.get(key);
  const after = result.ok && result.value.kind === "adopted" ? result.value : before?.inventory;
  if (after === undefined) {
    const why = failureOf(result);
    refused.set(key, why);
    if (node.runtime.phase === "starting") return begin(node);
    return problem(node, aboutDirectory(key), `cannot serve ${root}: ${wordsOfDisk(why)}`);
  }
  const inventory = before === undefined ? after : mergeScans(before.inventory, after);
  const count = before?.scans ?? 0;
  const at = againAt(node, inventory, count);
  scans.set(key, { directory, inventory, scans: count + 1, at });
  if (node.runtime.phase === "starting") return begin(node);
  if (at !== SEEN || wanted === null) return;
  const isServed = ({ key: each }: DirectoryConfig): boolean =>
    each === key || paths.has(`/${each}` as VPath);
  setDirectories(node, wanted.filter(isServed));
  const images = serve(node, [directory]);
  indexesKnown(node.gc, directory);
  // Scrub the images, since other processes may have copied or modified them while the directory was not served.
  scrubBases(
    node.scrub,
    basesOf(node.catalog).filter((base) => keyOf(base) === key),
  );
  recheckDamage(node, key);
  trace(node, "directory_added", { directory: key, images });
}

/**
 * After a rescan, scrubs previously damaged images immediately and forgets the damage of images that no longer exist.
 */
function recheckDamage(node: NodeState, key: string): void {
  const isPartial = node.directories.partlyRead.has(key);
  forgetDamage(node, key, (path) => isPartial || getEntry(node.catalog, path).committed !== null);
  for (const path of node.scrub.damaged.keys())
    if (keyOf(path) === key) scrubAgainAt(node.scrub, path, node.now.mono);
}

/**
 * Finishes startup once every directory is scanned. All are served at once, or peers would think that the others are
 * not configured.
 */
export function begin(node: NodeState): void {
  const { wasClean, wanted, failures: refused, scans } = node.directories;
  const { directories } = node.config;
  const isOpen = (key: string): boolean => !refused.has(key) && scans.get(key)?.at !== SEEN;
  if (node.runtime.phase !== "starting" || directories.some(({ key }) => isOpen(key))) return;
  const reasons = directories.flatMap(({ key }) => refused.get(key) ?? []);
  const [first] = reasons;
  if (first !== undefined)
    return startFailed(node, { ...first, detail: reasons.map(({ detail }) => detail).join("; ") });
  enter(node.runtime, "running");
  const images = serve(node, directories);
  if (wasClean === false && images > 0) trace(node, "last_run_cut", { images });
  sweepBy(node.runtime, node.now.mono);
  tellProblems(node); // log startup problems before `recovered`
  trace(node, "recovered", { images: node.catalog.images, downloads: node.downloads.running.size });
  if (node.auth.quiet === null) node.effects.push({ kind: "ready" }); // a new server first queries its peers
  if (wanted !== null) change(node, wanted); // apply a reload that arrived during startup
}

/** Loads the scan results of these directories into the catalog. Returns the number of images found. */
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
    // Ignore results for other directories, which may have running downloads.
    found.push(...scan.inventory.found.filter(({ path }) => keyOf(path) === key));
    kept.push(...scan.inventory.kept.filter(({ path }) => keyOf(path) === key));
    for (const tree of scan.inventory.left ?? []) deleteSoon(node, { ...tree, directory });
  }
  takeAll(node, found);
  takeKept(node, kept);
  roundSoon(node.gossip, node.now);
  pollSoon(node.runtime, node.now); // peers may have images that we are missing
  return found.length;
}

function noteUnread(node: NodeState, key: string, { unread }: Inventory, { mono }: Now): void {
  const { partlyRead } = node.directories;
  const since = partlyRead.get(key)?.since ?? mono;
  partlyRead.delete(key);
  if (unread.length === 0) return;
  const wait = Math.min(Math.max(LOOK_MS_MIN, mono - since), LOOK_MS_MAX);
  partlyRead.set(key, { since, rescanAt: (mono + wait) as MonoMs, unread });
}
/**
 * Limits of the delay before rescanning an unreadable directory. The delay equals the duration of the failure so far.
 */
const LOOK_MS_MIN = 8_000;
const LOOK_MS_MAX = 600_000;

/**
 * Takes a partly read directory out of service so that it is scanned again. Scanning a directory in use would mistake
 * its stages for leftovers. If some of its images are being served, this waits until the directory is readable and
 * idle. Called once per gossip round.
 */
export function lookAgain(node: NodeState): void {
  const { partlyRead, scans, wanted } = node.directories;
  if (partlyRead.size === 0 || wanted !== null) return;
  const { directories } = node.config;
  for (const directory of directories) {
    const { key } = directory;
    const known = partlyRead.get(key);
    if (known === undefined || node.now.mono < known.rescanAt || isBusy(node, key)) continue;
    const isInUse = basesOf(node.catalog).some((base) => keyOf(base) === key);
    if (isInUse && (known.isReadable !== true || !isIdle(node, key))) continue;
    // Delete spare trees before the rescan. Deletion can be slow, and the directory is out of service during the
    // rescan.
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

/**
 * Returns true if a rescan would interrupt no upload, hook or canary release. Downloads of missing images restart by
 * themselves.
 */
function isIdle({ catalog, downloads, hooks, canary }: NodeState, key: string): boolean {
  const isRestoring = ({ path, pending: promised }: Download): boolean =>
    rareAt(catalog.sparse, path).isMissing && getEntry(catalog, path).committed?.image === promised.image;
  const uploads = [...downloads.running.values()].filter((each) => !isRestoring(each));
  const paths = [...[...uploads, ...hooks.queue].map(({ path }) => path), ...hooks.running.keys()];
  return canary.running.size === 0 && paths.every((path) => keyOf(path) !== key);
}

function aboutDirectory(key: string): About {
  return `directory ${key}`;
}

export function keysChanged(node: NodeState, keys: KeyRing): void {
  putKeys(node.auth, keys);
  node.directories.areKeysChecked = false;
  // Signatures that were rejected as unknown may be valid with the new keys.
  for (const { key } of node.config.directories) endSeen(node, aboutUploadKeys(key));
  forgetAllContained(node.antiEntropy);
}

/**
 * Reports names in `upload-keys` that have no key file. Like 0.6.12, we keep running without them. Runs only after a
 * change.
 */
export function checkKeyNames(node: NodeState): void {
  if (node.directories.areKeysChecked) return;
  node.directories.areKeysChecked = true;
  for (const { key, uploadKeys } of node.config.directories) {
    const absent = uploadKeys.filter(
      (name) =>
        !node.auth.keys.named.has(name) && !node.auth.keys.ending.some((each) => each.name === name),
    );
    const about = aboutUploadKeys(key);
    if (absent.length > 0) problem(node, about, noKey(key, absent));
    else if (!node.problems.expiring.has(about)) problem(node, about, null);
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
