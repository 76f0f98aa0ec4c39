/**
 * Fuzz targets for the index parser and for index deltas.
 *
 * The parser takes its digest function as an argument. Here that function returns the hash from the input's own footer,
 * so that mutated inputs pass the hash check and reach the rest of the parser.
 */
import { readdirSync, readFileSync } from "node:fs";
import { isDeepStrictEqual } from "node:util";
import { parseIndex } from "../../../kernel/index/parse.ts";
import { parseAlike, type Verified } from "../../../kernel/index/parse-alike.ts";
import { equalRuns } from "../../../kernel/index/runs.ts";
import { applyDifference, differenceOf, sumsOfSections } from "../../../kernel/index/sections.ts";
import { printHeader } from "../../../kernel/index/print.ts";
import { printIndex } from "../../print-index.ts";
import { findFile, kindOf, pathOf, placeOfBlock } from "../../../kernel/index/view.ts";
import type { Target } from "./engine.ts";
import { hold, known, roughly, vectors } from "./laws.ts";
import { joined, type Mutate, mutateBytes } from "./mutate-bytes.ts";
import { mutateLines } from "./mutate-lines.ts";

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

const anywhere = mutateLines(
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
const mutate: Mutate = (dice, input, other) => {
  const start = input.indexOf(0x0a) + 1;
  const end = input.length - FOOTER_BYTES;
  if (end < start || dice.oneIn(8)) return anywhere(dice, input, other);
  const body = anywhere(
    dice,
    input.subarray(start, end),
    other.subarray(other.indexOf(0x0a) + 1, -FOOTER_BYTES),
  );
  return joined(input.subarray(0, start), dice.oneIn(3) ? inOrder(body) : body, input.subarray(end));
};

function inOrder(body: Uint8Array): Uint8Array {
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

const ANY = { image: null, anyBlockBytes: true };

function digestIn(text: Uint8Array): Uint8Array {
  const footer = Buffer.from(text.subarray(-FOOTER_BYTES, -1)).toString("latin1");
  return Uint8Array.from(Buffer.from(/^[0-9a-f]{64}$/.test(footer) ? footer : "", "hex"));
}

let older: readonly Verified[] | null = null;

/**
 * Returns the three largest valid seed indexes. Mutated inputs resemble them, so they are good bases for incremental
 * parsing.
 */
function olderOnes(): readonly Verified[] {
  older ??= index
    .seeds()
    .flatMap((text) => {
      const parsed = parseIndex(text, ANY, () => digestIn(text));
      return parsed.ok ? [{ text, index: parsed.value }] : [];
    })
    .toSorted((a, b) => b.index.entryCount - a.index.entryCount)
    .slice(0, 3);
  return older;
}

export const index: Target = {
  name: "index",
  about:
    "parseIndex: an index or a code; printed again it is the same text, and every entry is found by its path; parseAlike agrees",
  files: ["kernel/index/"],
  msPerMiB: 50,
  seeds() {
    const { cases } = vectors("index-malformed.json") as { cases: readonly { text_latin1: string }[] };
    const folder = new URL("../../vectors/index/", import.meta.url);
    const good = readdirSync(folder).map((file) => readFileSync(new URL(file, folder)));
    return [...good, ...cases.map(({ text_latin1 }) => Buffer.from(text_latin1, "latin1"))].filter(
      ({ length }) => length < 4_096,
    );
  },
  mutate,
  run(input) {
    const digest = digestIn(input);
    const parsed = parseIndex(input, ANY, () => digest);
    for (const before of olderOnes()) {
      const alike = parseAlike(input, ANY, () => digest, before);
      if (alike === null) continue;
      hold(
        parsed.ok && isDeepStrictEqual(alike.index, parsed.value),
        "the full and incremental parsers return the same index",
      );
      hold(
        isDeepStrictEqual(alike.runs, equalRuns(before.index, alike.index)),
        "the reported ranges are exactly the unchanged entries",
      );
    }
    if (!parsed.ok) return known(parsed.code, CODES);
    const found = parsed.value;
    const printed = printIndex(found, () => digest).text;
    // Skip the header line, because extra header keys are parsed but not printed.
    const own = printHeader(found.hashName, found.blockBytes).length;
    const start = input.indexOf(0x0a) + 1;
    hold(
      Buffer.compare(printed.subarray(own), input.subarray(start)) === 0,
      "printing a parsed index reproduces the input",
    );
    for (let entry = 0; entry < Math.min(found.entryCount, 64); entry++) {
      const wanted = kindOf(found, entry) === 1 || kindOf(found, entry) === 2 ? entry : -1;
      hold(findFile(found, pathOf(found, entry)) === wanted, "an entry is found by its path");
    }
    if (found.blockCount > 0) placeOfBlock(found, found.blockCount - 1);
    return `ok ${roughly(found.entryCount)} ${roughly(found.blockCount)} ${new Set(found.kinds).size}`;
  },
};

const BEFORE = Buffer.from(Array.from({ length: 40 }, (_, at) => `  f${at * 7919} f 1 ${HASH}\n`).join(""));
const AFTER = joined(BEFORE.subarray(0, 1_000), Buffer.from("/new\n"), BEFORE.subarray(1_200));

/**
 * Fuzz target for index deltas. Each input is used in three roles: as a delta, as section checksums and as an index
 * text.
 */
export const difference: Target = {
  name: "difference",
  about:
    "the difference of two indexes: a bounded text or none; any sums are answered; any text arrives as it is",
  files: ["kernel/index/sections.ts"],
  msPerMiB: 200,
  seeds: () => [AFTER, sumsOfSections(BEFORE), differenceOf(AFTER, sumsOfSections(BEFORE)) ?? AFTER],
  mutate: mutateBytes,
  run(input) {
    const made = applyDifference(BEFORE, input);
    hold(
      (made?.length ?? 0) <= BEFORE.length + input.length,
      "an applied delta is no longer than the base plus the delta",
    );
    const answer = differenceOf(AFTER, input);
    hold((answer?.length ?? 0) < AFTER.length, "a delta is shorter than the full text");
    const sent = differenceOf(input, sumsOfSections(BEFORE));
    const arrived = sent === null ? input : applyDifference(BEFORE, sent);
    hold(arrived !== null && Buffer.compare(arrived, input) === 0, "applying a delta reproduces the text");
    return `ok ${[made, answer, sent].map((each) => (each === null ? "none" : roughly(each.length))).join(" ")}`;
  },
};
