/** What a server has asked for and what brings nothing for five minutes is a problem with its cause, until something arrives. */
import { expect, test } from "vitest";
import type { Effect } from "../../../kernel/effect.ts";
import type { Event } from "../../../kernel/event.ts";
import type { ConnId, VPath } from "../../../kernel/ids.ts";
import { statusPage } from "../../../kernel/status.ts";
import type { RootName } from "../../../kernel/storage/call.ts";
import type { Progress } from "../../../kernel/wire/packet.ts";
import {
  addressOf,
  createRig,
  fullBlocks,
  imageOf,
  indexOf,
  NOTHING,
  pathOf,
  type Rig,
  type RigOptions,
  sentFrames,
  stageLacking,
  WALL,
} from "../rig.ts";

const X = pathOf("x");
const IMAGE = imageOf(7);
const DOWNLOAD = `download ${X}`;
const WHOLE: Progress = { image: IMAGE, mask: 0xffff, source: false, stalled: false };
const FIVE_MINUTES = 300;
/** A download is not given up, and so needs no other server to offer it again. */
const PATIENT = { abandonMs: 1e9, indexFetchMs: 1e9 };

type Network = {
  /** Pages that come from the other server. */
  readonly pages?: "all" | "short" | "none";
  /** Connections to it open. */
  readonly opens?: boolean;
  /** It says this of the image; by default that it has it. */
  readonly says?: Progress | null;
  /** Answers its requests for blocks in such a second. */
  readonly answersAt?: (second: number) => boolean;
};

/** Server 1 is heard all the time. */
function pass(
  rig: Rig,
  seconds: number,
  { pages = "all", opens = true, says = WHOLE, answersAt = () => false }: Network = {},
): void {
  let second = 0;
  /** What does not come is given up a while later. */
  const late: { readonly at: number; readonly event: Event }[] = [];
  const reply = (effects: readonly Effect[]): void => {
    for (const effect of effects) {
      if (effect.kind === "http_get") {
        const isLong = effect.path === "/metrics" || effect.path === "/base-dirs/";
        const comes = pages === "all" || (pages === "short" && !isLong);
        if (comes) reply(rig.feed({ kind: "http_got", op: effect.op, body: new Uint8Array([123, 125]) }));
        else late.push({ at: second + 3, event: { kind: "http_got", op: effect.op, body: null } });
      } else if (effect.kind === "dial") {
        const { conn, address } = effect;
        if (opens)
          reply(rig.feed({ kind: "conn_open", conn, address, side: "dialled", offer: "many-blocks" }));
        else late.push({ at: second + 3, event: { kind: "conn_closed", conn, why: "silent" } });
      } else if (effect.kind === "send_frame" && answersAt(second)) {
        for (const message of sentFrames([effect]))
          if (message.kind === "request" && message.request.type === "GetBlocks")
            reply(rig.respond(effect.conn, message.id, fullBlocks(message.request)));
          else if (message.kind === "request" && message.request.type === "GetBlock")
            reply(rig.respond(effect.conn, message.id, { type: "GetBlock", data: new Uint8Array(32_768) }));
      }
    }
  };
  const isDialling = ({ conn }: { readonly conn: ConnId }) => rig.node.links.conns.get(conn)?.open === false;
  reply(rig.all.filter((effect) => effect.kind === "dial" && isDialling(effect)));
  for (second = 1; second <= seconds; second++) {
    reply(rig.gossip(1, { ...NOTHING, inProgress: new Map(says === null ? [] : [[X, says]]) }));
    reply(rig.wait(1_000));
    for (const { event } of late.filter(({ at }) => at === second)) reply(rig.feed(event));
  }
  for (const { at, event } of late) if (at > seconds) rig.feed(event);
}

/** A server that has promised an image, and whose client has gone. */
function wanting(limits: RigOptions["limits"] = PATIENT): Rig {
  const rig = createRig({ peers: 1, limits });
  rig.start();
  rig.gossip(1, { type: "ConfigSync", paths: ["/site" as VPath] });
  rig.open(2);
  rig.upload(2, 1, "x", IMAGE);
  rig.done("put_promise");
  rig.feed({ kind: "conn_closed", conn: 2 as ConnId, why: "closed" });
  return rig;
}

function lackingIndex(): Rig {
  const rig = wanting();
  rig.disk("load_index", { ok: false, code: "index_missing", detail: "" });
  return rig;
}

function lackingBlocks(blocks = 3): Rig {
  const rig = wanting();
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, blocks) });
  rig.done(
    "prepare_stage",
    stageLacking(
      blocks,
      Array.from({ length: blocks }, (_, block) => block),
    ),
  );
  return rig;
}

const problemsOf = (rig: Rig) => Object.fromEntries(rig.node.problems.list);
const isStalled = (rig: Rig) =>
  (statusPage(rig.node, "/downloading/") as Record<string, { stalled: boolean }>)[X]?.stalled;

test.each([
  ["blocks", lackingBlocks],
  ["an index", lackingIndex],
])("a download that asks for %s, and gets no answer, is a problem after five minutes", (_, begin) => {
  const rig = begin();
  pass(rig, FIVE_MINUTES - 5);
  expect([problemsOf(rig), isStalled(rig)]).toEqual([{}, false]);
  pass(rig, 15);
  expect([problemsOf(rig), isStalled(rig)]).toEqual([
    { [DOWNLOAD]: expect.stringContaining("do not send it") },
    true,
  ]);
});

test("it ends when a block arrives", () => {
  const rig = lackingBlocks();
  pass(rig, FIVE_MINUTES + 10);
  expect(isStalled(rig)).toBe(true);
  const written = () => rig.pending.some(({ request }) => request.kind.startsWith("write_block"));
  for (let second = 0; second < 60 && !written(); second++) pass(rig, 1, { answersAt: () => true });
  const { request } = rig.pending.find(({ request: { kind } }) => kind.startsWith("write_block")) ?? {};
  rig.done(request?.kind ?? "write_block");
  pass(rig, 1);
  expect([problemsOf(rig), isStalled(rig) ?? false]).toEqual([{}, false]);
});

test("a server to which no connection opens is a problem, with the port", () => {
  const rig = lackingIndex();
  pass(rig, FIVE_MINUTES + 15, { pages: "none", opens: false });
  expect(problemsOf(rig)).toEqual({
    [`peer ${addressOf(1)}`]: expect.stringContaining("open its port 24783 for TCP"),
    [DOWNLOAD]: expect.stringContaining("does not answer over TCP"),
  });
  pass(rig, 40, { pages: "all" });
  expect(Object.keys(problemsOf(rig))).toEqual([DOWNLOAD]); // its index has not come yet
});

test("a server that no other one reaches is a problem of the others, whatever they want of it", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  pass(rig, FIVE_MINUTES + 15, { pages: "none", opens: false, says: null });
  expect(Object.keys(problemsOf(rig))).toEqual([`peer ${addressOf(1)}`]);
});

test("lost large packets are told from a closed port", () => {
  const rig = lackingIndex();
  pass(rig, FIVE_MINUTES + 15, { pages: "short" });
  expect(problemsOf(rig)).toEqual({
    [`connections of ${addressOf(1)}`]: expect.stringContaining("large packets are lost"),
    [DOWNLOAD]: expect.stringContaining("large packets are lost"),
  });
});

test("a proxy that passes pages and no connections is told from both", () => {
  const rig = lackingIndex();
  pass(rig, FIVE_MINUTES + 35, { opens: false });
  expect(problemsOf(rig)).toEqual({
    [`connections of ${addressOf(1)}`]: expect.stringContaining("WebSocket"),
    [DOWNLOAD]: expect.stringContaining("WebSocket"),
  });
});

test("a version that waits for its client is no problem", () => {
  const rig = lackingBlocks();
  pass(rig, 2 * FIVE_MINUTES, { says: { image: IMAGE, mask: 0x8000, source: true, stalled: false } });
  expect([problemsOf(rig), isStalled(rig)]).toEqual([{}, false]);
});

test("newer versions in the place of one that does not come change nothing", () => {
  const rig = lackingIndex();
  for (let version = 1; version <= 6; version++) {
    pass(rig, 60);
    rig.open(2 + 2 * version);
    rig.upload(2 + 2 * version, 1, "x", imageOf(10 + version), WALL + version);
    rig.done("put_promise");
    rig.feed({ kind: "conn_closed", conn: (2 + 2 * version) as ConnId, why: "closed" });
    rig.disk("load_index", { ok: false, code: "index_missing", detail: "" });
    rig.done("delete_old");
  }
  pass(rig, 10, { says: { ...WHOLE, image: imageOf(16) } });
  expect(Object.keys(problemsOf(rig))).toEqual([DOWNLOAD]);
});

test("a long request to a disk that goes on is no problem; one that stands still is one, until it is answered", () => {
  const rig = wanting();
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, 1) });
  const [{ op } = { op: 0 as never }] = rig.pending.filter(({ request }) => request.kind === "prepare_stage");
  for (let second = 0; second < 2 * FIVE_MINUTES; second += 10) {
    pass(rig, 10);
    rig.feed({ kind: "disk_moves", op });
  }
  expect(problemsOf(rig)).toEqual({});
  pass(rig, FIVE_MINUTES + 5);
  expect([problemsOf(rig), isStalled(rig)]).toEqual([
    {
      "frozen disk /srv/site": expect.stringContaining("fsfreeze"),
      [DOWNLOAD]: expect.stringContaining("the disk of /srv/site does not answer"),
    },
    true,
  ]);
  rig.done("prepare_stage", stageLacking(1, []));
  rig.done("commit");
  pass(rig, 2);
  expect(problemsOf(rig)).toEqual({});
});

test("a disk is frozen when a write has waited for a minute, and not for the time of a snapshot", () => {
  const rig = wanting();
  rig.done("load_index", { kind: "index", index: indexOf(IMAGE, 1) });
  pass(rig, 50);
  expect(problemsOf(rig)).toEqual({});
  pass(rig, 15);
  expect(Object.keys(problemsOf(rig))).toEqual(["frozen disk /srv/site"]);
});

test("a frozen disk is a problem of an idle server, until it is thawed", () => {
  const rig = createRig({ peers: 1 });
  rig.start();
  const place = { root: "/srv/site" as RootName, totalBytes: 2 ** 36, freeBytes: 2 ** 35 };
  rig.feed({ kind: "space", places: [{ ...place, isFrozen: true }] });
  pass(rig, 2, { says: null });
  expect(problemsOf(rig)).toEqual({ "frozen disk /srv/site": expect.stringContaining("fsfreeze") });
  rig.feed({ kind: "space", places: [place] });
  pass(rig, 2, { says: null });
  expect(problemsOf(rig)).toEqual({});
});
