/**
 * Tests loading the cluster key, the security mode and the operator's TLS certificate from real files, at startup and
 * while the server runs.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import {
  DEFAULT_SECURITY_OPTIONS,
  type SecurityOptions,
} from "../../../../../adapters/daemon/config/server-file.ts";
import { formatConfigProblem } from "../../../../../adapters/config/config-problem.ts";
import {
  createLiveSecurity,
  type LiveSecurity,
} from "../../../../../adapters/daemon/watchers/live-security.ts";
import { readSavedMode } from "../../../../../adapters/daemon/lifecycle/security-mode-file.ts";
import {
  fatalSecurityProblems,
  loadSecurity,
  toCredentials,
} from "../../../../../adapters/daemon/lifecycle/security-mode.ts";
import { createLog } from "../../../../../adapters/daemon/monitoring/log.ts";
import { parseClusterKeys, formatClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { createKeyring, type Keyring } from "../../../../../adapters/crypto/auth/keyring.ts";
import { makeCertificate, type TestCertificate } from "../../net/tls/test-certificates.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-security-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));
const configDirectory = join(base, "etc");
const db = join(base, "db");
const log = createLog({ level: "silent", machine: null, write: () => {}, mono: () => 0 });

const write = (name: string, text: string): void =>
  writeFileSync(join(configDirectory, name), text, { mode: name.includes("key") ? 0o600 : 0o644 });
const fingerprintOf = (line: string): string =>
  parseClusterKeys("f", Buffer.from(line)).keys[0]?.id ?? "none";
const [keyOne, keyTwo] = [formatClusterKey(), formatClusterKey()];
const [idOne, idTwo] = [fingerprintOf(keyOne), fingerprintOf(keyTwo)];

beforeEach(() => {
  rmSync(base, { recursive: true, force: true });
  for (const directory of [configDirectory, db]) mkdirSync(directory, { recursive: true });
});

type StartResult = {
  readonly problems: readonly string[];
  readonly keyring: Keyring;
  readonly live: LiveSecurity;
};

/** Mimics server startup, which claims the database only if the configuration has no errors. */
function start(
  options: Partial<SecurityOptions> = {},
  isForcedOpen = false,
  host = "127.0.0.1",
): StartResult {
  const sources = {
    path: configDirectory,
    options: { ...DEFAULT_SECURITY_OPTIONS, ...options },
    isForcedOpen,
    host,
  };
  const found = loadSecurity({ ...sources, wall: Date.now() }, readSavedMode(db));
  const keyring = createKeyring(toCredentials(found));
  const live = createLiveSecurity({ ...sources, db, keyring, wall: Date.now });
  const problems = fatalSecurityProblems(found).map(formatConfigProblem);
  if (problems.length === 0) live.onDatabaseLocked();
  return { problems, keyring, live };
}

/** Returns the mode that the server starts in, or the error that prevents it from starting. */
function startupMode(options: Partial<SecurityOptions> = {}, isOpened = false, host?: string): string {
  const { problems, keyring } = start(options, isOpened, host);
  return problems[0]?.replace(`${configDirectory}/`, "") ?? keyring.now().mode;
}

function poll(live: LiveSecurity): readonly string[] {
  return live
    .poll(log)
    .map((event) =>
      event.kind === "files_kept"
        ? `${event.files}: ${event.why?.replace(`${configDirectory}/`, "") ?? "sound"}`
        : event.kind === "security_changed"
          ? `${event.security.mode} ${event.security.keys.join(" ")}`
          : event.kind,
    );
}

describe("security mode at startup", () => {
  test.each(["127.0.0.1", "127.8.9.1", "::1"])("starts in open mode without a cluster key on %s", (host) => {
    expect(startupMode({}, false, host)).toBe("open");
    expect(existsSync(join(db, "mode"))).toBe(false);
  });

  test.each(["0.0.0.0", "::", "10.0.0.1"])(
    "starts without a cluster key on %s only if the mode is stated",
    (host) => {
      expect(startupMode({}, false, host)).toMatch(
        /no such file, so anyone .*`ciruela-server init`.*mode: open/,
      );
      expect([startupMode({ mode: "open" }, false, host), startupMode({}, true, host)]).toEqual([
        "open",
        "open",
      ]);
    },
  );

  test("does not close a mixed server by itself, also if that mode was provisional", () => {
    write("cluster.key", keyOne);
    writeFileSync(join(db, "mode"), "mixed\n");
    writeFileSync(join(db, "follows"), "");
    expect(startupMode()).toMatch(
      /mode is not set, and this server was last in mixed mode: .*closed, or mode: mixed/,
    );
    expect(startupMode({ mode: "mixed" })).toBe("mixed");
  });

  test("starts in closed mode with a key, and refuses to start if the key file later disappears", () => {
    write("cluster.key", keyOne);
    expect(startupMode()).toBe("closed");
    rmSync(join(configDirectory, "cluster.key"));
    expect(startupMode()).toMatch(
      /^cluster\.key:1:1: no such file, but this server was last in closed mode: .*mode: open/,
    );
    expect(startupMode({ mode: "closed" })).toMatch(/^cluster\.key:1:1: no such file/);
    expect(startupMode({}, true)).toBe("open");
    expect(startupMode()).toBe("open");
  });

  test("a server stays in closed mode when the mode option is removed, until `mode: mixed` is set", () => {
    write("cluster.key", keyOne);
    expect(startupMode({ mode: "closed" })).toBe("closed");
    expect(startupMode()).toBe("closed");
    expect(startupMode({ mode: "mixed" })).toBe("mixed");
  });

  test("a server refuses to start when a security mode is set without a cluster key, or when cluster.key is invalid", () => {
    expect(startupMode({ mode: "mixed" })).toMatch(
      /^cluster\.key:1:1: .*server\.yaml sets mode: mixed: copy the key/,
    );
    write("cluster.key", `${keyOne}secret\n`);
    expect(startupMode()).toMatch(/^cluster\.key:2:1: not a cluster key/);
    expect(startupMode({}, true)).toBe("open");
  });

  test("a server does not fall back to open mode when the file that records its last security mode is corrupted", () => {
    writeFileSync(join(db, "mode"), "clo");
    expect(startupMode()).toMatch(
      /^cluster\.key:1:1: no such file, but this server was last in mixed or closed mode/,
    );
    write("cluster.key", keyOne);
    expect(startupMode()).toMatch(
      /^server\.yaml:1:1: mode is not set, .*: add the line mode: closed, or mode: mixed/,
    );
    expect(startupMode({ mode: "closed" })).toBe("closed");
    expect(readFileSync(join(db, "mode"), "utf8")).toBe("closed\n");
  });

  test("a server does not change the saved security mode in a database directory that it does not yet own", () => {
    write("cluster.key", keyOne);
    const { keyring, live } = start({ mode: "closed" });
    expect(keyring.now().mode).toBe("closed");
    const other = createLiveSecurity({
      path: configDirectory,
      options: DEFAULT_SECURITY_OPTIONS,
      isForcedOpen: true,
      host: "127.0.0.1",
      db,
      keyring: createKeyring(),
      wall: Date.now,
    });
    expect(poll(other)).toEqual([]);
    expect(readSavedMode(db)).toBe("closed");
    expect(poll(live)).toEqual([]);
  });
});

describe("cluster keys of a running server", () => {
  test("a running server switches to closed mode when cluster.key first appears, and applies each step of a key rotation", () => {
    const { keyring, live } = start();
    expect(poll(live)).toEqual([]);
    write("cluster.key", keyOne);
    expect(poll(live)).toEqual([`closed ${idOne}`]);
    expect(readFileSync(join(db, "mode"), "utf8")).toBe("closed\n");
    for (const [text, ids] of [
      [keyOne + keyTwo, [idOne, idTwo]],
      [keyTwo + keyOne, [idTwo, idOne]],
      [keyTwo, [idTwo]],
    ] as const) {
      write("cluster.key", text);
      expect(poll(live)).toEqual([`closed ${ids.join(" ")}`]);
      expect(keyring.now().keys.map(({ id }) => id)).toEqual(ids);
      expect(poll(live)).toEqual([]);
    }
  });

  test("a running server keeps its previous cluster keys and reports an error while cluster.key is invalid or missing", () => {
    write("cluster.key", keyOne);
    const { keyring, live } = start({ mode: "closed" });
    expect(poll(live)).toEqual([]);
    write("cluster.key", `${keyTwo}x\n`);
    expect(poll(live)).toEqual([
      expect.stringMatching(
        /^cluster key: cluster\.key:2:1: .*; the server keeps its previous cluster keys, or stays unencrypted/,
      ),
    ]);
    rmSync(join(configDirectory, "cluster.key"));
    expect(poll(live)).toEqual([expect.stringMatching(/^cluster key: cluster\.key:1:1: no such file/)]);
    expect(keyring.now()).toMatchObject({ mode: "closed", keys: [{ id: idOne }] });
    write("cluster.key", keyOne);
    expect(poll(live)).toEqual(["cluster key: sound"]);
  });

  test("a server uses a cluster.key that other users can read, but warns about its permissions", () => {
    write("cluster.key", keyOne);
    chmodSync(join(configDirectory, "cluster.key"), 0o644);
    const { keyring, live } = start();
    expect(keyring.now().mode).toBe("closed");
    expect(poll(live)).toEqual([
      expect.stringMatching(/^cluster key: .*other users .*: run chmod o= .*cluster\.key;/),
    ]);
    chmodSync(join(configDirectory, "cluster.key"), 0o640);
    expect(poll(live)).toEqual(["cluster key: sound"]);
  });

  test("a reload applies the `mode` option, and the server stays in closed mode when the option is removed", () => {
    write("cluster.key", keyOne);
    const { live } = start({ mode: "open" });
    const reload = (options: Partial<SecurityOptions>): readonly string[] => {
      expect(live.problemsOf({ ...DEFAULT_SECURITY_OPTIONS, ...options })).toEqual([]);
      live.replace({ ...DEFAULT_SECURITY_OPTIONS, ...options });
      return poll(live);
    };
    expect(reload({ mode: "closed" })).toEqual([`closed ${idOne}`]);
    expect(reload({})).toEqual([]);
    expect(readSavedMode(db)).toBe("closed");
    expect(reload({ mode: "mixed" })).toEqual([`mixed ${idOne}`]);
    expect(live.problemsOf(DEFAULT_SECURITY_OPTIONS)).toHaveLength(1);
    expect(reload({ mode: "open" })).toEqual(["open "]);
  });
});

describe("the operator's TLS certificate", () => {
  const FILES = { certificate: "own.pem", key: "own-key.pem", authority: null };
  const writeCertificate = ({ certificate, key }: TestCertificate): void => {
    write("own.pem", certificate);
    write("own-key.pem", key);
  };
  beforeEach(() => write("cluster.key", keyOne));

  test("a server reloads its TLS certificate when the files change, but keeps the old one while the private key does not match", async () => {
    const [first, second] = [await makeCertificate("a.example.org"), await makeCertificate("b.example.org")];
    writeCertificate(first);
    const { keyring, live } = start({ certificate: FILES });
    expect(keyring.now().certificate).toEqual({ chain: first.certificate, privateKey: first.key });
    expect(poll(live)).toEqual([]);
    write("own.pem", second.certificate);
    expect(poll(live)).toEqual([
      expect.stringMatching(
        /^certificate: own\.pem:1:1: .*does not match the key .*; browsers get the previous certificate/,
      ),
    ]);
    expect(keyring.now().certificate?.chain).toBe(first.certificate);
    write("own-key.pem", second.key);
    expect(poll(live)).toEqual(["certificate: sound"]);
    expect(keyring.now().certificate?.chain).toBe(second.certificate);
    live.replace(DEFAULT_SECURITY_OPTIONS);
    expect(poll(live)).toEqual([]);
    expect(keyring.now().certificate).toBeNull();
  });

  test.each([
    [-2, 1_000, /^certificate: own\.pem:1:1: expired on \d{4}-\d\d-\d\d at \d\d:\d\d UTC: replace/],
    [29, 1_000, /^certificate: own\.pem:1:1: expires on \d{4}-\d\d-\d\d at \d\d:\d\d UTC: replace/],
    [31, 1_000, null],
    [1, 0, null],
    [0.26, 0.74, null],
    [0.24, 0.76, /^certificate: own\.pem:1:1: expires on/],
  ])(
    "uses a certificate that expires in %d days and is %d days old, and warns only near expiry",
    async (days, age, pattern) => {
      writeCertificate(await makeCertificate("a.example.org", { days, age }));
      const { keyring, live } = start({ certificate: FILES });
      expect(keyring.now().certificate).not.toBeNull();
      expect(poll(live)).toEqual(pattern === null ? [] : [expect.stringMatching(pattern)]);
    },
  );

  test("a server uses a TLS private key that other users can read, but warns about its permissions", async () => {
    writeCertificate(await makeCertificate("a.example.org"));
    chmodSync(join(configDirectory, "own-key.pem"), 0o604);
    const { live } = start({ certificate: FILES });
    expect(poll(live)).toEqual([expect.stringMatching(/^certificate: own-key\.pem:1:1: other users/)]);
  });

  test("the TLS certificate must chain to the configured CA, and the server includes the CA certificate in the chain that it sends", async () => {
    const authority = await makeCertificate("authority");
    const intermediate = await makeCertificate("between", { issuer: authority });
    const own = await makeCertificate("a.example.org", { issuer: intermediate });
    write("own.pem", own.certificate);
    write("own-key.pem", own.key);
    write("authority.pem", authority.certificate);
    const options = { certificate: { ...FILES, authority: "authority.pem" } };
    expect(poll(start(options).live)).toEqual([
      expect.stringMatching(/^certificate: own\.pem:1:1: the certificate was not issued by the CA/),
    ]);
    write("own.pem", own.certificate + intermediate.certificate);
    const { problems, keyring } = start(options);
    expect(problems).toEqual([]);
    expect(keyring.now().certificate?.chain).toBe(
      own.certificate + intermediate.certificate + authority.certificate,
    );
  });

  test("CA certificates that are not part of the server's chain are neither sent to clients nor checked for expiry", async () => {
    const [old, other] = [
      await makeCertificate("old", { days: -1 }),
      await makeCertificate("other", { days: 3 }),
    ];
    const authority = await makeCertificate("authority");
    const crossSigned = await makeCertificate("authority", { issuer: old, sameKeyAs: authority, days: -1 });
    const own = await makeCertificate("a.example.org", { issuer: authority });
    const sameName = await makeCertificate("authority"); // same name, different key
    write("own-key.pem", own.key);
    write("own.pem", other.certificate + own.certificate);
    const list = [other, old, sameName, crossSigned, authority]
      .map(({ certificate }) => certificate)
      .join("");
    write("authority.pem", `${list}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n`);
    const { keyring, live } = start({ certificate: { ...FILES, authority: "authority.pem" } });
    expect(keyring.now().certificate?.chain).toBe(
      [own, crossSigned, authority, old].map(({ certificate }) => certificate).join(""),
    );
    expect(poll(live)).toEqual([]);
  });

  test("warns about an issuer that expires before the certificate", async () => {
    const authority = await makeCertificate("authority", { days: 20 });
    const own = await makeCertificate("a.example.org", { issuer: authority });
    writeCertificate(own);
    write("authority.pem", authority.certificate);
    const { live } = start({ certificate: { ...FILES, authority: "authority.pem" } });
    expect(poll(live)).toEqual([
      expect.stringMatching(/^certificate: own\.pem:1:1: its issuer CN=authority expires on .* UTC: install/),
    ]);
  });

  test("reads a certificate written by `openssl x509 -trustout`", async () => {
    writeCertificate(await makeCertificate("a.example.org"));
    const own = readFileSync(join(configDirectory, "own.pem"), "utf8");
    const trusted = execFileSync("openssl", ["x509", "-trustout", "-addtrust", "serverAuth"], { input: own });
    expect(String(trusted)).toContain("TRUSTED");
    write("own.pem", String(trusted));
    expect(start({ certificate: FILES }).keyring.now().certificate?.chain).toBe(own);
  });

  test.each([
    ["own.pem", "", /^certificate: own\.pem:1:1: no certificate/],
    [
      "own.pem",
      "# of the server\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n",
      /^certificate: own\.pem:2:1: invalid certificate/,
    ],
    ["own-key.pem", "x", /^certificate: own-key\.pem:1:1: no private key/],
    [
      "own-key.pem",
      "-----BEGIN ENCRYPTED PRIVATE KEY-----\n",
      /^certificate: own-key\.pem:1:1: .*passphrase: .*openssl pkey/,
    ],
    ["authority.pem", "", /^certificate: authority\.pem:1:1: no certificate/],
  ])(
    "a server starts without the operator's TLS certificate and reports an error when %s is invalid or missing",
    async (file, text, pattern) => {
      const own = await makeCertificate("a.example.org");
      writeCertificate(own);
      write("authority.pem", own.certificate);
      const options = { certificate: { ...FILES, authority: "authority.pem" } };
      const startAndPoll = (): readonly string[] => {
        const { problems, keyring, live } = start(options);
        expect(problems).toEqual([]);
        expect(keyring.now()).toMatchObject({ mode: "closed", certificate: null });
        return poll(live);
      };
      write(file, text);
      expect(startAndPoll()).toEqual([expect.stringMatching(pattern)]);
      rmSync(join(configDirectory, file));
      expect(startAndPoll()).toEqual([
        expect.stringMatching(
          new RegExp(`^certificate: ${file}:1:1: no such file: create the file.*; browsers get the previous`),
        ),
      ]);
      mkdirSync(join(configDirectory, file));
      expect(startAndPoll()).toEqual([expect.stringMatching(`${file}:1:1: not a regular file`)]);
      rmSync(join(configDirectory, file), { recursive: true });
      writeCertificate(own);
      write("authority.pem", own.certificate);
      expect(start(options).keyring.now().certificate?.chain).toBe(own.certificate);
    },
  );

  test("reports that the certificate has no effect without a cluster key", async () => {
    rmSync(join(configDirectory, "cluster.key"));
    writeCertificate(await makeCertificate("a.example.org"));
    const { keyring, live } = start({ certificate: FILES });
    expect(keyring.now().mode).toBe("open");
    expect(poll(live)).toEqual([expect.stringMatching(/^certificate: cluster\.key:1:1: .*has no effect/)]);
  });
});
