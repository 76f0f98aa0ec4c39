/**
 * The last 10,000 changes on this server, with their times and signing keys, derived from the kernel's trace events. No
 * protocol decision depends on them, so they are not part of the kernel's state or of its recordings.
 *
 *   an upload or a peer brings a version -> its download ends -> `stored`
 *                                                        `-> `given_up`
 */
import type { TraceFields } from "../../../kernel/boundary/log-events.ts";
import { BoundedMap } from "../../process/bounded-map.ts";
import { fingerprintOf } from "../../crypto/ssh-keys/public-keys.ts";
import type { Tracer } from "../../runtime/ports.ts";
import { tryOr } from "../../process/io/os-error.ts";

export const CHANGES_MAX = 10_000;

export type ChangeLogEntry = {
  /** Sequence number, which increases by one and continues across restarts. */
  readonly number: number;
  /** When the change happened on this server, in milliseconds since the Unix epoch. */
  readonly at: number;
  readonly path: string;
  readonly what: "stored" | "removed" | "given_up";
  readonly image: string;
  /** When the version was signed, in milliseconds since the Unix epoch. */
  readonly signed?: number;
  /** Fingerprint of the signing key, as `ssh-keygen -l` prints it. `key_comment` is the comment in its key file. */
  readonly key?: string;
  readonly key_comment?: string;
  /** Address of the client that uploaded the version. If it came from another server, `peer` is set instead. */
  readonly client?: string;
  readonly peer?: string;
  /** For a stored version: the bytes that were downloaded, and the bytes in files that were hard-linked from other versions. */
  readonly fetched_bytes?: number;
  readonly linked_bytes?: number;
  /** For `given_up`, the reason code with which the download was aborted. */
  readonly reason?: string;
};

export type ChangeLog = Tracer & {
  /** Returns the changes whose sequence number is greater than `number`, oldest first. */
  after(number: number): readonly ChangeLogEntry[];
  /** Returns the latest sequence number, or 0 if the log is empty. */
  last(): number;
};

type VersionOrigin = { readonly image: string } & Pick<
  ChangeLogEntry,
  "key" | "key_comment" | "client" | "peer"
>;

/**
 * Creates the change log.
 *
 * @param before  changes saved before the last restart, oldest first
 * @param wall  returns milliseconds since the Unix epoch
 */
export function createChangeLog(
  before: readonly ChangeLogEntry[],
  wall: () => number,
  maxEntries = CHANGES_MAX,
): ChangeLog {
  let changes = before.slice(-maxEntries);
  let last = changes.at(-1)?.number ?? 0;
  /** The origin of each version that is still being downloaded, by path. */
  const origins = new BoundedMap<VersionOrigin>(maxEntries);

  function add(
    what: ChangeLogEntry["what"],
    fields: TraceFields,
    more: Omit<VersionOrigin, "image"> & Pick<ChangeLogEntry, "reason" | "fetched_bytes" | "linked_bytes">,
  ) {
    const path = String(fields["path"]);
    last += 1;
    const { image, timestamp } = fields;
    const signed = typeof timestamp === "number" ? { signed: timestamp } : {};
    changes.push({ number: last, at: wall(), path, what, image: String(image), ...signed, ...more });
    // Drop old changes only when there are twice as many as we keep, so that the array is rarely copied.
    if (changes.length >= 2 * maxEntries) changes = changes.slice(-maxEntries);
  }

  function takeOrigin({ path, image }: TraceFields): Omit<VersionOrigin, "image"> {
    const { image: arrived, ...rest } = origins.get(String(path)) ?? { image: null };
    if (arrived !== image) return {};
    origins.delete(String(path));
    return rest;
  }

  return {
    trace(event, fields) {
      switch (event) {
        case "upload_accepted":
        case "upload_learnt":
          origins.delete(String(fields["path"])); // Reinserting makes the map evict the oldest entry first.
          return origins.set(String(fields["path"]), originFromTrace(fields));
        case "download_done":
          return add("stored", fields, {
            ...takeOrigin(fields),
            fetched_bytes: Number(fields["fetched_bytes"]),
            linked_bytes: Number(fields["linked_bytes"]),
          });
        case "download_aborted":
          return add("given_up", fields, { ...takeOrigin(fields), reason: String(fields["reason"]) });
        case "image_removed":
          return add("removed", fields, {});
        default:
          return undefined;
      }
    },
    after(number) {
      const retained = changes.slice(-maxEntries);
      const first = retained[0]?.number ?? 0;
      return retained.slice(Math.max(0, number - first + 1));
    },
    last: () => last,
  };
}

function originFromTrace(fields: TraceFields): VersionOrigin {
  const { image, key, key_comment: comment, client, peer } = fields;
  return {
    image: String(image),
    ...(key === undefined ? {} : { key: fingerprintOf(String(key)) }),
    ...(comment === undefined ? {} : { key_comment: String(comment) }),
    ...(client === undefined ? {} : { client: String(client) }),
    ...(peer === undefined ? {} : { peer: String(peer) }),
  };
}

/** Parses one line of the change log file. Returns null if the line is torn or invalid. */
export function parseChange(line: string): ChangeLogEntry | null {
  const change = tryOr(null, () => JSON.parse(line) as Partial<ChangeLogEntry> | null);
  const isValid =
    Number.isSafeInteger(change?.number) &&
    Number.isFinite(change?.at) &&
    [change?.path, change?.what, change?.image].every((text) => typeof text === "string");
  return isValid ? (change as ChangeLogEntry) : null;
}
