/**
 * Tests loading the cluster key, the security mode and the operator's TLS certificate from real files, at startup and
 * while the server runs.
 */
import { execFileSync } from "node:child_process";
import { chmodSync, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, describe, expect, test } from "vitest";
import { NO_SECURITY, type SecurityOptions } from "../../adapters/config/server-file.ts";
import { printProblem } from "../../adapters/config/problem.ts";
import { createLiveSecurity, type LiveSecurity } from "../../adapters/daemon/live-security.ts";
import { readMode } from "../../adapters/daemon/mode-file.ts";
import { problemsOf, readSecurity, trustedOf } from "../../adapters/daemon/security.ts";
import { createLog } from "../../adapters/log.ts";
import { parseClusterKeys, printClusterKey } from "../../adapters/trust/cluster-key.ts";
import { createKeyring, type Keyring } from "../../adapters/trust/keyring.ts";
import { makeCertificate, type Made } from "./trust/pem.ts";

const base = mkdtempSync(join(tmpdir(), "ciruela-security-"));
afterAll(() => rmSync(base, { recursive: true, force: true }));
const home = join(base, "etc");
const db = join(base, "db");
const log = createLog({ level: "silent", machine: null, write: () => {}, mono: () => 0 });

const write = (name: string, text: string): void =>
  writeFileSync(join(home, name), text, { mode: name.includes("key") ? 0o600 : 0o644 });
const fingerprintOf = (line: string): string =>
  parseClusterKeys("f", Buffer.from(line)).keys[0]?.id ?? "none";
const [one, two] = [printClusterKey(), printClusterKey()];
const [idOne, idTwo] = [fingerprintOf(one), fingerprintOf(two)];

beforeEach(() => {
  rmSync(base, { recursive: true, force: true });
  for (const folder of [home, db]) mkdirSync(folder, { recursive: true });
});

type Start = {
  readonly problems: readonly string[];
  readonly keyring: Keyring;
  readonly live: LiveSecurity;
};

/** Mimics server startup, which claims the database only if the configuration has no errors. */
function start(options: Partial<SecurityOptions> = {}, isOpened = false): Start {
  const sources = { path: home, options: { ...NO_SECURITY, ...options }, isForcedOpen: isOpened };
  const found = readSecurity({ ...sources, wall: Date.now() }, readMode(db));
  const keyring = createKeyring(trustedOf(found));
  const live = createLiveSecurity({ ...sources, db, keyring, wall: Date.now });
  const problems = problemsOf(found).map(printProblem);
  if (problems.length === 0) live.onDatabaseLocked();
  return { problems, keyring, live };
}

/** Returns the mode that the server starts in, or the error that prevents it from starting. */
function outcome(options: Partial<SecurityOptions> = {}, isOpened = false): string {
  const { problems, keyring } = start(options, isOpened);
  return problems[0]?.replace(`${home}/`, "") ?? keyring.now().mode;
}

function look(live: LiveSecurity): readonly string[] {
  return live
    .poll(log)
    .map((event) =>
      event.kind === "files_kept"
        ? `${event.files}: ${event.why?.replace(`${home}/`, "") ?? "sound"}`
        : event.kind === "security_changed"
          ? `${event.security.mode} ${event.security.keys.join(" ")}`
          : event.kind,
    );
}

describe("security mode of a new server", () => {
  const follows = (options: Partial<SecurityOptions> = {}): boolean =>
    start(options).keyring.now().follows === true;
  const storeImage = (): unknown => mkdirSync(join(db, "indexes/ab"), { recursive: true });

  test.each(["closed", "mixed"] as const)(
    "follows the cluster's mode, even across a restart, until it settles permanently on %s",
    (mode) => {
      write("cluster.key", one);
      expect(follows()).toBe(true);
      expect(readFileSync(join(db, "mode"), "utf8")).toBe("mixed\n"); // the value that older releases understand
      storeImage();
      const { live, keyring } = start();
      look(live);
      expect(keyring.now().follows).toBe(true);
      expect(live.adoptMode(mode, log)).toEqual([
        { kind: "security_changed", security: { mode, keys: [idOne] } },
      ]);
      expect([look(live), live.adoptMode("closed", log)]).toEqual([[], []]);
      expect([outcome(), follows()]).toEqual([mode, false]);
    },
  );

  test("follows the cluster's mode when it receives its key at run time", () => {
    const { live, keyring } = start();
    write("cluster.key", one);
    look(live);
    expect([keyring.now().follows, follows()]).toEqual([true, true]);
  });

  test("does not follow the cluster's mode if it has images or the operator has set a mode", () => {
    write("cluster.key", one);
    expect([follows(), follows({ mode: "mixed" }), follows()]).toEqual([true, false, false]);
    rmSync(join(db, "mode"));
    storeImage();
    expect([outcome(), follows()]).toEqual(["mixed", false]);
  });
});

describe("security mode at startup", () => {
  test("starts in open mode without a cluster key, and writes no mode file", () => {
    expect(outcome()).toBe("open");
    expect(existsSync(join(db, "mode"))).toBe(false);
  });

  test("starts in mixed mode with a key, and refuses to start if the key file later disappears", () => {
    write("cluster.key", one);
    expect(outcome()).toBe("mixed");
    rmSync(join(home, "cluster.key"));
    expect(outcome()).toMatch(
      /^cluster\.key:1:1: no such file, but this server was last in mixed mode: .*--mode open/,
    );
    expect(outcome({ mode: "closed" })).toMatch(/^cluster\.key:1:1: no such file/);
    expect(outcome({}, true)).toBe("open");
    expect(outcome()).toBe("open");
  });

  test("stays closed when the mode option is removed, until `mode: mixed` is set", () => {
    write("cluster.key", one);
    expect(outcome({ mode: "closed" })).toBe("closed");
    expect(outcome()).toBe("closed");
    expect(outcome({ mode: "mixed" })).toBe("mixed");
    expect(outcome()).toBe("mixed");
  });

  test("refuses to start with a mode but no key, or with an invalid key file", () => {
    expect(outcome({ mode: "mixed" })).toMatch(
      /^cluster\.key:1:1: .*server\.yaml sets mode: mixed: generate a cluster key/,
    );
    write("cluster.key", `${one}secret\n`);
    expect(outcome()).toMatch(/^cluster\.key:2:1: not a cluster key/);
    expect(outcome({}, true)).toBe("open");
  });

  test("does not treat a corrupted mode file as open mode", () => {
    writeFileSync(join(db, "mode"), "clo");
    expect(outcome()).toMatch(
      /^cluster\.key:1:1: no such file, but this server was last in mixed or closed mode/,
    );
    write("cluster.key", one);
    expect(outcome()).toMatch(
      /^server\.yaml:1:1: mode is not set, .*: add the line mode: mixed or mode: closed$/,
    );
    expect(outcome({ mode: "closed" })).toBe("closed");
    expect(readFileSync(join(db, "mode"), "utf8")).toBe("closed\n");
  });

  test("does not change the mode file of a database that it has not claimed", () => {
    write("cluster.key", one);
    const { keyring, live } = start({ mode: "closed" });
    expect(keyring.now().mode).toBe("closed");
    const other = createLiveSecurity({
      path: home,
      options: NO_SECURITY,
      isForcedOpen: true,
      db,
      keyring: createKeyring(),
      wall: Date.now,
    });
    expect(look(other)).toEqual([]);
    expect(readMode(db)).toBe("closed");
    expect(look(live)).toEqual([]);
  });
});

describe("cluster keys of a running server", () => {
  test("switches to mixed mode on its first key, and follows each step of a key rotation", () => {
    const { keyring, live } = start();
    expect(look(live)).toEqual([]);
    write("cluster.key", one);
    expect(look(live)).toEqual([`mixed ${idOne}`]);
    expect(readFileSync(join(db, "mode"), "utf8")).toBe("mixed\n");
    for (const [text, ids] of [
      [one + two, [idOne, idTwo]],
      [two + one, [idTwo, idOne]],
      [two, [idTwo]],
    ] as const) {
      write("cluster.key", text);
      expect(look(live)).toEqual([`mixed ${ids.join(" ")}`]);
      expect(keyring.now().keys.map(({ id }) => id)).toEqual(ids);
      expect(look(live)).toEqual([]);
    }
  });

  test("keeps the previous keys and reports an error while the key file is invalid or missing", () => {
    write("cluster.key", one);
    const { keyring, live } = start({ mode: "closed" });
    expect(look(live)).toEqual([]);
    write("cluster.key", `${two}x\n`);
    expect(look(live)).toEqual([
      expect.stringMatching(
        /^cluster key: cluster\.key:2:1: .*; the server keeps its previous cluster keys, or stays unencrypted/,
      ),
    ]);
    rmSync(join(home, "cluster.key"));
    expect(look(live)).toEqual([expect.stringMatching(/^cluster key: cluster\.key:1:1: no such file/)]);
    expect(keyring.now()).toMatchObject({ mode: "closed", keys: [{ id: idOne }] });
    write("cluster.key", one);
    expect(look(live)).toEqual(["cluster key: sound"]);
  });

  test("uses a key file that other users can read, and reports its permissions", () => {
    write("cluster.key", one);
    chmodSync(join(home, "cluster.key"), 0o644);
    const { keyring, live } = start();
    expect(keyring.now().mode).toBe("mixed");
    expect(look(live)).toEqual([
      expect.stringMatching(/^cluster key: .*other users .*: run chmod o= .*cluster\.key;/),
    ]);
    chmodSync(join(home, "cluster.key"), 0o640);
    expect(look(live)).toEqual(["cluster key: sound"]);
  });

  test("applies `mode` on a reload, and stays closed when the option is removed", () => {
    write("cluster.key", one);
    const { live } = start();
    const reload = (options: Partial<SecurityOptions>): readonly string[] => {
      expect(live.problemsOf({ ...NO_SECURITY, ...options })).toEqual([]);
      live.replace({ ...NO_SECURITY, ...options });
      return look(live);
    };
    expect(reload({ mode: "closed" })).toEqual([`closed ${idOne}`]);
    expect(reload({})).toEqual([]);
    expect(readMode(db)).toBe("closed");
    expect(reload({ mode: "mixed" })).toEqual([`mixed ${idOne}`]);
  });
});

describe("the operator's TLS certificate", () => {
  const FILES = { certificate: "own.pem", key: "own-key.pem", authority: null };
  const put = ({ certificate, key }: Made): void => {
    write("own.pem", certificate);
    write("own-key.pem", key);
  };
  beforeEach(() => write("cluster.key", one));

  test("reloads the certificate when its files change, but keeps the old one while the key does not match", async () => {
    const [first, second] = [await makeCertificate("a.example.org"), await makeCertificate("b.example.org")];
    put(first);
    const { keyring, live } = start({ certificate: FILES });
    expect(keyring.now().certificate).toEqual({ chain: first.certificate, privateKey: first.key });
    expect(look(live)).toEqual([]);
    write("own.pem", second.certificate);
    expect(look(live)).toEqual([
      expect.stringMatching(
        /^certificate: own\.pem:1:1: .*does not match the key .*; browsers get the previous certificate/,
      ),
    ]);
    expect(keyring.now().certificate?.chain).toBe(first.certificate);
    write("own-key.pem", second.key);
    expect(look(live)).toEqual(["certificate: sound"]);
    expect(keyring.now().certificate?.chain).toBe(second.certificate);
    live.replace(NO_SECURITY);
    expect(look(live)).toEqual([]);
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
    async (days, age, says) => {
      put(await makeCertificate("a.example.org", { days, age }));
      const { keyring, live } = start({ certificate: FILES });
      expect(keyring.now().certificate).not.toBeNull();
      expect(look(live)).toEqual(says === null ? [] : [expect.stringMatching(says)]);
    },
  );

  test("uses a private key that other users can read, and reports its permissions", async () => {
    put(await makeCertificate("a.example.org"));
    chmodSync(join(home, "own-key.pem"), 0o604);
    const { live } = start({ certificate: FILES });
    expect(look(live)).toEqual([expect.stringMatching(/^certificate: own-key\.pem:1:1: other users/)]);
  });

  test("requires a chain to the configured CA, and sends the CA certificate with it", async () => {
    const authority = await makeCertificate("authority");
    const between = await makeCertificate("between", { issuer: authority });
    const own = await makeCertificate("a.example.org", { issuer: between });
    write("own.pem", own.certificate);
    write("own-key.pem", own.key);
    write("authority.pem", authority.certificate);
    const options = { certificate: { ...FILES, authority: "authority.pem" } };
    expect(look(start(options).live)).toEqual([
      expect.stringMatching(/^certificate: own\.pem:1:1: the certificate was not issued by the CA/),
    ]);
    write("own.pem", own.certificate + between.certificate);
    const { problems, keyring } = start(options);
    expect(problems).toEqual([]);
    expect(keyring.now().certificate?.chain).toBe(
      own.certificate + between.certificate + authority.certificate,
    );
  });

  test("sends and checks the expiry of only those CA certificates that belong to the chain", async () => {
    const [old, other] = [
      await makeCertificate("old", { days: -1 }),
      await makeCertificate("other", { days: 3 }),
    ];
    const authority = await makeCertificate("authority");
    const crossed = await makeCertificate("authority", { issuer: old, sameKeyAs: authority, days: -1 });
    const own = await makeCertificate("a.example.org", { issuer: authority });
    const namesake = await makeCertificate("authority"); // same name, different key
    write("own-key.pem", own.key);
    write("own.pem", other.certificate + own.certificate);
    const list = [other, old, namesake, crossed, authority].map(({ certificate }) => certificate).join("");
    write("authority.pem", `${list}-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n`);
    const { keyring, live } = start({ certificate: { ...FILES, authority: "authority.pem" } });
    expect(keyring.now().certificate?.chain).toBe(
      [own, crossed, authority, old].map(({ certificate }) => certificate).join(""),
    );
    expect(look(live)).toEqual([]);
  });

  test("warns about an issuer that expires before the certificate", async () => {
    const authority = await makeCertificate("authority", { days: 20 });
    const own = await makeCertificate("a.example.org", { issuer: authority });
    put(own);
    write("authority.pem", authority.certificate);
    const { live } = start({ certificate: { ...FILES, authority: "authority.pem" } });
    expect(look(live)).toEqual([
      expect.stringMatching(/^certificate: own\.pem:1:1: its issuer CN=authority expires on .* UTC: install/),
    ]);
  });

  test("reads a certificate written by `openssl x509 -trustout`", async () => {
    put(await makeCertificate("a.example.org"));
    const own = readFileSync(join(home, "own.pem"), "utf8");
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
  ])("reports an invalid or missing %s, and starts without the certificate", async (file, text, says) => {
    const own = await makeCertificate("a.example.org");
    put(own);
    write("authority.pem", own.certificate);
    const options = { certificate: { ...FILES, authority: "authority.pem" } };
    const outcomeOf = (): readonly string[] => {
      const { problems, keyring, live } = start(options);
      expect(problems).toEqual([]);
      expect(keyring.now()).toMatchObject({ mode: "mixed", certificate: null });
      return look(live);
    };
    write(file, text);
    expect(outcomeOf()).toEqual([expect.stringMatching(says)]);
    rmSync(join(home, file));
    expect(outcomeOf()).toEqual([
      expect.stringMatching(
        new RegExp(`^certificate: ${file}:1:1: no such file: create the file.*; browsers get the previous`),
      ),
    ]);
    mkdirSync(join(home, file));
    expect(outcomeOf()).toEqual([expect.stringMatching(`${file}:1:1: not a regular file`)]);
    rmSync(join(home, file), { recursive: true });
    put(own);
    write("authority.pem", own.certificate);
    expect(start(options).keyring.now().certificate?.chain).toBe(own.certificate);
  });

  test("reports that the certificate has no effect without a cluster key", async () => {
    rmSync(join(home, "cluster.key"));
    put(await makeCertificate("a.example.org"));
    const { keyring, live } = start({ certificate: FILES });
    expect(keyring.now().mode).toBe("open");
    expect(look(live)).toEqual([expect.stringMatching(/^certificate: cluster\.key:1:1: .*has no effect/)]);
  });
});
