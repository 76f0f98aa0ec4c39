/**
 * Tests that a server can encode, and a peer can decode, the listing of any base directory that the catalog accepts.
 *
 * @module-tag full
 */
import { problemMessages } from "../../../support/problems.ts";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  createCatalog,
  listingOf,
  putCommitted,
  checkCatalogCapacity,
} from "../../../../kernel/reconciliation/catalog.ts";
import { DEFAULT_LIMITS } from "../../../../kernel/boundary/config.ts";
import {
  FRAME_BYTES_MAX,
  CBOR_ITEMS_MAX,
  LISTING_BYTES_MAX,
  LISTING_ENTRIES_MAX,
} from "../../../../kernel/core/wire/limits.ts";
import type { ConnId, Digest, VPath } from "../../../../kernel/core/model/ids.ts";
import { decodeFrame, encodeFrame } from "../../../../kernel/core/wire/messages/frame-codec.ts";
import type { Message } from "../../../../kernel/core/wire/messages/message-types.ts";
import { type Listing, listedBytes } from "../../../../kernel/core/wire/signed-state.ts";
import { encodeListing } from "../../../../kernel/core/wire/files/state-file.ts";
import { VERSION_SIGNATURES_MAX } from "../../../../kernel/reconciliation/version.ts";
import { createRig, imageOf, EMPTY_GOSSIP, pathOf, sentFrames, START_WALL_MS } from "../node-rig.ts";

const DIGEST = "ab".repeat(32) as Digest;
const listingResponse = (listing: Listing): Message => ({
  kind: "response",
  id: 7,
  response: { type: "GetBaseDir", configHash: DIGEST, keepListHash: DIGEST, listing },
});
const makeSignatures = (count: number) =>
  Array.from({ length: count }, (_, at) => new Uint8Array(64).fill(at));

/**
 * Fills a base directory to its limit and returns its listing. Each entry has the given signature count and name
 * length.
 */
function fullListing(signatures: number, nameLength: number, timestamp: number): Listing {
  const catalog = createCatalog();
  const version = { timestamp, image: imageOf(1), signatures: makeSignatures(signatures) };
  for (let at = 0; at <= LISTING_ENTRIES_MAX; at++) {
    const path = pathOf(at.toString(36).padStart(nameLength, "-"));
    if (!putCommitted(catalog, path, version).ok) break;
  }
  return listingOf(catalog, "/site" as VPath);
}

test.each([
  [1, 250, START_WALL_MS, LISTING_ENTRIES_MAX],
  [3, 40, START_WALL_MS, LISTING_ENTRIES_MAX],
  [VERSION_SIGNATURES_MAX, 4, 0, 25_000],
])(
  "encodes and decodes a full listing with %i signatures per entry, %i-byte names and timestamp %i",
  (signatures, nameLength, timestamp, atLeast) => {
    const listing = fullListing(signatures, nameLength, timestamp);
    expect(listing.length).toBeGreaterThanOrEqual(atLeast);
    const frame = encodeFrame(listingResponse(listing));
    expect(frame.length).toBeLessThan(FRAME_BYTES_MAX);
    const decoded = decodeFrame(frame);
    expect(decoded.ok ? "" : decoded.code).toBe("");
    if (decoded.ok && decoded.message.kind === "response" && "listing" in decoded.message.response)
      expect(decoded.message.response.listing.length).toBe(listing.length);
  },
);

test("copies decoded signatures so that they do not retain the frame's Buffer", () => {
  const bytes = new Uint8Array(64);
  const listing = listingResponse([
    ["x", { image: imageOf(1), signatures: [{ timestamp: START_WALL_MS, bytes }] }],
  ]);
  const upload = { path: pathOf("x"), image: imageOf(1), timestamp: START_WALL_MS, signatures: [bytes] };
  const uploadRequest: Message = { kind: "request", id: 7, request: { type: "AppendDir", ...upload } };
  for (const message of [listing, uploadRequest]) {
    const decoded = decodeFrame(Buffer.from(encodeFrame(message)));
    expect(decoded).toMatchObject({ ok: true, message });
    expect(signaturesIn(decoded).map((each) => each.buffer.byteLength)).toEqual([64]);
  }
});

function signaturesIn(value: unknown): readonly Uint8Array[] {
  if (value instanceof Uint8Array) return [value];
  return typeof value === "object" && value !== null ? Object.values(value).flatMap(signaturesIn) : [];
}

test("never underestimates the encoded size of a listing entry", () => {
  for (const name of ["a", "n".repeat(255), "é".repeat(100)])
    for (const count of [1, 2, VERSION_SIGNATURES_MAX])
      for (const timestamp of [0, START_WALL_MS, Number.MAX_SAFE_INTEGER]) {
        const signatures = makeSignatures(count).map((bytes) => ({ timestamp, bytes }));
        const { length } = encodeListing([[name, { image: imageOf(1), signatures }]]);
        expect(length - 1).toBeLessThanOrEqual(listedBytes(name, count));
        expect(length - 1).toBeGreaterThan(listedBytes(name, count) - 12 - 8 * count);
      }
});

test("rejects an upload that would make the listing too large, but accepts a replacement of the same size", () => {
  const rig = createRig();
  rig.start();
  rig.open(2);
  const { catalog } = rig.node;
  const version = { timestamp: 1, image: imageOf(1), signatures: makeSignatures(VERSION_SIGNATURES_MAX) };
  for (let at = 0; putCommitted(catalog, pathOf(`i${at}`), version).ok; at++) continue;
  catalog.dirty.clear();
  const { pendingUploadsMax } = DEFAULT_LIMITS;
  expect(checkCatalogCapacity(catalog, pathOf("i1"), VERSION_SIGNATURES_MAX, pendingUploadsMax).ok).toBe(
    true,
  );
  const rejection = sentFrames(rig.upload(2, 1, "one-more", imageOf(2))).at(-1);
  expect(rejection).toMatchObject({ response: { accepted: false, reason: "catalog_full" } });
  rig.upload(2, 2, "i1", imageOf(2));
  expect(rig.pending.map(({ request }) => request.kind)).toContain("put_promise");
});

test("the fast listing decoder agrees with the generic CBOR decoder, even when a byte is corrupted", async () => {
  const states = fc.record({
    image: fc.nat(255).map(imageOf),
    signatures: fc.array(
      fc.record({ timestamp: fc.maxSafeNat(), bytes: fc.uint8Array({ minLength: 64, maxLength: 64 }) }),
      { minLength: 1, maxLength: 3 },
    ),
  });
  const names = fc.constantFrom("a", "b", "é", "\u{1f600}", "..", "n".repeat(30), "n".repeat(300), "x/y");
  const listings = fc.uniqueArray(fc.tuple(names, states), { maxLength: 4, selector: ([name]) => name });
  const changes = fc.option(fc.tuple(fc.nat(), fc.nat(255)));
  const seen = new Set<boolean>();
  await fc.assert(
    fc.property(listings, changes, (listing, change) => {
      const frame = encodeFrame(listingResponse(listing));
      if (change !== null) frame[1 + (change[0] % (frame.length - 1))] = change[1];
      // Re-encode the frame as an indefinite-length array, which no server sends, to force the generic decoder.
      const indefinite = Uint8Array.of(0x9f, ...frame.subarray(1), 0xff);
      const [usual, byCodec] = [decodeFrame(frame), decodeFrame(indefinite)];
      seen.add(usual.ok);
      expect(usual.ok).toBe(byCodec.ok);
      if (usual.ok) expect(usual).toEqual(byCodec);
    }),
    { numRuns: 2_000 },
  );
  expect(seen.size).toBe(2);
});

test("rejects a response with more CBOR items than any valid listing before decoding it", () => {
  const frame = encodeFrame(listingResponse([]));
  const items = new Uint8Array(CBOR_ITEMS_MAX * 2).fill(0xa0); // Each byte is an empty map.
  const many = Uint8Array.of(...frame.subarray(0, -1), 0x9a, 0, 0x03, 0x0d, 0x40); // Header of a 200,000-item array.
  const bytes = new Uint8Array(many.length + items.length);
  bytes.set(many);
  bytes.set(items, many.length);
  expect(bytes.length).toBeLessThan(LISTING_BYTES_MAX);
  expect(decodeFrame(bytes)).toMatchObject({
    ok: false,
    code: "cbor_too_many_items",
    about: { kind: "response", id: 7 },
  });
});

test("a server reports a problem when a peer sends an invalid listing, and the problem expires once the peer stops", () => {
  const rig = createRig();
  rig.start();
  const receiveDigest = () =>
    rig.gossip(1, { ...EMPTY_GOSSIP, baseDirs: new Map([["/site" as VPath, DIGEST]]) });
  const dialled = receiveDigest().find(({ kind }) => kind === "dial");
  const conn = dialled?.kind === "dial" ? dialled.conn : (0 as ConnId);
  rig.feed({ kind: "conn_open", conn, address: "10.0.0.1:24783" as never, side: "dialled" });
  const [call] = rig.node.connections.conns.get(conn)?.calls.keys() ?? [];
  const frame = encodeFrame({ ...listingResponse([]), id: call ?? 0 } as Message);
  frame[frame.length - 1] = 0x80; // Replace the map with an array.
  rig.feed({ kind: "frame", conn, bytes: frame });
  expect(problemMessages(rig.node)).toEqual([
    [
      "listing of /site",
      "10.0.0.1:24783 sent an invalid listing (bad_field): upgrade or restart that server",
    ],
  ]);
  for (let minute = 0; minute < 26; minute++) rig.wait(60_000);
  expect(problemMessages(rig.node)).toEqual([]);
});
