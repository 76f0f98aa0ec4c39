/**
 * Changes on this server, with their times and keys: the last 10,000, read from the events that the kernel logs. The
 * protocol decides nothing by them, so they are no part of the kernel's state, nor of the recordings of it.
 *
 *   an upload or a peer brings a version -> its download ends -> `stored`
 *                                                        `-> `given_up`
 */
import type { TraceFields } from "../../kernel/log-events.ts";
import { BoundedMap } from "../bounded-map.ts";
import { fingerprintOf } from "../keys/public.ts";
import type { Tracer } from "../port.ts";

export const CHANGES_MAX = 10_000;

export type Change = {
  /** Counts up by one; a restart goes on where it was. */
  readonly number: number;
  /** When it happened here, milliseconds since 1970. */
  readonly at: number;
  readonly path: string;
  readonly what: "stored" | "removed" | "given_up";
  readonly image: string;
  /** When it was signed, milliseconds since 1970. */
  readonly signed?: number;
  /** The key that has signed the upload: as `ssh-keygen -l` prints it, and the comment in its file. */
  readonly key?: string;
  readonly key_comment?: string;
  /** The address that brought the version: a client's or a server's. */
  readonly client?: string;
  readonly peer?: string;
  /** For a stored version: the bytes that were downloaded, and the bytes in files that were hard-linked from other versions. */
  readonly fetched_bytes?: number;
  readonly linked_bytes?: number;
  /** Of a download that was given up. */
  readonly reason?: string;
};

export type ChangeLog = Tracer & {
  /** Those with a greater number, oldest first. */
  after(number: number): readonly Change[];
  /** The number of the last one; 0 before the first. */
  last(): number;
};

type Arrival = { readonly image: string } & Pick<Change, "key" | "key_comment" | "client" | "peer">;

/**
 * @param before  changes of earlier runs, oldest first
 * @param wall  milliseconds since 1970
 */
export function createChangeLog(
  before: readonly Change[],
  wall: () => number,
  most = CHANGES_MAX,
): ChangeLog {
  let changes = before.slice(-most);
  let last = changes.at(-1)?.number ?? 0;
  /** By path. */
  const arrivals = new BoundedMap<Arrival>(most);

  function add(
    what: Change["what"],
    fields: TraceFields,
    more: Omit<Arrival, "image"> & Pick<Change, "reason" | "fetched_bytes" | "linked_bytes">,
  ) {
    const path = String(fields["path"]);
    last += 1;
    const { image, timestamp } = fields;
    const signed = typeof timestamp === "number" ? { signed: timestamp } : {};
    changes.push({ number: last, at: wall(), path, what, image: String(image), ...signed, ...more });
    // One copy for many changes.
    if (changes.length >= 2 * most) changes = changes.slice(-most);
  }

  function arrivalOf({ path, image }: TraceFields): Omit<Arrival, "image"> {
    const { image: arrived, ...rest } = arrivals.get(String(path)) ?? { image: null };
    if (arrived !== image) return {};
    arrivals.delete(String(path));
    return rest;
  }

  return {
    trace(mark, fields) {
      switch (mark) {
        case "upload_accepted":
        case "upload_learnt":
          arrivals.delete(String(fields["path"])); // the newest is forgotten last
          return arrivals.set(String(fields["path"]), arrivedWith(fields));
        case "download_done":
          return add("stored", fields, {
            ...arrivalOf(fields),
            fetched_bytes: Number(fields["fetched_bytes"]),
            linked_bytes: Number(fields["linked_bytes"]),
          });
        case "download_aborted":
          return add("given_up", fields, { ...arrivalOf(fields), reason: String(fields["reason"]) });
        case "image_removed":
          return add("removed", fields, {});
        default:
          return undefined;
      }
    },
    after(number) {
      const kept = changes.slice(-most);
      const first = kept[0]?.number ?? 0;
      return kept.slice(Math.max(0, number - first + 1));
    },
    last: () => last,
  };
}

function arrivedWith(fields: TraceFields): Arrival {
  const { image, key, key_comment: comment, client, peer } = fields;
  return {
    image: String(image),
    ...(key === undefined ? {} : { key: fingerprintOf(String(key)) }),
    ...(comment === undefined ? {} : { key_comment: String(comment) }),
    ...(client === undefined ? {} : { client: String(client) }),
    ...(peer === undefined ? {} : { peer: String(peer) }),
  };
}

/** A line of a file of changes; null of one that is torn or none. */
export function parseChange(line: string): Change | null {
  try {
    const change = JSON.parse(line) as Partial<Change> | null;
    const isWhole =
      Number.isSafeInteger(change?.number) &&
      Number.isFinite(change?.at) &&
      [change?.path, change?.what, change?.image].every((text) => typeof text === "string");
    return isWhole ? (change as Change) : null;
  } catch {
    return null;
  }
}
