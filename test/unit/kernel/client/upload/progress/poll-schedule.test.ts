/** Tests how many servers one round of progress polls covers, and which. */
import { expect, test } from "vitest";
import { choosePolledServers } from "../../../../../../kernel/client/upload/progress/poll-schedule.ts";
import { addressOf, times, uploadTo } from "../transfer-fixture.ts";

const FETCHING = "download=fetching";
test.each([
  ["1,2,5 3,4,5", [...times(4, FETCHING), "up"], {}],
  ["1,2,3 4,5,6", times(9, FETCHING), { at: 60_000 }],
  ["1,2,3 4,5", times(6, FETCHING), { transfer: { sentBytes: 3 * 65_536 } }],
  ["15,16 17,18", times(20, "up"), { at: 60_000, busy: 14 }],
  [" ", times(20, "up"), { at: 60_000, busy: 17 }],
  ["2 3 2", ["failures=2", "failures=1", ...times(7, "up")], {}],
  ["1 2", times(9, "up"), { at: 60_000, transfer: { sentBytes: 1 } }],
])("consecutive rounds poll the servers '%s'", (expected, servers, { busy = 0, ...options }) => {
  const { state, transfer } = uploadTo(servers, options);
  const all = servers.map((_, at) => addressOf(at + 1));
  const round = () =>
    choosePolledServers(state, transfer.cluster.pollSchedule, [transfer], all, new Set(all.slice(0, busy)));
  expect(
    expected
      .split(" ")
      .map(() => round().map((each) => all.indexOf(each) + 1))
      .join(" "),
  ).toBe(expected);
});
