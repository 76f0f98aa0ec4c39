/**
 * Determines which version a server currently serves at a path, from two endpoints that 0.6.12 servers also have:
 *
 *   `/list-dir/BASE`   the newest version, which may be pending; if so, only 0.6.12 omits the `committed` one
 *   `/downloading/`    requested second: the version that is served during that download
 */
import {
  asObject,
  at,
  isJsonObject,
  listOf,
  object,
  orNull,
  transform,
} from "../../boundary/status/json-values.ts";
import { imageId, time } from "../../boundary/status/status-page-parser.ts";
import type { ImageId } from "../../core/model/ids.ts";
import { compareVersions } from "../../reconciliation/version.ts";

export type ServedVersion = {
  readonly image: ImageId;
  /** The signature time in milliseconds since the Unix epoch, or 0 if the server lists no signature. */
  readonly signed: number;
};

const latestTime = transform(listOf(object({ timestamp: time })), (signatures) =>
  signatures.reduce((latest, { timestamp }) => Math.max(latest, timestamp), 0),
);
const parseVersion = orNull(object({ image: imageId, signed: at("signatures", latestTime) }));

/** An entry may name a version whose files the server has lost, or has not verified. */
function parseVersionEntry(entry: unknown): ServedVersion | null {
  const { missing, verifying } = asObject(entry);
  return missing === true || verifying === true ? null : parseVersion(entry);
}

/**
 * Returns the served version, given the path's entries in the two pages, or null if there is none. Returns undefined if
 * the server does not report it, as with 0.6.12 during a download.
 */
export function servedVersionOf(listed: unknown, download: unknown): ServedVersion | null | undefined {
  const { committed } = asObject(isJsonObject(download) ? download : listed);
  if (committed !== undefined) return parseVersionEntry(committed);
  return isJsonObject(download) ? undefined : parseVersionEntry(listed);
}

/** Returns true if `version` supersedes `before` under the servers' ordering: by signature time, then by image ID. Null is earliest. */
export function isLaterVersion(version: ServedVersion | null, before: ServedVersion | null): boolean {
  if (version === null || before === null) return version !== null;
  const rankOf = ({ image, signed }: ServedVersion) => ({ image, timestamp: signed });
  return compareVersions(rankOf(version), rankOf(before)) > 0;
}
