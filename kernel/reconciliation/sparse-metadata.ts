/** Metadata that only a few paths have. It is stored outside the catalog entries to keep a million of them small. */
import type { VPath } from "../core/model/ids.ts";
import type { VersionRank } from "./version.ts";

/** The relation between the tree at a path and the path's state file, which may be missing. */
export type TreeState =
  | "as_recorded"
  | "unidentified" // Its time differs from the one that its commit recorded, and it has not been verified since.
  | "unrecorded" // It has no state file.
  | "unknown"; // The path has no state file, and storage has yet to report whether it has a tree.

export type SparseMetadata = {
  readonly tree: TreeState;
  /** The modification time of a directory that start-up found with another time than its commit recorded. */
  readonly foundRootMs: number | null;
  /** When the committed image was first signed (Unix time in ms), or null if it has not been re-signed since. */
  readonly firstSigned: number | null;
  /** True if the committed image is about to be removed and is therefore left out of listings. */
  readonly isHidden: boolean;
  /**
   * True if the files of the committed version are not on the disk. The server then does not hold that version, which
   * stays in the catalog only so that it can be restored and older versions are still rejected.
   */
  readonly isMissing: boolean;
  /** The tombstone: this removed version and all older ones are rejected. */
  readonly floor: VersionRank | null;
  /**
   * The high-water mark read at start-up: the newest version ever published. Set only if the state file is lost or
   * older.
   */
  readonly published: VersionRank | null;
};

export type SparseMetadataTable = Map<VPath, SparseMetadata>;

const DEFAULT_METADATA: SparseMetadata = {
  tree: "as_recorded",
  foundRootMs: null,
  firstSigned: null,
  isHidden: false,
  isMissing: false,
  floor: null,
  published: null,
};

export function sparseMetadataAt(table: ReadonlyMap<VPath, SparseMetadata>, path: VPath): SparseMetadata {
  return table.get(path) ?? DEFAULT_METADATA;
}

/** Updates the metadata of `path`, and deletes the record if all its fields return to their defaults. */
export function updateSparseMetadata(
  table: SparseMetadataTable,
  path: VPath,
  changes: Partial<SparseMetadata>,
): void {
  const { tree, foundRootMs, firstSigned, isHidden, isMissing, floor, published } = {
    ...sparseMetadataAt(table, path),
    ...changes,
  };
  const isDefault =
    tree === "as_recorded" &&
    foundRootMs === null &&
    firstSigned === null &&
    !isHidden &&
    !isMissing &&
    floor === null &&
    published === null;
  if (isDefault) table.delete(path);
  else table.set(path, { tree, foundRootMs, firstSigned, isHidden, isMissing, floor, published });
}
