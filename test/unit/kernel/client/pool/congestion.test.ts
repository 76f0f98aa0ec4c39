import { expect, test } from "vitest";
import { BULK_FRAME_BYTES } from "../../../../../kernel/client/pool/connections.ts";
import { OFFER, PoolRig, request, response } from "./pool-rig.ts";

/** Returns a rig whose only connection carries a large frame that the server has not received. */
function congestedRig() {
  const rig = new PoolRig();
  const uploader = rig.connected();
  return { rig, uploader, clog: () => uploader.send(response("x".repeat(BULK_FRAME_BYTES))) };
}

function wait(rig, ms) {
  rig.flush();
  for (let at = 0; at < ms; at += 250) rig.advance(250);
}

test("moves the page and the read of another call to a second connection, and closes the first after the transfer", () => {
  const { rig, uploader, clog } = congestedRig();
  clog();
  const other = rig.machine({ caller: {} }).get("/a").dial().ask("b");
  wait(rig, 500);
  expect(rig.states).toEqual(["open"]);
  wait(rig, 750);
  openSecond(rig);
  const kinds = other.events.map(({ kind }) => String(kind));
  expect(kinds.sort()).toEqual(["conn_open", "frame", "http_got"]);
  uploader.end();
  expect(rig.states).toEqual(["closed", "open"]);
});

test("keeps one connection for the pages of the call that is transferring", () => {
  const { rig, clog } = congestedRig();
  clog();
  rig.machine().get("/a");
  wait(rig, 5_000);
  expect(rig.states).toEqual(["open"]);
});

test("makes a watcher reconnect when its heartbeat is late behind a transfer", () => {
  const { rig, clog } = congestedRig();
  const watcher = rig.connected({ caller: {}, awaitsPushes: true }).ask("first");
  rig.settle();
  clog();
  watcher.ask("next");
  wait(rig, 4_500);
  expect(watcher.seen).toEqual(["first", "closed: broken"]);
  watcher.dial();
  expect(rig.sockets).toHaveLength(2);
});

/** Completes the second dial and delivers its frames, while the first connection stays congested. */
function openSecond(rig) {
  const second = rig.accept(rig.sockets[1]);
  for (let turn = 0; turn < 8; turn++) for (const to of ["toServer", "toClient"]) rig.deliver(second, to);
  return second;
}

test.each([2, 24, 256, 65_536])(
  "repeats only the unanswered request %i of a read that began before the transfer",
  (id) => {
    const { rig, clog } = congestedRig();
    const reader = rig.connected({ caller: {} });
    rig.isResponding = false;
    reader.send(request("slow", id)).send(request("fast", id + 1));
    rig.settle();
    rig.held.shift();
    rig.release();
    clog();
    wait(rig, 1_000);
    expect(openSecond(rig).sent).toEqual(["Select 1", "slow"]);
    rig.settle();
    expect(reader.seen).toEqual(["fast", "slow"]);
  },
);

test("holds back the offer of another call until it has moved, but never the blocks of the transfer", () => {
  const { rig, uploader, clog } = congestedRig();
  clog();
  const other = rig.machine({ caller: {} }).dial().send(OFFER);
  uploader.send(response("block"));
  wait(rig, 750);
  expect(rig.sockets[0].sent.slice(-3)).toEqual(["Reset", "Select 1", "block"]);
  expect(openSecond(rig).sent).toEqual(["Select 1", "PublishImage"]);
  expect(other.seen).toEqual(["open"]);
});

test("makes an uploader reconnect only if it has sent a frame behind the transfer", () => {
  const { rig, uploader, clog } = congestedRig();
  const [delayed, finished] = [{}, {}].map((caller) => rig.connected({ caller }).send(OFFER));
  clog();
  delayed.send(response("block"));
  wait(rig, 3_000);
  expect([delayed.seen, finished.seen, uploader.seen]).toEqual([["closed: broken"], [], []]);
});

test.each([
  ["was queued long ago", ({ rig, clog }) => (clog(), wait(rig, 15_000))],
  ["was aborted", ({ uploader, clog }) => (clog(), uploader.end())],
  [
    "has small frames",
    ({ uploader }) => [1, 2].map(() => uploader.send(response("x".repeat(BULK_FRAME_BYTES / 2)))),
  ],
])("moves a read that waits behind a transfer that %s", (_, transfer) => {
  const scene = congestedRig();
  transfer(scene);
  const reader = scene.rig.machine({ caller: {} }).dial().ask("a");
  wait(scene.rig, 1_000);
  openSecond(scene.rig);
  expect(reader.seen).toEqual(["open", "a"]);
});

test.each([
  ["has a long round trip", (rig) => wait(rig, 500)],
  ["is idle while the process is paused", (rig) => ((rig.now += 5_000), rig.advance(0))],
])("keeps one connection on a link that %s", (_, delay) => {
  const { rig, clog } = congestedRig();
  const reader = rig.connected({ caller: {} });
  for (let turn = 0; turn < 5; turn++) {
    clog();
    reader.ask("a");
    delay(rig);
    rig.settle();
  }
  expect(rig.states).toEqual(["open"]);
});
