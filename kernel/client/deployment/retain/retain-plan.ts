/**
 * Plans the images of a deployment with `retain`, from the current version (the base) and the new build.
 *
 *   interim = the base's own files  + the build's assets + unexpired retained files
 *   next    = the build's own files + the base's assets  + unexpired retained files
 *
 * An asset is a file that matches the patterns. Both images contain the assets of both builds, so a page from either one
 * finds its assets on a server that serves either one. The interim image is also the version that a rollback restores.
 */
import { blake2b } from "@noble/hashes/blake2.js";
import { sha512_256 } from "@noble/hashes/sha2.js";
import ignore from "ignore";
import { type ByteString, textOfByteString, toHex } from "../../../core/base/text.ts";
import { findLeaf, firstBlockOf, pathOf } from "../../../core/index/accessors.ts";
import type { IndexBody } from "../../../core/index/builder.ts";
import { printIndexWithoutFooter } from "../../../core/index/format/print.ts";
import type { ImageId } from "../../../core/model/ids.ts";
import { KIND_DIRECTORY } from "../../../core/index/packed.ts";
import {
  isInManifest,
  manifestTreeOf,
  ownTreeOf,
  readManifest,
  type RetainedFiles,
  type RetainManifest,
  type RetainPolicy,
  hasSameFile,
} from "../../../core/index/retain-manifest.ts";
import { obstacleAt, overlay } from "../../../core/index/trees/overlay.ts";
import { isSameTree } from "../../../core/index/trees/same-tree.ts";
import { selectEntries } from "../../../core/index/trees/select.ts";
import type { PreparedTree, SourceBlockRange } from "../../upload/uploader.ts";

export type RetainInput = {
  /** The current version, or null if nothing is to be retained from it. */
  readonly base: IndexBody | null;
  /** The build's own files. */
  readonly build: IndexBody;
  readonly policy: RetainPolicy;
  /** When the base went live on the last server, and the current time, in Unix milliseconds. */
  readonly liveSince: number;
  readonly now: number;
  /** True if the build comes from a kept version, as in a rollback. */
  readonly isDerived: boolean;
  /** An excluded file is not retained. */
  readonly isExcluded?: (path: ByteString) => boolean;
};

export type RetainPlan = {
  /** The image that every server must serve first, or null if the base already has the build's assets. */
  readonly interim: IndexBody | null;
  /** False if the interim image only restarts the period of assets that the base already has. */
  readonly addsAssets: boolean;
  readonly next: IndexBody;
  /** True if the base has the same build, so that no page changes. */
  readonly isSameBuild: boolean;
  /** The assets whose name the base has with other content. */
  readonly reusedNames: readonly ByteString[];
  readonly assetCount: number;
};

/** Returns a test that gives undefined if no pattern matches a file. A pattern that matches a directory covers all its files. */
function createPatternTest(
  patterns: readonly string[],
): (path: ByteString) => "asset" | "negated" | undefined {
  // Each pattern has its own matcher, because gitignore cannot negate a file in a directory that an earlier one matched.
  const matchers = patterns.map((pattern) => ({
    verdict: pattern.startsWith("!") ? ("negated" as const) : ("asset" as const),
    files: ignore({ ignorecase: false, allowRelativePaths: true }).add(pattern.replace(/^!/, "")),
  }));
  return (path) => {
    const relative = (textOfByteString(path) ?? path).slice(1);
    return matchers.findLast(({ files }) => files.ignores(relative))?.verdict;
  };
}

export function createAssetMatcher(patterns: readonly string[]): (path: ByteString) => boolean {
  const test = createPatternTest(patterns);
  return (path) => test(path) === "asset";
}

export function planRetention(input: RetainInput): RetainPlan {
  const { base, build, policy, liveSince, now, isDerived, isExcluded } = input;
  const isAsset = createAssetMatcher(policy.patterns);
  const assets = filesOf(build).filter(isAsset);
  const common = { interim: null, addsAssets: false, reusedNames: [], assetCount: assets.length };
  const manifestOf = (files: RetainedFiles, rest: Partial<RetainManifest> = {}): RetainManifest => ({
    ...policy,
    files,
    outgoing: [],
    isDerived,
    ...rest,
  });
  if (base === null)
    return { ...common, next: compose(build, [], manifestOf(new Map())), isSameBuild: false };

  const before = readManifest(base);
  const own = ownTreeOf(base, before);
  const test = createPatternTest(policy.patterns);
  const mayRetain = (path: ByteString): boolean => isExcluded?.(path) !== true && test(path) !== "negated";
  const unexpired = new Map(
    [...(before?.files ?? [])]
      .map(([path, since]) => [path, since ?? liveSince] as const)
      .filter(([path, since]) => now < since + policy.periodMs && mayRetain(path)),
  );
  if (isSameTree(own, build)) {
    const isUnchanged =
      before !== null && isSamePolicy(before, policy) && before.files.size === unexpired.size;
    const next = isUnchanged ? base : compose(build, [base], manifestOf(unexpired));
    return { ...common, next, isSameBuild: true };
  }

  // The base's own patterns still apply to its files, so that a change of the patterns breaks no page.
  const wasAsset = createAssetMatcher(before?.patterns ?? []);
  const outgoing = filesOf(own).filter(
    (path) => isVacant(build, path) && (isAsset(path) || wasAsset(path)) && mayRetain(path),
  );
  const carried = [...unexpired].filter(([path]) => isVacant(build, path));
  const next = compose(build, [base], manifestOf(new Map([...carried, ...outgoing.map(asLatest)])));

  // The interim image must not change the live build, so an own file of the base keeps its content until the switch.
  const incoming = assets.filter((path) => isVacant(own, path));
  const addsAssets = incoming.some((path) => !hasSameFile(base, build, path));
  const needsInterim = addsAssets || incoming.some((path) => before?.files.get(path) !== null);
  const staying = [...unexpired].filter(
    ([path]) => obstacleAt(build, path) === null || findLeaf(build, path) >= 0,
  );
  const files = new Map([...staying, ...incoming.map(asLatest)]);
  const arriving = new Set(incoming);
  const newAssets = selectEntries(build, (entry) => arriving.has(pathOf(build, entry)));
  return {
    ...common,
    interim: needsInterim
      ? compose(own, [newAssets, base], manifestOf(files, { outgoing, isDerived: true }))
      : null,
    addsAssets,
    next,
    isSameBuild: false,
    reusedNames: assets.filter((path) => findLeaf(base, path) >= 0 && !hasSameFile(base, build, path)),
  };
}

/**
 * Returns true if a kept image can be signed again in place of the planned one: it retains the same files for at least as
 * long, and brings back none that the base has dropped.
 */
export function canStandIn(kept: IndexBody, plan: RetainPlan, base: IndexBody): boolean {
  const retained = readManifest(kept)?.files ?? new Map<ByteString, null>();
  const isCovered = ([path, since]: readonly [ByteString, number | null]): boolean =>
    hasSameFile(kept, plan.next, path) && (retained.get(path) ?? Infinity) >= (since ?? Infinity);
  return (
    !plan.addsAssets &&
    [...(readManifest(plan.next)?.files ?? [])].every(isCovered) &&
    [...retained.keys()].every((path) => findLeaf(base, path) >= 0)
  );
}

/** Computes the ID of a planned image before it is uploaded. */
export function imageIdOf(tree: IndexBody): ImageId {
  const { body } = printIndexWithoutFooter(tree);
  return toHex(tree.hashName === "sha512/256" ? sha512_256(body) : blake2b(body, { dkLen: 32 })) as ImageId;
}

/** Returns the upload of a planned image whose source is the directory with the files of `source`. */
export function preparedTreeOf(tree: IndexBody, source: IndexBody): PreparedTree {
  const runs: SourceBlockRange[] = [];
  for (let entry = 0; entry < tree.entryCount; entry++) {
    const block = firstBlockOf(tree, entry);
    const count = firstBlockOf(tree, entry + 1) - block;
    const file = pathOf(tree, entry);
    if (count > 0 && hasSameFile(tree, source, file)) runs.push({ block, count, file, offset: 0 });
  }
  return { tree, runs };
}

/** Adds the manifest to a build, and each file that it lists from the first of the sources that has it. */
function compose(build: IndexBody, sources: readonly IndexBody[], manifest: RetainManifest): IndexBody {
  const missing = new Set(manifest.files.keys());
  const retained = sources.map((source) =>
    selectEntries(
      source,
      (entry) => source.kinds[entry] !== KIND_DIRECTORY && missing.delete(pathOf(source, entry)),
    ),
  );
  return [...retained, manifestTreeOf(manifest, build)].reduce(overlay, build);
}

/** Returns the paths of the files and links of a tree, except for its manifest. */
export function filesOf(tree: IndexBody): readonly ByteString[] {
  return Array.from(tree.kinds.keys())
    .filter((entry) => tree.kinds[entry] !== KIND_DIRECTORY)
    .map((entry) => pathOf(tree, entry))
    .filter((path) => !isInManifest(path));
}

/** Returns true if a file can be added at the path without replacing any entry. */
function isVacant(tree: IndexBody, path: ByteString): boolean {
  return findLeaf(tree, path) < 0 && obstacleAt(tree, path) === null;
}

function isSamePolicy(a: RetainPolicy, b: RetainPolicy): boolean {
  return a.periodMs === b.periodMs && a.patterns.join("\n") === b.patterns.join("\n");
}

function asLatest(path: ByteString): readonly [ByteString, null] {
  return [path, null];
}
