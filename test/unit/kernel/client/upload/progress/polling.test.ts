/** Tests which servers an upload polls and how often, and which responses count as confirmation or progress. */
import { expect, test } from "vitest";
import {
  handleConfirmationPage,
  handleConfirmResponse,
  pollForConfirmations,
} from "../../../../../../kernel/client/upload/progress/poll-confirmation.ts";
import { isAdvancingNormally } from "../../../../../../kernel/client/upload/progress/poll-schedule.ts";
import {
  handleRelayedPollResponse,
  pollThroughRelays,
} from "../../../../../../kernel/client/upload/progress/relayed-confirm.ts";
import {
  handleProgressResponse,
  pollServerProgress,
  updateOverallPercent,
} from "../../../../../../kernel/client/upload/progress/server-progress.ts";
import { explainMissing, reportWait } from "../../../../../../kernel/client/upload/progress/wait-reasons.ts";
import { addressOf, IMAGE, jsonOf, machineOf, PATH, RIVAL, times, uploadTo } from "../transfer-fixture.ts";

const [ALL, FETCHING] = [{ confirm: "all" }, "up download=fetching"];
const PAGE = { status: 200, machine_id: machineOf(2), page: { image: IMAGE } };

/** Calls `poll` every 500 ms, and returns the seconds at which it had an effect. */
function secondsOf(upload, poll, seconds: number, respond = () => {}): number[] {
  return Array.from({ length: 2 * seconds + 1 }, (_, step) => step / 2).filter((second) => {
    upload.setTime(second * 1_000);
    poll(upload.state, upload.transfer);
    const effects = upload.take();
    for (const { op } of effects) respond(upload.state.waiting.get(op), second);
    return effects.length > 0;
  });
}

test("direct polls back off to 30 s, and start again after a receipt", () => {
  const upload = uploadTo(["done confirmed", "open"], ALL);
  const respond = (_, second) => {
    handleConfirmResponse(upload.state, upload.transfer, 2, addressOf(2), { type: "Error", text: "" });
    if (second === 62) upload.transfer.receipts.set(machineOf(2), "n2");
  };
  expect(secondsOf(upload, pollForConfirmations, 65, respond)).toEqual([2, 4, 8, 16, 32, 62, 62.5, 64.5]);
  expect(secondsOf(uploadTo(["open done"], ALL), pollForConfirmations, 31)).toEqual([0, 30]);
});

test("relayed polls wait 2 s for a direct connection, back off to 10 s, and start again after a receipt", () => {
  const upload = uploadTo(["done", "up relayable"], ALL);
  const respond = (request, second) => {
    handleRelayedPollResponse(upload.state, request, null);
    if (second === 27.5) upload.transfer.receipts.set(machineOf(2), "n2");
  };
  expect(secondsOf(upload, pollThroughRelays, 29, respond)).toEqual([
    2, 2.5, 3.5, 5.5, 9.5, 17.5, 27.5, 28, 28.5,
  ]);
});

test.each([
  ["GetIndexAt", ["done open up relayed"], ALL],
  ["GetIndexAt http_get", ["done open up relayed misrouted"], ALL],
  ["http_get", ["done dialling up relayed"], ALL],
  ["", ["done open up relayed"], {}],
  ["", ["up relayed"], ALL],
  ["", ["done open up relayed confirmed"], ALL],
  ["http_get", ["done", ...times(8, "up relayed")], ALL],
  [times(8, "http_get").join(" "), times(20, "done"), ALL],
  [times(8 + 16, "http_get").join(" "), times(20, "done up relayed"), ALL],
])(
  "sends only the necessary confirmation requests, up to their limits (%#)",
  (requests, servers, options) => {
    const { state, transfer, takeTypes } = uploadTo(servers, options);
    for (const expected of [requests, ""]) {
      pollForConfirmations(state, transfer);
      pollThroughRelays(state, transfer);
      expect(takeTypes()).toBe(expected);
    }
  },
);

test.each([
  ["our image", {}, "confirmed"],
  ["another image", { body: jsonOf({ image: RIVAL }) }, ""],
  ["a timeout", { body: null, timedOut: true }, ""],
  ["an error", { body: null }, "GetIndexAt"],
  ["a machine of another cluster", { machine: machineOf(99) }, "GetIndexAt"],
])("a confirmation page with %s counts, or is followed by another request", (_, response, effects) => {
  const { state, transfer, take, takeTypes } = uploadTo(["done open", ...times(8, "up")], ALL);
  pollForConfirmations(state, transfer);
  handleConfirmationPage(state, state.waiting.get(take()[0].op), {
    machine: machineOf(1),
    body: jsonOf({ image: IMAGE }),
    ...response,
  });
  pollForConfirmations(state, transfer);
  expect(takeTypes()).toBe(effects);
});

test.each([
  ["open", ""],
  ["open entry", "confirmed"],
  ["open up", "confirmed"],
  ["accepted", "confirmed"],
])("only a member of the cluster can confirm: %s", (server, effects) => {
  const { state, transfer, takeTypes } = uploadTo([`undiscovered ${server}`], ALL);
  const details = { machine: machineOf(1), port: 1, addresses: [] };
  const response = { type: "GetIndexAt", data: Buffer.from(`${IMAGE}\n`), hosts: [], details };
  for (const expected of [effects, ""]) {
    handleConfirmResponse(state, transfer, 1, addressOf(1), response);
    expect(takeTypes()).toBe(expected);
  }
});

const olderPages = (number, downloads, image) => [
  [{ status: 404 }],
  [{ machine_id: machineOf(number) }, downloads, { current: { image } }].map((page) => ({
    status: 200,
    page,
  })),
];
test.each([
  ["our image", "forwarded unreadable", [[PAGE]], true, false],
  ["another image", "forwarded", [[{ ...PAGE, page: { image: RIVAL } }]], false, false],
  ["another machine", "forwarded", [[{ ...PAGE, machine_id: machineOf(3) }]], false, false],
  ["status 401", "forwarded", [[{ status: 401 }]], false, true],
  ["status 403", "forwarded", [[{ status: 403 }]], false, true],
  ["an older server's listing", "forwarded", olderPages(2, {}, IMAGE), true, false],
  ["a listing without a receipt", "", olderPages(2, {}, IMAGE), false, false],
  ["another machine's listing", "forwarded", olderPages(3, {}, IMAGE), false, false],
  ["a listing during a download", "forwarded", olderPages(2, { [PATH]: {} }, IMAGE), false, false],
])(
  "a relayed response confirms only the server's own committed image: %s",
  (_, server, rounds, isConfirmed, isUnreadable) => {
    const { state, transfer, take } = uploadTo(["done", `up relayed ${server}`], ALL);
    for (const responses of rounds) {
      pollThroughRelays(state, transfer);
      handleRelayedPollResponse(state, state.waiting.get(take()[0].op), jsonOf({ responses }));
    }
    expect(transfer.servers.get(addressOf(2))).toMatchObject({ isConfirmed, isUnreadable });
  },
);

test.each([
  ["skips finished and silent servers", ["done", "rejected=x", "down=slow", "down=tcp_only"], {}, [4], [4]],
  ["uses a relay only if the survey did", ["done", "up relayed", "up relayable"], {}, [1, 3], [1, 3]],
  ["rotates through fetching servers", [...times(3, FETCHING), "up"], {}, [1, 2, 4], [3, 1, 4]],
  ["covers them in four rounds", times(9, FETCHING), { at: 10_000 }, [1, 2, 3], [4, 5, 6]],
  [
    "grows with the data sent",
    times(5, FETCHING),
    { transfer: { sentBytes: 3 * 65_536 } },
    [1, 2, 3],
    [4, 5],
  ],
  ["samples a large cluster", ["failures=2", "failures=1", ...times(7, "up")], {}, [2], [3]],
  ["skips a queued upload", ["up"], { transfer: { begunAt: null } }, [], []],
  ["skips a finished upload", ["up"], { transfer: { finished: {} } }, [], []],
])("progress polling %s", (_, servers, options, ...rounds) => {
  const { state, take } = uploadTo(servers, options);
  for (const numbers of rounds) {
    pollServerProgress(state);
    expect(take().map(({ address }) => address)).toEqual(numbers.map(addressOf));
    state.waiting.clear();
  }
});

test.each([3, 20])("each of %i servers has one progress poll in flight, up to 16 in total", (count) => {
  const { state, take } = uploadTo(times(count, "up"), { at: 10_000 });
  pollServerProgress(state);
  pollServerProgress(state);
  expect(take()).toHaveLength(Math.min(count, 16));
});

test.each([
  [25, "", [{ new_blocks: 4, missing_blocks: 3 }, { mask: 0 }]],
  [100, "whole", [{ new_blocks: 4, missing_blocks: 0 }, null]],
  [0, "", [{ new_blocks: 0, missing_blocks: 0 }, null]],
  [20, "", [{ new_blocks: 4, missing_blocks: -1, mask: 0x8007 }]],
  [20, "", [{ new_blocks: 4.5, missing_blocks: 1, mask: 7 }]],
  [0, "", [{ mask: -1 }, { mask: 7, image_id: RIVAL }]],
  [100, "whole", [{ mask: 7 }, null]],
])("progress is %i percent, with the report '%s', after the downloads %j", (percent, reports, downloads) => {
  const { state, transfer, takeTypes } = uploadTo(["up", "down", "rejected=x"]);
  const request = { cluster: transfer.cluster, address: addressOf(1), taken: [] };
  for (const each of downloads)
    handleProgressResponse(state, request, jsonOf(each ? { [PATH]: { image_id: IMAGE, ...each } } : {}));
  expect(updateOverallPercent(transfer, { missing: explainMissing(state, transfer) })).toBe(percent);
  expect(takeTypes()).toBe(reports);
});

test.each([
  [FETCHING, 9_999, true],
  [FETCHING, 10_000, false],
  ["up", 9_999, true],
  ["up failures=0", 3_999, true],
  ["up failures=0", 4_000, false],
  ...["up failures=1", "up rejected=x", "up down=tcp_only", "down", "done"].map((each) => [each, 0, false]),
])("a server that is '%s' after %i ms counts as advancing: %s", (server, at, expected) => {
  const { state, transfer } = uploadTo([server], { at });
  expect(isAdvancingNormally(transfer, state.now.mono)).toBe(expected);
});

test.each([
  ["down", "unreachable", [3]],
  ["up failures=2", "unreachable", [3]],
  ["up failures=1", "pending", [6]],
  ["failures=2", "pending", [6]],
  ["up refused", "pending", [6]],
  ["up failures=0", "pending", [3]],
  [FETCHING, "fetching", [3]],
  ["offered", "no_response", [3]],
  ["offered undiscovered", "no_response", [3]],
  ["accepted undiscovered", "pending", [6]],
  ["down undiscovered", "unreachable", []],
  ["rejected=x", undefined, []],
])("the wait for a server that is '%s' is reported as %s at the seconds %j", (server, cause, seconds) => {
  const upload = uploadTo([server]);
  expect(explainMissing(upload.state, upload.transfer).map((each) => each.cause)).toEqual([cause]);
  expect(secondsOf(upload, reportWait, 10)).toEqual(seconds);
});

test.each([
  [FETCHING, []],
  ["failures=0", []],
  ["down", [3]],
])("while blocks flow, '%s' is reported at the seconds %j", (server, seconds) => {
  const poll = (state, transfer) =>
    reportWait(state, Object.assign(transfer, { servedBytes: state.now.mono }));
  expect(secondsOf(uploadTo([server]), poll, 10)).toEqual(seconds);
});
