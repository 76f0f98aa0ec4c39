/**
 * Stricter checks for fault-free runs: servers announce a new version immediately instead of in the next gossip round,
 * and servers with the same contents do not request each other's listings.
 */
import type { Checker } from "../checker.ts";
import type { UploadLedger } from "../upload-ledger.ts";
import type { ListingRequestChecker } from "../network/listing-requests.ts";
import { Violation } from "../../violation.ts";

export type FaultFreeChecker = Checker<"onTraceEvent"> & {
  /** Runs the checks at the end of a run. `servers` lists every server. */
  checkAtEnd(servers: readonly string[]): void;
};

type Propagation = { readonly path: string; readonly image: string; readonly startedAt: Map<string, number> };

/**
 * Time within which a peer must start to download a new version. It covers the requests, signature verification and
 * upload record, and is far shorter than a gossip round.
 */
const PROPAGATION_LIMIT_MICROS = 250_000;
/**
 * If a second download starts within this time of the first, it may overtake the first, so the propagation delay is not
 * checked.
 */
const ISOLATION_MICROS = 1_000_000;

export function createFaultFreeChecker(
  ledger: UploadLedger,
  listingRequests: ListingRequestChecker,
): FaultFreeChecker {
  /** When each server started downloading the first uploaded image. */
  let first: Propagation | null = null;
  let isOnlyUpload = true;

  return {
    onTraceEvent({ host, mark, path, image, time }) {
      if (mark !== "download_started") return;
      if (first === null) first = { path, image, startedAt: new Map() };
      const startTime = first.startedAt.values().next().value ?? time;
      if (first.path !== path || first.image !== image) isOnlyUpload &&= time - startTime > ISOLATION_MICROS;
      else if (!first.startedAt.has(host)) first.startedAt.set(host, time);
    },
    checkAtEnd(servers) {
      const redundantRequest = listingRequests.redundantRequest();
      if (redundantRequest !== null) throw new Violation("not_at_rest", redundantRequest);
      if (first === null || !isOnlyUpload) return;
      const times = [...first.startedAt.values()];
      const [startTime = 0] = times;
      const late = servers.find(
        (host) => (first?.startedAt.get(host) ?? Infinity) - startTime > PROPAGATION_LIMIT_MICROS,
      );
      if (late === undefined || ledger.uploadsAt(first.path).length === 0) return;
      throw new Violation(
        "told_late",
        `${late} started downloading ${first.path} later than a notification takes to arrive`,
      );
    },
  };
}
