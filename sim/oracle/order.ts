/**
 * Checks that a server that is catching up fetches the newest image first: among the new paths in one listing, it
 * verifies the most recently signed version before the others.
 */
import { utf8Encode } from "../../kernel/text.ts";
import { memberOf, type Plain, readFrame, readPlain } from "./frames.ts";
import type { Judge } from "./judge.ts";
import { type Ledger, placeOf } from "./ledger.ts";
import type { Site, Trees } from "./trees.ts";
import { Violation } from "./violation.ts";

export type Order = Judge<"started" | "said" | "stepped">;

/** A version that a server first learnt of from a listing. `listing` is the sequence number of that listing. */
type News = { readonly path: string; readonly timestamp: number; readonly listing: number; isStarted: boolean };

/** Slightly less than the five minutes by which a signature may be ahead of a server's clock. */
const AHEAD_MS = 290_000;
const LISTING = frameStart(2, "GetBaseDir");
const QUESTION = frameStart(1, "GetIndex");
const UPLOADS = [frameStart(1, "ReplaceDir"), frameStart(1, "AppendDir")];

export function createOrder(ledger: Ledger, trees: Pick<Trees, "shownAt">): Order {
  /**
   * By server: the new versions in the listings that it has received since startup. `known` holds paths that it learnt
   * of in other ways.
   */
  const news = new Map<string, Map<string, News>>();
  const known = new Set<string>();
  let listings = 0;

  function listingCame({ host, key, wall }: Site, dirs: Plain): void {
    if (!(dirs instanceof Map)) return;
    listings += 1;
    const told = news.get(host) ?? new Map<string, News>();
    news.set(host, told);
    for (const [name, state] of dirs as ReadonlyMap<Plain, Plain>) {
      const signatures = memberOf(state, "signatures");
      if (typeof name !== "string" || !Array.isArray(signatures)) continue;
      const timestamp = Math.max(...signatures.map((each: readonly Plain[]) => Number(each[0])));
      const path = pathOf(key, name, timestamp);
      if (path === undefined || told.has(path)) continue;
      const isNew = !known.has(placeOf(host, path)) && trees.shownAt(host, path).ids.length === 0;
      if (isNew && timestamp < wall() + AHEAD_MS)
        told.set(path, { path, timestamp, listing: listings, isStarted: false });
    }
  }

  /**
   * Resolves a name in a listing to its full path, if exactly one uploaded path has that name and signature timestamp.
   */
  function pathOf(key: string, name: string, timestamp: number): string | undefined {
    const [path, other] = ledger
      .pathsBelow(key)
      .filter((each) => each.endsWith(`/${name}`))
      .filter((each) =>
        ledger.uploadsAt(each).some(({ id }) => ledger.signed.get(id)?.timestamp === timestamp),
      );
    return other === undefined ? path : undefined;
  }

  function verifies(host: string, payload: Uint8Array): void {
    const signed = readPlain(payload);
    if (!Array.isArray(signed)) return;
    const [path, , timestamp] = signed as readonly Plain[];
    const told = news.get(host);
    const each = typeof path === "string" ? told?.get(path) : undefined;
    if (told === undefined || each === undefined || each.isStarted || each.timestamp !== timestamp) return;
    each.isStarted = true;
    for (const other of told.values()) {
      if (other.listing !== each.listing || !other.isStarted || other.timestamp >= each.timestamp) continue;
      if ([other, each].some((one) => known.has(placeOf(host, one.path)))) continue;
      throw new Violation(
        "newest_late",
        `${host} downloads ${other.path} before ${each.path}, which is newer`,
      );
    }
  }

  /** Exempts a path from the check if the server accepts or downloads it for a reason other than a listing. */
  function takes(host: string, path: string): void {
    if (news.get(host)?.get(path)?.isStarted !== true) known.add(placeOf(host, path));
  }

  return {
    started(host) {
      news.delete(host);
    },
    said({ host, mark, path }) {
      if (mark === "upload_accepted" || mark === "download_started") takes(host, path);
    },
    stepped({ host, server: site, event, effects, mayBeCorrupt: doubt, isHostile }) {
      // Skip servers with auto-clean, where the decision to download an image depends on the other images.
      if (site?.clean !== null || doubt || isHostile) return;
      if (event.kind === "frame") {
        const { bytes } = event;
        if (UPLOADS.some((start) => beginsWith(bytes, start))) {
          const path = memberOf(readFrame(bytes)?.body ?? null, "path");
          if (typeof path === "string") known.add(placeOf(host, path));
        } else if (beginsWith(bytes, LISTING))
          listingCame(site, memberOf(readFrame(bytes)?.body ?? null, "dirs"));
      }
      for (const effect of effects) {
        // An older version that is verified in the same step is not downloaded, because it loses to this version.
        if (effect.kind === "trace" && effect.mark === "download_started")
          takes(host, String(effect.fields["path"]));
        if (effect.kind === "verify") for (const { payload } of effect.checks) verifies(host, payload);
        // An index request means that the server is following a peer that announced the image.
        if (effect.kind === "send_frame" && beginsWith(effect.bytes, QUESTION)) {
          const path = memberOf(readFrame(effect.bytes)?.body ?? null, "hint");
          if (typeof path === "string") takes(host, path);
        }
      }
    },
  };
}

/** Returns the CBOR prefix of a frame: a four-element array header, the message kind and the type name. */
function frameStart(kind: number, name: string): Uint8Array {
  return Uint8Array.of(0x84, kind, 0x60 + name.length, ...utf8Encode(name));
}

function beginsWith(bytes: Uint8Array, start: Uint8Array): boolean {
  return start.every((byte, at) => bytes[at] === byte);
}
