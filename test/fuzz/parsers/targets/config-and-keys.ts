/** Fuzz targets for the files that an operator writes: the YAML configuration of a base directory, and key files. */
import { readFileSync } from "node:fs";
import { parseDirectoryFile } from "../../../../adapters/daemon/config/directory-file.ts";
import { formatConfigProblem, type ConfigProblem } from "../../../../adapters/config/config-problem.ts";
import { parsePrivateKeys } from "../../../../adapters/crypto/ssh-keys/private-key-parser.ts";
import { parsePublicKeys, printPublicKey } from "../../../../adapters/crypto/ssh-keys/public-keys.ts";
import type { FuzzTarget } from "../engine.ts";
import { assertInvariant, sizeBucket } from "./assertions.ts";
import { mutateLines } from "../mutators/lines.ts";

/** Matches the quoted strings and numbers that vary between error messages of the same kind. */
const VARIABLE_PARTS = /"(?:\\.|[^"\\])*"(\.\.\.)?|\d+/g;
const KIND_LENGTH = 20;
const VALID_YAML = "directory: /srv/a\nappend-only: true\nnum-levels: 1\n";

function errorKindOf(problems: readonly ConfigProblem[]): string {
  const kinds = problems
    .slice(0, 1)
    .map(({ what }) => what.replaceAll(VARIABLE_PARTS, "").slice(0, KIND_LENGTH));
  return [...new Set(kinds)].join("; ");
}

function checkProblems(problems: readonly ConfigProblem[]): void {
  for (const problem of problems) {
    assertInvariant(problem.line >= 1 && problem.col >= 1, "a problem has a line and a column");
    const printed = formatConfigProblem(problem);
    assertInvariant(/^f:\d+:\d+: .+: .+$/s.test(printed), "a problem states the error and its remedy");
    assertInvariant(
      // oxlint-disable-next-line no-control-regex
      !/[\u0000-\u0009\u000b-\u001f\u007f-\u009f]/.test(printed),
      "a message contains no control characters",
    );
    assertInvariant(printed.length < 600, "a message is short");
  }
}

export const yaml: FuzzTarget = {
  name: "yaml",
  about:
    "parseDirectoryFile: returns a configuration within its limits, or problems with a location and advice",
  files: [
    "adapters/daemon/config/directory-file.ts",
    "adapters/config/duration.ts",
    "adapters/config/integer.ts",
  ],
  // A slow parser is acceptable here, because the file has at most 64 KiB and is read only at startup and on reload.
  msPerMiB: 16_000,
  seeds: () =>
    [
      VALID_YAML,
      `${VALID_YAML}upload-keys: &who [one, "two"]\ndownload_keys: *who\n_note: {any: [thing]}\n`,
      `# c\n${VALID_YAML}auto-clean: true\nkeep-list-file: /k\nkeep-min-directories: 1\nkeep_max_directories: 1_k\nkeep-recent: 1day 12h\n`,
      `${VALID_YAML}upload-keys:\n- a\n- b\n`,
      `---\n${VALID_YAML}...\n---\na: b\n`,
    ].map((text) => Buffer.from(text)),
  mutate: mutateLines(
    ["directory:", "append-only:", "num-levels:", "upload-keys:", "download-keys:", "auto-clean:"].concat(
      ["keep-list-file:", "keep-min-directories:", "keep-max-directories:", "keep-recent:", "num_levels:"],
      [
        "true",
        "false",
        "1",
        "0",
        "17",
        "0x2",
        "4Gi",
        "2 days",
        "1h 30min",
        "[",
        "]",
        "{",
        "}",
        "- ",
        "? ",
        ": ",
      ],
      [
        "&a ",
        "*a",
        "!!str ",
        "!x ",
        "|",
        ">",
        "|-",
        "'",
        '"',
        "---",
        "...",
        "%YAML 1.2",
        "# ",
        "<<: *a",
        "\t",
        "\r",
      ],
      ["\u0000", "\u00ff", "\u00c3\u00a9", "\u00ef\u00bb\u00bf", '"\\u', "_note: ", ",", "[[[["],
    ),
  ),
  run(input) {
    const parsed = parseDirectoryFile("f", "a", input);
    if (!parsed.ok) {
      assertInvariant(
        parsed.problems.length > 0 && parsed.problems.length <= 100,
        "a rejected file has between 1 and 100 problems",
      );
      checkProblems(parsed.problems);
      return errorKindOf(parsed.problems);
    }
    const { directory } = parsed;
    assertInvariant(directory.numLevels >= 1 && directory.numLevels <= 16, "num-levels is between 1 and 16");
    assertInvariant(
      directory.keepMin >= 1 && directory.keepMin <= directory.keepMax,
      "the retention minimum is at least 1 and at most the maximum",
    );
    assertInvariant(
      directory.root.startsWith("/") && !directory.root.includes("\0"),
      "the directory is an absolute path without NUL bytes",
    );
    assertInvariant(
      Number.isSafeInteger(directory.keepRecentMs) && directory.keepRecentMs >= 0,
      "keep-recent is a non-negative integer",
    );
    return `ok ${sizeBucket(directory.uploadKeys.length)} ${directory.autoClean} ${directory.keepListFile !== null}`;
  },
};

const keyFile = (name: string) =>
  readFileSync(new URL(`../../../support/vectors/keys/${name}`, import.meta.url));

export const keys: FuzzTarget = {
  name: "keys",
  about:
    "parsePublicKeys: keys round-trip, and each invalid line is located; parsePrivateKeys: returns keys or advice",
  files: ["adapters/crypto/ssh-keys/"],
  msPerMiB: 1_000,
  seeds: () => [
    keyFile("test1_ed25519"),
    keyFile("test2_ed25519.pub"),
    Buffer.concat([keyFile("test1_ed25519"), keyFile("test2_ed25519")]),
    Buffer.concat([keyFile("test1_ed25519.pub"), keyFile("test2_ed25519.pub")]),
    Buffer.from(`command="say \\"x\\"",no-pty ${keyFile("test1_ed25519.pub").toString()}`),
  ],
  mutate: mutateLines(
    [
      "ssh-ed25519",
      "ssh-rsa",
      "ecdsa-sha2-nistp256",
      "sk-ssh-ed25519@openssh.com",
      "# comment",
      'command="x"',
    ].concat(
      [
        "AAAA",
        "AAAAC3NzaC1lZDI1NTE5AAAAI",
        "AAAAC3NzaC1lZDI1NTE5",
        "=",
        "==",
        '"',
        '\\"',
        "\r",
        "\t",
        "\u0000",
      ],
      [
        "-----BEGIN OPENSSH PRIVATE KEY-----",
        "-----END OPENSSH PRIVATE KEY-----",
        "-----BEGIN RSA PRIVATE KEY-----",
      ],
      [
        "-----BEGIN PRIVATE KEY-----",
        "-----END PRIVATE KEY-----",
        "Proc-Type: 4,ENCRYPTED",
        "-----BEGIN",
        "-----",
        "\\n",
      ],
    ),
  ),
  run(input) {
    const found = parsePublicKeys("f", input);
    checkProblems([...found.problems, ...found.warnings]);
    assertInvariant(new Set(found.keys).size === found.keys.length, "the parsed keys contain no duplicates");
    for (const key of found.keys) {
      const again = parsePublicKeys("f", Buffer.from(printPublicKey(key)));
      assertInvariant(
        again.keys.length === 1 && again.keys[0] === key,
        "printing and parsing a key round-trip",
      );
    }
    const privateKeys = parsePrivateKeys(Buffer.from(input).toString("utf8"), "f");
    const advice = typeof privateKeys === "string" ? privateKeys : "";
    assertInvariant(
      typeof privateKeys !== "string" || (privateKeys.length > 0 && privateKeys.length < 600),
      "advice is short",
    );
    for (const key of typeof privateKeys === "string" ? [] : privateKeys)
      assertInvariant(
        key.sign(new Uint8Array(1)).length === 64,
        "a private key produces a 64-byte signature",
      );
    const kind = advice.replace(VARIABLE_PARTS, "").slice(0, KIND_LENGTH);
    const ok = found.keys.length > 0 || typeof privateKeys !== "string" ? "ok" : "";
    return `${ok} ${sizeBucket(found.keys.length)} ${errorKindOf(found.problems)} ${kind}`;
  },
};
