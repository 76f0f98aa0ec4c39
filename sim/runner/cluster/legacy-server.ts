/**
 * Emulates a 0.6.12 server as its peers see it: a status page with few fields, no protocol features, and a crash on
 * non-UTF-8 file names. In all other respects it behaves like a current server.
 *
 * The real 0.6.12 crashes because it cannot encode such a name in the hint of a block request. The emulation makes the
 * disk reject the name instead.
 */
import type { Features } from "../../../kernel/core/features/feature.ts";
import { NEWEST_ROUTE } from "../../../kernel/boundary/status/status-page-parser.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import type { Json } from "../../../kernel/server/monitoring/status/status.ts";

const LEGACY_STATUS_FIELDS = ["machine_id", "hostname", "version", "process", "threads", "metrics"];

export function asLegacyStatusPage(page: Json): Json {
  return Object.fromEntries(
    Object.entries(page as object).filter(([name]) => LEGACY_STATUS_FIELDS.includes(name)),
  );
}

/**
 * Returns true if the server does not serve this URL: the query for a path's newest version needs the `short-listings`
 * feature.
 */
export function isEndpointMissing({ features }: { readonly features: Features }, path: string): boolean {
  return path.startsWith(`${NEWEST_ROUTE}?`) && !features.includes("short-listings");
}

/** Makes the disk reject non-UTF-8 names when it creates a stage, which stands in for the crash of 0.6.12. */
export function asLegacyDiskRequest(request: DiskRequest): DiskRequest {
  return request.kind === "prepare_stage" ? { ...request, textOnly: true } : request;
}
