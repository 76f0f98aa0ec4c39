/** Tests which outcome `history` shows for a logged version, from the reports of the servers alone. */
import { expect, test } from "vitest";
import { judgeEvents } from "../../../../../kernel/client/records/timeline.ts";

const [image, timestamp] = ["a".repeat(64), Date.UTC(2027, 0, 1)];
const kept = (facts = {}) => ({ versions: [{ image, timestamp, ...facts }] });
const fetching = { holdings: [{ image, since: new Date(timestamp).toISOString() }] };

test.each([
  ["unknown", "no server reports it", [{}]],
  ["unknown", "a server keeps only another deployment of its image", [kept({ timestamp: timestamp + 1 })]],
  ["pending", "a server is fetching it", [{}, fetching]],
  ["live", "one server has switched to it, and another is fetching it", [kept(), fetching]],
  ["cancelled", "it was taken back everywhere", [kept({ isTakenBack: true }), fetching]],
  ["live", "it was taken back on only one server", [kept({ isTakenBack: true }), kept()]],
  ["rejected", "a server has refused it", [{ refused: { image, timestamp } }, fetching]],
  ["hook_failed", "its hook has failed on one server", [kept(), kept({ afterFailed: true })]],
])("a version is %s if %s", (outcome, _, reports) => {
  const servers = reports.map((each) => ({ versions: null, holdings: [], ...each }));
  expect(judgeEvents([{ path: "/site/current", image, timestamp }], null, servers)).toMatchObject([
    { outcome },
  ]);
});
