/** Tests the uploader's checks of a sealed source, and the statements that it signs. */
import { expect, test } from "vitest";
import { handleIndexSealed } from "../../../../../../kernel/client/upload/source/scan-and-sign.ts";
import {
  attachSignatures,
  signTransfers,
} from "../../../../../../kernel/client/upload/source/sign-transfers.ts";
import {
  addDirectory,
  addFile,
  addLink,
  build,
  createBuilder,
} from "../../../../../../kernel/core/index/builder.ts";
import { INDEX_FRAME_BYTES_MAX } from "../../../../../../kernel/core/wire/limits.ts";
import { decodeStatement } from "../../../../../../kernel/core/wire/record-codec.ts";
import { indexOf } from "../../update/scripted-routine.ts";
import { BASE, IMAGE, PATH, times, uploadTo, WALL } from "../transfer-fixture.ts";

function seal({ index = indexOf(IMAGE), length = 1, job, base = null, ...scanned }) {
  const { state, transfer, take } = uploadTo([], { job });
  const pending = { source: Object.assign(transfer.source, { base }), scanned: { tree: index, ...scanned } };
  const failure = handleIndexSealed(state, pending, {
    ok: true,
    value: { kind: "sealed", index, text: { length } },
  });
  return [...take(), ...(failure ? [failure] : [])];
}

test.each([
  ["scanned", { length: INDEX_FRAME_BYTES_MAX }],
  ["index_too_large", { length: INDEX_FRAME_BYTES_MAX + 1 }],
  ["scanned source_empty", { job: { mustHaveFiles: true } }],
  ["scanned", { job: { mustHaveFiles: true }, index: indexOf(IMAGE, "a") }],
  ["keep_digests scanned", { known: { isStale: true } }],
  ["scanned", { known: { isStale: false } }],
  ["scanned", { known: { isStale: true }, base: indexOf(BASE) }],
])("sealing a source results in '%s' (%#)", (expected, options) => {
  const results = seal(options).map(({ code, request, type }) => code ?? request?.kind ?? type);
  expect(results.join(" ")).toBe(expected);
});

test("counts each kind of entry, and names at most 100 private files", () => {
  const builder = createBuilder("blake2b/256", 32_768);
  addDirectory(builder, "/");
  for (const name of "ab") addLink(builder, name, "c");
  for (const name of "cde") addFile(builder, name, false, 0);
  expect(seal({ index: build(builder), closed: times(101, "/c"), privileged: ["/\xc3\xa9"] })).toMatchObject([
    { directories: 1, links: 2, files: 3, closed: times(100, "/c"), closedCount: 101, privileged: ["/é"] },
  ]);
});

const CONFIRM = { kind: "confirm" };
test.each([
  [{}, []],
  [{ canary: { before: null } }, []],
  [{ inheritedExpiry: 7 }, [{ expires: 7 }, CONFIRM]],
  [{ inheritedExpiry: 7, record: { expires: 8 } }, [{ expires: 8 }, CONFIRM]],
  [{ inheritedExpiry: 7, role: "assets" }, [{ expires: 7, action: "assets" }]],
  [{ role: "cancel" }, [{ action: "cancel", issued: WALL }]],
  [
    { canary: { before: BASE, beforeExpires: 9 } },
    [
      { kind: "version", image: BASE, time: 5 },
      { fallback: BASE, fallbackExpires: 9 },
    ],
  ],
])("signs the version and all other statements of %j in one request", (job, statements) => {
  const { state, transfer, take } = uploadTo([], { job });
  signTransfers(state, [transfer], 4);
  const [{ op, payloads }] = take();
  const base = { kind: "deploy", path: PATH, image: IMAGE, time: 4 };
  expect(payloads.map(decodeStatement)).toEqual(
    [{ kind: "version" }, ...statements].map((each) => ({ ...base, ...each })),
  );
  // Each payload stands in for its own signature.
  const [signatures, keys] = [payloads.map((each) => [each]), payloads.map(() => ["k"])];
  attachSignatures(state.waiting.get(op), { timestamp: 4, signatures, keys });
  const { signed, successRecord } = transfer;
  const attached = [signed, signed.canary?.retreat, signed.record].flatMap((each) => each?.signatures ?? []);
  expect(successRecord ? [...attached, successRecord.records[0].signature] : attached).toEqual(payloads);
});
