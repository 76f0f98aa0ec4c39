/** Tests the exact sequence of a reader's requests in virtual time, when servers or the local disk misbehave. */
import { expect, test } from "vitest";
import {
  createServerMemory,
  recordUnresponsive,
  recordWatchSource,
  recordWritten,
} from "../../../../../kernel/client/pool/server-memory.ts";
import { createReader, readResultOf, step, wakeAt } from "../../../../../kernel/client/read/reader.ts";
import { addDirectory, addFile, build, createBuilder } from "../../../../../kernel/core/index/builder.ts";
import { decodeFrame, encodeFrame } from "../../../../../kernel/core/wire/messages/frame-codec.ts";
import { NO_SUCH_BLOCK } from "../../../../../kernel/core/wire/messages/message-types.ts";

const [path, image, OTHER, ZERO] = ["/k/x", ...["a", "b", "0"].map((digit) => digit.repeat(64))];
const [text, BLOCK] = [Uint8Array.of(1), new Uint8Array(4)];
const FILE = { kind: "file", file: "/a", mustExist: true };
const TREE = { kind: "tree", root: "root", name: "name", stage: "stage" };
const MOUNT = { kind: "blocks", blockMs: 12_000, times: false };
const addressOf = (n) => `10.0.0.${n}:1`;
const error = (reason) => ({ type: "Error", text: reason });
const failure = (code) => ({ ok: false, code, detail: "detail" });
const listing = (listed) => ({
  listing: [["x", { image: listed, signatures: [{ timestamp: 5, bytes: new Uint8Array(64) }] }]],
});
const want = (first, count = 1) => ({ kind: "want_blocks", first, count, isAhead: false });
const CORRUPT = { data: Uint8Array.of(1, 1, 1, 1) };
const RESPONSES = {
  GetIndexAt: { data: text, hosts: new Map() },
  GetIndex: { data: text },
  GetBaseDir: { configHash: ZERO, keepListHash: ZERO, ...listing(image) },
  GetBlock: { data: BLOCK },
  GetBlocks: { data: BLOCK, given: Uint8Array.of(1) },
};

function indexOf(blocks) {
  const builder = createBuilder("blake2b/256", BLOCK.length);
  addDirectory(builder, "/");
  addFile(builder, "a", false, blocks * BLOCK.length);
  return { ...build(builder), image, textBytes: 1 };
}

/**
 * Runs a reader, and returns its timeline, in which `@N` is a time and a suffix is the number of a server.
 *
 * `script` overrides the outcomes of an entry of the timeline, and repeats the last one. An outcome is an object with
 * the fields that differ, null for no response, or the reason for which the connection closes. A numeric key is the time of an event.
 */
function read({ blocks = 1, features = [], ...config }, script = {}) {
  const [index, now, log, servers, counts] = [indexOf(blocks), { mono: 0, wall: 0 }, [], [], {}];
  const defaults = { path, wanted: { kind: "index" }, entryPoints: ["1"], deadlineMs: 60_000, keys: [] };
  const state = createReader({ ...defaults, features, ...config }, "seed", now);
  const values = {
    check_index: { kind: "index", index },
    sum_index: { kind: "sums", sums: BLOCK },
    join_index: { kind: "bytes", bytes: text },
  };
  const record = (name) => {
    if (now.mono > 0 && !log.includes(`@${now.mono}`)) log.push(`@${now.mono}`);
    log.push(name);
    counts[name] = (counts[name] ?? 0) + 1;
    return (script[name] ?? [{}]).slice(0, counts[name]).at(-1);
  };
  const perform = ({ kind, op, conn, address, name, bytes, request, given }) => {
    const unlessLost = (outcome, event) =>
      typeof outcome === "string" ? { kind: "conn_closed", conn, why: outcome } : outcome && event(outcome);
    if (kind === "resolve")
      return { kind: "resolved", op, addresses: [addressOf(name)], ...record(`dns${name}`) };
    if (kind === "verify") return { kind: "verified", op, holds: [true] };
    if (kind === "digest") return { kind: "digested", op, digest: bytes[0] === 0 ? ZERO : OTHER };
    if (kind === "http_get")
      return { kind: "http_got", op, body: Buffer.from(JSON.stringify(record("page"))) };
    if (kind === "disk")
      return {
        kind: "disk_done",
        op,
        result: { ok: true, value: values[request.kind], ...record(request.kind) },
      };
    if (kind === "close") return { kind: "conn_closed", conn, why: "asked" };
    if (kind === "ready") return record(kind) && want(0);
    if (kind === "block") record(given.code ?? "delivered");
    if (kind === "dial") {
      servers[conn] = address.at(-3);
      return unlessLost(record(`dial${servers[conn]}`), () => ({
        kind: "conn_open",
        conn,
        address,
        side: "dialled",
        offer: features.join(", "),
      }));
    }
    if (kind !== "send_frame") return null;
    const {
      id,
      request: { type, sums, wasCorrupt },
    } = decodeFrame(bytes).message;
    return unlessLost(record((wasCorrupt ? "report" : sums ? "delta" : type) + servers[conn]), (fields) => {
      const response = { type, ...RESPONSES[fields.type ?? type], ...fields };
      return { kind: "frame", conn, bytes: encodeFrame({ kind: "response", id, response }) };
    });
  };
  const times = Object.keys(script).map(Number).filter(Number.isInteger);
  while (readResultOf(state) === null && now.mono < 61_000) {
    now.mono = Math.min(wakeAt(state), ...times);
    const events = [now.mono === times[0] ? script[times.shift()] : { kind: "wake" }];
    for (const event of events)
      events.push(...step(state, event, now).flatMap((effect) => perform(effect) ?? []));
  }
  const result = readResultOf(state);
  if (result !== null) record(result.code ?? "ok");
  return { result, after: (name) => log.slice(log.indexOf(name) + 1).join(" ") };
}

const TWO = { entryPoints: ["1", "2"] };
const BATCHES = { features: ["many-blocks"] };
const OPEN = (n) => `dial${n} GetIndexAt${n} check_index GetBaseDir${n}`;
const CACHED = { last: text, features: ["index-differences"] };
const DELTA = [{ isDifference: true }];

test.each([
  ["applies a delta", CACHED, { delta1: DELTA }, "delta1 join_index check_index GetBaseDir1 ok"],
  [
    "requests the full index if a delta does not apply",
    CACHED,
    { delta1: DELTA, join_index: [failure("io")] },
    "delta1 join_index GetIndexAt1 check_index GetBaseDir1 ok",
  ],
  [
    "blames a server only for a full index",
    CACHED,
    { delta1: DELTA, check_index: [failure("io")] },
    "delta1 join_index check_index GetIndexAt1 check_index index_invalid",
  ],
  [
    "rejects a delta that it has not requested",
    CACHED,
    { sum_index: [failure("io")], GetIndexAt1: DELTA },
    "GetIndexAt1 index_invalid",
  ],
  ["needs no listing for a named version", { version: image }, {}, "GetIndex1 check_index ok"],
  ["rejects the index of another version", { version: OTHER }, {}, "GetIndex1 check_index index_invalid"],
  [
    "retries a missing version with a growing delay",
    { version: image, deadlineMs: 70 },
    { GetIndex1: [error("no")] },
    "GetIndex1 @5 dial1 GetIndex1 @25 dial1 GetIndex1 @70 gone",
  ],
  [
    "reports a denial before a missing path",
    TWO,
    { GetIndexAt1: [error("may_not_read")], GetIndexAt2: [{ data: null }] },
    "GetIndexAt1 dial2 GetIndexAt2 may_not_read",
  ],
  [
    "does not report a path as missing while an entry point may have it",
    { ...TWO, deadlineMs: 500 },
    { GetIndexAt1: [{ data: null }], GetIndexAt2: [null] },
    "GetIndexAt1 dial2 GetIndexAt2 @500 deadline",
  ],
  [
    "does not return to a silent server after a definite response",
    TWO,
    { GetIndexAt1: [null], GetIndexAt2: [{ data: null }] },
    "GetIndexAt1 @10000 dial2 GetIndexAt2 nothing_there",
  ],
  [
    "reports an overdue server instead of the deadline",
    { deadlineMs: 11_000 },
    { GetIndexAt1: [null] },
    "GetIndexAt1 @11000 unreachable",
  ],
  ["redials after a connection timeout", {}, { dial1: ["silent", "refused"] }, "@1000 dial1 unreachable"],
  ["tries a repeated entry point once", { entryPoints: ["1", "1"] }, { dial1: ["refused"] }, "unreachable"],
  [
    "gives a mount's only server no extra time",
    { wanted: MOUNT },
    { GetIndexAt1: [null] },
    "GetIndexAt1 @10000 unreachable",
  ],
])("a reader %s", (_, config, script, timeline) => {
  expect(read(config, script).after("dial1")).toBe(timeline);
});

test.each([
  [{}, { dns1: [{ addresses: [] }] }, "unreachable", "the host name does not resolve"],
  [{}, { GetIndexAt1: ["broken"] }, "unreachable", "10.0.0.1:1: the connection was lost"],
  [{}, { GetIndexAt1: [{ data: null }] }, "nothing_there", ""],
  [
    { mustBeSigned: true, keys: [ZERO] },
    { GetBaseDir1: [error("no")] },
    "not_signed",
    "10.0.0.1:1: the version is not signed by a trusted key",
  ],
  [
    { mustBeSigned: true, keys: [ZERO], ends: new Map([[ZERO, 4]]) },
    {},
    "not_signed",
    "10.0.0.1:1: the version was signed after the key's expiry-time",
  ],
  [
    { deadlineMs: 1 },
    { GetBaseDir1: [listing(OTHER)], page: [{ [path]: { image_id: OTHER, committed: { image: ZERO } } }] },
    "not_as_listed",
    `10.0.0.1:1: lists ${OTHER}`,
  ],
  [{ wanted: { ...FILE, file: "/b" } }, {}, "no_such_file", "/b"],
  [{ wanted: { ...FILE, file: "/a/b" } }, {}, "not_a_directory", "/a/b"],
  [
    { wanted: FILE },
    { check_index: [{ value: { kind: "index", index: { ...indexOf(1), hashName: "sha512/256" } } }] },
    "unsupported",
    "sha512/256",
  ],
  [
    { wanted: FILE },
    { GetBlock1: [{ data: new Uint8Array(3) }] },
    "index_invalid",
    "10.0.0.1:1: the server sent a corrupt block of /a",
  ],
  [{ wanted: TREE }, { check_copy: [failure("index_name_too_long")] }, "unsupported_name", "detail"],
  [{ wanted: TREE }, { check_copy: [failure("io")] }, "local_disk", "detail"],
])("a failed read states its cause (%#)", (config, script, code, detail) => {
  expect(read(config, script).result).toEqual({ ok: false, code, detail });
});

test.each([
  [
    "backs off at a busy server",
    BATCHES,
    { GetBlocks1: [error("busy"), {}] },
    "GetBlocks1 @500 GetBlocks1 copy_block finish_copy ok",
  ],
  [
    "is deleted if it cannot be finished",
    {},
    { finish_copy: [failure("io")] },
    "GetBlock1 copy_block finish_copy drop_copy local_disk",
  ],
  [
    "is deleted when the read is stopped",
    {},
    { GetBlock1: [null], 7: { kind: "stop" } },
    "GetBlock1 @7 drop_copy stopped",
  ],
  [
    "requests one listing for several refusals",
    { blocks: 2 },
    { GetBlock1: [error("no")] },
    "GetBlock1 GetBlock1 GetBaseDir1 drop_copy incomplete",
  ],
  [
    "reports a corrupt block, and continues at another server",
    { ...TWO, ...BATCHES },
    { copy_block: [failure("block_hash_mismatch"), {}] },
    `GetBlocks1 copy_block report1 ${OPEN(2)} GetBlocks2 copy_block finish_copy ok`,
  ],
  [
    "has at most 32 requests in flight",
    { blocks: 40, deadlineMs: 250 },
    { GetBlock1: [null] },
    `${"GetBlock1 ".repeat(32)}@250 drop_copy deadline`,
  ],
  [
    "waits 30 seconds from the last block of a retried server",
    { blocks: 2 },
    { dial1: ["silent", {}], GetBlock1: [{}, null] },
    "GetBlock1 GetBlock1 copy_block @31000 drop_copy unreachable",
  ],
])("the download of a tree %s", (_, config, script, timeline) => {
  expect(read({ wanted: TREE, ...config }, script).after("check_copy")).toBe(timeline);
});

const GONE = [error(NO_SUCH_BLOCK)];
test.each([
  [
    "accepts a final refusal at once",
    BATCHES,
    { GetBlocks1: GONE, GetBlock1: GONE },
    "GetBlocks1 GetBlock1 gone",
  ],
  [
    "retries another refusal for three seconds",
    {},
    { GetBlock1: [error("no")] },
    "GetBlock1 @750 GetBlock1 @1500 GetBlock1 @2250 GetBlock1 @3000 gone",
  ],
  [
    "keeps the lookup method that last worked",
    BATCHES,
    { GetBlocks1: [error("no"), {}], GetBlock1: [{}, error("no")], 9: want(1) },
    "GetBlocks1 GetBlock1 delivered @9 GetBlock1 GetBlocks1 delivered",
  ],
  [
    "does not treat an empty batch as corrupt",
    BATCHES,
    { GetBlocks1: [{ given: Uint8Array.of(0), data: new Uint8Array() }] },
    "GetBlocks1 GetBlock1 delivered",
  ],
  ["waits for a busy server", TWO, { GetBlock1: [error("busy"), {}] }, "GetBlock1 @500 GetBlock1 delivered"],
  [
    "never requests a corrupt block from the same server again",
    BATCHES,
    { GetBlocks1: [CORRUPT] },
    "GetBlocks1 report1 @3000 forged",
  ],
  [
    "reports corruption instead of a timeout when the other server is silent",
    TWO,
    { GetBlock1: [CORRUPT], GetBlock2: [null] },
    "GetBlock1 dial2 GetBlock2 @10000 dial2 GetBlock2 @12000 forged",
  ],
  [
    "treats a response of the wrong type as corrupt",
    {},
    { GetBlock1: [{ type: "GetIndex" }] },
    "GetBlock1 @3000 forged",
  ],
  [
    "does not hedge with a server that has sent a corrupt block",
    TWO,
    { GetBlock1: [CORRUPT], GetBlock2: [{}, null], 9: want(1), 5000: { kind: "stop" } },
    "GetBlock1 dial2 GetBlock2 delivered @9 GetBlock2 @5000 stopped stopped",
  ],
  [
    "hedges after two seconds, and then prefers the responsive server",
    TWO,
    { GetBlock1: [null], 3000: want(1) },
    "GetBlock1 @2000 dial2 GetBlock2 delivered @3000 GetBlock2 delivered",
  ],
  [
    "does not hedge while data arrives",
    TWO,
    { GetBlock1: [null], 1000: { kind: "arriving", conn: 1 } },
    "GetBlock1 @3000 dial2 GetBlock2 delivered",
  ],
  [
    "does not count idle time against a server",
    TWO,
    { GetBlock1: [{}, null], 5000: want(1) },
    "GetBlock1 delivered @5000 GetBlock1 @7000 dial2 GetBlock2 delivered",
  ],
  [
    "waits for a full window of 16 requests",
    TWO,
    { GetBlock1: [null], 9: want(0, 17), 10: { kind: "stop" } },
    `GetBlock1 @9 ${"GetBlock1 ".repeat(15)}@10${" stopped".repeat(18)}`,
  ],
  [
    "redials after a timeout, and keeps the first deadline of a block",
    {},
    { GetBlock1: [null], 5000: want(0) },
    "GetBlock1 @10000 dial1 GetBlock1 @12000 deadline",
  ],
  [
    "moves on when a connection is lost",
    TWO,
    { GetBlock1: ["broken"] },
    "GetBlock1 dial2 GetBlock2 delivered",
  ],
  [
    "tries a reported peer before it gives up",
    { asksOthers: true },
    { GetIndexAt1: [{ hosts: new Map([["0".repeat(32), "2"]]) }], GetBlock1: GONE },
    "GetBlock1 dns2 GetBlock1 dial2 GetBlock2 delivered",
  ],
  [
    "looks up its hosts after ten seconds without a server",
    {},
    { GetBlock1: ["broken"], dial1: [{}, "refused"], dns1: [{}, { addresses: [addressOf(2)] }] },
    "GetBlock1 @1000 dial1 @3000 dial1 @6000 dial1 @9000 dial1 @10000 dns1 dial2 GetBlock2 delivered",
  ],
  [
    "repeats a failed lookup every second",
    { version: image, wanted: { ...MOUNT, text } },
    { dns1: [{ addresses: [] }, {}] },
    "dns1 @1000 dns1 dial1 GetBlock1 delivered",
  ],
])("a mount %s", (_, config, script, timeline) => {
  expect(read({ wanted: MOUNT, blocks: 17, ...config }, script).after("ready")).toBe(timeline);
});

test("a mount reports a block as gone only after four failed dials of another server", () => {
  const timeline = read({ wanted: MOUNT, ...TWO }, { GetBlock1: GONE, dial2: ["refused"] }).after("ready");
  expect(timeline.match(/dial2|gone/g)).toEqual(["dial2", "dial2", "dial2", "dial2", "gone"]);
});

test.each([
  [image, 5, false],
  [image, 4, true],
  [OTHER, 5, true],
])(
  "a mount requests modification times unless it has those of the same signature (%#)",
  (known, timestamp, isRequested) => {
    const { after } = read(
      { wanted: { ...MOUNT, times: { image: known, timestamp } }, features: ["times"] },
      { GetTimes1: [null] },
    );
    expect(after("GetBaseDir1")).toBe(`${isRequested ? "GetTimes1 @5000 " : ""}ready GetBlock1 delivered`);
  },
);

test("a reader tries the server of a watch first, and an unresponsive server last", () => {
  const memory = createServerMemory();
  for (const n of [1, 3]) recordUnresponsive(memory, addressOf(n), 9);
  recordWatchSource(memory, path, addressOf(3));
  const { after } = read(
    { entryPoints: ["1", "2", "3"], memory },
    { dial2: ["refused"], dial3: ["refused"] },
  );
  expect(after("dns3")).toBe(`dial3 dial2 ${OPEN(1)} ok`);
});

const NEWEST = { image, timestamp: 5, address: null, isOwn: false };
const QUORUM = { wantsNewest: true, features: ["votes"] };
const outcome = (newest, arriving = null) => ({
  outcome: {
    kind: "read",
    verdict: "lost",
    newest: { ...NEWEST, ...newest },
    arriving,
    reserved: 0,
    isHeld: false,
  },
});
const FETCH = "GetIndexAt1 check_index GetBaseDir1 GetBlock1 ok";
test.each([
  ["the voters confirm it", { calledAt: 7 }, outcome(), "Outcome1 ok", 1],
  ["it was decided during the call", { calledAt: 6 }, null, "ok", 0],
  ["the voters have a later one", {}, outcome({ timestamp: 6 }), `Outcome1 ${FETCH}`, 0],
  ["only another server has it", {}, outcome({ address: addressOf(2) }), `Outcome1 ${FETCH}`, 0],
  ["a later one is arriving", {}, outcome({}, NEWEST), `Outcome1 ${FETCH}`, 0],
  ["the quorum read fails", {}, error("no"), `Outcome1 ${FETCH}`, 0],
  ["the server has no voters", { features: [] }, null, FETCH, 1],
  ["no quorum read is wanted", { wantsNewest: false }, null, FETCH, 1],
])(
  "a reader uses its own version only while that is provably the newest: %s",
  (_, config, response, timeline, kept) => {
    const [memory, version] = [createServerMemory(), { image, timestamp: 5, signatures: [] }];
    recordWritten(memory, path, {
      version,
      signedAt: 7,
      index: indexOf(1),
      text,
      content: { file: "/a", bytes: BLOCK },
    });
    const { after, result } = read({ ...QUORUM, wanted: FILE, memory, ...config }, { Outcome1: [response] });
    expect([after("dial1"), result.file.bytes, memory.written.size]).toEqual([timeline, BLOCK, kept]);
  },
);

test.each([
  [{ image: OTHER, timestamp: 6, address: addressOf(2) }, addressOf(2)],
  [{ image: OTHER, timestamp: 6 }, addressOf(1)],
  [{ image: OTHER, timestamp: 4 }, null],
  [{ timestamp: 6 }, null],
])("a quorum read names a server only if it has another, later image (%#)", (newest, address) => {
  const { provenance } = read(QUORUM, { Outcome1: [outcome(newest)] }).result;
  expect([provenance.newest, provenance.verdict]).toEqual([{ address }, undefined]);
});

const [SAME, REPLACED] = [{}, { value: { kind: "index", index: { ...indexOf(1), image: OTHER } } }];
const SWITCHED = {
  GetBlock1: ["broken"],
  check_index: [SAME, REPLACED, SAME],
  GetBaseDir2: [listing(OTHER)],
};
test.each([
  [
    "prefers a server with the same version",
    { entryPoints: ["1", "2", "3"] },
    `${OPEN(3)} GetBlock3 copy_block finish_copy ok`,
  ],
  [
    "starts again if no other server remains",
    TWO,
    "drop_copy check_copy GetBlock2 copy_block finish_copy ok",
  ],
  ["uses it at once for a single file", { entryPoints: ["1", "2", "3"], wanted: FILE }, "GetBlock2 ok"],
])("a download that finds another version %s", (_, config, timeline) => {
  expect(read({ wanted: TREE, ...config }, SWITCHED).after("GetBaseDir2")).toBe(timeline);
});

test.each([
  [{}, "ok", 0],
  [{ needsContent: true }, "GetBlock1 ok", 4],
  [{ needsContent: true, file: "/b" }, "ok", undefined],
])("reads an optional file with %j only if it exists and is needed", (options, ...expected) => {
  const { after, result } = read({ wanted: { ...FILE, mustExist: false, ...options } });
  expect([after("GetBaseDir1"), result.file?.bytes.length]).toEqual(expected);
});

test.each([
  [{}, { check_index: [failure("io")] }, "10.0.0.1:1: detail"],
  [{ wanted: { ...MOUNT, text } }, { check_index: [failure("io")] }, "detail"],
  [{ wanted: { ...MOUNT, text }, version: OTHER }, {}, "the saved index belongs to a different version"],
])("a failed read returns the invalid index (%#)", (config, script, detail) => {
  expect(read(config, script).result).toEqual({ ok: false, code: "index_invalid", detail, text });
});

test("treats a malformed response as an error response", () => {
  const [malformed, refused] = [{ configHash: "00" }, error("failed")].map((response) =>
    read(TWO, { GetBaseDir1: [response] }).after("dial1"),
  );
  expect(malformed).toBe(refused);
  expect(malformed).toMatch(/GetBaseDir1 .*ok$/);
});

test.each([
  [{}, `@500 ${OPEN(2)} ok`],
  [{ dial2: [null] }, `@500 dial2 @1000 ${OPEN(3)} ok`],
  [{ dial2: ["refused"] }, `@500 dial2 @750 ${OPEN(3)} ok`],
  [{ GetIndexAt2: [{ data: null }], dial3: ["refused"] }, `@500 dial2 GetIndexAt2 dial3 ${OPEN(1)} ok`],
  [
    { dial2: [null], 700: { kind: "conn_open", conn: 1, address: addressOf(1), side: "dialled" } },
    "@500 dial2 @700 GetIndexAt1 check_index GetBaseDir1 ok",
  ],
])("dials further hosts while the first does not respond (%#)", (script, expected) => {
  expect(read({ entryPoints: ["1", "2", "3"] }, { dial1: [null, {}], ...script }).after("dial1")).toBe(
    expected,
  );
});
