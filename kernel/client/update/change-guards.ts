/**
 * Applies the guards (`../deployment/guards.ts`) to a change of single files: `put-file`, `edit`, `patch` and a mount's commit.
 *
 * A change signs every file of its base again, so the content of a revoked key or of a failed rollout would go to every
 * server. The user overrides that refusal by naming the version. Deploying the same files with an accepted key clears a
 * revocation, but an earlier rollback to them does not. A server that does not report revocations never causes a refusal.
 */
import { historyPagePath } from "../../boundary/status/status-page-parser.ts";
import { assert } from "../../core/base/assert.ts";
import type { ByteString } from "../../core/base/text.ts";
import { pathOf } from "../../core/index/accessors.ts";
import type { IndexBody } from "../../core/index/builder.ts";
import { KIND_DIRECTORY } from "../../core/index/packed.ts";
import type { VPath } from "../../core/model/ids.ts";
import { lookupIn, type TreeLookup } from "../../storage/source/link-resolution.ts";
import { hasRegularFile, isDanglingLink } from "../deployment/empty-tree.ts";
import {
  type ChangeIntent,
  type ExposedFile,
  findVersionFaults,
  GUARDS,
  isSensitiveByContent,
} from "../deployment/guards.ts";
import {
  isAuthorUnknown,
  type ListedVersion,
  parseListedVersions,
  listedRootOf,
} from "../survey/history-page.ts";
import { isHistoryIncomplete, mergeReleaseHistories } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import { type BaseVersion, ROLLOUT_SURVEY_MS } from "./read-base.ts";
import { runTask, type UpdateRoutine, notify } from "./routine.ts";
import type { BuildRef } from "../../core/model/origin.ts";

/** The number of files that a version had `before`, and of the `hidden` ones that remain, as after `rm -rf ./site/*`. */
export type EmptiedTree = {
  readonly before: number;
  readonly hidden: number;
  /** The number of dangling links, if any remain. */
  readonly dangling?: number;
};

export type RefusedBase = {
  readonly guard: "revoked" | "unverified" | "deleted" | "stale";
  readonly base: ListedVersion;
};
export type ChangeRefusal =
  | RefusedBase
  | ({ readonly guard: "empty" } & EmptiedTree)
  | { readonly guard: "sensitive"; readonly files: readonly ExposedFile[] };

/** The checks that a command must apply to the local files that it adds. */
export type Screening = { readonly omitsExcluded: boolean; readonly refusesSecrets: boolean };

export function screeningOf(intent: ChangeIntent): Screening {
  const { excluded, sensitive } = GUARDS[intent];
  return { omitsExcluded: excluded === "omit", refusesSecrets: sensitive === "refuse" };
}

/** The files of a change. */
export type ChangedFiles = {
  /** Returns the paths of all files and links after the change. */
  readonly remaining: () => Iterable<ByteString>;
  /** Finds an entry after the change. Without it, every remaining link counts as a file. */
  readonly lookup?: TreeLookup;
  /** True if the command has applied `screeningOf` while it collected the files. */
  readonly isScreened?: boolean;
  /** Returns the secrets among the files that the change adds, renames or rewrites. */
  readonly findSecrets?: () => UpdateRoutine<readonly ExposedFile[]>;
};

export function* checkChangedFiles(
  intent: ChangeIntent,
  before: IndexBody,
  files: ChangedFiles,
  allowEmpty = false,
): UpdateRoutine<ChangeRefusal | null> {
  const emptied = allowEmpty ? null : findRefusedEmptying(intent, before, files.remaining, files.lookup);
  if (emptied !== null) return { guard: "empty", ...emptied };
  if (files.isScreened === true) return null;
  const { omitsExcluded, refusesSecrets } = screeningOf(intent);
  assert(!omitsExcluded, "a command omits excluded files while it collects them");
  if (!refusesSecrets) return null;
  assert(files.findSecrets !== undefined, "a command that refuses secrets can examine its files");
  const lookup = lookupIn(before);
  // A file that is sensitive by its name is public already if the base has it, so a user may edit it.
  const added = (yield* files.findSecrets()).filter(
    (file) => isSensitiveByContent(file) || lookup(file.path) === null,
  );
  return added.length === 0 ? null : { guard: "sensitive", files: added };
}

/**
 * Returns the file counts if a change would remove every file, and needs the user's consent for that. It is often an
 * accident: the user ran `rm -rf ./site`, taking a mount for a disposable copy.
 */
export function findRefusedEmptying(
  intent: ChangeIntent,
  tree: IndexBody,
  remaining: ChangedFiles["remaining"],
  lookup?: TreeLookup,
): EmptiedTree | null {
  if (GUARDS[intent].empty === "allow") return null;
  let [hidden, dangling] = [0, 0];
  for (const path of remaining()) {
    if (isHidden(path)) hidden += 1;
    else if (lookup !== undefined && isDanglingLink(path, lookup)) dangling += 1;
    else return null;
  }
  const before = [...filePathsOf(tree)];
  if (dangling > 0)
    return hasRegularFile(tree, isHidden) ? { before: before.length, hidden, dangling } : null;
  return before.length === 0 || (hidden > 0 && before.every(isHidden))
    ? null
    : { before: before.length, hidden };
}

function isHidden(path: string): boolean {
  return path.includes("/.");
}

export function* filePathsOf(tree: IndexBody): Iterable<ByteString> {
  for (let entry = 0; entry < tree.entryCount; entry++)
    if (tree.kinds[entry] !== KIND_DIRECTORY) yield pathOf(tree, entry);
}

/** The reason to refuse the base of a change, if any, and the build at its root, if that is known. */
export type BaseVerdict = { readonly refusal: RefusedBase | null; readonly root: BuildRef | undefined };

/** Queries the server that sent the base of a change, and the others if needed. A named base costs no request. */
export function* examineBase(
  intent: ChangeIntent,
  path: VPath,
  { index, provenance, entryPoints }: BaseVersion,
  named: string | null,
): UpdateRoutine<BaseVerdict> {
  if (provenance.isOwn === true || (named !== null && index.image.startsWith(named)))
    return { refusal: null, root: provenance.root };
  const page = yield* runTask("page", { address: provenance.address, target: historyPagePath(path) });
  const listed = parseListedVersions(page ?? {}, path).find(({ image }) => image === index.image);
  const refusal = listed === undefined ? null : yield* findRefusal(intent, listed, entryPoints);
  return { refusal, root: listedRootOf(listed) };
}

function* findRefusal(
  intent: ChangeIntent,
  listed: ListedVersion,
  entryPoints: readonly string[],
): UpdateRoutine<RefusedBase | null> {
  const rules = GUARDS[intent];
  const judge = (base: ListedVersion, servers: readonly SurveyedServer[]): RefusedBase | null => {
    const silent = servers.filter(({ answered }) => !answered).length;
    const isStale = isHistoryIncomplete(servers.length - silent, silent);
    const faults = [...findVersionFaults(base, servers), ...(isStale ? (["stale"] as const) : [])];
    const guard = faults.find((each) => rules[each] === "refuse");
    return guard === undefined ? null : { guard, base };
  };
  // Only the other servers can tell whether a rollout has passed.
  const refusal = judge({ ...listed, isUnverified: false }, []);
  if (refusal !== null) return refusal;
  const { expires } = listed.annotations ?? {};
  if (expires !== undefined) yield* notify({ kind: "expiry_cancelled", expires });
  const needsAllServers = rules.deleted === "refuse" || rules.stale === "refuse";
  if (listed.isUnverified !== true && !isAuthorUnknown(listed) && !needsAllServers) return null;
  const servers = yield* runTask("survey", { entryPoints, deadlineMs: ROLLOUT_SURVEY_MS });
  const { versions } = mergeReleaseHistories(servers);
  return judge(versions.find(({ image }) => image === listed.image) ?? listed, servers);
}
