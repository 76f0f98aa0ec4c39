/** Tests the command line of `ciruela-server`: defaults, usage errors, and reading the machine ID. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import {
  type ServerCommandLine,
  parseServerOptions,
} from "../../../../../../adapters/daemon/config/command-line/server-options.ts";

const MACHINE_ID = "0123456789abcdef0123456789abcdef";
let directory = "";
beforeAll(() => {
  directory = mkdtempSync(join(tmpdir(), "options-"));
});
afterAll(() => rmSync(directory, { recursive: true }));

function parse(args: readonly string[], idText = `${MACHINE_ID}\n`): ServerCommandLine {
  const machineIdFile = join(directory, "machine-id");
  writeFileSync(machineIdFile, idText);
  return parseServerOptions(args, { version: "1.2.3", machineIdFile });
}

const DEFAULTS = {
  configBaseDir: "/etc/ciruela",
  dbDir: "/var/lib/ciruela",
  host: "0.0.0.0",
  port: 24_783,
  maxConnections: 1_000,
  metadataThreads: 2,
  diskThreads: 8,
  cantal: false,
  machineId: MACHINE_ID,
  clockFile: null,
  logMachineId: false,
  aggressiveIndexGc: false,
  scrubEvery: 604_800_000,
  keepReplaced: 60_000,
  checkConfig: false,
  acceptUnlisted: false,
  disableFeature: [],
};

test("`ciruela-server` uses the defaults of 0.6.12 for options that are not given", () => {
  expect(parse(["--override-hostname", "n1"])).toEqual({
    kind: "run",
    options: { ...DEFAULTS, hostname: "n1" },
  });
  expect(parse([])).toMatchObject({ kind: "run", options: { hostname: expect.stringMatching(/./) } });
});

test("parses every option in both the --name value and --name=value forms", () => {
  const values: Readonly<Record<string, string>> = {
    "--config-base-dir": "/c",
    "--db-dir": "/d",
    "--host": "::1",
    "--port": "1",
    "--max-connections": "5",
    "--metadata-threads": "6",
    "--disk-threads": "7",
    "--override-machine-id": "F".repeat(32),
    "--override-hostname": "h",
    "--override-clock": "/k",
    "--scrub-every": "2h 30min",
    "--keep-replaced": "10min",
    "--disable-feature": "many-blocks",
  };
  const flags = [
    "--cantal",
    "--log-machine-id",
    "--aggressive-index-gc",
    "--check-config",
    "--accept-unlisted",
  ];
  const options = {
    configBaseDir: "/c",
    dbDir: "/d",
    host: "::1",
    port: 1,
    maxConnections: 5,
    metadataThreads: 6,
    diskThreads: 7,
    machineId: "f".repeat(32),
    hostname: "h",
    clockFile: "/k",
    cantal: true,
    logMachineId: true,
    aggressiveIndexGc: true,
    scrubEvery: 9_000_000,
    keepReplaced: 600_000,
    checkConfig: true,
    acceptUnlisted: true,
    disableFeature: ["many-blocks"],
  };
  expect(parse([...Object.entries(values).flat(), ...flags])).toEqual({ kind: "run", options });
  expect(parse([...Object.entries(values).map((pair) => pair.join("=")), ...flags])).toEqual({
    kind: "run",
    options,
  });
  expect(parse(["-c", "/x"])).toMatchObject({ options: { configBaseDir: "/x" } });
});

test("prints --version and --help even without a machine ID", () => {
  expect(parse(["--version"], "")).toEqual({ kind: "print", text: "1.2.3\n" });
  const help = parse(["-h"], "");
  expect(help).toMatchObject({ kind: "print", text: expect.stringContaining("--check-config") });
  expect(parse(["--help"], "")).toEqual(help);
  for (const word of [
    "configs/NAME.yaml",
    "peers.txt",
    "master.key",
    "SIGHUP",
    "0   the server was stopped by SIGTERM",
  ])
    expect(help).toMatchObject({ text: expect.stringContaining(word) });
  expect(help).toMatchObject({
    text: expect.not.stringMatching(/-threads|--cantal|-index-gc|--override-clock/),
  });
});

test.each<[readonly string[], string]>([
  [["--nonsense"], "unknown option '--nonsense'"],
  [["--prot", "1"], "unknown option '--prot'\n(Did you mean --port?)"],
  [
    ["--scrub-every", "often"],
    'option \'--scrub-every <time>\' argument \'often\' is invalid. "often" is not a duration: use a number and a unit, such as "2 days" or "1h 30min".',
  ],
  [
    ["--keep-replaced", "2 days"],
    "option '--keep-replaced <time>' argument '2 days' is invalid. \"2 days\" is not between 2 seconds and 1 day.",
  ],
  [
    ["--scrub-every", "999ms"],
    "option '--scrub-every <time>' argument '999ms' is invalid. \"999ms\" is less than a second.",
  ],
  [
    ["--disable-feature", "wings"],
    "option '--disable-feature <FEATURE>' argument 'wings' is invalid. Known features: many-blocks, follow, moved-blocks, hooks, canary, times, long-answers, short-listings, index-differences, compression, block-deltas, votes, disk-reports, membership, delta-recipes, records, reset, small-changes, watch, multiplex, early-offers, large-blocks.",
  ],
  [["extra"], "too many arguments. Expected 0 arguments but got 1: extra."],
  [["--port"], "option '--port <n>' argument missing"],
  [
    ["--port", "0"],
    "option '--port <n>' argument '0' is invalid. \"0\" is not a whole number from 1 to 65535.",
  ],
  [
    ["--port=65536"],
    "option '--port <n>' argument '65536' is invalid. \"65536\" is not a whole number from 1 to 65535.",
  ],
  [
    ["--port=0x10"],
    "option '--port <n>' argument '0x10' is invalid. \"0x10\" is not a whole number from 1 to 65535.",
  ],
  [
    ["--disk-threads=-1"],
    "option '--disk-threads <n>' argument '-1' is invalid. \"-1\" is not a whole number from 1 to 1024.",
  ],
  [
    ["--host", "localhost"],
    "option '--host <ip>' argument 'localhost' is invalid. \"localhost\" is not an IP address.",
  ],
  [["--db-dir="], "option '--db-dir <dir>' argument '' is invalid. DIR is empty or contains a NUL byte."],
  [
    ["--override-machine-id=abc"],
    "option '--override-machine-id <hex32>' argument 'abc' is invalid. \"abc\" is not 32 hex digits.",
  ],
])("`ciruela-server` exits with status 64 and a usage error for the arguments %j", (args, message) => {
  const text = `ciruela-server: ${message}\nTry ciruela-server --help\n`;
  expect(parse(args)).toEqual({ kind: "stop", exit: 64, text });
});

test.each([
  ["", "is not 32 hex digits"],
  [`${MACHINE_ID}\n\n`, "is not 32 hex digits"],
  [`${MACHINE_ID.slice(1)}\n`, "is not 32 hex digits"],
  ["uninitialized\n", "is not 32 hex digits"],
])(
  "exits with status 78 when the machine ID file contains %j, unless the ID is overridden",
  (idText, message) => {
    const file = join(directory, "machine-id");
    const remedy = "create it with systemd-machine-id-setup, or use --override-machine-id";
    expect(parse([], idText)).toEqual({
      kind: "stop",
      exit: 78,
      text: `ciruela-server: ${file} ${message}: ${remedy}\n`,
    });
    expect(parse([`--override-machine-id=${MACHINE_ID}`], idText)).toMatchObject({
      kind: "run",
      options: { machineId: MACHINE_ID },
    });
  },
);

test("--check-config still checks the configuration when the machine ID is invalid", () => {
  expect(parse(["--check-config", "-c", "conf"], "uninitialized\n")).toMatchObject({
    kind: "check_rest",
    options: { checkConfig: true, configBaseDir: "conf" },
    text: expect.stringContaining("is not 32 hex digits"),
  });
});

test("accepts a machine ID without a final newline, and reports a missing machine ID file", () => {
  expect(parse([], MACHINE_ID)).toMatchObject({ kind: "run", options: { machineId: MACHINE_ID } });
  const machineIdFile = join(directory, "none");
  expect(parseServerOptions([], { version: "1", machineIdFile })).toMatchObject({
    exit: 78,
    text: expect.stringContaining("none is not readable (ENOENT): create it"),
  });
});

test.each([
  ["--host ::1 --host 127.0.0.1 --disable-feature hooks --disable-feature votes", "--host", "::1"],
  ["init --name a --name b --deploy-key a --deploy-key b web1", "--name", "a"],
])("`%s` warns only about the replaced value", (line, option, value) => {
  const warnings: string[] = [];
  parseServerOptions(line.split(" "), { version: "1", machineIdFile: "" }, (each) => warnings.push(each));
  expect(warnings).toEqual([`ignoring ${option} "${value}": only the last ${option} is used`]);
});

test("accepts a UUID as the machine ID, but no hyphens elsewhere", () => {
  expect(parse(["--override-machine-id", "01234567-89AB-cdef-0123-456789abcdef"], "")).toMatchObject({
    options: { machineId: MACHINE_ID },
  });
  expect(parse(["--override-machine-id", "0123-456789ab-cdef-0123-456789abcdef"])).toMatchObject({
    exit: 64,
  });
});
