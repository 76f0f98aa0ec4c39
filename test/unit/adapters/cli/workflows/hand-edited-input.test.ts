/**
 * Tests client input as people tend to write it: changes files, keys and host names. Each case must give the intended
 * result or an error that names the cause.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { scanDirectoryIndex } from "../../../../../adapters/client/local/local-index.ts";
import {
  findSuspiciousSource,
  findSuspiciousTarget,
} from "../../../../../adapters/cli/workflows/patch/suspicious-names.ts";
import { parseChangesFile } from "../../../../../adapters/cli/workflows/patch/patch-changes.ts";
import { findKeyErrors } from "../../../../../adapters/crypto/ssh-keys/key-discovery.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { createHostResolver } from "../../../../../adapters/net/dns/host-lookup.ts";
import { byteString } from "../../../../../kernel/core/base/text.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-saved-"));
afterAll(() => rmSync(base, { recursive: true }));

function file(name: string, content: string | Buffer = ""): string {
  writeFileSync(join(base, name), content, { mode: 0o600 });
  return join(base, name);
}
const encodeUtf16 = (text: string): Buffer => Buffer.from(`\ufeff${text}`, "utf16le");

mkdirSync(join(base, "image/Issue #1"), { recursive: true });
const [plainFile, fileWithHash] = [file("f1"), file("song #2")];
file("image/old # name");
const image = await scanDirectoryIndex(join(base, "image"));

/** Parses a changes file, and returns the changes with their target paths or the error message. */
function outcomeOf(text: string | Buffer): string {
  if (!image.ok) throw new Error(image.detail);
  const changes = parseChangesFile(byteString(Buffer.from(text)));
  if (!changes.ok) return changes.detail;
  const paths = changes.value.map((each) => `${each.kind} ${"to" in each ? each.to : each.path}`);
  return (
    findSuspiciousSource(changes.value) ?? findSuspiciousTarget(changes.value, image.value) ?? paths.join("|")
  );
}

const INLINE_COMMENT_ERROR = /^line 1: .*comments must be on their own line/;
const TRAILING_SPACE_ERROR = /^line 1: .* has trailing whitespace/;

test.each<[string, string | Buffer, string | RegExp]>([
  ["an inline comment", `put ${plainFile}:/app.js  # new release`, INLINE_COMMENT_ERROR],
  ["a comment after a tab", `put ${plainFile}:/app.js\t#new`, INLINE_COMMENT_ERROR],
  ["a comment with a slash", `put ${plainFile}:/app.js # fixes a/b`, INLINE_COMMENT_ERROR],
  ["a comment with a URL", `put ${plainFile}:/app.js # see https://example.org/1`, INLINE_COMMENT_ERROR],
  ["a comment with a path", `put ${plainFile}:/app.js # was old:/app`, INLINE_COMMENT_ERROR],
  ["a comment after a rename", "rename /a:/b # why", INLINE_COMMENT_ERROR],
  ["a comment after a copy", "copy /a:/b # why", INLINE_COMMENT_ERROR],
  ["a space at the end", `put ${plainFile}:/b.js `, TRAILING_SPACE_ERROR],
  ["a tab at the end", `put ${plainFile}:/b.js\t\r\n`, TRAILING_SPACE_ERROR],
  ["a no-break space at the end", `put ${plainFile}:/b.js\u00a0`, TRAILING_SPACE_ERROR],
  [
    "a Latin-1 no-break space at the end",
    Buffer.from(`put ${plainFile}:/b.js\u00a0`, "latin1"),
    TRAILING_SPACE_ERROR,
  ],
  ["# in the name of the local file", `put ${fileWithHash}:/song #2`, "put /song #2"],
  ["# in an existing file name", `put ${plainFile}:/old # name`, "put /old # name"],
  ["# in an existing directory name", `put ${plainFile}:/Issue #1/a`, "put /Issue #1/a"],
  ["# in the name of a renamed file", "rename /old # name:/x/old # name", "rename /x/old # name"],
  [
    "# in a name from an earlier line",
    `put ${fileWithHash}:/song #2\nput ${plainFile}:/song #2`,
    "put /song #2|put /song #2",
  ],
  ["# inside a word", `put ${plainFile}:/C# and F#`, "put /C# and F#"],
  ["CR line endings", `put ${plainFile}:/a\rremove /f2\r`, "put /a|remove /f2"],
  ["a byte-order mark", "\ufeffremove /a\r\n\ufeff# joined\r\n", "remove /a"],
  ["UTF-16", encodeUtf16("remove /a\r\n"), /^encoded as UTF-16/],
  ["tabs and indentation", "  # note\n\tremove\t/a\nremove   /b", "remove /a|remove /b"],
  ["a capitalised command", "Remove /A", "remove /A"],
  ["no lines", "", ""],
])(
  "`patch --changes` parses the intended changes, or names the cause of the error, for a file with %s",
  (_, text, outcome) => {
    expect(outcomeOf(text)).toEqual(typeof outcome === "string" ? outcome : expect.stringMatching(outcome));
  },
);

const secret = newKeyPair("test").private;
const FILE_NAME_ERROR = /^variable CIRUELA_KEY: contains a file name instead of a key: pass the file with -i/;

test.each<[string, readonly string[], string | undefined, RegExp | null]>([
  ["a valid file", [file("key", secret)], undefined, null],
  ["a valid variable", [], secret, null],
  ["a file in UTF-16", [file("wide", encodeUtf16(secret))], undefined, /wide: encoded as UTF-16/],
  ["~ in the variable", [], "~/.ssh/id_ed25519", FILE_NAME_ERROR],
  ["a path in the variable", [], join(base, "key"), FILE_NAME_ERROR],
])(
  "findKeyErrors returns the expected errors (none for a usable key) when the private key is given as %s",
  async (_, files, variable, expectedError) => {
    const problems = await findKeyErrors({ files, variables: [] }, { CIRUELA_KEY: variable });
    expect(problems).toEqual(expectedError === null ? [] : [expect.stringMatching(expectedError)]);
  },
);

test.each([
  ["n1.", ["127.0.0.9:1"]],
  ["N2", ["127.0.0.9:1"]],
  ["127.0.0.010", []],
  ["127.1", []],
  ["0x7f.0.0.1", []],
])("resolves the host %s to %j", async (host, addresses) => {
  const hostsFile = file("hosts", "127.0.0.9 n1 n2.\n");
  const names = createHostResolver({ port: 1, hostsFile, servers: ["127.0.0.1:1"] });
  expect(await new Promise((done) => names.resolve(host, done))).toEqual(addresses);
});
