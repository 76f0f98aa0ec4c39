/**
 * Tests common operator mistakes in the configuration directory. Each file must either have the intended effect or
 * produce a message that names the cause.
 *
 * @module-tag ci
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import { readCertificate } from "../../../../../adapters/daemon/config/credentials/certificate-files.ts";
import { loadConfigDirectory } from "../../../../../adapters/daemon/config/load-config.ts";
import { hookWarnings } from "../../../../../adapters/daemon/config/warnings/hook-warnings.ts";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";
import { baseDirectoryWarnings } from "../../../../../adapters/daemon/config/warnings/directory-warnings.ts";
import { checkConfig } from "../../../../../adapters/daemon/commands/check-config.ts";
import { createLiveConfig } from "../../../../../adapters/daemon/watchers/live-config.ts";
import { createLiveSecurity } from "../../../../../adapters/daemon/watchers/live-security.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { createLog } from "../../../../../adapters/daemon/monitoring/log.ts";
import { formatClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { makeCertificate } from "../../net/tls/test-certificates.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-saved-"));
afterAll(() => rmSync(base, { recursive: true }));
const [configDirectory, db, root] = [join(base, "etc"), join(base, "db"), join(base, "site")];
for (const config of [db, root]) mkdirSync(config);

const KEY = `${newKeyPair("test").public}\n`;
const EXPIRED_KEY = `expiry-time="20200101Z" ${newKeyPair("old").public}\n`;
const siteConfig = (more = "", directory = root, keys = "ci"): string =>
  `directory: ${directory}\nappend-only: false\nnum-levels: 1\nupload-keys: [${keys}]\n${more}\n`;

function write(name: string, text: string | Buffer): void {
  mkdirSync(dirname(join(configDirectory, name)), { recursive: true });
  writeFileSync(join(configDirectory, name), text, { mode: 0o700 });
}

beforeEach(() => {
  rmSync(configDirectory, { recursive: true, force: true });
  write("configs/site.yaml", siteConfig());
  write("master.key", KEY);
  write("keys/ci.key", KEY);
  write("peers.txt", "n1\n");
});

/** Returns the output of `--check-config`, errors first, and whether the server would start. */
function runCheckConfig(): { readonly starts: boolean; readonly text: string } {
  const read = loadConfigDirectory(configDirectory, db);
  const textOf = (lines: readonly string[]): string => lines.join("\n").replaceAll(`${configDirectory}/`, "");
  if (!read.ok)
    return { starts: false, text: textOf([...read.warnings, ...read.problems].map(formatConfigProblem)) };
  const { config, warnings, toleratedProblems } = read;
  const all = [
    ...warnings,
    ...baseDirectoryWarnings(configDirectory, config),
    ...hookWarnings(configDirectory, config),
    ...toleratedProblems,
  ];
  const start = { dbDir: db, host: "::", cantal: false, trusted: createKeyring().now() };
  const { lines, problems } = checkConfig(configDirectory, config, start, all, Date.now());
  return { starts: true, text: textOf([...problems.map(formatConfigProblem), ...lines]) };
}

/**
 * Simulates a running server. Each call of the result polls the files, and returns the log output and the status page
 * problems.
 */
function startPolling() {
  const read = loadConfigDirectory(configDirectory, db);
  if (!read.ok) throw new Error("the initial configuration must be valid");
  const sources = {
    path: configDirectory,
    db,
    options: read.security,
    isForcedOpen: false,
    host: "127.0.0.1",
  };
  const security = createLiveSecurity({ ...sources, keyring: createKeyring(), wall: Date.now });
  const live = createLiveConfig({ path: configDirectory, db, start: read.config, host: "::", security });
  return () => {
    let logged = "";
    const log = createLog({ level: "info", machine: null, write: (line) => (logged += line), mono: () => 0 });
    const { events, peers } = live.poll(log);
    const page = events.flatMap((each) => (each.kind === "files_kept" ? [each.why] : []));
    return { logged, page, peers, kinds: events.map(({ kind }) => kind) };
  };
}

describe("misnamed configuration files", () => {
  test.each([
    ["cluster.key.txt", formatClusterKey(), "rename it to cluster.key"],
    ["Cluster.key", formatClusterKey(), "rename it to cluster.key"],
    ["cluster_key", formatClusterKey(), "rename it to cluster.key"],
    ["cluster.txt", formatClusterKey(), "rename it to cluster.key"],
    ["cluster.key ", formatClusterKey(), "rename it to cluster.key"],
    ["configs/cluster.key", formatClusterKey(), "only from the parent directory"],
    ["server.yml", "mode: closed\n", "rename it to server.yaml"],
    ["server.yaml.txt", "mode: closed\n", "rename it to server.yaml"],
    ["Server.yaml", "mode: closed\n", "rename it to server.yaml"],
    ["server (1).yaml", "mode: closed\n", "rename it to server.yaml"],
    ["master.key.txt", EXPIRED_KEY, "rename it to master.key"],
    ["Master.key", EXPIRED_KEY, "rename it to master.key"],
    ["master.pub", EXPIRED_KEY, "rename it to master.key"],
    ["id_ed25519.pub", EXPIRED_KEY, "copy the public key into master.key"],
    ["peers", "n2\n", "rename it to peers.txt"],
    ["Peers.txt.txt", "n2\n", "rename it to peers.txt"],
    ["configs/other.yml", siteConfig(), "rename it to other.yaml"],
    ["configs/other.yaml.txt", siteConfig(), "rename it to other.yaml"],
    ["configs/other.YAML", siteConfig(), "rename it to other.yaml"],
    ["other.yaml", siteConfig(), "move it to configs/other.yaml"],
    ["config/other.yaml", siteConfig(), "rename it to configs"],
    ["keys/ci.pub", EXPIRED_KEY, "rename it to ci.key"],
    ["keys/ci.key.txt", EXPIRED_KEY, "rename it to ci.key"],
    ["keys/ci", EXPIRED_KEY, "rename it to ci.key"],
    ["Keys/ci.key", EXPIRED_KEY, "rename it to keys"],
    ["retired-keys/master.pub", EXPIRED_KEY, "rename it to master.key"],
    ["retired-keys/ci.pub", EXPIRED_KEY, "rename it to ci.key"],
    ["retired_keys/master.key", EXPIRED_KEY, "rename it to retired-keys"],
  ])(
    "the server ignores the misnamed configuration file %j and suggests the correct name or location",
    (name, text, advice) => {
      const poll = startPolling();
      poll();
      write(name, text);
      const expected = expect.stringMatching(new RegExp(`ignored: [^;]*${advice}`));
      expect(runCheckConfig()).toEqual({ starts: true, text: expected });
      expect(runCheckConfig().text).toContain("starts, but: ");
      expect(poll()).toEqual({ logged: expected, page: [expected], peers: null, kinds: ["files_kept"] });
      expect(poll()).toMatchObject({ logged: "", page: [] });
      rmSync(
        join(
          configDirectory,
          /^(configs|keys|retired-keys)\//.test(name) ? name : (name.split("/")[0] ?? ""),
        ),
        {
          recursive: true,
        },
      );
      expect(poll().page).toEqual([null]);
    },
  );

  test("the status page lists all misnamed configuration files in one message, including those present at startup", () => {
    for (const name of ["server.yml", "cluster.key.txt"]) write(name, "");
    expect(startPolling()().page).toEqual([expect.stringMatching(/cluster\.key\.txt:.*; .*server\.yml:/)]);
  });

  test("the server does not report backups, notes, certificates or unrelated keys as misnamed configuration files", () => {
    const copies = [
      "server.yaml.bak",
      "master.key~",
      "peers.txt.dpkg-old",
      ".server.yaml.swp",
      "cluster.key.old",
    ];
    const others = ["README", "server.key", "server.pem", "keep.txt", "..data/server.yaml", "keys/ann.key"];
    const inside = ["configs/site.yaml.bak", "configs/README.md", "configs/keep.txt", "keys/README.txt"];
    for (const name of [...copies, ...others, ...inside]) write(name, KEY);
    write("retired-keys/ci.key", EXPIRED_KEY);
    expect(runCheckConfig().text).toMatch(/retired since[^]*: sound \(/);
  });
});

const REPORTED_VALID = /: sound \(/;
const NO_HOOK = /^(?![^]* runs)[^]*: sound \(/;

test.each<[string, string, RegExp]>([
  [
    "keys/master.key",
    KEY,
    /keys\/master\.key:1:1: ignored: master\.key is read only from the parent directory/,
  ],
  ["keys/CI.key", KEY, /rename the file to ci\.key/],
  [
    "keys/cluster.key",
    formatClusterKey(),
    /^(?![^]*cluster-key-1)[^]*expected a public key, but found a cluster key/,
  ],
  ["retired-keys/old.key", EXPIRED_KEY, /have no effect[^]*old\.key, unused/],
  ...["false", "no", "off", "null", "~", "None", "OFF", "[off]"].flatMap((word) =>
    ["check", "after"].map((hook): [string, string, RegExp] => ["server.yaml", `${hook}: ${word}`, NO_HOOK]),
  ),
  ["server.yaml", "check: /bin/true\ndirectories: {site: {check: false}}", NO_HOOK],
  ["server.yaml", "check: [false]", /`false` runs/],
  ["server.yaml", "check: /does/not/exist", /cannot be started: there is no such file/],
  ["server.yaml", "check: ~/bin/check", /~ and variables are not expanded/],
  ["server.yaml", "check: ./master.key", /relative path, and hooks run in an empty directory/],
  ["server.yaml", "zone: none", /1:7: zone is not disabled[^]*\nzone none\n/],
  ["server.yaml", "zone: north", REPORTED_VALID],
  ["server.yaml", "hook-directory: off", /hook-directory is not disabled.*set it to none/],
  ["server.yaml", "tls-certificate: none\ntls-key: none", /tls-key is not disabled/],
  [
    "configs/site.yaml",
    siteConfig("auto-clean: true\nkeep-list-file: none"),
    /keep-list-file is not disabled/,
  ],
  ["peers.txt", "n1\n10.0.0.010", /2:1: leading zeros[^]*peers: 1\)/],
  ["peers.txt", "010.0.0.1:24783", /leading zeros[^]*peers: 0\)/],
  ["peers.txt", "10.0.0.256", /invalid IPv4 address/],
  ["peers.txt", "10.1", /invalid IPv4 address/],
  ["peers.txt", "0x0a.0.0.1", /invalid IPv4 address/],
  ["peers.txt", "node1..node3", /expected a host, but found the range/],
  ["peers.txt", "10.0.0.1-5", /expected a host, but found the range/],
  ["peers.txt", "https://node1:24783/", /expected a host, but found the URL/],
  ["peers.txt", "010.example.org\nnode.1\n10-0-0-1", /sound .*peers: 3/],
  ["configs/site.yaml", siteConfig("", "test"), /directory "test" is a relative path.*working directory/],
  [
    "configs/site.yaml",
    siteConfig("keep-list-file: keep.txt"),
    /keep-list-file "keep\.txt" is a relative path/,
  ],
  ["configs/site.yaml", siteConfig("", "~/data"), /^(?![^]*create it)[^]*~ and variables are not expanded/],
  [
    "configs/site.yaml",
    siteConfig("", "$HOME/data"),
    /^(?![^]*create it)[^]*~ and variables are not expanded/,
  ],
  [
    "configs/site.yaml",
    siteConfig("", root, "ci.key"),
    /write "ci", without the extension, .* keys\/ci\.key\n/,
  ],
  ["configs/site.yaml", siteConfig("auto-clean: true\nkeep-recent: 5 M"), /newer than 5 months\n/],
  ["configs/site.yaml", siteConfig("auto-clean: true\nkeep-recent: 1 month 2d"), /newer than 1 month 2 d\n/],
])(
  "--check-config says that the server would start, and prints the expected message, when %s contains %j",
  (name, text, expected) => {
    write(name, text);
    expect(runCheckConfig()).toEqual({ starts: true, text: expect.stringMatching(expected) });
  },
);

test.each([
  ["server.yaml", "zone: off", /zone is not disabled/],
  ["configs/site.yaml", siteConfig("", "test"), /is a relative path/],
])("reports a warning in the log and on the status page when %s contains %j", (name, text, expected) => {
  write(name, text);
  expect(startPolling()()).toMatchObject({
    logged: expect.stringMatching(expected),
    page: [expect.stringMatching(expected)],
  });
});

test("a running server keeps its peers when an address with leading zeros is added", () => {
  const poll = startPolling();
  poll();
  write("peers.txt", "127.0.0.010\nn2\n");
  const { peers, page } = poll();
  expect(peers?.map(({ host }) => host)).toEqual(["n2", "n1"]);
  expect(page).toEqual([expect.stringMatching(/leading zeros .*the previous peers stay/)]);
});

test("the server starts without peers and reports the cause when every address in peers.txt has leading zeros", () => {
  write("peers.txt", "127.0.0.010\n");
  expect(startPolling()()).toMatchObject({ peers: [], page: [expect.stringContaining("leading zeros")] });
});

test("--check-config reports an error in configs/site.yaml without also blaming server.yaml, which refers to that directory", () => {
  write("server.yaml", "directories: {site: {keep-versions: 1}}\nenforce-download-keys: [site]\n");
  write("configs/site.yaml", siteConfig("auto-clean: perhaps"));
  expect(runCheckConfig()).toEqual({
    starts: false,
    text: expect.stringMatching(/^configs\/site\.yaml:5:13: .*$/),
  });
});

test("--check-config warns that a hook running in the uploaded tree gives uploaders the server's privileges", () => {
  write("server.yaml", "after: /bin/true\nhook-directory: none\n");
  expect(runCheckConfig().text).toMatch(/anyone who can deploy gains the server's privileges[^]*: sound \(/);
  write("server.yaml", `after: /bin/true\nhook-directory: ${db}\n`);
  expect(runCheckConfig().text).not.toContain("anyone who can deploy");
});

test("readCertificate accepts a private key file with a byte order mark, and reports one that is encoded as UTF-16", async () => {
  const { certificate, key } = await makeCertificate("node1", { age: 1 });
  const problemsWith = (encoding: BufferEncoding): readonly string[] => {
    write("own.pem", certificate);
    write("own-key.pem", Buffer.from(`\ufeff${key}`, encoding));
    const files = { certificate: "own.pem", key: "own-key.pem", authority: null };
    return readCertificate(configDirectory, files, Date.now()).problems.map(({ what }) => what);
  };
  expect(problemsWith("utf8")).toEqual([]);
  expect(problemsWith("utf16le")).toEqual([expect.stringContaining("UTF-16")]);
});

describe("an invalid key file", () => {
  const carl = `${newKeyPair("carl").public}\n`;
  const TYPO = "ssh-ed25519 AAAA!\n";

  test("the status page shows the first error of each key file", () => {
    write("keys/team.key", KEY + carl);
    const poll = startPolling();
    poll();
    write("keys/team.key", KEY + TYPO + TYPO);
    write("keys/ci.key", KEY + TYPO);
    expect(poll().page).toEqual([
      expect.stringMatching(
        /^\S+ci\.key:2:13: [^;]*; \S+team\.key:2:13: .* \(and 1 more in this file\); only the keys on valid lines/,
      ),
    ]);
  });

  test.each([
    ["a key", KEY.trimEnd()],
    ["a key and a space", `${KEY.trimEnd()} `],
    ["a key without a comment", KEY.split(" ").slice(0, 2).join(" ")],
    ["a comment", "# our team"],
  ])("reports a missing newline when a key follows %s on the same line", (_, before) => {
    const poll = startPolling();
    poll();
    write("keys/team.key", before + carl);
    const expected = `keys/team.key:1:${before.length + 1}: this key is ignored because there is no newline before it`;
    expect(runCheckConfig().text).toContain(expected);
    expect(runCheckConfig().text).toContain("starts, but: ");
    expect(poll().logged).toContain(expected);
  });

  test("the server accepts the first of two public keys that share a line, and treats a key after # as a comment", () => {
    write("keys/ci.key", KEY.trimEnd() + carl);
    expect(runCheckConfig().text).toMatch(/^key \S+ test.* in keys\/ci\.key$/m);
    expect(startPolling()().page).toEqual([expect.stringContaining("there is no newline before it")]);
    write("keys/ci.key", `${KEY}# ${carl}#${carl}# left: ${carl}`);
    expect(runCheckConfig().text).toContain(": sound (");
  });
});

test("a --check-config warning about an option gives the line number of that option", () => {
  write("configs/b.yaml", `# b\n${siteConfig("", join(base, "none"))}`);
  const own = "  site:\n    after: /no/own\n  other:\n    hook-directory: /no/directory\n";
  write("server.yaml", `zone: a\ncheck: /no/check\ndirectories:\n${own}`);
  const positions = runCheckConfig().text.match(/^\S+:\d+:\d+: \S+/gm);
  expect(positions?.toSorted()).toEqual([
    "configs/b.yaml:2:1: directory",
    "server.yaml:2:1: check",
    "server.yaml:5:5: after",
    "server.yaml:6:3: directories",
    "server.yaml:7:5: hook-directory",
  ]);
});

test.each([
  [
    "configs/server.yaml",
    "keep-versions: 5\n",
    /^configs.server.yaml:1:1: .*move the file to the parent directory[^\n]*$/,
  ],
  ["configs/settings.yaml", "zone: a\n", /move the file to the parent directory as server\.yaml/],
  ["configs/server.yaml", "append-only: true\nnum-levels: 1\n", /directory is missing: add a line/],
  ["configs/server.yaml", siteConfig("", db.replace(/db$/, "other")), /^\/server: paths /m],
  [
    "configs/site.yaml",
    siteConfig("keep-versions: 5"),
    /:5:1: .* this option belongs in server\.yaml in the parent directory/,
  ],
  ["server.yaml", "auto_clean: true\n", /this option belongs in configs\/NAME\.yaml/],
])(
  "--check-config says where a setting belongs only if it is in the wrong file, when %s contains %j",
  (name, text, expected) => {
    write(name, text);
    expect(runCheckConfig().text).toMatch(expected);
  },
);

test("--check-config lists services in the order in which they run", () => {
  write("server.yaml", "reload: [web.service]\nrestart: [app.service]\n");
  const { text } = runCheckConfig();
  expect(text).toContain(
    "/site: after a version goes live, systemd restarts app.service, then systemd reloads web.service with a timeout of 1 min",
  );
  expect(text).not.toContain("hooks run inside the deployed files");
});
