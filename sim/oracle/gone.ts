/** Versions that a server has refused, or given up because another server had trouble with them: only a newer signature brings them back. */
import { CHECK_REFUSED } from "../../kernel/hook-report.ts";
import type { Judge } from "./judge.ts";
import { placeOf } from "./ledger.ts";
import { Violation } from "./violation.ts";

export type Gone = Judge<"said" | "forget">;

export function createGone(): Gone {
  /** By place and image, when the version was signed that is fetched, or that has gone, in milliseconds since 1970. */
  const fetched = new Map<string, number>();
  const gone = new Map<string, number>();

  function forget(host: string): void {
    for (const version of gone.keys()) if (version.startsWith(`${host} `)) gone.delete(version);
  }

  return {
    said({ host, mark, fields }) {
      if (mark === "config_changed") return forget(host); // another check, or none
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
