/**
 * Tests how a running server picks up changes to its configuration directory, on a periodic poll and on a reload. Uses
 * real files.
 */
import { mkdirSync, mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { loadConfigDirectory } from "../../../../../adapters/daemon/config/load-config.ts";
import { newKeyPair } from "../../../../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { parsePublicKeys } from "../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import {
  createLiveConfig,
  type LiveConfig,
  type ConfigChanges,
} from "../../../../../adapters/daemon/watchers/live-config.ts";
import { createLiveSecurity } from "../../../../../adapters/daemon/watchers/live-security.ts";
import { formatClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring, type Keyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { createLog } from "../../../../../adapters/daemon/monitoring/log.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-live-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));
const configDirectory = join(base, "etc");
const db = join(base, "db");

const log = createLog({ level: "silent", machine: null, write: () => {}, mono: () => 0 });
const write = (name: string, text: string) => writeFileSync(join(configDirectory, name), text);
const yaml = (levels: number | string) =>
  `directory: ${base}/site\nappend-only: false\nnum-levels: ${levels}\n`;
const newKeyLine = () => `${newKeyPair("test").public}\n`;

let live: LiveConfig;
let keyring: Keyring;
beforeEach(() => {
  mkdirSync(join(configDirectory, "configs"), { recursive: true });
  write("configs/site.yaml", yaml(1));
  write("master.key", newKeyLine());
  write("peers.txt", "n1\n");
  const read = loadConfigDirectory(configDirectory, db);
  if (!read.ok) throw new Error("the initial configuration must be valid");
  keyring = createKeyring();
  const sources = {
    path: configDirectory,
    db,
    options: read.security,
    isForcedOpen: false,
    host: "127.0.0.1",
  };
  const security = createLiveSecurity({ ...sources, keyring, wall: Date.now });
  live = createLiveConfig({ path: configDirectory, db, start: read.config, host: "0.0.0.0", security });
  expect(summarise(live.poll(log))).toEqual(["keys_changed", "peers n1"]);
});

/** Summarises a poll or reload as strings: which settings changed, and which errors were reported. */
function summarise({ events, peers }: ConfigChanges): readonly string[] {
  return [
    ...events.map((event) =>
      event.kind === "files_kept" ? `${event.files}: ${event.why ?? "sound"}` : event.kind,
    ),
    ...(peers === null ? [] : [`peers ${peers.map(({ host }) => host).join(" ")}`]),
  ];
}

test.each([
  ["server.yaml", "keep-versions: 5\nkeep-versions: 50\n"],
  ["server.yaml", "mode: closed\n"],
  ["configs/blog.yaml", "directory: [\n"],
])("a poll reports that %s would prevent a start with %j, and still applies keys", (file, text) => {
  // Let the change detector trust its fingerprints.
  const clock = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 60_000);
  expect(summarise(live.poll(log))).toEqual([]);
  clock.mockRestore();
  write(file, text);
  write("master.key", newKeyLine());
  expect(summarise(live.poll(log))).toEqual([
    "keys_changed",
    expect.stringMatching(/^configuration: .*: the server would not start again: /),
  ]);
  expect(summarise(live.poll(log))).toEqual([]);
  rmSync(join(configDirectory, file));
  expect(summarise(live.poll(log))).toEqual(["configuration: sound"]);
});

const DIGEST = "ab".repeat(32);

test.each([
  [`2147483647 ${DIGEST.toUpperCase()} more\nlines\n`, { generation: 2 ** 31 - 1, digest: DIGEST }],
  [`2147483648 ${DIGEST}\n`, null],
  [`0 ${DIGEST}\n`, null],
  [`2 ${DIGEST}0\n`, null],
  ["", null],
])("a poll reports once that .applied has changed to %j", (text, applied) => {
  write(".applied", `1 ${DIGEST}`);
  expect(summarise(live.poll(log))).toEqual(["applied_changed"]);
  write(".applied", text);
  expect(live.poll(log).events).toEqual([{ kind: "applied_changed", applied }]);
  expect(live.poll(log).events).toEqual([]);
  rmSync(join(configDirectory, ".applied"));
});

test("a reload applies base directories, keys and peers together", () => {
  write("configs/site.yaml", yaml(2));
  write("master.key", newKeyLine());
  write("peers.txt", "n2\n");
  expect(summarise(live.reload(log))).toEqual(["config_changed", "keys_changed", "peers n2"]);
});

test.each([
  ["configs/site.yaml", yaml("none"), /site\.yaml:3:13/],
  ["master.key", "no key\n", /master\.key:1:1/],
] as const)(
  "an error in %s stops configuration changes from being applied, on reload and on later polls, until it is corrected",
  (invalidFile, text, pattern) => {
    const original = readFileSync(join(configDirectory, invalidFile), "utf8");
    write("configs/site.yaml", yaml(2));
    write("peers.txt", "n2\n");
    if (invalidFile !== "master.key")
      write("master.key", readFileSync(join(configDirectory, "master.key"), "utf8") + newKeyLine());
    write(invalidFile, text);
    expect(summarise(live.reload(log))).toEqual([expect.stringMatching(pattern)]);
    write("peers.txt", "n3\n");
    expect(summarise(live.poll(log))).toEqual([]);
    write(invalidFile, original);
    // Keys and peers resume automatically. Changed base directories wait for the next reload.
    const isKeyFile = invalidFile === "master.key";
    expect(summarise(live.poll(log))).toEqual([
      ...(isKeyFile
        ? [expect.stringMatching(/fixed, but not reloaded yet: send SIGHUP/)]
        : ["keys_changed", "configuration: sound"]),
      "peers n3",
    ]);
    expect(summarise(live.reload(log))).toEqual([
      "config_changed",
      ...(isKeyFile ? ["configuration: sound"] : []),
    ]);
  },
);

test("`mode: closed` without a cluster key fails the reload, and needs another reload once the key exists", () => {
  mkdirSync(db, { recursive: true });
  write("server.yaml", "mode: closed\n");
  write("configs/site.yaml", yaml(2));
  expect(summarise(live.reload(log))).toEqual([
    expect.stringMatching(
      /^configuration: .*cluster\.key:1:1: no such file, but server\.yaml sets mode: closed/,
    ),
  ]);
  writeFileSync(join(configDirectory, "cluster.key"), formatClusterKey(), { mode: 0o600 });
  expect(summarise(live.poll(log))).toEqual([
    "security_changed",
    expect.stringMatching(/^configuration: .*fixed, but not reloaded yet: send SIGHUP/),
  ]);
  expect(keyring.now().mode).toBe("closed");
  expect(summarise(live.reload(log))).toEqual(["config_changed", "configuration: sound"]);
  rmSync(join(configDirectory, "cluster.key"));
  rmSync(join(configDirectory, "server.yaml"));
});

test("a corrected configs/NAME.yaml takes effect only on the next reload, and the server reports it as not yet reloaded", () => {
  const original = readFileSync(join(configDirectory, "configs/site.yaml"), "utf8");
  write("configs/site.yaml", yaml("none"));
  expect(summarise(live.reload(log))).toEqual([expect.stringMatching(/num-levels is "none"/)]);
  write("configs/site.yaml", yaml("half"));
  expect(summarise(live.poll(log))).toEqual([expect.stringMatching(/num-levels is "half"/)]);
  write("configs/site.yaml", yaml(2));
  expect(summarise(live.poll(log))).toEqual([
    expect.stringMatching(/^configuration: .*configs.*fixed, but not reloaded yet: send SIGHUP/),
  ]);
  expect(summarise(live.poll(log))).toEqual([]);
  write("configs/site.yaml", original);
  expect(summarise(live.poll(log))).toEqual(["configuration: sound"]);
  write("configs/site.yaml", yaml(2));
  expect(summarise(live.reload(log))).toEqual(["config_changed"]);
});

test("corrected per-directory settings in server.yaml take effect only on the next reload", () => {
  write("server.yaml", "directories: {site: {keep-versions: none}}\n");
  expect(summarise(live.reload(log))).toEqual([expect.stringMatching(/keep-versions is "none"/)]);
  write("server.yaml", "directories: {site: {keep-versions: 3}}\n");
  expect(summarise(live.poll(log))).toEqual([
    expect.stringMatching(/fixed, but not reloaded yet: send SIGHUP/),
  ]);
  expect(summarise(live.reload(log))).toEqual(["config_changed", "configuration: sound"]);
  rmSync(join(configDirectory, "server.yaml"));
  expect(summarise(live.reload(log))).toEqual(["config_changed"]);
});

test("reports peers that the server cannot reach from its --host address, and still applies the new peers.txt", () => {
  write("peers.txt", "n2\n::1\n");
  const pattern =
    /^peers: .*peers\.txt:1:1: --host 0\.0\.0\.0 cannot reach "::1": start the server with --host ::/;
  expect(summarise(live.poll(log))).toEqual([expect.stringMatching(pattern), "peers n2 ::1"]);
  expect(summarise(live.poll(log))).toEqual([]);
  write("peers.txt", "n2\n");
  expect(summarise(live.poll(log))).toEqual(["peers: sound", "peers n2"]);
});

test("while peers.txt has an invalid line, keeps the previous peers, adds new ones, and reports the line", () => {
  write("peers.txt", "n1 # one\nn2\n");
  expect(summarise(live.poll(log))).toEqual(["peers n1 n2"]);
  write("peers.txt", "n1\nn 2\nn3,\n");
  const pattern =
    /^peers: .*peers\.txt:2:1: invalid host "n 2", line skipped, and the previous peers stay active/;
  expect(summarise(live.poll(log))).toEqual([expect.stringMatching(pattern), "peers n1 n3 n2"]);
  expect(summarise(live.poll(log))).toEqual([]);
  write("peers.txt", "n1\nn3\n");
  expect(summarise(live.poll(log))).toEqual(["peers: sound", "peers n1 n3"]);
});

test("an unreadable peers.txt fails the whole reload", () => {
  write("configs/site.yaml", yaml(2));
  rmSync(join(configDirectory, "peers.txt"));
  mkdirSync(join(configDirectory, "peers.txt"));
  expect(summarise(live.reload(log))).toEqual([expect.stringMatching(/^configuration: .*peers\.txt/)]);
  rmSync(join(configDirectory, "peers.txt"), { recursive: true });
  write("peers.txt", "n1\n");
  expect(summarise(live.reload(log))).toEqual(["config_changed", "configuration: sound"]);
});

test("during a periodic configuration poll, an invalid key file does not block peer changes", () => {
  write("master.key", "no key\n");
  write("peers.txt", "n4\n");
  expect(summarise(live.poll(log))).toEqual([expect.stringMatching(/^keys: .*master\.key:1:1/), "peers n4"]);
});

describe("key revocation while the configuration has errors", () => {
  const [ann, bob] = [newKeyLine(), newKeyLine()];
  const withExpiry = (line: string, year = 2020): string => `expiry-time="${year}0101Z" ${line}`;
  const hexOf = (line: string) => parsePublicKeys("", Buffer.from(line)).keys[0];
  const keyringOf = ({ events }: ConfigChanges) =>
    events.find((event) => event.kind === "keys_changed")?.keys;
  const remove = (name: string): void =>
    rmSync(join(configDirectory, name), { recursive: true, force: true });
  beforeEach(() => {
    for (const directory of ["keys", "retired-keys"]) mkdirSync(join(configDirectory, directory));
    write("keys/team.key", ann + bob);
    write("keys/other.key", bob);
    live.poll(log);
  });
  afterEach(() => {
    for (const name of ["keys", "retired-keys", "server.yaml"]) remove(name);
  });

  const failedReload = (name: string, text: string) => (): void => {
    write(name, text);
    expect(summarise(live.reload(log))).toEqual([expect.stringMatching(/^configuration: /)]);
  };
  const CONFIG_ERRORS: readonly (readonly [string, () => void])[] = [
    ["another key file is invalid", () => write("keys/other.key", "no key\n")],
    ["master.key is invalid", () => write("master.key", "no key\n")],
    ["a retired key has no expiry date", () => write("retired-keys/master.key", newKeyLine())],
    ["configs/ is missing", () => remove("configs")],
    ["a reload has failed on a base directory file", failedReload("configs/site.yaml", yaml("none"))],
    ["a reload has failed on server.yaml", failedReload("server.yaml", "mode: closed\n")],
    ["a reload has failed on a key file", failedReload("keys/other.key", "no key\n")],
  ];

  test.each(CONFIG_ERRORS)(
    "a key removed from a valid key file is revoked immediately, even while %s",
    (_, causeError) => {
      causeError();
      live.poll(log);
      write("keys/team.key", withExpiry(ann) + bob);
      const ring = keyringOf(live.poll(log));
      expect(ring?.named.get("team")).toEqual([hexOf(bob)]);
      expect(ring?.ending).toEqual([
        { key: hexOf(ann), until: Date.UTC(2020, 0), name: "team", uploads: true },
      ]);
      expect([ring?.master.length, ring?.named.get("other")]).toEqual([1, [hexOf(bob)]]);
      write("keys/team.key", bob);
      write("retired-keys/team.key", withExpiry(ann));
      expect(keyringOf(live.poll(log))?.ending).toMatchObject([{ key: hexOf(ann), uploads: false }]);
      remove("retired-keys/team.key");
      write("keys/team.key", "");
      expect(keyringOf(live.poll(log))).toMatchObject({
        named: new Map([
          ["other", [hexOf(bob)]],
          ["team", []],
        ]),
        ending: [],
      });
      remove("keys/team.key");
      expect(keyringOf(live.poll(log))?.named.has("team")).toBe(false);
    },
  );

  test("a reload that fails still revokes removed keys, but adds no key and extends no expiry date", () => {
    write("keys/other.key", withExpiry(bob));
    live.poll(log);
    write("keys/other.key", withExpiry(bob, 2099));
    write("keys/team.key", bob + newKeyLine());
    write("configs/site.yaml", yaml("none"));
    const ring = keyringOf(live.reload(log));
    expect([ring?.named.get("team"), ring?.ending[0]?.until]).toEqual([[hexOf(bob)], Date.UTC(2020, 0)]);
  });

  test.each([
    ["its own file has a typing error", () => write("keys/team.key", `${bob}no key\n`), [hexOf(bob)]],
    [
      "its directory is unreadable",
      () => {
        remove("keys");
        write("keys", "");
      },
      undefined,
    ],
  ])(
    "a removed key is revoked although %s, once a writer has had time to finish",
    (_, causeError, remaining) => {
      vi.useFakeTimers({ toFake: ["performance"] });
      onTestFinished(() => void vi.useRealTimers());
      causeError();
      expect(summarise(live.poll(log))).toEqual([expect.stringMatching(/^keys: /)]);
      expect(summarise(live.poll(log))).toEqual([]);
      vi.advanceTimersByTime(5_000);
      expect(keyringOf(live.poll(log)).named.get("team")).toEqual(remaining);
    },
  );
});

describe("a missing configuration directory", () => {
  const away = join(base, "away");
  const DISAPPEARANCES: readonly (readonly [string, () => void, () => void])[] = [
    ["moved away", () => renameSync(configDirectory, away), () => renameSync(away, configDirectory)],
    [
      "unmounted, leaving an empty mount point",
      () => {
        renameSync(configDirectory, away);
        mkdirSync(configDirectory);
      },
      () => {
        rmSync(configDirectory, { recursive: true });
        renameSync(away, configDirectory);
      },
    ],
    [
      "only configs/ moved away",
      () => renameSync(join(configDirectory, "configs"), away),
      () => renameSync(away, join(configDirectory, "configs")),
    ],
  ];
  const pattern = /configs:1:1: the directory is missing: /;

  test.each(DISAPPEARANCES)(
    "while the configuration directory is missing, a poll keeps the previous settings and reports an error: %s",
    (_, removeDirectory, restoreDirectory) => {
      removeDirectory();
      expect(summarise(live.poll(log))).toEqual([
        expect.stringMatching(/^keys: .*configs:1:1: the directory is missing: /),
        expect.stringMatching(/^peers: .*configs:1:1: the directory is missing: /),
      ]);
      expect(summarise(live.poll(log))).toEqual([]);
      restoreDirectory();
      expect(summarise(live.poll(log))).toEqual(["keys: sound", "peers: sound"]);
    },
  );

  test.each(DISAPPEARANCES)(
    "while the configuration directory is missing, a reload keeps the previous settings and reports an error: %s",
    (_, removeDirectory, restoreDirectory) => {
      removeDirectory();
      expect(summarise(live.reload(log))).toEqual([expect.stringMatching(pattern)]);
      expect(live.roots()).toEqual([`${base}/site`]);
      expect(summarise(live.reload(log))).toEqual([]);
      restoreDirectory();
      expect(summarise(live.reload(log))).toEqual(["config_changed", "configuration: sound"]);
    },
  );
});

test("deleting configuration files removes their settings when the configuration directory itself still exists", () => {
  for (const name of ["configs/site.yaml", "master.key", "peers.txt"]) rmSync(join(configDirectory, name));
  expect(summarise(live.poll(log))).toEqual(["keys_changed", "peers "]);
  expect(summarise(live.reload(log))).toEqual(["config_changed"]);
  expect(live.roots()).toEqual([]);
});

test("revokes the keys in keys/ immediately when that directory is deleted", () => {
  mkdirSync(join(configDirectory, "keys"));
  write("keys/robot.key", newKeyLine());
  expect(summarise(live.poll(log))).toEqual(["keys_changed"]);
  rmSync(join(configDirectory, "keys"), { recursive: true });
  expect(summarise(live.poll(log))).toEqual(["keys_changed"]);
});

test("keeps the previous peers when peers.txt has no valid line, but accepts an empty file", () => {
  write("peers.txt", "\0\x01\x02");
  expect(summarise(live.poll(log))).toEqual([expect.stringMatching(/^peers: .*a binary file/)]);
  expect(summarise(live.reload(log))).toEqual([expect.stringMatching(/^configuration: .*a binary file/)]);
  write("peers.txt", "");
  expect(summarise(live.reload(log))).toEqual([
    "config_changed",
    "configuration: sound",
    "peers: sound",
    "peers ",
  ]);
});

test("a reload rejects a base directory that is the database directory", () => {
  write("configs/late.yaml", yaml(1).replace(`${base}/site`, db));
  expect(summarise(live.reload(log))).toEqual([
    expect.stringMatching(/^configuration: .*late\.yaml:1:1: .* is the database directory/),
  ]);
  rmSync(join(configDirectory, "configs/late.yaml"));
});
