/**
 * The records of the applied configuration: one in the cluster directory, and one on each server.
 *
 * A revision's digest covers its files and its parent. Restoring earlier files therefore makes a new revision, and two
 * people who apply the same edit make the same one.
 */
import {
  type FileHashes,
  type Files,
  hashesOf,
  hashOf,
  isSourceName,
  PRIVATE_ENTRY,
} from "./managed-files.ts";

export type Revision = {
  /** The digests of the ancestors, and finally that of this revision. Empty if nothing has been applied. */
  readonly history: readonly string[];
  /** The digest of the files alone. */
  readonly content: string;
  /** The grants that have ever been revoked, and not deliberately restored. */
  readonly revoked: readonly string[];
};

/** The state of a checkout before its pending edit. */
export type Baseline = Revision & {
  readonly hashes: FileHashes;
  readonly grants: readonly string[];
  /** `PEER SSH CLIENT` for each server. */
  readonly servers: readonly string[];
  /** `NAME HASH` for each edited file of a server that an import has seen. */
  readonly imported: readonly string[];
};

export type ServerRecord = Revision & {
  /** Rises with every revision and revocation. Servers compare it to detect that they have missed one. */
  readonly generation: number;
  /** The files of the cluster directory, from which a new server gets its overrides. */
  readonly source: Readonly<Record<string, string>>;
  /** This server's files as `setup` left them. */
  readonly hashes: FileHashes;
  /** The grants that were revoked after this revision. */
  readonly revokedSince: readonly string[];
};

const NO_REVISION = { history: [], content: "", revoked: [], hashes: {} };
export const EMPTY_BASELINE: Baseline = { ...NO_REVISION, grants: [], servers: [], imported: [] };
export const EMPTY_RECORD: ServerRecord = { ...NO_REVISION, generation: 0, source: {}, revokedSince: [] };

export const digestOf = ({ history }: Revision): string => history.at(-1) ?? hashOf("");
export const sourceOf = ({ source }: ServerRecord): Files => new Map(Object.entries(source));

export function descendsFrom(revision: Revision, ancestor: Revision): boolean {
  return ancestor.history.length === 0 || revision.history.includes(digestOf(ancestor));
}

/** Returns the revision that has these files, which is `parent` itself if they are unchanged. */
export function nextRevision(parent: Revision, source: Files, revoked: readonly string[]): Revision {
  const content = hashOf(JSON.stringify(hashesOf(source)));
  const added = content === parent.content ? [] : [hashOf(`${digestOf(parent)} ${content}`)];
  return { history: [...parent.history, ...added], content, revoked: [...new Set(revoked)].toSorted() };
}

/** Returns null if the text is invalid. */
export function parseBaseline(text: string): Baseline | null {
  return parseLike(EMPTY_BASELINE, text);
}

/** A missing or invalid record counts as empty, so every file that differs counts as edited on the server. */
export function parseServerRecord(text: string): ServerRecord {
  const record = parseLike(EMPTY_RECORD, text) ?? EMPTY_RECORD;
  return Object.keys(record.source).every((name) => isSourceName(name) || name === PRIVATE_ENTRY)
    ? record
    : EMPTY_RECORD;
}

/** Parses an object whose fields have the types of those in `template`. Arrays and objects hold strings. */
function parseLike<Shape extends Revision>(template: Shape, text: string): Shape | null {
  const matches = (value: unknown, model: unknown): boolean =>
    typeof value === "object" && value !== null
      ? value.constructor === model?.constructor &&
        Object.values(value).every((each) => typeof each === "string")
      : value !== null && typeof value === typeof model;
  try {
    const parsed = JSON.parse(text) as Shape & Record<string, unknown>;
    const isValid = Object.entries(template).every(([key, model]) => matches(parsed[key], model));
    return isValid && parsed.history.every((each) => /^[0-9a-f]{64}$/.test(each)) ? parsed : null;
  } catch {
    return null;
  }
}
