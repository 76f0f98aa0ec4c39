/** Tests which pages a server may be asked to relay, and the encoding of relayed requests and responses. */
import { expect, test } from "vitest";
import * as relay from "../../../../../kernel/boundary/status/relay.ts";

const [KEY, machine] = ["a".repeat(64), "b".repeat(32)];
const requestFor = (pages) => ({ address: null, machine: null, pages, isRetry: false });
const roundTrip = (request) => relay.parseRelayRequest(relay.printRelayRequest(request));

test.each([
  ...[
    "/status/",
    "/inventory/?image=a&image=b",
    "/list-dir/k",
    "/history/k/a%20b/",
    "/confirmation/k/a/",
  ].map((page) => [page, true]),
  ...[
    "/other/",
    "/relay/?page=/status/",
    "/inventory/?x",
    "/list-dir/k?x",
    "/list-dir/a b",
    "/history/../",
  ].map((page) => [page, false]),
])("accepts a relayed or delegated request for %s: %s", (page, isAllowed) => {
  const request = requestFor(["/peers/", page]);
  expect(roundTrip(request)).toEqual(isAllowed ? request : null);
  const url = relay.printDelegatedRequest({ keys: [KEY, "short"], page });
  expect(relay.parseDelegatedRequest(url)).toEqual(isAllowed ? { keys: [KEY], page } : null);
  expect([
    relay.parseRelayRequest(url),
    relay.parseDelegatedRequest(relay.printRelayRequest(request)),
  ]).toEqual([null, null]);
});

test("limits a request to 16 pages and 4,000 characters, but always sends one page", () => {
  expect([0, 1, 16, 17].map((n) => roundTrip(requestFor(Array(n).fill("/status/"))) !== null)).toEqual([
    false,
    true,
    true,
    false,
  ]);
  const lengths = [Array(17).fill(1), [1_994, 1_994], [1_994, 1_995], [5_000, 1]];
  expect(lengths.map((each) => relay.firstBatch(each.map((n) => "a".repeat(n))).length)).toEqual([
    16, 2, 1, 1,
  ]);
});

test("carries the target of a request, and gives a retry more time", () => {
  const retry = { address: "10.0.0.1:1", machine, pages: ["/status/"], isRetry: true };
  expect(roundTrip(retry)).toEqual(retry);
  expect([requestFor([]), retry].map(relay.relayTimeoutMs)).toEqual([1_500, 2_500]);
});

test("accepts a response only with one object for each requested page", () => {
  const responses = [
    { page: { a: 1 }, status: 200, machine, date: 5 },
    { page: null, timedOut: true },
  ];
  expect([1, 2, 3].map((n) => relay.parseRelayResponse(relay.printRelayResponse(responses), n))).toEqual([
    null,
    responses,
    null,
  ]);
  for (const body of [null, { responses: "a" }, { responses: [1] }])
    expect(relay.parseRelayResponse(body, 1)).toBeNull();
});
