/** Metadata that only a few paths have. It is stored outside the catalog entries to keep a million of them small. */
import type { VPath } from "../ids.ts";
import type { Rank } from "./version.ts";

export type Rare = {
  /** When the committed image was first signed (Unix time in ms), or null if it has not been re-signed since. */
  readonly firstSigned: number | null;
  /** True if the committed image is about to be removed and is therefore left out of listings. */
  readonly isHidden: boolean;
  /**
   * True if the committed image was missing from the disk at start-up. It stays listed only while it is being
   * downloaded again.
   */
  readonly isMissing: boolean;
  /** The tombstone: this removed version and all older ones are rejected. */
  readonly floor: Rank | null;
  /**
   * The high-water mark read at start-up: the newest version ever published. Set only if the state file is lost or
   * older.
   */
  readonly published: Rank | null;
};

export type RareFacts = Map<VPath, Rare>;

const ORDINARY: Rare = {
  firstSigned: null,
  isHidden: false,
  isMissing: false,
  floor: null,
  published: null,
};

export function rareAt(facts: ReadonlyMap<VPath, Rare>, path: VPath): Rare {
  return facts.get(path) ?? ORDINARY;
}

/** Updates the metadata of `path`, and deletes the record if all its fields return to their defaults. */
export function putRare(facts: RareFacts, path: VPath, more: Partial<Rare>): void {
  const { firstSigned, isHidden, isMissing, floor, published } = { ...rareAt(facts, path), ...more };
  const isOrdinary = firstSigned === null && !isHidden && !isMissing && floor === null && published === null;
  if (isOrdinary) facts.delete(path);
  else facts.set(path, { firstSigned, isHidden, isMissing, floor, published });
}
