/** Tests how `status` and `doctor` distinguish a removal that an older server missed from a deployment that only it has. */
import { expect, test } from "vitest";
import { findMissedRemovals } from "../../../../../adapters/client/diagnosis/missed-removals.ts";
import type { SurveyedServer } from "../../../../../kernel/client/survey/survey.ts";

const [EARLIER, REMOVED, LATER] = ["2026-01-01T00:00:00Z", "2026-01-02T00:00:00Z", "2026-01-03T00:00:00Z"];

function createServer(features: readonly string[], since: string | null): SurveyedServer {
  const holdings = since === null ? [] : [{ path: "/site/a", since, state: "complete" }];
  return { answered: true, features, holdings } as unknown as SurveyedServer;
}

test.each([
  ["reports a deleted version", { deleted_at: REMOVED }, EARLIER, null, true],
  ["reports an expired version", { expired_at: REMOVED }, EARLIER, null, true],
  ["ignores a path that was never removed", {}, EARLIER, null, false],
  ["ignores a later deployment on the older server", { deleted_at: REMOVED }, LATER, null, false],
  ["ignores a path that was deployed again elsewhere", { deleted_at: REMOVED }, EARLIER, LATER, false],
])("%s", async (_, records, onOlder, onUpgraded, isMissed) => {
  const older = createServer([], onOlder);
  const servers = [older, createServer(["records"], onUpgraded), createServer(["records"], null)];
  expect(await findMissedRemovals(servers, () => Promise.resolve({ records }))).toEqual(
    isMissed ? [{ path: "/site/a", servers: [older] }] : [],
  );
});
