/**
 * Tests configuration as people paste and type it: Markdown fences, capitalised booleans, and options copied from
 * authorized_keys.
 */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { parseChangesFile } from "../../../../../../adapters/cli/workflows/patch/patch-changes.ts";
import { keepListProblems } from "../../../../../../adapters/daemon/config/keep-list.ts";
import {
  optionReaders,
  readOptions,
  optionSpellings,
} from "../../../../../../adapters/config/yaml-options.ts";
import { parsePeers } from "../../../../../../adapters/daemon/config/peers-file.ts";
import type { ConfigProblem } from "../../../../../../adapters/config/config-problem.ts";
import {
  PAGE_TOKENS_FILE,
  readTokens,
} from "../../../../../../adapters/daemon/config/credentials/tokens-file.ts";
import { newKeyPair } from "../../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { parsePublicKeys } from "../../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import { newClusterKey, parseClusterKeys } from "../../../../../../adapters/crypto/auth/cluster-key.ts";
import { directoryConfig } from "../../../../../../kernel/boundary/config.ts";
import type { RootName } from "../../../../../../kernel/storage/io/syscall-types.ts";
import { byteStringOfText } from "../../../../../../kernel/core/base/text.ts";

const directory = mkdtempSync(join(tmpdir(), "ciruela-pasted-"));
afterAll(() => rmSync(directory, { recursive: true }));

const KEY = newKeyPair("test").public.trim();
const readYaml = (text: string) =>
  readOptions("f", Buffer.from(text), optionSpellings(["option"]), "option: 1");

function tokenProblems(text: string): readonly ConfigProblem[] {
  writeFileSync(join(directory, PAGE_TOKENS_FILE), text);
  return readTokens(directory).problems;
}

function keepProblems(text: string): readonly ConfigProblem[] {
  const keepListFile = join(directory, "keep.txt");
  writeFileSync(keepListFile, text);
  const root = directory as RootName;
  return keepListProblems([
    directoryConfig({
      key: "site",
      root,
      appendOnly: false,
      numLevels: 1,
      autoClean: true,
      keepListFile,
      uploadKeys: [],
      keepMin: 1,
      keepMax: 1,
      keepRecentMs: 0,
    }),
  ]);
}

test.each<[string, string, (text: string) => readonly ConfigProblem[]]>([
  ["a YAML file", "option: 1", (text) => readYaml(text).problems],
  ["peers.txt", "node1", (text) => parsePeers("f", text).warnings],
  ["a key file", KEY, (text) => parsePublicKeys("f", Buffer.from(text)).problems],
  ["cluster.key", newClusterKey().line.trim(), (text) => parseClusterKeys("f", Buffer.from(text)).problems],
  ["page-tokens.txt", "# none", tokenProblems],
  ["a keep list", "v1", keepProblems],
])(
  "reports the opening and closing Markdown code fences pasted around %s as the only errors",
  (_, content, problemsOf) => {
    for (const start of ["```", "```yaml", "\ufeff```text", "  ````"]) {
      const problems = problemsOf(`${start}\r\n${content}\r\n  \`\`\`\r\n`);
      const fences = [1, 3].map((line) => ({ line, what: expect.stringContaining("Markdown code fence") }));
      expect(problems, start).toMatchObject(fences);
    }
  },
);

test("reports a Markdown code fence pasted into the file given to `patch --changes`", () => {
  expect(parseChangesFile(byteStringOfText("~~~\nremove /a\n~~~\n"))).toMatchObject({
    detail: expect.stringMatching(/^line 1: a Markdown code fence/),
  });
});

test("accepts a Markdown code fence inside a YAML block scalar", () => {
  expect(readYaml("option: |\n  ```\n  text\n  ```\n").problems).toEqual([]);
});

test.each(["true", "True", "TRUE", "false", "False", "FALSE"])("reads %s as a boolean", (word) => {
  const { values, report } = readYaml(`option: ${word}`);
  expect(values === null ? null : optionReaders(values, report).bool("option")).toBe(word.length === 4);
});

test.each([
  ['no-pty,From="192.0.2.1"', 0, ["the option from= cannot be enforced, so this key is not accepted"]],
  ['restrict,command="x"', 0, ["the option command= cannot be enforced, so this key is not accepted"]],
  ["restrict,no-pty,no-port-forwarding", 1, []],
])("a line with the SSH options %s has %i keys", (options, count, causes) => {
  const { keys, problems, warnings } = parsePublicKeys("f", Buffer.from(`${options} ${KEY}`));
  expect([keys.length, problems.map(({ what }) => what), warnings]).toEqual([count, causes, []]);
});

test.each(["Z", "z", "UTC", "utc"])("reads an expiry-time that ends in %s as UTC, like sshd", (zone) => {
  const { ending } = parsePublicKeys("f", Buffer.from(`expiry-time="20990101${zone}" ${KEY}`));
  expect(ending).toMatchObject([{ until: Date.UTC(2099, 0, 1) }]);
});
