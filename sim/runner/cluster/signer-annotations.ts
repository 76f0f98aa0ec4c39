/** Marks the signatures on a history page that the server no longer accepts, as `adapters/daemon/monitoring/version-signers.ts` does. */
import { parseRfc3339 } from "../../../kernel/core/base/rfc3339.ts";
import type { Json, HistoryPage, HistoryRow } from "../../../kernel/server/monitoring/status/status.ts";
import { trusts } from "../../model/configuration.ts";
import type { Model } from "../../model/model.ts";

export function withRevocations(model: Model, host: string, page: Json): Json {
  const { path, versions } = page as HistoryPage;
  const annotate = (image: string, rows: HistoryRow["signatures"] | null): Json =>
    rows?.map((row) => {
      const signatures = model.signaturesOf(path, { image, timestamp: parseRfc3339(row.timestamp) ?? 0 });
      return { ...row, is_authorised: signatures.some((each) => trusts(model.config(host), each)) };
    }) ?? null;
  return {
    ...(page as HistoryPage),
    versions: versions.map((row) => ({
      ...row,
      signatures: annotate(row.image, row.signatures),
      author: annotate(row.image, row.author),
    })),
  };
}
