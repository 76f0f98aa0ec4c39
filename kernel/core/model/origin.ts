/**
 * The origin of a version: what its signer made it from. The record of a deployment states it, so that a rollback need not infer
 * it from the order of the history (`client/deployment/lineage.ts`). Older clients state none.
 */
import type { ImageId } from "./ids.ts";

/** A build's ID (`release.ts`), and the commit that it was built from. */
export type BuildRef = { readonly id: ImageId; readonly commit?: string };

/** A complete build has neither field. */
export type Origin = {
  /** The version to which a change to files was applied. The timestamp is 0 if the client did not know it. */
  readonly parent?: { readonly image: ImageId; readonly timestamp: number };
  /** The build to which the first change was applied. Absent if the client did not know it. */
  readonly root?: BuildRef;
};

/** A step of `retain` makes an image of the `live` build. The first one also adds the assets of the `coming` build. */
export type StepBuilds = { readonly live: BuildRef; readonly coming?: BuildRef };

export const COMPLETE_BUILD: Origin = {};
/** `--meta commit=...` takes any text, and a copy of a long one could exceed the size limit of a record. */
const COMMIT_LENGTH_MAX = 128;

type Annotated = { readonly meta?: Readonly<Record<string, string>> };

export function commitOf(annotations: Annotated | undefined): string | undefined {
  return annotations?.meta?.["commit"]?.toLowerCase() || undefined;
}

export function buildRefOf(id: ImageId, annotations: Annotated | undefined): BuildRef {
  const commit = commitOf(annotations);
  return commit === undefined || commit.length > COMMIT_LENGTH_MAX ? { id } : { id, commit };
}

/** Returns the root of a change to this version. Without an origin or a commit, the version may itself be a change. */
export function rootOf(version: BuildRef, origin: Origin | undefined): BuildRef | undefined {
  if (origin === undefined) return version.commit === undefined ? undefined : version;
  return origin.root ?? (origin.parent === undefined ? version : undefined);
}
