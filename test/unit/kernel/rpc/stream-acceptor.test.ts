import { expect, test } from "vitest";
import { createStreamServer } from "../../../../adapters/runtime/stream-server.ts";
import {
  encodeControlFrame,
  NAMED_PEERS_MAX,
  PAGES_IN_FLIGHT_MAX,
  STREAMS_MAX,
} from "../../../../kernel/core/wire/messages/control-frames.ts";
import { labelOf, request, response } from "../client/pool/pool-rig.ts";

const USER = { by: "user", keys: ["key"] };
const select = (stream) => encodeControlFrame({ kind: "Select", stream });
const close = (stream) => encodeControlFrame({ kind: "Close", stream });
const getPages = (count, first = 1) =>
  encodeControlFrame({ kind: "GetPages", first, targets: Array(count).fill("/a") });

/** A server with the socket 2. `output` lists what it does to its sockets, and `events` what the node receives. */
function serverWith({ features = ["multiplex"], peers = [], ...handshake } = {}) {
  const [output, events, pages, reserved, written] = [[], [], [], [], []];
  const server = createStreamServer(features, {
    peers: () => peers,
    reserveStreams: (_, count) => reserved.push(count) > 0,
    feed: (event) => events.push(event),
    getPage: (conn, proof, target, respond) => pages.push({ conn, proof, target, respond }),
    sockets: {
      send: (conn, bytes, onSent) => (
        output.push(`${conn}: ${labelOf(bytes)}`), onSent && written.push(onSent)
      ),
      close: (conn) => output.push(`${conn} closed`),
    },
  });
  const open = (conn, more) =>
    server.receive({
      kind: "conn_open",
      conn,
      address: "10.0.0.9:1",
      side: "accepted",
      offer: "multiplex",
      ...more,
    });
  const receive = (...frames) => frames.forEach((bytes) => server.receive({ kind: "frame", conn: 2, bytes }));
  const connsOf = (kind) => events.filter((event) => event.kind === kind).map(({ conn }) => conn);
  open(2, handshake);
  return { ...server, server, output, events, pages, reserved, written, open, receive, connsOf };
}

test("presents a stream as an accepted connection with the credentials of its carrier", () => {
  const { events, pages, receive, connsOf } = serverWith({ proof: USER });
  receive(
    request("a"),
    select(1),
    request("b"),
    select(5),
    request("c"),
    select(1),
    request("d"),
    getPages(1),
  );
  const [carrier, first, second] = connsOf("conn_open");
  expect(connsOf("frame")).toEqual([carrier, first, second, first]);
  expect(new Set([carrier, first, second]).size).toBe(3);
  expect(events[2]).toEqual({ ...events[0], conn: first });
  expect(pages).toMatchObject([{ conn: 2, proof: USER, target: "/a" }]);
});

test.each([
  ["the client does not offer the feature", { offer: "reset" }],
  ["the server has disabled the feature", { features: [] }],
  ["the server has dialled", { side: "dialled" }],
])("passes every frame to the node if %s", (_, options) => {
  const { output, receive, connsOf } = serverWith({ ...options, peers: ["10.0.0.2:1"] });
  receive(select(1), request("a"));
  expect([connsOf("conn_open"), connsOf("frame"), output]).toEqual([[2], [2, 2], []]);
});

test("selects the stream of a response when it changes", () => {
  const { links, output, receive, connsOf } = serverWith();
  receive(select(3));
  const [, stream] = connsOf("conn_open");
  for (const conn of [2, stream, stream, 2]) links.send(conn, response("a"));
  expect(output).toEqual(["2: a", "2: Select 3", "2: a", "2: a", "2: Select 0", "2: a"]);
});

test("frees the slot of a closed stream, and never reopens it", () => {
  const { reserved, receive, connsOf } = serverWith();
  receive(select(1), select(2), close(1), close(1), select(1), request("a"));
  const [, first, ...others] = connsOf("conn_open");
  expect([connsOf("conn_closed"), connsOf("frame"), others.length, reserved]).toEqual([
    [first],
    [],
    1,
    [1, 2, 1],
  ]);
});

test("does not tell the node that a frame of a closed stream has been written", () => {
  const { links, written, receive, connsOf } = serverWith();
  const confirmed = [];
  receive(select(1), select(2));
  for (const [stream, conn] of connsOf("conn_open").entries())
    links.send(conn, response("a"), () => confirmed.push(stream));
  receive(close(1));
  for (const onSent of written) onSent();
  expect(confirmed).toEqual([0, 2]);
});

test("refuses a stream beyond the limit, and drops its frames", () => {
  const { output, receive, connsOf } = serverWith();
  for (let stream = 1; stream <= STREAMS_MAX + 1; stream++) receive(select(stream), request("a"));
  receive(close(1), select(STREAMS_MAX + 2), request("a"));
  expect([output, connsOf("frame").length]).toEqual([[`2: Close ${STREAMS_MAX + 1}`], STREAMS_MAX + 1]);
});

test("closes the carrier when the node closes a stream, and then ends all of its streams", () => {
  const { server, output, pages, receive, connsOf } = serverWith();
  receive(select(1), select(2), getPages(1));
  server.links.close(connsOf("conn_open")[1]);
  receive(request("a"), select(3));
  server.receive({ kind: "conn_closed", conn: 2, why: "asked" });
  pages[0].respond({ status: 200, body: null });
  expect([output, connsOf("frame"), connsOf("conn_closed")]).toEqual([
    ["2 closed"],
    [],
    connsOf("conn_open"),
  ]);
});

test("accepts another page for each response, and closes a connection that exceeds the limit", () => {
  const { output, pages, written, receive } = serverWith();
  receive(getPages(PAGES_IN_FLIGHT_MAX));
  pages[0].respond({ status: 404, body: null });
  for (const onSent of written) onSent();
  receive(getPages(1, 100));
  expect(output).toEqual(["2: Page"]);
  receive(getPages(1, 101));
  expect([output.at(-1), pages.length]).toEqual(["2 closed", PAGES_IN_FLIGHT_MAX + 1]);
});

test.each([
  ["a truncated control frame", select(1).subarray(0, -1)],
  ["a message that only servers send", encodeControlFrame({ kind: "Keys", fingerprints: [] })],
  ["a Close of the connection's own stream", close(0)],
])("closes a connection that sends %s, and ignores its later frames", (_, bytes) => {
  const { output, events, receive } = serverWith();
  receive(bytes, request("a"), select(1));
  expect([output, events.length]).toEqual([["2 closed"], 1]);
});

test("does not throw when the IDs of pages exceed the safe integers", () => {
  const { pages, receive } = serverWith();
  receive(getPages(2, Number.MAX_SAFE_INTEGER));
  for (const { respond } of pages) expect(() => respond({ status: 404, body: null })).not.toThrow();
});

test.each([
  [0, []],
  [NAMED_PEERS_MAX, ["2: Peers"]],
  [NAMED_PEERS_MAX + 1, []],
])("with %i peers, starts a connection with %j", (count, frames) => {
  expect(serverWith({ peers: Array(count).fill("10.0.0.2:1") }).output).toEqual(frames);
});

test("announces the cluster keys only to authenticated users that multiplex", () => {
  const { server, output, open } = serverWith({ proof: USER });
  open(4, {});
  open(6, { proof: { by: "cluster", key: "old" } });
  open(8, { proof: USER, offer: "reset" });
  server.announceKeys(["old", "new"]);
  expect(output).toEqual(["2: Keys"]);
});
