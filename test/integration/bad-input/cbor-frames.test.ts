/**
 * Bad CBOR frames on the WebSocket. Each malformed frame is given first to the decoder, and then to a node, whose state
 * must not change. Titles start with a case ID from `case-catalog.ts`.
 */
import { readFileSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { DEFAULT_LIMITS } from "../../../kernel/boundary/config.ts";
import type { ConnId, VPath } from "../../../kernel/core/model/ids.ts";
import { MALFORMED_FRAMES_MAX } from "../../../kernel/rpc/connections.ts";
import { type Cbor, encodeCbor } from "../../../kernel/core/wire/cbor/codec.ts";
import { decodeFrame, type FrameError } from "../../../kernel/core/wire/messages/frame-codec.ts";
import {
  createRig,
  hashOfNumber,
  imageOf,
  pathOf,
  type Rig,
  sentFrames,
  START_WALL_MS,
} from "../../unit/kernel/node-rig.ts";

const hex = (text: string) => Uint8Array.from(Buffer.from(text, "hex"));
const concatBytes = (...parts: readonly Uint8Array[]) => Uint8Array.from(Buffer.concat(parts));
const repeated = (text: string, times: number) => hex(text.repeat(times));
type Fields = Readonly<Record<string, Cbor>>;
const mapOf = (fields: Fields): Cbor => new Map(Object.entries(fields));

const IMAGE = new Uint8Array(32).fill(1);
const SIGNATURE: Cbor = ["ssh-ed25519", new Uint8Array(64)];
const UPLOAD: Fields = { path: "/site/x", image: IMAGE, timestamp: START_WALL_MS, signatures: [SIGNATURE] };
const request = (type: string, fields: Fields) => encodeCbor([1, type, 7, mapOf(fields)]);
const append = (changes: Fields) => request("AppendDir", { ...UPLOAD, ...changes });
const response = (type: string, body: Fields) => encodeCbor([2, type, 7, mapOf(body)]);
/** Builds a `GetBaseDir` request whose `path` field is the given raw CBOR item. */
const requestWithRawPath = (item: Uint8Array) =>
  concatBytes(hex("84"), encodeCbor([1, "GetBaseDir", 7]).subarray(1), hex("a1"), encodeCbor("path"), item);
const uploadWithoutField = (name: string) => {
  const { [name]: _, ...rest } = UPLOAD;
  return request("AppendDir", rest);
};

const DUPLICATE_FIELD_FRAME = concatBytes(
  hex("84"),
  encodeCbor([1, "GetBaseDir", 7]).subarray(1),
  hex("a2"),
  ...["/site", "/other"].flatMap((path) => [encodeCbor("path"), encodeCbor(path)]),
);

type Row = readonly [id: string, what: string, frame: Uint8Array, code: FrameError];
const { appendixF } = JSON.parse(readFileSync("test/support/vectors/rfc8949.json", "utf8")) as {
  readonly appendixF: readonly { readonly kind: string; readonly hex: readonly string[] }[];
};

const MALFORMED_FRAMES: readonly Row[] = [
  ["BC1", "an empty frame", hex(""), "cbor_truncated"],
  ["BC1", "a lone break code", hex("ff"), "cbor_malformed"],
  [
    "BC3",
    "nesting of 12,000 arrays",
    requestWithRawPath(concatBytes(repeated("81", 12_000), hex("00"))),
    "cbor_too_deep",
  ],
  [
    "BC3",
    "nesting of 12,000 maps",
    requestWithRawPath(concatBytes(repeated("a100", 12_000), hex("00"))),
    "cbor_too_deep",
  ],
  [
    "BC3",
    "nesting of 12,000 tags",
    requestWithRawPath(concatBytes(repeated("c1", 12_000), hex("00"))),
    "cbor_malformed",
  ],
  [
    "BC3",
    "nesting of 12,000 indefinite-length strings",
    requestWithRawPath(repeated("7f", 12_000)),
    "cbor_malformed",
  ],
  [
    "BC3",
    "nesting of 12,000 indefinite-length arrays",
    requestWithRawPath(repeated("9f", 12_000)),
    "cbor_too_deep",
  ],
  [
    "BC4",
    "an array length of 2^32 - 1",
    requestWithRawPath(hex("9affffffff00000000000000000000")),
    "cbor_truncated",
  ],
  [
    "BC4",
    "a map length of 2^64 - 1",
    requestWithRawPath(hex("bbffffffffffffffff00000000000000000000")),
    "cbor_truncated",
  ],
  [
    "BC4",
    "a byte string length of 2^63",
    requestWithRawPath(hex("5b800000000000000000000000000000000000")),
    "cbor_truncated",
  ],
  [
    "BC4",
    "a text length of 2^32",
    requestWithRawPath(hex("7b000000010000000061616161616161616161")),
    "cbor_truncated",
  ],
  ["BC5", "an unterminated array", requestWithRawPath(hex("9f00")), "cbor_truncated"],
  [
    "BC5",
    "a string of a million empty chunks",
    requestWithRawPath(concatBytes(hex("7f"), repeated("60", 1_000_000), hex("ff"))),
    "cbor_too_many_items",
  ],
  ["BC6", "a truncated UTF-8 sequence", requestWithRawPath(hex("62c328")), "cbor_bad_utf8"],
  ["BC6", "a lone surrogate", requestWithRawPath(hex("63eda080")), "cbor_bad_utf8"],
  ["BC6", "an overlong UTF-8 sequence", requestWithRawPath(hex("62c0af")), "cbor_bad_utf8"],
  ["BC7", "a trailing byte", concatBytes(append({}), hex("00")), "cbor_trailing"],
  ["BC8", "a duplicate field", DUPLICATE_FIELD_FRAME, "cbor_duplicate_key"],
  ["BC9", "a number as a path", append({ path: 5 }), "bad_path"],
  ["BC9", "a string as a timestamp", append({ timestamp: "now" }), "bad_field"],
  ["BC9", "a missing timestamp", uploadWithoutField("timestamp"), "bad_field"],
  ["BC9", "null as a timestamp", append({ timestamp: null }), "bad_field"],
  ["BC9", "a float", requestWithRawPath(hex("fb41d9000000000000")), "cbor_malformed"],
  ["BC9", "a negative number", requestWithRawPath(hex("20")), "cbor_malformed"],
  ["BC9", "a bignum", requestWithRawPath(hex("c249010000000000000000")), "cbor_malformed"],
  ...["1b0020000000000000", "1b8000000000000000", "1bffffffffffffffff"].map(
    (timestamp): Row => ["BC10", `a timestamp of ${timestamp}`, withTimestamp(timestamp), "bad_field"],
  ),
  ...[0, 1, 31, 33, 1_000_000].map(
    (length): Row => [
      "BC11",
      `an image id of ${length} bytes`,
      append({ image: new Uint8Array(length) }),
      "bad_field",
    ],
  ),
  ...[
    "",
    "x/y",
    "//",
    "/a/../b",
    "/a//b",
    "/a/b/",
    "/a/.",
    "/a/\0",
    `/a/${"b".repeat(5_000)}`,
    `/a${"/b".repeat(64)}`,
  ].map(
    (path): Row => ["BC12", `the path ${JSON.stringify(path.slice(0, 20))}`, append({ path }), "bad_path"],
  ),
  [
    "BC15",
    "a list of 100,000 signatures",
    append({ signatures: Array.from({ length: 100_000 }, () => 0) }),
    "cbor_too_many_items",
  ],
  [
    "BC15",
    "a list of 17 signatures",
    append({ signatures: Array.from({ length: 17 }, () => SIGNATURE) }),
    "too_many_signatures",
  ],
  [
    "BC15",
    "an unsupported signature algorithm",
    append({ signatures: [["ssh-rsa", new Uint8Array(64)]] }),
    "bad_field",
  ],
  ["BC15", "a 63-byte signature", append({ signatures: [["ssh-ed25519", new Uint8Array(63)]] }), "bad_field"],
  ["BC15", "a 65-byte signature", append({ signatures: [["ssh-ed25519", new Uint8Array(65)]] }), "bad_field"],
  ["BC15", "a signature that is not an array", append({ signatures: [new Uint8Array(64)] }), "bad_field"],
  [
    "BC15",
    "a signature array with three elements",
    append({ signatures: [["ssh-ed25519", new Uint8Array(64), 0]] }),
    "bad_field",
  ],
  ["BC18", "message kind 3", encodeCbor([3, "AppendDir", 7, mapOf(UPLOAD)]), "unknown_message"],
  [
    "BC18",
    "message kind 2^64 - 1",
    concatBytes(hex("841bffffffffffffffff"), encodeCbor("GetIndex"), hex("07a0")),
    "unknown_message",
  ],
  [
    "BC18",
    "a string as the message kind",
    encodeCbor(["1", "AppendDir", 7, mapOf(UPLOAD)]),
    "unknown_message",
  ],
  ["BC18", "an unknown request", request("DropDir", { path: "/site/x" }), "unknown_message"],
  [
    "BC18",
    "a notification with an id",
    encodeCbor([0, "PublishImage", 7, mapOf({ id: IMAGE })]),
    "unknown_message",
  ],
  ["BC18", "a message that is not an array", encodeCbor(mapOf(UPLOAD)), "unknown_message"],
  ["BC21", "a hint with ..", blockRequest("/../../x"), "bad_path"],
  ["BC21", "a relative hint", blockRequest("x"), "bad_path"],
  ["BC21", "the hint /", blockRequest("/"), "bad_path"],
  ...["..", "", "a/b"].map(
    (name): Row => ["BC25", `an image called "${name}"`, listing({ [name]: stateOf() }), "bad_path"],
  ),
  ["BC25", "a listing with too many images", listing(manyStates()), "too_many_entries"],
  [
    "BC25",
    "a state without signatures",
    listing({ a: mapOf({ image: IMAGE, signatures: [] }) }),
    "bad_field",
  ],
];

function withTimestamp(item: string): Uint8Array {
  const [before, after] = [
    encodeCbor([1, "AppendDir", 7]),
    encodeCbor(mapOf({ path: "/site/x", image: IMAGE })),
  ];
  const rest = concatBytes(
    encodeCbor("signatures"),
    encodeCbor([SIGNATURE]),
    encodeCbor("timestamp"),
    hex(item),
  );
  return concatBytes(hex("84"), before.subarray(1), hex("a4"), after.subarray(1), rest);
}

function blockRequest(path: string): Uint8Array {
  return request("GetBlock", { hash: IMAGE, hint: [path, "file", 0] });
}

function stateOf(): Cbor {
  return mapOf({ image: IMAGE, signatures: [[START_WALL_MS, SIGNATURE]] });
}

function manyStates(): Fields {
  const state = mapOf({ image: IMAGE, signatures: [] });
  return Object.fromEntries(Array.from({ length: 10_001 }, (_, at) => [`a${at}`, state]));
}

function listing(dirs: Fields): Uint8Array {
  const hash = new Uint8Array(32);
  return response("GetBaseDir", { config_hash: hash, keep_list_hash: hash, dirs: mapOf(dirs) });
}

test.each(MALFORMED_FRAMES)("%s %s is rejected by the frame decoder", (_, __, frame, code) => {
  const decoded = decodeFrame(frame);
  expect(decoded.ok ? null : decoded.code).toBe(code);
});

describe.each(appendixF)("BC2 malformed CBOR from RFC 8949: $kind", ({ hex: items }) => {
  test.each(items)("rejects a message that contains the malformed CBOR item %s", (item) => {
    expect(decodeFrame(requestWithRawPath(hex(item))).ok).toBe(false);
  });
});

/** Serialises the node's protocol state and pending disk requests, so that tests can detect any change. */
function serializeState({ node, pending, verifies }: Rig): string {
  const { catalog, admission, receipts, antiEntropy, downloads } = node;
  const { view } = node.gossip;
  const { waiting } = node.runtime.operations;
  const replacer = (_: string, value: unknown): unknown =>
    value instanceof Map ? [...value] : value instanceof Set ? [...value] : value;
  return JSON.stringify(
    {
      catalog,
      view,
      publish: admission,
      watch: receipts,
      reconcile: antiEntropy,
      downloads,
      waiting,
      pending,
      verifies,
    },
    replacer,
  );
}

test("malformed frames get at most an error response, and change neither the node's state nor its disk", () => {
  const rig = createRig();
  rig.start();
  for (const [at, [id, description, bytes]] of MALFORMED_FRAMES.entries()) {
    const conn = (at + 1) * 2;
    rig.open(conn);
    const before = serializeState(rig);
    const effects = rig.feed({ kind: "frame", conn: conn as ConnId, bytes });
    expect([
      id,
      description,
      effects.map(({ kind }) => kind).filter((kind) => !/^(trace|send_frame)$/.test(kind)),
    ]).toEqual([id, description, []]);
    for (const message of sentFrames(effects))
      expect(message).toMatchObject({ kind: "response", response: { type: "Error" } });
    expect(serializeState(rig)).toBe(before);
  }
});

test("BC1 closes a connection that sends only malformed frames", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const effects = Array.from({ length: MALFORMED_FRAMES_MAX }, () =>
    rig.feed({ kind: "frame", conn: 2 as ConnId, bytes: hex("ff") }),
  );
  expect(effects.map((each) => each.filter(({ kind }) => kind === "close").length)).toEqual([
    ...Array.from({ length: MALFORMED_FRAMES_MAX - 1 }, () => 0),
    1,
  ]);
});

/** Sends an upload request with the given fields overridden, and returns the reason code of the response. */
function sendUpload(rig: Rig, changes: Fields): unknown {
  rig.open(2);
  const effects = rig.feed({ kind: "frame", conn: 2 as ConnId, bytes: append(changes) });
  const [message] = sentFrames(effects.some(({ kind }) => kind === "verify") ? rig.verify() : effects);
  return message?.kind === "response" && message.response.type === "AppendDir"
    ? message.response.reason
    : message;
}

test.each<readonly [id: string, what: string, changes: Fields, reason: string]>([
  [
    "BC10",
    "a timestamp an hour in the future",
    { timestamp: START_WALL_MS + 3_600_000 },
    "timestamp_in_future",
  ],
  ["BC12", "a path with too few levels", { path: "/site" }, "config_level_mismatch"],
  ["BC13", "an unconfigured directory", { path: "/other/x" }, "no_config"],
  ["BC13", "a directory named __proto__", { path: "/__proto__/x" }, "no_config"],
  ["BC14", "a hidden name", { path: "/site/.hidden" }, "reserved_name"],
  ["BC14", "a temporary name", { path: "/site/.tmp.x" }, "reserved_name"],
  ["BC14", "a name ending in .new", { path: "/site/foo.new" }, "reserved_name"],
  ["BC14", "a name ending in .state", { path: "/site/x.state" }, "reserved_name"],
  ["BC14", "a name ending in .new.state", { path: "/site/x.new.state" }, "reserved_name"],
  ["BC14", "a 250-byte name", { path: `/site/${"x".repeat(250)}` }, "name_too_long"],
  ["BC15", "no signature", { signatures: [] }, "signature_mismatch"],
])("%s the server rejects an upload with %s before it accesses the disk", (_, __, changes, reason) => {
  const rig = createRig();
  rig.start();
  const before = rig.pending.length;
  expect(sendUpload(rig, changes)).toBe(reason);
  expect(rig.pending.length).toBe(before);
});

test("BC8 the server ignores request fields that are named after properties of Object.prototype", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const more = { __proto__: 1, constructor: 2, toString: 3 };
  const bytes = encodeCbor([
    1,
    "AppendDir",
    7,
    new Map([...Object.entries(UPLOAD), ["__proto__", 1], ...Object.entries(more)]),
  ]);
  const effects = rig.feed({ kind: "frame", conn: 2 as ConnId, bytes });
  expect(effects.map(({ kind }) => kind)).toContain("verify");
});

test("BC19 the server ignores responses to requests that it never sent, including duplicates", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const before = serializeState(rig);
  for (const type of ["GetIndex", "GetIndex", "GetBlock"] as const)
    expect(rig.respond(2, 7, { type, data: new Uint8Array(1) })).toEqual([]);
  expect(serializeState(rig)).toBe(before);
});

test("BC20 the server responds to both requests when two use the same request ID", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const responses = [1, 2].flatMap(() =>
    sentFrames(rig.request(2, 7, { type: "GetIndexAt", path: pathOf("x") })),
  );
  expect(responses.map((each) => (each.kind === "response" ? each.id : null))).toEqual([7, 7]);
});

test.each([
  ["BC21", "no hint", null],
  ["BC21", "a path of one component", { path: "/site" as VPath, file: "file", offset: 0 }],
  ["BC21", "an unknown image", { path: pathOf("none"), file: "file", offset: 0 }],
  ["BC21", "an offset of 2^53 - 1", { path: pathOf("none"), file: "file", offset: Number.MAX_SAFE_INTEGER }],
] as const)(
  "%s the server responds to a block request with %s with an error, and does not access the disk",
  (_, __, hint) => {
    const rig = createRig();
    rig.start();
    rig.open(2);
    const sent = sentFrames(rig.request(2, 1, { type: "GetBlock", hash: hashOfNumber(1), hint }));
    expect(sent).toMatchObject([
      { response: { type: "Error", text: expect.stringMatching(/block not found|Hint is/) } },
    ]);
    expect(rig.pending).toEqual([]);
  },
);

test.each([null, "/etc/keep"])(
  "BC21 GetBaseDir returns an empty listing for a single-component path when keep-list-file is %s",
  (keepListFile) => {
    const rig = createRig({ settings: { numLevels: 3, keepListFile } });
    rig.start();
    rig.open(2);
    const sent = sentFrames(rig.request(2, 1, { type: "GetBaseDir", path: "/site" as VPath }));
    expect(sent).toMatchObject([{ response: { type: "GetBaseDir", listing: [] } }]);
  },
);

test("BC22 GetIndexAt returns no index for an unknown path, and does not access the disk", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const sent = sentFrames(rig.request(2, 1, { type: "GetIndexAt", path: pathOf("none") }));
  expect(sent).toMatchObject([{ response: { type: "GetIndexAt", data: null } }]);
  expect(rig.pending).toEqual([]);
});

test("BC23 the server reports too_many_watches when one connection sends unsigned uploads for too many paths", () => {
  // As in 0.6.12, an upload request registers a watch on its path even if the upload is then rejected.
  const rig = createRig();
  rig.start();
  rig.open(2);
  const reasons = Array.from({ length: DEFAULT_LIMITS.watchesPerConnMax + 1 }, (_, at) =>
    sentFrames(
      rig.request(2, 1, {
        type: "AppendDir",
        path: pathOf(`x${at}`),
        image: imageOf(1),
        timestamp: START_WALL_MS,
        signatures: [],
      }),
    ),
  );
  expect(reasons.at(-2)).toMatchObject([{ response: { reason: "signature_mismatch" } }]);
  expect(reasons.at(-1)).toMatchObject([{ response: { type: "Error", text: "too_many_watches" } }]);
  expect(rig.node.receipts.paths.size).toBe(DEFAULT_LIMITS.watchesPerConnMax);
});

test("BC24 disconnects a client that announces more images than the limit", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const declare = (at: number) =>
    rig.frame(2, { kind: "notification", notification: { type: "PublishImage", image: imageOf(at) } });
  for (let at = 0; at < DEFAULT_LIMITS.watchesPerConnMax; at++) expect(declare(at)).toEqual([]);
  expect(declare(DEFAULT_LIMITS.watchesPerConnMax)).toMatchObject([
    { fields: { code: "too_many_watches" } },
    { kind: "close", conn: 2 },
  ]);
});

test("BC25 the server still verifies signatures and drops invalid entries when a peer's listing does not match its gossiped digest", () => {
  const rig = createRig();
  rig.start();
  rig.gossip(1, {
    type: "Reconcile",
    path: "/site" as never,
    digest: "ab".repeat(32) as never,
    watches: new Map(),
  });
  const [dialled] = rig.all.filter((each) => each.kind === "dial");
  if (dialled?.kind !== "dial") throw new Error("the node did not dial the peer");
  rig.feed({ kind: "conn_open", conn: dialled.conn, address: dialled.address, side: "dialled" });
  const listingRequest = sentFrames(rig.all, dialled.conn).find((each) => each.kind === "request");
  if (listingRequest?.kind !== "request") throw new Error("the node sent no request");
  const zero = "00".repeat(32) as never;
  const state = { image: imageOf(5), signatures: [{ timestamp: START_WALL_MS, bytes: new Uint8Array(64) }] };
  rig.respond(dialled.conn, listingRequest.id, {
    type: "GetBaseDir",
    configHash: zero,
    keepListHash: zero,
    listing: [["x", state]],
  });
  const before = rig.pending.length;
  const [op] = rig.verifies;
  if (op === undefined) throw new Error("the entry's signature was not submitted for verification");
  rig.feed({ kind: "verified", op, holds: [false] });
  expect(rig.node.admission.uploads.size).toBe(0);
  expect(rig.pending.length).toBe(before);
});
