/**
 * Tests the `trusted_keys` file: which lines apply to a host and path, how invalid lines are reported, and how keys are
 * added.
 */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { parsePublicKeys } from "../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import { readKnownClusters } from "../../../../../adapters/net/tls/known-clusters.ts";
import {
  addTrustedKey,
  readTrustedKeys,
  type TrustScope,
} from "../../../../../adapters/client/trust/trusted-keys-file.ts";
import type { VPath } from "../../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../../kernel/signatures/public-key.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-trusted-"));
afterAll(() => rmSync(directory, { recursive: true }));

const LINE = newKeyPair("ci@build").public.trim();
const KEY = parsePublicKeys("", Buffer.from(LINE)).keys[0] as PublicKey;
const FILE = join(directory, "trusted_keys");
const KNOWN_CLUSTERS_FILE = join(directory, "known_clusters");
const [CLUSTER_ID, OTHER_CLUSTER_ID] = ["A", "B"].map((letter) => `SHA256:${letter.repeat(43)}`);
writeFileSync(
  KNOWN_CLUSTERS_FILE,
  `web1:24783 ${CLUSTER_ID}\nweb2:24783 ${CLUSTER_ID}\nstaging:24783 ${OTHER_CLUSTER_ID}\n`,
);

const scopeOf = (host: string): TrustScope => ({
  entryPoints: [host],
  port: 24783,
  path: "/site/current" as VPath,
});
const read = (host: string) =>
  readTrustedKeys(FILE, scopeOf(host), () => readKnownClusters(KNOWN_CLUSTERS_FILE));
function withFile(text: string | Buffer, host = "node1") {
  writeFileSync(FILE, text);
  return read(host);
}

test.each([
  ["node1 /site", "node1", true],
  ["node1 /site/", "node1:9000", true],
  ["NODE1.example.org. /site/current", "node1.Example.org", true],
  ["node0,node1:24783 /", "node1", true],
  ["*.example.org /site", "a.b.example.org", true],
  ["web*.prod.* /site", "web7.prod.example.org", true],
  ["* /", "10.0.0.1", true],
  ["[FD00:0::1]:24783 /site", "fd00::1", true],
  ["fd00::1 /site", "[fd00::1]:9000", true],
  ["web1 /site", "web2", true],
  ["web1 /site", "staging", false],
  ["node1:9000 /site", "node1", false],
  ["node1 /site", "node10", false],
  ["*.example.org /site", "example.org", false],
  ["ab*ba /site", "aba", false],
  ["node1 /si", "node1", false],
  ["node1 /site/other", "node1", false],
])('the scope "%s" matches /site/current on %s: %s', (head, host, matches) => {
  expect(withFile(`${head} ${LINE}\n`, host)).toMatchObject({ keys: matches ? [KEY] : [], problems: [] });
});

test.each([
  ["a byte-order mark", `\ufeffnode1 /site ${LINE}\n`],
  ["CRLF and comments", `# ours\r\n\r\n  node1\t/site\t${LINE}  \r\n`],
  ["CR", `other /site ${LINE}\rnode1 /site ${LINE}\r`],
  ["a comment in Latin-1", Buffer.from(`node1 /site ${LINE} J\u00fcrgen`, "latin1")],
])("reads the key without errors from a trusted_keys file with %s", (_, text) => {
  expect(withFile(text)).toMatchObject({ keys: [KEY], problems: [] });
});

test("reads the expiry-time option of a key in trusted_keys", () => {
  const ending = [{ key: KEY, until: Date.UTC(2030, 0, 1) }];
  expect(withFile(`node1 /site expiry-time="20300101Z" ${LINE}`)).toMatchObject({ keys: [], ending });
});

test.each([
  [LINE, ":1:1: the line does not start with hosts and a path: use the form HOSTS PATH KEY"],
  [`node1 site ${LINE}`, ":1:1: the line does not start with hosts and a path"],
  [`node1 /site/* ${LINE}`, ':1:1: "/site/*" is not a valid path'],
  [`https://node1 /site ${LINE}`, ':1:1: "https://node1" is not a list of hosts'],
  [`node1\u00a0/site ${LINE}`, ":1:6: U+00A0, a no-break space"],
  ["\nnode1 /site ssh-ed25519 AAAA", ":2:25: the key is truncated"],
  [`node1 /site expiry-time="soon" ${LINE}`, ":1:13: expiry-time is not a valid date"],
  [Buffer.from(`\ufeffnode1 /site ${LINE}`, "utf16le"), "encoded as UTF-16"],
])("reports the invalid line %s, and trusts no key from it", (text, message) => {
  const { keys, problems } = withFile(text);
  expect([keys, problems.map(formatConfigProblem)]).toEqual([[], [expect.stringContaining(message)]]);
});

test("an invalid line in trusted_keys does not prevent the other lines from being read", () => {
  expect(withFile(`what\nnode1 /site ${LINE}`)).toMatchObject({ keys: [KEY], problems: [{ line: 1 }] });
});

test("addTrustedKey appends the key on its own line, and sanitises the key comment supplied by the server", () => {
  writeFileSync(FILE, "# no end of line");
  expect(addTrustedKey(FILE, scopeOf("Node1"), KEY, `x\n* / ${LINE}\r\u001b[2J`)).toBeNull();
  expect(readFileSync(FILE, "utf8")).toMatch(/^# no end of line\nnode1:24783 \/site ssh-ed25519 [ -~]+\n$/);
  expect([read("node1").keys, read("other").keys]).toEqual([[KEY], []]);
});

test("addTrustedKey creates trusted_keys with mode 600, and refuses to append to a UTF-16 file", () => {
  const fresh = join(directory, "new", "trusted_keys");
  expect(addTrustedKey(fresh, scopeOf("node1"), KEY, "")).toBeNull();
  expect(statSync(fresh).mode & 0o777).toBe(0o600);
  const utf16 = Buffer.from("\ufeff# keys\n", "utf16le");
  writeFileSync(FILE, utf16);
  expect(addTrustedKey(FILE, scopeOf("node1"), KEY, "")).toContain("UTF-16");
  expect(readFileSync(FILE)).toEqual(utf16);
});

test.each(["node1", "node2"])(
  "reports a missing newline in trusted_keys when the entry for %s runs into the next entry",
  (first) => {
    const { problems } = withFile(`${first} /site ${LINE}node1 /site ${LINE}\n`);
    expect(problems).toMatchObject([
      { line: 1, what: expect.stringContaining("there is no newline before it") },
    ]);
  },
);

test("skips a line with a NUL byte, and adds a key after it", () => {
  withFile("# Team\n\0\0\0");
  expect(addTrustedKey(FILE, scopeOf("node1"), KEY, "")).toBeNull();
  expect(read("node1")).toMatchObject({ keys: [KEY], problems: [{ line: 2 }] });
});
