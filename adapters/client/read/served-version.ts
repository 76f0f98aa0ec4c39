/**
 * Determines which version a server currently serves at a path, from two endpoints that 0.6.12 servers also have:
 *
 *   `/list-dir/BASE`   the newest version, which may still be downloading
 *   `/downloading/`    requested second: the version that is served during that download
 */
import { type ImageId, nameOf, parseImageId, type VPath } from "../../../kernel/core/model/ids.ts";
import {
  isJsonObject,
  type JsonPage,
  signatureTimesOf,
  stringFieldOf,
} from "../../../kernel/boundary/status/status-page-parser.ts";

export type ServedVersion = {
  readonly image: ImageId;
  /** The signature time in milliseconds since the Unix epoch, or 0 if the server lists no signature. */
  readonly signed: number;
};

/**
 * Returns the served version, or null if there is none. Returns undefined if the server does not report it, as with
 * 0.6.12 during a download.
 */
export function servedVersionOf(
  path: VPath,
  listing: JsonPage,
  downloading: JsonPage,
): ServedVersion | null | undefined {
  const download = fieldOf(downloading, path);
  if (!isJsonObject(download)) return parseVersionEntry(fieldOf(listing, nameOf(path)));
  const { committed } = download;
  return committed === undefined ? undefined : parseVersionEntry(committed);
}

/** Returns true if `version` supersedes `before` under the servers' ordering: by signature time, then by image ID. */
export function isNewerServedVersion(version: ServedVersion, before: ServedVersion): boolean {
  if (version.image === before.image) return false;
  return version.signed === before.signed ? version.image > before.image : version.signed > before.signed;
}

function parseVersionEntry(entry: unknown): ServedVersion | null {
  const image = isJsonObject(entry) ? parseImageId(stringFieldOf(entry, "image") ?? "") : null;
  if (!isJsonObject(entry) || image === null) return null;
  const times = signatureTimesOf(entry["signatures"]).map((time) => Date.parse(time));
  return { image, signed: Math.max(0, ...times.filter((time) => !Number.isNaN(time))) };
}

function fieldOf(page: JsonPage, name: string): unknown {
  return Object.hasOwn(page, name) ? page[name] : null;
}
