/** Tests the `--canary` value that repeats the steps of an earlier rollout. */
import { expect, test } from "vitest";
import { formatCanarySteps } from "../../../../../adapters/client/deployment/rollout-messages.ts";
import type { SurveyedServer } from "../../../../../kernel/client/survey/survey.ts";

const SERVERS = ["web1", "web2", "web3", "web4", "web4"].map((hostname, at) => {
  const address = `10.0.0.${at + 1}:1`;
  return { hostname, machine: `m${at + 1}`, address, addresses: [address] } as unknown as SurveyedServer;
});

test.each([
  [[["m1"]], "1,all"],
  [[["m1"], ["m2", "m3"]], "1,3,all"],
  [[["m3"], ["m1", "m2"]], "web3,3,all"],
  [[["m5"]], "10.0.0.5:1,all"],
  [[["gone"]], "1,all"],
])("repeats the steps %j with --canary %s", (groups, expected) => {
  expect(formatCanarySteps(groups, SERVERS)).toBe(expected);
});
