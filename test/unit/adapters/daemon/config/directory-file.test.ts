/**
 * Tests the parser for `configs/NAME.yaml`: defaults, compatibility with 0.6.12, and the exact text and position of
 * each error.
 *
 * @module-tag ci
 */
import * as fc from "fast-check";
import { expect, test } from "vitest";
import {
  DIRECTORY_OPTIONS,
  type ParsedDirectoryFile,
  parseDirectoryFile,
} from "../../../../../adapters/daemon/config/directory-file.ts";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";
import { compareText } from "../../../../../kernel/core/base/text.ts";
import { codeSpansOf, tableBelow } from "../../../../support/doc-tables.ts";

const VALID_CONFIG = "directory: /srv/a\nappend-only: true\nnum-levels: 1\n";

function parse(text: string | Uint8Array): ParsedDirectoryFile {
  return parseDirectoryFile("a.yaml", "a", typeof text === "string" ? Buffer.from(text) : text);
}

function problemsOf(text: string | Uint8Array): readonly string[] {
  const parsed = parse(text);
  return parsed.ok ? [] : parsed.problems.map(formatConfigProblem);
}

test("a minimal directory config gets the defaults of 0.6.12 and the expected config hash", () => {
  expect(parse(VALID_CONFIG)).toEqual({
    ok: true,
    keyNames: [],
    locate: expect.any(Function),
    warnings: [],
    directory: {
      key: "a",
      root: "/srv/a",
      appendOnly: true,
      numLevels: 1,
      uploadKeys: [],
      autoClean: false,
      keepListFile: null,
      keepMin: 2,
      keepMax: 100,
      keepRecentMs: 172_800_000,
      configHash: "7e6439dd688ec2b050c0a9a9ca09bef91a509eb89353c098dbb629aa1724a242",
    },
  });
});

test("docs/reference/configuration.md lists exactly the supported options", () => {
  const documented = tableBelow("docs/reference/configuration.md", "`configs/NAME.yaml`").flatMap(
    ([option]) => codeSpansOf(option),
  );
  expect(documented.toSorted(compareText)).toEqual(DIRECTORY_OPTIONS.toSorted(compareText));
});

test("the directory config parser reads every option from a file that mixes name spellings, YAML features and CRLF", () => {
  const text = `# images of a
directory: "/srv/a"
append_only: 'false'
num-levels: 0x2
upload-keys: &who [one, two, one]
download_keys: *who
_note: {any: [thing]}
auto-clean: true   # yes
keep_list_file: /srv/a/keep.txt
keep-min-directories: "1"
keep_max_directories: 1_k
keep-recent: 1day 12h
`.replaceAll("\n", "\r\n");
  const parsed = parse(text);
  expect(parsed).toMatchObject({
    ok: true,
    keyNames: [
      { name: "one", line: 5, col: 20 },
      { name: "two", line: 5, col: 25 },
      { name: "one", line: 5, col: 30 },
    ],
    directory: {
      root: "/srv/a",
      appendOnly: false,
      numLevels: 2,
      uploadKeys: ["one", "two"],
      autoClean: true,
      keepListFile: "/srv/a/keep.txt",
      keepMin: 1,
      keepMax: 1_000,
      keepRecentMs: 129_600_000,
    },
  });
});

test.each([["num_levels: 3\nnum-levels: 4\n"], ["num-levels: 4\nnum_levels: 3\n"]])(
  "the underscore spelling wins when a directory config has both num_levels and num-levels: %j",
  (levels) => {
    const parsed = parse(`directory: /srv/a\nappend-only: true\n${levels}`);
    expect(parsed).toMatchObject({ ok: true, directory: { numLevels: 3 } });
  },
);

const MISSING_OPTION_ERRORS = [
  'a.yaml:1:1: directory is missing: add a line "directory: /srv/images"',
  'a.yaml:1:1: append-only is missing: add a line "append-only: true"',
  'a.yaml:1:1: num-levels is missing: add a line "num-levels: 1"',
];
const NOT_MAPPING = 'not a YAML mapping: write lines such as "directory: /srv/images"';
const INTEGER_HINT = "use a whole number, such as 2, 10_000, 0x10 or 4ki";
const LEVELS_HINT = "use a number from 1 to 16";
const DURATION_HINT = 'use a number and a unit, such as "2 days" or "1h 30min"';

test.each<[string, string, readonly string[]]>([
  ["an empty file", "", MISSING_OPTION_ERRORS],
  ["a file with only comments", "# nothing\n", MISSING_OPTION_ERRORS],
  ["a list", "- a\n", [`a.yaml:1:1: ${NOT_MAPPING}`]],
  ["a plain string", "hello\n", [`a.yaml:1:1: ${NOT_MAPPING}`]],
  [
    "two documents",
    `${VALID_CONFIG}---\na: b\n`,
    ["a.yaml:4:1: more than one YAML document: keep one mapping in each file"],
  ],
  ["a missing required option", "directory: /srv/a\nappend-only: true\n", MISSING_OPTION_ERRORS.slice(2)],
  [
    "zero levels",
    VALID_CONFIG.replace("levels: 1", "levels: 0"),
    [
      `a.yaml:3:13: num-levels is "0": ${LEVELS_HINT}; the 0.6.12 documentation mentions 0, but it never worked`,
    ],
  ],
  [
    "too many levels",
    VALID_CONFIG.replace("levels: 1", "levels: 17"),
    [`a.yaml:3:13: num-levels is "17": ${LEVELS_HINT}`],
  ],
  [
    "negative levels",
    VALID_CONFIG.replace("levels: 1", "levels: -1"),
    [`a.yaml:3:13: num-levels is "-1": ${INTEGER_HINT}`],
  ],
  [
    "a fractional number of levels",
    VALID_CONFIG.replace("levels: 1", "levels: 1.5"),
    [`a.yaml:3:13: num-levels is "1.5": ${INTEGER_HINT}`],
  ],
  [
    "a missing value",
    VALID_CONFIG.replace("levels: 1", "levels:"),
    ["a.yaml:3:1: num-levels is empty: add a value after the colon"],
  ],
  [
    "yes for a boolean",
    VALID_CONFIG.replace("true", "yes"),
    ['a.yaml:2:14: append-only is "yes": use true or false'],
  ],
  [
    "tRue for a boolean",
    VALID_CONFIG.replace("true", "tRue"),
    ['a.yaml:2:14: append-only is "tRue": use true or false'],
  ],
  [
    "1 for a boolean",
    `${VALID_CONFIG}auto-clean: 1\n`,
    ['a.yaml:4:13: auto-clean is "1": use true or false'],
  ],
  [
    "an unknown time unit",
    `${VALID_CONFIG}keep-recent: 2 fortnights\n`,
    [
      'a.yaml:4:14: keep-recent is "2 fortnights": "fortnights" is not a unit; use ms, s, min, h, days or weeks',
    ],
  ],
  [
    "a negative duration",
    `${VALID_CONFIG}keep-recent: -1 day\n`,
    [`a.yaml:4:14: keep-recent is "-1 day": ${DURATION_HINT}`],
  ],
  [
    "an empty quoted string",
    `${VALID_CONFIG}keep-recent: ""\n`,
    ["a.yaml:4:1: keep-recent is empty: add a value after the colon"],
  ],
  [
    "a minimum of zero retained directories",
    `${VALID_CONFIG}keep-min-directories: 0\n`,
    ['a.yaml:4:23: keep-min-directories is "0": use a number from 1 to 4294967295'],
  ],
  [
    "a maximum of 2^32 retained directories",
    `${VALID_CONFIG}keep-max-directories: 4Gi\n`,
    ['a.yaml:4:23: keep-max-directories is "4Gi": use a number from 1 to 4294967295'],
  ],
  [
    "a misspelt option",
    `${VALID_CONFIG}upload_key: [a]\n`,
    ['a.yaml:4:1: unknown option "upload_key": did you mean upload-keys?'],
  ],
  [
    "an unknown option",
    `${VALID_CONFIG}colour: red\n`,
    ['a.yaml:4:1: unknown option "colour": remove it, or prefix it with _ to have it ignored'],
  ],
  [
    "a name that mixes - and _",
    `${VALID_CONFIG}keep-min_directories: 1\n`,
    ['a.yaml:4:1: unknown option "keep-min_directories": did you mean keep-min-directories?'],
  ],
  [
    "a name instead of a list",
    `${VALID_CONFIG}upload-keys: user1\n`,
    ["a.yaml:4:14: upload-keys is not a list: write upload-keys: [NAME, NAME]"],
  ],
  [
    "a list of lists",
    `${VALID_CONFIG}upload-keys: [[a]]\n`,
    ["a.yaml:4:15: an entry in upload-keys is not a name: use a single name"],
  ],
  [
    "a duplicate option",
    `${VALID_CONFIG}directory: /srv/b\n`,
    ['a.yaml:4:1: "directory" is already set on line 1: remove one of the two'],
  ],
  [
    "a mapping for a path",
    VALID_CONFIG.replace("/srv/a", "{a: b}"),
    ["a.yaml:1:12: directory is not a single value: write directory: VALUE"],
  ],
  [
    "an !Include tag",
    `${VALID_CONFIG}upload-keys: !Include keys.yaml\n`,
    [
      'a.yaml:4:23: unsupported YAML tag "!Include": remove the tag',
      "a.yaml:4:23: upload-keys is not a list: write upload-keys: [NAME, NAME]",
    ],
  ],
  [
    "a type conversion tag",
    `${VALID_CONFIG}keep-min-directories: !!int 1\n`,
    ['a.yaml:4:29: unsupported YAML tag "tag:yaml.org,2002:int": remove the tag'],
  ],
  [
    "indentation with a tab",
    "directory: /srv/a\nupload-keys:\n\t- a\n",
    ["a.yaml:3:1: Tabs are not allowed as indentation: indent with spaces"],
  ],
  [
    "a colon in a value",
    "directory: a: b\n",
    [
      "a.yaml:1:12: Nested mappings are not allowed in compact mappings: quote any value that contains a colon followed by a space",
    ],
  ],
  [
    "several mistakes in one file",
    "directory: /srv/a\nappend-only: maybe\nnum-levels: x\nwhat: 1\n",
    [
      'a.yaml:4:1: unknown option "what": remove it, or prefix it with _ to have it ignored',
      'a.yaml:2:14: append-only is "maybe": use true or false',
      `a.yaml:3:13: num-levels is "x": ${INTEGER_HINT}`,
    ],
  ],
])("the directory config parser returns the expected error message for %s", (_, text, problems) => {
  expect(problemsOf(text)).toEqual(problems);
});

test.each([
  [
    "min above max",
    "keep-min-directories: 5\nkeep-max-directories: 3\n",
    "a.yaml:4:23: keep-min-directories (5) is greater than keep-max-directories (3): lower the minimum or raise the maximum",
  ],
  [
    "a key name that contains a slash",
    "upload-keys: [ok, a/b]\n",
    'a.yaml:4:19: "a/b" is not a valid key name: use the name of a file in keys/ without the .key extension',
  ],
  [
    "an empty keep list file",
    "auto-clean: true\nkeep-list-file:\n",
    "a.yaml:5:1: keep-list-file is empty, so no keep list is used: specify a file, or remove the line",
  ],
])(
  "the directory config parser only warns about a mistake that 0.6.12 tolerates: %s",
  (_, extraLines, warning) => {
    const parsed = parse(`${VALID_CONFIG}${extraLines}`);
    expect(parsed.ok && parsed.warnings.map(formatConfigProblem)).toEqual([warning]);
  },
);

test("a directory config supports YAML merge keys (<<), and explicit options override merged ones", () => {
  const read = (text: string) => {
    const parsed = parse(text);
    return parsed.ok ? parsed.directory : parsed.problems.map(formatConfigProblem);
  };
  const base =
    "_a: &a {append-only: true, num-levels: +1}\n_b: &b {<<: *a, num_levels: 2, auto-clean: true}\n";
  const site = "directory: /srv/a\n";
  expect(read(`${base}${site}<<: *a\n`)).toMatchObject({ appendOnly: true, numLevels: 1, autoClean: false });
  expect(read(`${base}${site}<<: *b\nappend-only: false\n`)).toMatchObject({
    appendOnly: false,
    numLevels: 2,
    autoClean: true,
  });
  expect(read(`${base}${site}<<: [*a, *b]\n`)).toMatchObject({ numLevels: 1, autoClean: true });
  expect(read(`${base}${VALID_CONFIG}<<: *c\n`)).toEqual(
    expect.arrayContaining([expect.stringMatching(/does not refer to a mapping/)]),
  );
  expect(read(`_x: &x {colour: red}\n${VALID_CONFIG}<<: *x\n`)).toEqual([
    expect.stringMatching(/unknown option "colour"/),
  ]);
});

test("the directory config parser reports which line is not valid UTF-8, and accepts a byte order mark", () => {
  expect(problemsOf(Buffer.from(VALID_CONFIG, "utf16le"))).toEqual([
    expect.stringMatching(/^a\.yaml:1:1: encoded as UTF-16 .*: save it as UTF-8/),
  ]);
  expect(problemsOf(Buffer.from(`${VALID_CONFIG}# caf\u00e9\n`, "latin1"))).toEqual([
    "a.yaml:4:1: the line is not valid UTF-8: save the file as UTF-8",
  ]);
  expect(problemsOf(`\ufeff${VALID_CONFIG}`)).toEqual([]);
});

test("the directory config parser accepts bare CR line endings", () => {
  expect(problemsOf(VALID_CONFIG.replaceAll("\n", "\r"))).toEqual([]);
});

test.each([
  [VALID_CONFIG.replace("directory: ", "directory:\u00a0"), "a.yaml:1:11"],
  [VALID_CONFIG.replace("directory: ", "directory: \u00a0"), "a.yaml:1:12"],
  [VALID_CONFIG.replace("true", "true\u00a0 # a note"), "a.yaml:2:18"],
  [`${VALID_CONFIG}upload-keys:\n \u00a0- ci\n`, "a.yaml:5:2"],
])("reports the position of a no-break space pasted from a web page: %j", (text, position) => {
  expect(problemsOf(text)).toEqual([
    `${position}: U+00A0, a no-break space, where a space is expected: replace it with an ordinary space`,
  ]);
});

test("accepts a no-break space inside a value, an ignored option or a comment", () => {
  const text = `#\u00a0a\u00a0\n_note: b\u00a0\n${VALID_CONFIG.replace("/srv/a", "/srv/a\u00a0b")}`;
  expect(problemsOf(text)).toEqual([]);
});

test("the directory config parser returns short, escaped errors for invalid, deeply nested or oversized YAML", () => {
  expect(problemsOf('"\\\u0007')).toContain(
    "a.yaml:1:2: Invalid escape sequence \\\\u0007: fix the YAML syntax",
  );
  const long = problemsOf(`@${"x".repeat(5_000)}`);
  expect(Math.max(...long.map(({ length }) => length))).toBeLessThan(300);
  expect(problemsOf("[".repeat(20_000)).join("\n")).toMatch(
    /^a\.yaml:1:\d+: nested too deeply: write NAME: VALUE$/m,
  );
  expect(problemsOf(`${VALID_CONFIG}#${"x".repeat(64 * 1024)}`)).toEqual([
    "a.yaml:1:1: larger than 65536 bytes: reduce its size",
  ]);
});

test("rejects a YAML alias bomb without expanding it, with at most ten errors", () => {
  const levels = Array.from({ length: 30 }, (_, at) => {
    const before = at === 0 ? "x" : `*a${at - 1}`;
    return `_${at}: &a${at} [${Array.from({ length: 10 }, () => before).join(", ")}]\n`;
  });
  const problems = problemsOf(`${levels.join("")}${VALID_CONFIG}upload-keys: *a29\n`);
  expect(problems.length).toBeGreaterThan(0);
  expect(problems.length).toBeLessThanOrEqual(10);
});

test("the directory config parser never throws on random input, and every error has a position and a remedy", async () => {
  const piece = fc.constantFrom(
    "directory",
    "append-only",
    "num_levels",
    ": ",
    "\n",
    "  ",
    "- ",
    "[",
    "]",
    "{",
    "}",
    "*a",
    "&a ",
    "!x ",
    "'",
    '"',
    "|",
    ">",
    "---\n",
    "%",
    "#",
    "true",
    "1",
    "?",
    ",",
    "\t",
    "\u0000",
    "<<",
  );
  await fc.assert(
    fc.property(fc.array(piece, { maxLength: 20 }), fc.boolean(), (pieces, after) => {
      const parsed = parse((after ? VALID_CONFIG : "") + pieces.join(""));
      if (parsed.ok) return;
      expect(parsed.problems.length).toBeGreaterThan(0);
      for (const problem of parsed.problems)
        expect(formatConfigProblem(problem)).toMatch(/^a\.yaml:\d+:\d+: .+: .+$/s);
    }),
    { numRuns: 2_000 },
  );
});
