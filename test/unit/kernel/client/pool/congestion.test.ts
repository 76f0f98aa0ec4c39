import { expect, test } from "vitest";
import { BULK_FRAME_BYTES } from "../../../../../kernel/client/pool/connections.ts";
import { PoolRig, response } from "./pool-rig.ts";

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
  wait(rig, 1_250);
  expect(rig.states).toEqual(["open"]);
  wait(rig, 750);
  const second = rig.sockets[1];
  rig.accept(second);
  for (let turn = 0; turn < 8; turn++) for (const to of ["toServer", "toClient"]) rig.deliver(second, to);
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
