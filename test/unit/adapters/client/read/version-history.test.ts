/** Tests that the errors about a version's ID name the candidates by commit and message. */
import { expect, test } from "vitest";
import { ClusterAccess } from "../../../../../adapters/client/connection/cluster-access.ts";
import { describeHistoryRefusal } from "../../../../../adapters/client/read/version-history.ts";
import { NO_TRUST } from "../../../../../adapters/client/trust/trusted-keys.ts";
import { stubReporter } from "../../cli/output/report-fixtures.ts";

const versions = [
  {
    image: "abcd1".padEnd(64, "0"),
    annotations: { message: "Fix the menu", meta: { commit: "3f9c".repeat(10) } },
  },
  { image: "abcd2".padEnd(64, "0") },
  { image: "e".repeat(64) },
];

test.each([
  [
    "ambiguous",
    "abcd",
    "ambiguous",
    ['"abcd" matches abcd1000, commit 3f9c3f9 "Fix the menu"', '"abcd" matches abcd2000'],
  ],
  ["ambiguous", "3f9c", "ambiguous", ['"3f9c" matches abcd1000, commit 3f9c3f9 "Fix the menu"']],
  ["not_listed", "9999", "no_such_version", []],
])("the refusal %s of the prefix %s lists its candidates", async (kind, prefix, code, expected) => {
  const notes: string[] = [];
  const error = await describeHistoryRefusal(
    { path: "/site/current", access: new ClusterAccess(1) }, // No server is listed, so none is contacted.
    { kind, prefix, history: { versions, responding: [], silent: [], historyServerCount: 1 } },
    NO_TRUST,
    stubReporter({ note: (line) => notes.push(line) }),
  );
  expect([error.code, notes]).toEqual([code, expected.map((line) => `note: ${line}`)]);
});
