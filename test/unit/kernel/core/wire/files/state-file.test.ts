/** Tests the state file format, and the digests of listings and config lists, against the compatibility vectors. */
import { readFileSync } from "node:fs";
import * as fc from "fast-check";
import { expect, test } from "vitest";
import type { ImageId, VPath } from "../../../../../../kernel/core/model/ids.ts";
import { decodeCbor, encodeCbor } from "../../../../../../kernel/core/wire/cbor/codec.ts";
import { Malformed } from "../../../../../../kernel/core/wire/cbor/schema.ts";
import { type Listing, SIGNED_STATE } from "../../../../../../kernel/core/wire/signed-state.ts";
import {
  decodeState,
  decodeStateFile,
  digestOfConfigList,
  digestOfListing,
  encodeListing,
  encodeState,
} from "../../../../../../kernel/core/wire/files/state-file.ts";

const read = (file: string) => JSON.parse(readFileSync(`test/support/vectors/${file}`, "utf8"));
const bytes = (hex: string) => Uint8Array.from(Buffer.from(hex, "hex"));
const hexOf = (value: Uint8Array) => Buffer.from(value).toString("hex");

const PATH = "/site/app" as VPath;
const PATH_HEX = `69${Buffer.from(PATH).toString("hex")}`;

const states: { valid: { note: string; hex: string }[]; invalid: { note: string; hex: string }[] } =
  read("state.json");
const hashes: {
  base_dir_hash: { note: string; cbor: string; hash: string }[];
  your_config_hash_in_gossip: { paths: string[]; hash: string }[];
} = read("basedir-hash.json");

test.each(states.valid)(
  "decodes a state file with $note, and re-encodes it with its path and a checksum appended",
  ({ hex }) => {
    const state = decodeState(bytes(hex));
    if (!state.ok) throw new Error(state.detail);
    const check = /^a2(.*)$/.exec(hex)?.[1] ?? "";
    expect(hexOf(encodeState(PATH, state.value))).toMatch(
      new RegExp(`^a4${check}6470617468${PATH_HEX}65636865636b50[0-9a-f]{32}$`),
    );
    for (let end = 0; end < hex.length / 2; end++)
      expect(decodeState(bytes(hex).subarray(0, end)).ok).toBe(false);
  },
);

test.each(states.invalid)("rejects a state file with $note", ({ hex }) => {
  expect(decodeState(bytes(hex))).toMatchObject({ ok: false, code: "state_invalid" });
});

test("the state file decoder ignores unknown fields, and accepts the long signature lists that 0.6.12 writes", () => {
  const one = states.valid[0]?.hex ?? "";
  expect(decodeState(bytes(`a3${one.slice(2)}617801`)).ok).toBe(true);
  const entry = one.slice(one.indexOf("82", one.indexOf("7369676e617475726573")));
  const head = one.slice(0, one.length - entry.length - 2);
  const long = decodeState(bytes(`${head}9901f4${entry.repeat(500)}`));
  expect(long).toMatchObject({ ok: true, value: { signatures: { length: 500 } } });
});

test.each([
  ["a state file", null],
  ["an upload record", { stage: "ab12", mode: "append" }],
])("detects any flipped bit in %s unless it leaves the content unchanged", (_, pending) => {
  const state = decodeState(bytes(states.valid[0]?.hex ?? ""));
  if (!state.ok) throw new Error(state.detail);
  const written = encodeState(PATH, state.value, pending);
  expect(decodeStateFile(written)).toEqual({
    ok: true,
    value: { state: state.value, pending, path: PATH, canary: null },
  });
  let undetected = 0;
  for (let bit = 0; bit < written.length * 8; bit++) {
    const changed = written.slice();
    changed[bit >> 3] = (changed[bit >> 3] ?? 0) ^ (1 << (bit & 7));
    const file = decodeStateFile(changed);
    if (!file.ok) continue;
    const { path, ...rest } = file.value;
    expect(rest).toEqual({ state: state.value, pending, canary: null });
    // The caller detects a changed path, since it knows the file's location.
    if (path === null || path === PATH) undetected += 1;
  }
  // Only flips in the field names `check` and `path` go undetected, since they leave nothing to compare with.
  expect(undetected).toBeLessThan("checkpath".length * 8 + 1);
});

test.each(hashes.base_dir_hash)(
  "a listing with $note has the same encoding and digest as its compatibility test vector",
  ({ cbor, hash }) => {
    const decoded = decodeCbor(bytes(cbor), "refuse");
    if (!decoded.ok || !(decoded.value instanceof Map)) throw new Error("the vector must be a map");
    const listing: Listing = Array.from(decoded.value as Map<string, unknown>, ([name, value]) => {
      const state = SIGNED_STATE.decode(value);
      if (state instanceof Malformed) throw new Error("the vector must contain valid states");
      return [name, state] as const;
    });
    expect(hexOf(encodeListing(listing))).toBe(cbor);
    expect(digestOfListing(listing.toReversed())).toBe(hash);
  },
);

test.each(hashes.your_config_hash_in_gossip)(
  "the list of configured directories $paths has the same digest as its compatibility test vector",
  ({ paths, hash }) => {
    expect(digestOfConfigList(paths as VPath[])).toBe(hash);
    expect(digestOfConfigList([...paths, ...paths].toReversed() as VPath[])).toBe(hash);
  },
);

test("encodes any listing exactly as the generic CBOR encoder does", async () => {
  const signature = fc.record({
    timestamp: fc.oneof(
      fc.constantFrom(0, 23, 24, 255, 256, 65_535, 65_536, 2 ** 32 - 1, 2 ** 32, Number.MAX_SAFE_INTEGER),
      fc.maxSafeNat(),
    ),
    bytes: fc.uint8Array({ minLength: 64, maxLength: 64 }),
  });
  const image = fc.uint8Array({ minLength: 32, maxLength: 32 }).map((id) => hexOf(id) as ImageId);
  const state = fc.record({ image, signatures: fc.array(signature, { minLength: 1, maxLength: 30 }) });
  const name = fc.oneof(
    fc.string({ unit: "binary", maxLength: 300 }),
    fc.constantFrom("a", "a\u{10000}", "a\uffff"),
  );
  const listings = fc.uniqueArray(fc.tuple(name, state), { selector: ([key]) => key, maxLength: 30 });
  await fc.assert(
    fc.property(listings, (listing) => {
      const sorted = listing.toSorted(([a], [b]) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
      const map = new Map(
        sorted.map(([key, { image: id, signatures }]) => [
          key,
          new Map<string, Uint8Array | [number, [string, Uint8Array]][]>([
            ["image", bytes(id)],
            ["signatures", signatures.map((each) => [each.timestamp, ["ssh-ed25519", each.bytes]])],
          ]),
        ]),
      );
      expect(hexOf(encodeListing(listing))).toBe(hexOf(encodeCbor(map)));
    }),
  );
});
