/**
 * Checks that a version rejected by the check hook, or aborted after a failed canary release, is committed again only
 * under a newer signature.
 */
import { CHECK_REFUSED } from "../../kernel/hook-report.ts";
import type { Judge } from "./judge.ts";
import { placeOf } from "./ledger.ts";
import { Violation } from "./violation.ts";

export type Gone = Judge<"said" | "forget">;

export function createGone(): Gone {
  /**
   * Signature timestamps (Unix milliseconds) of the downloading and of the rejected versions, by host, path and image.
   */
  const fetched = new Map<string, number>();
  const gone = new Map<string, number>();

  function forget(host: string): void {
    for (const version of gone.keys()) if (version.startsWith(`${host} `)) gone.delete(version);
  }

  return {
    said({ host, mark, fields }) {
      if (mark === "config_changed") return forget(host); // the check hook may have been changed or removed
      const version = `${placeOf(host, String(fields["path"]))} ${String(fields["image"])}`;
      if (mark === "download_started") fetched.set(version, Number(fields["timestamp"]));
      const isForGood = [CHECK_REFUSED, "canary_failed"].includes(String(fields["reason"]));
      if (mark === "download_aborted" && isForGood) gone.set(version, fetched.get(version) ?? 0);
      const before = gone.get(version);
      if (mark === "download_done" && before !== undefined && Number(fields["timestamp"]) <= before)
        throw new Violation(
          "shown_again",
          `${version} was rejected, but is served again under the same signature`,
        );
    },
    forget,
  };
}
