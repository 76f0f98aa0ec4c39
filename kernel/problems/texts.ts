/**
 * Builds the messages of problems about images and directories, and clears those problems when the image is replaced or
 * removed, or the directory is no longer served.
 */
import type { About } from "../about.ts";
import { endMissing, getEntry, headOf } from "../catalog/catalog.ts";
import { rareAt } from "../catalog/rare.ts";
import type { DirectoryConfig } from "../config.ts";
import { type Address, type MonoMs, type Now, type VPath, keyOf, levelOf } from "../ids.ts";
import type { Upload } from "../publish/state.ts";
import { scrubForget } from "../scrub/state.ts";
import type { RootName } from "../storage/call.ts";
import type { StartCheck } from "../storage/start-checks.ts";
import { rfc3339 } from "../rfc3339.ts";
import { type DISK_WORDS, wordsOfDisk } from "../storage/words.ts";
import { avoidFor } from "../downloads/avoided.ts";
import { tellSeen } from "./sightings.ts";
import type { NodeState } from "../node/state.ts";
import { problem, type StartFinding } from "./state.ts";

export function aboutImages(key: string): About {
  return `images of ${key}`;
}

/** Records that an image missing at startup was restored or abandoned. Returns false if the image was not missing. */
export function missingOver(node: NodeState, path: VPath): boolean {
  if (!endMissing(node.catalog, path)) return false;
  const key = keyOf(path);
  for (const [other, { isMissing }] of node.catalog.sparse) if (isMissing && keyOf(other) === key) return true;
  problem(node, aboutImages(key), null);
  return true;
}

/** Reports a startup finding. All findings about the same path or directory are combined into one problem. */
export function tellStart(
  node: NodeState,
  part: string,
  found: string,
  check: StartCheck | null = null,
): void {
  const about = aboutStart(part);
  const text = found.startsWith(`${part}: `) ? found.slice(part.length + 2) : found;
  const before = node.problems.list.has(about) ? (node.problems.startFindings.get(about) ?? []) : [];
  if (before.length >= START_FINDINGS_MAX) return;
  const dueAt = (node.now.mono + FIRST_CHECK_MS) as MonoMs;
  setStartFindings(node, about, [...before, { text, check, failures: 0, dueAt }]);
}
const FIRST_CHECK_MS = 1_000;
/** Maximum number of startup findings per path or directory. The next startup finds any others. */
const START_FINDINGS_MAX = 1_000;
const START_CHARACTERS_MAX = 1_000;

/** Rebuilds a startup problem's message from its findings, or clears the problem if there are none. */
export function setStartFindings(node: NodeState, about: About, findings: readonly StartFinding[]): void {
  let what: string | null = null;
  for (const { text } of findings) {
    if (what === null) what = text;
    else if (what.length >= START_CHARACTERS_MAX) break;
    else if (!what.includes(text)) what = `${what}; ${text}`;
  }
  problem(node, about, what);
  if (node.problems.list.has(about)) node.problems.startFindings.set(about, findings);
  else node.problems.startFindings.delete(about);
}

function aboutStart(part: string): About {
  return `start: ${part}`;
}

/** Returns the label under which startup findings about a root directory are reported. */
export function partOfRoot(root: RootName): string {
  return `directory ${root}`;
}

/** Clears the startup problem of a path. */
export function startMended(node: NodeState, path: VPath): void {
  problem(node, aboutStart(path), null);
}

/** Clears the startup problem of a root directory, after an image was stored there or it is no longer served. */
export function directoryMended(node: NodeState, root: RootName): void {
  problem(node, aboutStart(partOfRoot(root)), null);
}

/** Clears the problems of failed removals that are no longer needed. Called once per gossip round. */
export function removalsOver(node: NodeState): void {
  const { catalog } = node;
  for (const about of node.problems.list.keys()) {
    if (!about.startsWith(REMOVAL)) continue;
    const path = about.slice(REMOVAL.length) as VPath;
    const isWanted = rareAt(catalog.sparse, path).isHidden || getEntry(catalog, path).work === "removing";
    if (!isWanted) problem(node, about, null);
  }
}
const REMOVAL = "removal of ";

/** Reports that a peer sent a listing that cannot be parsed. */
export function listingUnreadable(
  node: NodeState,
  base: VPath,
  { address, code }: { readonly address: Address; readonly code: string },
): void {
  const what = `${address} sent an invalid listing (${code}): upgrade or restart that server`;
  tellSeen(node, `listing of ${base}`, what);
}

/** Reports that a peer uses a different `num-levels` for this directory. */
export function levelsDiffer(
  node: NodeState,
  { key, numLevels }: DirectoryConfig,
  { address, base }: { readonly address: Address; readonly base: VPath },
): void {
  const theirs = `${address} stores this base directory with num-levels ${levelOf(base) + 1}`;
  const what = `${theirs}, but this server uses ${numLevels}, so its versions are not replicated: use the same num-levels on all servers`;
  tellSeen(node, `num-levels of ${key}`, what);
}

/** Forgets the damage that scrubbing found in a directory, except at the paths for which `isKept` returns true. */
export function forgetDamage(
  node: NodeState,
  key: string,
  isKept: (path: VPath) => boolean = () => false,
): void {
  const isOver = (path: VPath): boolean => keyOf(path) === key && !isKept(path);
  for (const path of node.scrub.damaged.keys()) if (isOver(path)) scrubForget(node.scrub, path);
  for (const about of node.problems.list.keys())
    if (about.startsWith("damage of ") && isOver(about.slice("damage of ".length) as VPath))
      problem(node, about, null);
}

/**
 * Clears the problems of a directory that is no longer served. Damage must survive a rescan, so `forgetDamage` clears
 * it separately.
 */
export function keyForgotten(node: NodeState, key: string): void {
  const own = [`download /${key}/`, `removal of /${key}/`, `start: /${key}/`, `listing of /${key}/`];
  const ofKey: readonly About[] = [
    aboutStart(`/${key}`),
    aboutImages(key),
    `listing of /${key}`,
    `upload-keys of ${key}`,
    `num-levels of ${key}`,
  ];
  for (const about of ofKey) problem(node, about, null);
  for (const about of node.problems.list.keys())
    if (own.some((each) => about.startsWith(each))) problem(node, about, null);
}

/** Disk errors that persist until an operator intervenes. A full disk is reported separately. */
const OBSTACLES: readonly string[] = [
  "already_exists",
  "missing",
  "not_a_directory",
  "is_a_link",
  "images_of_other_levels",
  "name_too_long",
  "not_permitted",
  "read_only",
  "catalog_full",
] satisfies (keyof typeof DISK_WORDS)[];

/**
 * Reports that the disk rejected a peer's version, and backs off. Peers offer an image several times per second, and
 * each attempt would fail. The backoff equals the duration of the failure so far, within limits.
 */
export function offerRefused(node: NodeState, { path, version }: Upload, code: string): void {
  if (!OBSTACLES.includes(code)) return;
  const avoid = (restMs: number): void =>
    avoidFor(node.downloads, path, version, (node.now.mono + restMs) as MonoMs);
  if (isHere(node, path, version)) return avoid(REST_MS_MAX);
  const about: About = `download ${path}`;
  const why = wordsOfDisk({ code, detail: "" });
  const what = `other servers have this version, but this server cannot store it: ${why}; the server retries automatically`;
  // Replace the message: only the latest error applies.
  if (node.problems.list.get(about) !== what) problem(node, about, null);
  const since = tellSeen(node, about, what);
  avoid(since === null ? REST_MS_MAX : Math.min(Math.max(REST_MS, node.now.mono - since), REST_MS_MAX));
}
const REST_MS = 1_000;
/** Maximum retry backoff, which is also the longest delay after an operator has fixed the cause. */
const REST_MS_MAX = 120_000;

/**
 * Returns true if the image is already stored or pending, so that only an extra signature was rejected, which is
 * harmless.
 */
function isHere({ catalog }: NodeState, path: VPath, { image }: Upload["version"]): boolean {
  return headOf(getEntry(catalog, path))?.image === image;
}

/**
 * Reports a peer's version that has no valid signature. It is one problem per directory, since a peer can list any
 * number of names.
 */
export function offerUnsigned(node: NodeState, { path, version }: Upload): void {
  if (isHere(node, path, version)) return;
  const about: About = `upload-keys of ${keyOf(path)}`;
  // A missing key file is already reported and may be the cause.
  if (node.problems.list.has(about) && !node.problems.expiring.has(about)) return;
  const signed = rfc3339(version.timestamp).slice(0, 16).replace("T", " ");
  const what = `${path}: another server has a version signed on ${signed} UTC, but not by any key that was valid on this server at that time`;
  const retired = `if you removed the key, add it to retired-keys/master.key (or to retired-keys/NAME.key if it was in keys/NAME.key) as: ${lineOfRetired(version.timestamp, node.now)}`;
  tellSeen(node, about, `${what}: ${retired}; otherwise give all servers the same keys and upload-keys`);
}

/**
 * Returns an example `retired-keys` line. The expiry date denotes midnight, so the next midnight is the earliest that
 * covers the signature.
 */
function lineOfRetired(timestamp: number, { wall }: Now): string {
  const midnight = (Math.floor(Math.max(timestamp, wall) / DAY_MS) + 1) * DAY_MS;
  return `expiry-time="${rfc3339(midnight).slice(0, 10).replaceAll("-", "")}Z" ssh-ed25519 AAAA...`;
}
const DAY_MS = 86_400_000;
