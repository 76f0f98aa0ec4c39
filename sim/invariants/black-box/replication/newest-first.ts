/**
 * Checks that a server that is catching up fetches the newest image first: among the new paths in one listing, it
 * verifies the most recently signed version before the others.
 */
import { cborFieldOf, type DecodedCbor, readCborItem } from "../../frame-decoder.ts";
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { CheckedServer, PublishedTreeChecker } from "../storage/published-trees.ts";
import { Violation } from "../../violation.ts";
import { locationKey, getOrCreate } from "../../tables.ts";

/** A version that a server first learnt of from a listing. `listing` is the sequence number of that listing. */
type ListedVersion = {
  readonly path: string;
  readonly timestamp: number;
  readonly listing: number;
  isStarted: boolean;
};

/** Slightly less than the five minutes by which a signature may be ahead of a server's clock. */
const FUTURE_MARGIN_MS = 290_000;

export function createNewestFirstChecker(
  ledger: UploadLedger,
  trees: Pick<PublishedTreeChecker, "shownAt">,
): Checker<"onStart" | "onTraceEvent" | "onStep"> {
  /**
   * By server: the new versions in the listings that it has received since startup. `exemptPaths` holds paths that it learnt
   * of in other ways.
   */
  const listedVersions = new Map<string, Map<string, ListedVersion>>();
  const exemptPaths = new Set<string>();
  let listings = 0;

  function onListing({ host, key, wall }: CheckedServer, dirs: DecodedCbor): void {
    if (!(dirs instanceof Map)) return;
    listings += 1;
    const listed = getOrCreate(listedVersions, host, () => new Map());
    for (const [name, state] of dirs as ReadonlyMap<DecodedCbor, DecodedCbor>) {
      const signatures = cborFieldOf(state, "signatures");
      if (typeof name !== "string" || !Array.isArray(signatures)) continue;
      const timestamp = Math.max(...signatures.map((each: readonly DecodedCbor[]) => Number(each[0])));
      const path = pathOf(key, name, timestamp);
      if (path === undefined || listed.has(path)) continue;
      const isNew = !exemptPaths.has(locationKey(host, path)) && trees.shownAt(host, path).ids.length === 0;
      if (isNew && timestamp < wall() + FUTURE_MARGIN_MS)
        listed.set(path, { path, timestamp, listing: listings, isStarted: false });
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

  function checkVerificationOrder(host: string, payload: Uint8Array): void {
    const signed = readCborItem(payload);
    if (!Array.isArray(signed)) return;
    const [path, , timestamp] = signed as readonly DecodedCbor[];
    const listed = listedVersions.get(host);
    const each = typeof path === "string" ? listed?.get(path) : undefined;
    if (listed === undefined || each === undefined || each.isStarted || each.timestamp !== timestamp) return;
    each.isStarted = true;
    for (const other of listed.values()) {
      if (other.listing !== each.listing || !other.isStarted || other.timestamp >= each.timestamp) continue;
      if ([other, each].some((one) => exemptPaths.has(locationKey(host, one.path)))) continue;
      throw new Violation(
        "newest_late",
        `${host} downloads ${other.path} before ${each.path}, which is newer`,
      );
    }
  }

  /**
   * Excludes a path from the newest-first ordering check, if the server accepts or downloads it for a reason other than
   * a peer's listing.
   */
  function exemptPath(host: string, path: string): void {
    if (listedVersions.get(host)?.get(path)?.isStarted !== true) exemptPaths.add(locationKey(host, path));
  }

  return {
    onStart: (host) => void listedVersions.delete(host),
    onTraceEvent({ host, mark, path }) {
      if (mark === "upload_accepted" || mark === "download_started") exemptPath(host, path);
    },
    onStep({ host, server, received, sent, effects, mayBeCorrupt, isHostile }) {
      // Skip servers with auto-clean, where the decision to download an image depends on the other images.
      if (server?.clean !== null || mayBeCorrupt || isHostile) return;
      if (received?.kind === "request" && ["ReplaceDir", "AppendDir"].includes(received.type)) {
        const path = cborFieldOf(received.body, "path");
        if (typeof path === "string") exemptPaths.add(locationKey(host, path));
      }
      if (received?.kind === "response" && received.type === "GetBaseDir")
        onListing(server, cborFieldOf(received.body, "dirs"));
      // An index request shows that the server learnt of the image from a peer's announcement, not from a listing.
      for (const { kind, type, body } of sent) {
        const path = kind === "request" && type === "GetIndex" ? cborFieldOf(body, "hint") : null;
        if (typeof path === "string") exemptPath(host, path);
      }
      for (const effect of effects) {
        // Once a download starts, stop checking its path: an older version verified in the same step is superseded and
        // never downloaded.
        if (effect.kind === "trace" && effect.mark === "download_started")
          exemptPath(host, String(effect.fields["path"]));
        if (effect.kind === "verify")
          for (const { payload } of effect.checks) checkVerificationOrder(host, payload);
      }
    },
  };
}
