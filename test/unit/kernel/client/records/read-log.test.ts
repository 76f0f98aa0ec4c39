/** Tests how the client merges the logs of several servers, and which records it shows as events. */
import { expect, test } from "vitest";
import { logRowOf } from "../../../../../kernel/boundary/status/record-pages.ts";
import { eventsOf, findOriginalRecord, readLog } from "../../../../../kernel/client/records/read-log.ts";
import { encodeCbor } from "../../../../../kernel/core/wire/cbor/codec.ts";
import { encodeStatement } from "../../../../../kernel/core/wire/record-codec.ts";
import { runScripted, serverOf, serving } from "../update/scripted-routine.ts";
import { IMAGE, PATH, times } from "../upload/transfer-fixture.ts";

const [KEY, OTHER_KEY] = ["11".repeat(32), "22".repeat(32)];
const OLDER = serverOf(9, null, { features: [] });
let serial = 0;

function rowOf(kind, time, { key = KEY, ...fields } = {}) {
  const payload =
    kind === "version"
      ? encodeCbor([PATH, Buffer.from(IMAGE, "hex"), time])
      : encodeStatement({ kind, path: PATH, time, ...(kind !== "delete" && { image: IMAGE }), ...fields });
  return logRowOf({ key, payload, signature: new Uint8Array(64).fill(++serial) });
}
const read = (page, servers = serving(...page.map(() => null))) =>
  runScripted(readLog("/site", ["n1"]), { survey: [servers], page });

test.each([
  ["log", [null, {}], undefined],
  ["unreachable", [null, null], undefined],
  ["unreachable", [{}], [serverOf(1, null, { answered: false })]],
  ["older_servers", [{}], [OLDER]],
])("reading a log needs a page from one server that supports records: %s (%#)", (kind, pages, servers) => {
  expect(read(pages, servers).result.kind).toBe(kind);
});

test("reads from the first five servers that support records", () => {
  const requests = read([{}], [OLDER, ...serving(...times(6, null))]).requests("page");
  expect(requests.map(({ address, target }) => address + target)).toEqual(
    [1, 2, 3, 4, 5].map((n) => `n${n}:1/log/site/`),
  );
});

test("merges the valid records below the directory, newest first", () => {
  const shared = rowOf("delete", 20);
  const { result } = read([
    { records: [shared, rowOf("delete", 40, { path: "/site2/a" }), { ...shared, payload: "AAAA" }] },
    { records: [rowOf("delete", 30, { path: "/site/a" }), shared, rowOf("delete", 10)] },
  ]);
  expect(eventsOf(result.log).map(({ time }) => time)).toEqual([30, 20, 10]);
});

test.each([
  [true, true, true],
  [true, false, false],
  [false, true, false],
])("a key that two servers authorise (%s, %s) is authorised: %s", (first, second, isAuthorised) => {
  const pages = [{ is_authorised: first, comment: "ci" }, { is_authorised: second }].map((row) => ({
    keys: { [KEY]: row },
  }));
  for (const ordered of [pages, pages.toReversed()])
    expect(read(ordered).result.signers.get(KEY)).toEqual({ comment: "ci", isAuthorised });
});

const VERSION = rowOf("version", 10);
const NOTE = { message: "m" };
test.each([
  ["a version", [VERSION], [{}]],
  [
    "two signatures",
    [VERSION, rowOf("version", 10, { key: OTHER_KEY })],
    [{ keys: [KEY, OTHER_KEY], records: 2 }],
  ],
  [
    "a confirmed deployment",
    [VERSION, rowOf("deploy", 10, NOTE), rowOf("confirm", 10)],
    [{ annotations: NOTE, records: 2 }],
  ],
  [
    "a cancellation",
    [VERSION, rowOf("deploy", 10, { action: "cancel", issued: 15 })],
    [{ action: "rollback", time: 15, records: 2 }],
  ],
  ["an interim image", [VERSION, rowOf("deploy", 10, { action: "assets" })], []],
  ["a deletion", [rowOf("delete", 10, NOTE)], [{ action: "delete", image: null, annotations: NOTE }]],
  ["an approval", [rowOf("approve", 10)], [{ action: "approve" }]],
  ["an unknown kind of record", [rowOf("future", 10)], [{ action: "future" }]],
])("shows only the user's actions in the log of %s", (_, records, expected) => {
  const base = {
    action: "deploy",
    path: PATH,
    time: 10,
    image: IMAGE,
    keys: [KEY],
    annotations: {},
    records: 1,
  };
  const events = eventsOf(read([{ records }]).result.log);
  expect(events.map((each) => ({ ...each, records: each.records.length }))).toMatchObject(
    expected.map((each) => ({ ...base, ...each })),
  );
});

test("traces a rollback to the deployment that introduced its files", () => {
  const records = [
    VERSION,
    rowOf("deploy", 10, NOTE),
    rowOf("version", 20),
    rowOf("deploy", 20, { action: "rollback" }),
  ];
  const find = (timestamp) =>
    findOriginalRecord(read([{ records }]).result.log, PATH, { image: IMAGE, timestamp });
  expect([find(20).statement.time, find(5)]).toEqual([10, null]);
});
