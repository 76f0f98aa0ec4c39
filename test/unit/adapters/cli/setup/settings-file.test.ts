import { describe, expect, test } from "vitest";
import { EMPTY_RECORD } from "../../../../../kernel/client/setup/files/applied-state.ts";
import {
  formatClusterFile,
  parseClusterFile,
} from "../../../../../adapters/cli/setup/directory/cluster-file.ts";
import { renderFiles } from "../../../../../kernel/client/setup/files/formats.ts";
import { createFormats } from "../../../../../adapters/cli/setup/formats.ts";
import { mergeSettings } from "../../../../../adapters/cli/setup/directory/settings-file.ts";
import { findSourceProblems } from "../../../../../adapters/cli/setup/directory/validate-source.ts";

const PARKED = "_old:\n  check: [first]\n  check: [second]\n";
const [A, B] = ["A", "E"].map((letter) => `SHA256:${letter.repeat(43)}`);
const sourceOf = (shared, own) =>
  new Map([
    ["server.yaml", shared],
    ["servers/web1/server.yaml", own],
  ]);

describe("server.yaml with an override", () => {
  // The expected texts are those that 1.0.0-alpha.5 has written to servers.
  test.each([
    [
      "# note\nmode: closed\nkeep_versions: 5\n",
      "zone: east\nkeep-versions: '9'\n",
      "mode: closed\nkeep-versions: 9\nzone: east\n",
    ],
    ["check: [test, -d, {}]\nreload:\n", "", "check:\n  - test\n  - -d\n  - {}\nreload:\n"],
    [
      "_a: &a {zone: x, check: &c [c], mode: mixed}\nkeep-versions: 1\n<<: *a\nafter: *c\nzone: y\n",
      "from-a-newer-release: {a: [b]}\n",
      "keep-versions: 1\nzone: y\ncheck:\n  - c\nmode: mixed\nafter:\n  - c\nfrom-a-newer-release:\n  a:\n    - b\n",
    ],
    [
      "directories:\n  my_site: {check: c, keep-versions: 1}\n  2024: {check: d}\n",
      "directories:\n  blog:\n  my_site: {keep_versions: 2}\nzone: a\n",
      "zone: a\ndirectories:\n  2024:\n    check: d\n  my_site:\n    check: c\n    keep-versions: 2\n",
    ],
  ])("keeps the merged text of %j", (shared, own, merged) => {
    expect(mergeSettings(shared, own)).toBe(merged);
  });

  test("ignores the blocks that a server ignores", () => {
    const source = sourceOf(`mode: closed\n${PARKED}directories: {_blog: {check: c}}\n`, "zone: east\n");
    expect(renderFiles(source, "web1", createFormats()).get("server.yaml")).toBe(
      "mode: closed\nzone: east\n",
    );
    expect(problemsOf(source)).toEqual([]);
  });

  test.each([
    "a: [",
    "- a\n",
    "zone: a\nzone: b\n",
    "check: *missing\n",
    "check: &a [*a]\n",
    "directories: {site: 1}\n",
  ])("never takes %j for an empty file", (text) => {
    for (const [shared, own, file] of [
      [text, "zone: a\n", "server.yaml"],
      ["mode: closed\n", text, "servers/web1/server.yaml"],
    ]) {
      expect(mergeSettings(shared, own)).toBeNull();
      expect(renderFiles(sourceOf(shared, own), "web1", createFormats()).get("server.yaml")).toBe(text);
      expect(problemsOf(sourceOf(shared, own))[0].file).toBe(file);
    }
  });

  test("refuses an override that only a newer release can read, and accepts one that is valid only after merging", () => {
    const shared = "restart: [app.service]\ntls-certificate: a\ntls-key: b\n";
    expect(problemsOf(sourceOf(shared, "tls-key: c\n"))).toEqual([]);
    expect(problemsOf(sourceOf(shared, "tls-key: c\nfuture-option: 1\n"))).toMatchObject([
      { file: "servers/web1/server.yaml", line: 2, what: 'unknown option "future-option"' },
    ]);
  });

  function problemsOf(source) {
    return findSourceProblems({
      path: "",
      source,
      servers: [{ address: "web1" }],
      baseline: EMPTY_RECORD,
    });
  }
});

describe("cluster.yaml", () => {
  const parse = (text) => parseClusterFile("cluster.yaml", `fingerprint: ${A}\nservers: {}\n${text}`);

  test("keeps private directories beside an ignored block, and can update that file", () => {
    const text = `fingerprint: ${A}\nservers: {}\nprivate: {certs: www-data, _keys: adm}\n${PARKED}`;
    const before = parseClusterFile("cluster.yaml", text);
    expect([...before.privateGroups]).toEqual([
      ["certs", "www-data"],
      ["_keys", "adm"],
    ]);
    expect(formatClusterFile({ ...before, fingerprints: [B] }, text)).toBe(text.replace(A, B));
  });

  test.each(["{a: b, a: c}", "[a]", "a", "{a: [b]}", "&a {b: *a}"])("refuses private: %s", (value) => {
    expect(() => parse(`private: ${value}\n`)).toThrow(/^cluster.yaml:3/);
  });

  test("accepts a server without a value, and a list of fingerprints", () => {
    const text = `fingerprint: [${A}, ${B}]\nservers:\n  web1:\n`;
    const file = parseClusterFile("cluster.yaml", text);
    expect(file).toMatchObject({
      fingerprints: [A, B],
      servers: [{ address: "web1", ssh: "web1", client: "web1" }],
    });
    const servers = [...file.servers, { address: "web2", ssh: "a@web2", client: "web2" }];
    expect(formatClusterFile({ ...file, servers }, text)).toBe(
      `${text}  web2: {ssh: a@web2, client: web2}\n`,
    );
  });
});
