/** Tests the assignment of servers to the steps of a canary rollout. */
import { expect, test } from "vitest";
import { assignCanaryGroups, type CanaryStep } from "../../../../../kernel/client/survey/canary-groups.ts";
import type { SurveyedServer } from "../../../../../kernel/client/survey/survey.ts";

const SERVERS = [3, 1, 4, 2].map((number) => {
  const address = `10.0.0.${number}:24783`;
  return { hostname: `web${number}`, address, addresses: [address] } as unknown as SurveyedServer;
});
const count = (servers: number): CanaryStep => ({ kind: "count", servers });
const named = (name: string): CanaryStep => ({ kind: "name", name });

test.each<[string, readonly CanaryStep[], string]>([
  ["counts the servers of earlier steps", [count(1), count(3)], "web1/web2,web3"],
  ["rounds a share up", [{ kind: "share", percent: 26 }], "web1,web2"],
  ["limits a count to the responding servers", [count(9)], "web1,web2,web3,web4"],
  ["selects by host name or address", [named("web3"), named("10.0.0.2"), count(3)], "web3/web2/web1"],
  ["omits a step that adds no server", [count(2), named("web1"), count(1)], "web1,web2"],
])("assignCanaryGroups %s", (_, steps, expected) => {
  const groups = assignCanaryGroups(SERVERS, steps);
  expect(groups.ok && groups.value.map((group) => group.map((each) => each.hostname).join()).join("/")).toBe(
    expected,
  );
});

test("assignCanaryGroups returns the name that selects no server", () => {
  expect(assignCanaryGroups(SERVERS, [count(1), named("web5")])).toMatchObject({
    code: "unknown_name",
    detail: "web5",
  });
});
