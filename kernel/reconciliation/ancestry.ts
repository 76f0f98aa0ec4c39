/**
 * Follows the origins that clients have signed (`core/model/origin.ts`) from a change to files back to its build.
 *
 *   change --parent--> change --parent--> build
 *      '-----------------root---------------^
 *
 * A server decides from this which versions to keep, and a client which ones a rollback removes, so they must agree.
 */
import type { ImageId } from "../core/model/ids.ts";
import { type BuildRef, type Origin, rootOf } from "../core/model/origin.ts";

/** `build` names the version's own files. The origin is undefined if the client stated none, or its record is gone. */
export type Ancestor = { readonly build: BuildRef; readonly origin: Origin | undefined };
/** The timestamp is 0 if it is unknown. */
type AncestorLookup<Found = Ancestor> = (image: ImageId, timestamp: number) => Found;

/** Yields a version, and then its ancestors. A change can reproduce earlier files, so one that recurs has no origin, and ends the chain. */
export function* ancestorsOf<Found extends Ancestor>(
  first: Found,
  lookUp: AncestorLookup<Found>,
): Generator<Found> {
  const visited = new Set<ImageId>();
  let ancestor = first;
  while (!visited.has(ancestor.build.id)) {
    visited.add(ancestor.build.id);
    yield ancestor;
    const { parent, root } = ancestor.origin ?? {};
    const image = parent?.image ?? root?.id;
    if (image === undefined) return;
    ancestor = lookUp(image, parent?.timestamp ?? 0);
  }
  yield { ...ancestor, origin: undefined };
}

/** Returns the build that a version is, or was made from. Undefined if none of its first `depthMax` ancestors shows one. */
export function findRoot(first: Ancestor, lookUp: AncestorLookup, depthMax: number): BuildRef | undefined {
  let depth = 0;
  for (const { build, origin } of ancestorsOf(first, lookUp)) {
    const root = rootOf(build, origin);
    if (root !== undefined || depth++ === depthMax) return root;
  }
  return undefined;
}
