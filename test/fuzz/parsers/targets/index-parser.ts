/**
 * Fuzz targets for the index parser and for index deltas.
 *
 * The parser takes its digest function as an argument. Here that function returns the hash from the input's own footer,
 * so that mutated inputs pass the hash check and reach the rest of the parser.
 */
import { readdirSync, readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { parseIndex } from "../../../../kernel/core/index/format/parse.ts";
import {
  parseIndexIncrementally,
  type VerifiedIndexText,
} from "../../../../kernel/core/index/format/incremental-parse.ts";
import { findCommonRanges } from "../../../../kernel/core/index/trees/common-ranges.ts";
import {
  applyIndexDelta,
  computeIndexDelta,
  sectionChecksumsOf,
} from "../../../../kernel/core/index/format/delta.ts";
import { printHeader } from "../../../../kernel/core/index/format/print.ts";
import { printIndex } from "../../../support/print-index.ts";
import { findFile, kindOf, pathOf, locateBlock } from "../../../../kernel/core/index/accessors.ts";
import type { FuzzTarget } from "../engine.ts";
import { assertInvariant, assertKnownCode, sizeBucket, readTestVectors } from "./assertions.ts";
import { concatParts, type Mutator, mutateBytes } from "../mutators/bytes.ts";
import { mutateLines } from "../mutators/lines.ts";

const CODES = new Set([
  "index_truncated",
  "index_too_large",
  "index_bad_header",
  "unsupported_hash",
  "index_bad_block_size",
  "index_bad_footer",
  "index_trailing_data",
  "index_hash_mismatch",
  "index_bad_root",
  "index_bad_line",
  "index_bad_path",
  "index_bad_name",
  "index_bad_escape",
  "index_name_too_long",
  "index_too_deep",
  "index_order",
  "index_duplicate",
  "index_conflict",
  "index_bad_size",
  "index_bad_hash_count",
  "index_bad_hash",
  "index_bad_link",
  "image_too_large",
  "too_many_entries",
]);
const HASH = "ab".repeat(32);
const FOOTER_BYTES = 65;

const mutateAnyLine = mutateLines(
  [
    "/",
    "/a",
    "/a/b",
    "/b",
    "  a f 0",
    `  b x 1 ${HASH}`,
    "  c s target",
    `  d f 32769 ${HASH} ${HASH}`,
  ].concat(
    ["f", "x", "s", "0", "1", "32768", "32769", "9007199254740991", "9007199254740992", "-1", "007", HASH],
    ["\\x20", "\\x5c", "\\x2f", "\\x00", "\\xff", "\\x41", "..", ".", " ", "  ", "\t", "\r", "a".repeat(256)],
    [
      "DIRSIGNATURE.v1",
      "blake2b/256",
      "sha512/256",
      "block_size=32768",
      "block_size=1",
      "key=value",
      "/a".repeat(300),
    ],
  ),
);

/**
 * Usually mutates only the body, and re-sorts its entries one time in three. Otherwise few inputs would get past the
 * first lines.
 */
const mutate: Mutator = (dice, input, other) => {
  const start = input.indexOf(0x0a) + 1;
  const end = input.length - FOOTER_BYTES;
  if (end < start || dice.oneIn(8)) return mutateAnyLine(dice, input, other);
  const body = mutateAnyLine(
    dice,
    input.subarray(start, end),
    other.subarray(other.indexOf(0x0a) + 1, -FOOTER_BYTES),
  );
  return concatParts(input.subarray(0, start), dice.oneIn(3) ? sortEntries(body) : body, input.subarray(end));
};

function sortEntries(body: Uint8Array): Uint8Array {
  const sorted: string[] = [];
  let entries: string[] = [];
  for (const line of [...Buffer.from(body).toString("latin1").split("\n"), ""]) {
    if (line.startsWith("  ")) {
      entries.push(line);
      continue;
    }
    const byName = new Map(entries.map((entry) => [entry.split(" ")[2] ?? "", entry]));
    sorted.push(...[...byName].toSorted(([a], [b]) => (a < b ? -1 : 1)).map(([, entry]) => entry), line);
    entries = [];
  }
  return Buffer.from(sorted.slice(0, -1).join("\n"), "latin1");
}

const PARSE_OPTIONS = { image: null, anyBlockBytes: true };

function digestFromFooter(text: Uint8Array): Uint8Array {
  const footer = Buffer.from(text.subarray(-FOOTER_BYTES, -1)).toString("latin1");
  return Uint8Array.from(Buffer.from(/^[0-9a-f]{64}$/.test(footer) ? footer : "", "hex"));
}

let cachedBaseIndexes: readonly VerifiedIndexText[] | null = null;

/**
 * Returns the three largest valid seed indexes. Mutated inputs resemble them, so they are good bases for incremental
 * parsing.
 */
function baseIndexes(): readonly VerifiedIndexText[] {
  cachedBaseIndexes ??= index
    .seeds()
    .flatMap((text) => {
      const parsed = parseIndex(text, PARSE_OPTIONS, () => digestFromFooter(text));
      return parsed.ok ? [{ text, index: parsed.value }] : [];
    })
    .toSorted((a, b) => b.index.entryCount - a.index.entryCount)
    .slice(0, 3);
  return cachedBaseIndexes;
}

export const index: FuzzTarget = {
  name: "index",
  about:
    "parseIndex: returns an index or an error code, round-trips, finds every entry by path, and agrees with the incremental parser",
  files: ["kernel/core/index/"],
  msPerMiB: 50,
  seeds() {
    const { cases } = readTestVectors("index-malformed.json") as {
      cases: readonly { text_latin1: string }[];
    };
    const directory = new URL("../../../support/vectors/index/", import.meta.url);
    const good = readdirSync(directory).map((file) => readFileSync(new URL(file, directory)));
    return [...good, ...cases.map(({ text_latin1 }) => Buffer.from(text_latin1, "latin1"))].filter(
      ({ length }) => length < 4_096,
    );
  },
  mutate,
  run(input) {
    const digest = digestFromFooter(input);
    const parsed = parseIndex(input, PARSE_OPTIONS, () => digest);
    for (const before of baseIndexes()) {
      const incremental = parseIndexIncrementally(input, PARSE_OPTIONS, () => digest, before);
      if (incremental === null) continue;
      assertInvariant(
        parsed.ok && isDeepStrictEqual(incremental.index, parsed.value),
        "the full and incremental parsers return the same index",
      );
      assertInvariant(
        isDeepStrictEqual(incremental.runs, findCommonRanges(before.index, incremental.index)),
        "the reported ranges are exactly the unchanged entries",
      );
    }
    if (!parsed.ok) return assertKnownCode(parsed.code, CODES);
    const found = parsed.value;
    const printed = printIndex(found, () => digest).text;
    // Skip the header line, because extra header keys are parsed but not printed.
    const headerBytes = printHeader(found.hashName, found.blockBytes).length;
    const start = input.indexOf(0x0a) + 1;
    assertInvariant(
      Buffer.compare(printed.subarray(headerBytes), input.subarray(start)) === 0,
      "printing a parsed index reproduces the input",
    );
    for (let entry = 0; entry < Math.min(found.entryCount, 64); entry++) {
      const wanted = kindOf(found, entry) === 1 || kindOf(found, entry) === 2 ? entry : -1;
      assertInvariant(findFile(found, pathOf(found, entry)) === wanted, "an entry is found by its path");
    }
    if (found.blockCount > 0) locateBlock(found, found.blockCount - 1);
    return `ok ${sizeBucket(found.entryCount)} ${sizeBucket(found.blockCount)} ${new Set(found.kinds).size}`;
  },
};

const BEFORE = Buffer.from(Array.from({ length: 40 }, (_, at) => `  f${at * 7919} f 1 ${HASH}\n`).join(""));
const AFTER = concatParts(BEFORE.subarray(0, 1_000), Buffer.from("/new\n"), BEFORE.subarray(1_200));

/**
 * Fuzz target for index deltas. Each input is used in three roles: as a delta, as section checksums and as an index
 * text.
 */
export const difference: FuzzTarget = {
  name: "difference",
  about:
    "index deltas: applying one yields bounded text or nothing, any checksums get a response, and any text round-trips",
  files: ["kernel/core/index/format/delta.ts"],
  msPerMiB: 200,
  seeds: () => [
    AFTER,
    sectionChecksumsOf(BEFORE),
    computeIndexDelta(AFTER, sectionChecksumsOf(BEFORE)) ?? AFTER,
  ],
  mutate: mutateBytes,
  run(input) {
    const applied = applyIndexDelta(BEFORE, input);
    assertInvariant(
      (applied?.length ?? 0) <= BEFORE.length + input.length,
      "an applied delta is no longer than the base plus the delta",
    );
    const delta = computeIndexDelta(AFTER, input);
    assertInvariant((delta?.length ?? 0) < AFTER.length, "a delta is shorter than the full text");
    const sent = computeIndexDelta(input, sectionChecksumsOf(BEFORE));
    const received = sent === null ? input : applyIndexDelta(BEFORE, sent);
    assertInvariant(
      received !== null && Buffer.compare(received, input) === 0,
      "applying a delta reproduces the text",
    );
    return `ok ${[applied, delta, sent].map((each) => (each === null ? "none" : sizeBucket(each.length))).join(" ")}`;
  },
};
