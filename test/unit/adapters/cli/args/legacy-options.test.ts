/** Checks that every client and server option of 0.6.12 is still accepted, in each of its spellings. */
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { hostname, tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, describe, expect, test } from "vitest";
import { loadAllCommands, parseCommandLine } from "../../../../../adapters/cli/args/command-line.ts";
import {
  defineServerCommand,
  parseServerOptions,
} from "../../../../../adapters/daemon/config/command-line/server-options.ts";

const describeClient = await loadAllCommands();

type OptionCase = ReturnType<typeof row>;

/**
 * Describes one option and the parse result that it should produce.
 *
 * @param value The option's argument, or null for a flag.
 * @param expectedDefault The expected result when the option is omitted.
 */
function row(flagList: string, value: string | null, expected: object, expectedDefault?: object) {
  const flags = flagList.split(", ");
  return { flags, option: flags.at(-1) ?? "", value, expected, expectedDefault };
}

const ID = "0123456789abcdef".repeat(4);
const job = (mode: string, oldImage: string | null = null) => ({
  uploads: [{ source: "./b", path: "/k/1", mode, oldImage }],
});

const KEY_OPTIONS: readonly OptionCase[] = [
  row("-i, --identity", "f", { identityFiles: ["f"] }, { identityFiles: [] }),
  row("-k, --key-from-env", "V", { identityVariables: ["V"] }),
];
const COMPLETION_OPTIONS: readonly OptionCase[] = [
  row(
    "-m, --multiple",
    null,
    { clusters: [{ entryPoints: ["n1", "n2"] }] },
    { clusters: [{ entryPoints: ["n1"] }, { entryPoints: ["n2"] }] },
  ),
  row("-e, --early-timeout", "1min 5s", { earlyMs: 65_000 }, { earlyMs: 30_000 }),
  row("--early-fraction", "0.5", { earlyShare: 500 }, { earlyShare: 750 }),
  row("--early-hosts", "7", { earlyHosts: 7 }, { earlyHosts: 3 }),
  row("-t, --deadline", "2h", { deadlineMs: 7_200_000 }, { deadlineMs: 1_800_000 }),
];
const PROGRESS_OPTION: OptionCase = row(
  "--print-progress",
  "5sec",
  { progressMs: 5_000 },
  { progressMs: null },
);
const GLOBAL_OPTIONS: readonly OptionCase[] = [
  row("--port", "99", { port: 99 }, { port: 24_783 }),
  row("--disk-threads", "0", { diskThreads: 0 }, { diskThreads: 4 }),
];
const FILE_OPTIONS: readonly OptionCase[] = [
  row("-d, --dir", "/k/2", { path: "/k/2" }),
  row("-f, --file", "/b/c", { file: "/b/c" }),
];

/** A command under test. `needs` holds its required options; a row that tests one of them overrides it. */
type CommandUnderTest = {
  readonly name: string;
  readonly needs: Readonly<Record<string, string>>;
  readonly hosts: readonly string[];
  readonly rows: readonly OptionCase[];
};
const HOSTS = ["n1", "n2"];
const COMMANDS: readonly CommandUnderTest[] = [
  {
    name: "sync",
    needs: { "--replace": "a:/k/9" },
    hosts: HOSTS,
    rows: [
      ...KEY_OPTIONS,
      ...COMPLETION_OPTIONS,
      PROGRESS_OPTION,
      row("--append", "./b:/k/1", { uploads: [job("append").uploads[0], {}] }),
      row("--append-weak", "./b:/k/1", { uploads: [job("append_weak").uploads[0], {}] }),
      row("--replace", "./b:/k/1", job("replace")),
      row("--replace", `./b:/k/1:${ID}`, job("replace", ID)),
    ],
  },
  {
    name: "edit",
    needs: { "--dir": "/k/1", "--file": "/a" },
    hosts: HOSTS,
    rows: [
      ...KEY_OPTIONS,
      ...COMPLETION_OPTIONS,
      ...FILE_OPTIONS,
      row("--editor", "vi", { kind: "edit" }), // accepted but ignored, as in 0.6.12
    ],
  },
  {
    name: "put-file",
    needs: { "--dir": "/k/1", "--file": "/a", "--source-file": "s" },
    hosts: HOSTS,
    rows: [
      ...KEY_OPTIONS,
      ...COMPLETION_OPTIONS,
      ...FILE_OPTIONS,
      row("-s, --source-file", "other", { local: "other" }),
    ],
  },
  {
    name: "upload",
    needs: { "--directory": "b" },
    hosts: ["n1:/k/1"],
    rows: [
      ...KEY_OPTIONS,
      ...GLOBAL_OPTIONS,
      row("-d, --directory", "other", { parts: [{ job: { source: "other" } }] }),
      row(
        "--replace",
        null,
        { parts: [{ job: { mode: "replace" } }] },
        { parts: [{ job: { mode: "append" } }] },
      ),
      row("-x, --no-fail-on-conflict", null, { parts: [{ job: { mode: "append_weak" } }] }),
    ],
  },
];

/** Returns every spelling of an option: `--opt value`, `--opt=value`, `-o value`, or the bare flag. */
function spellings({ option, flags, value }: OptionCase): readonly (readonly string[])[] {
  if (value === null) return flags.map((flag) => [flag]);
  return [[`${option}=${value}`], ...flags.map((flag) => [flag, value])];
}

const rowsOf = (commands: readonly CommandUnderTest[]) =>
  commands.flatMap((command) =>
    command.rows.map(
      (row) => [command.name, `${row.option} ${row.value ?? ""}`.trim(), command, row] as const,
    ),
  );

describe("client options", () => {
  test.each(rowsOf(COMMANDS))(
    "`ciruela %s` accepts the 0.6.12 option %s in every spelling",
    async (_, __, { name, needs, hosts }, row) => {
      const requiredArgs = Object.entries(needs).flatMap(([option, value]) =>
        option === row.option ? [] : [option, value],
      );
      for (const args of spellings(row)) {
        const parsed = await parseCommandLine([name, ...args, ...requiredArgs, ...hosts], "1.2.3");
        expect(parsed, args.join(" ")).toMatchObject({ ok: true, value: row.expected });
      }
      if (row.expectedDefault === undefined) return;
      const without = await parseCommandLine([name, ...requiredArgs, ...hosts], "1.2.3");
      expect(without).toMatchObject({ ok: true, value: row.expectedDefault });
    },
  );

  test.each(GLOBAL_OPTIONS.map((row) => [row.option, row] as const))(
    "the client accepts the global option %s before the command name",
    async (_, row) => {
      const requiredArgs = ["sync", "--replace", "a:/k/9", "n1"];
      for (const args of spellings(row))
        expect(await parseCommandLine([...args, ...requiredArgs], "1.2.3")).toMatchObject({
          ok: true,
          value: row.expected,
        });
      expect(await parseCommandLine(requiredArgs, "1.2.3")).toMatchObject({
        ok: true,
        value: row.expectedDefault,
      });
    },
  );

  test.each(["sync", "edit", "put-file", "upload"])(
    "`%s` has no options other than those of 0.6.12 and the additions listed in this test",
    (name) => {
      const ADDED_OPTIONS = [
        "--target",
        "--proxy",
        "--message",
        "--meta",
        "--environment",
        "--expires",
        "--allow-older-servers",
        "--no-git",
        "--exclude",
        "--executable",
        "--json",
        "--cluster",
        "--confirm",
        "--dry-run",
        "--canary",
        "--rollback-on-failure",
        "--test",
        "--retain",
        "--retain-for",
        "--drop-retained",
        "--allow-empty",
        "--copy-outside-links",
        "--block-size",
        "--no-cache",
        "--redo",
        "--old-image",
        "--yes",
        "--trusted-keys",
        "--multiple",
        "--print-progress",
        "--plain",
        "--concise",
      ];
      if (name === "sync") ADDED_OPTIONS.push("--dir");
      if (name === "put-file") ADDED_OPTIONS.push("--source"); // the spelling shown in the help
      // New for `upload`, absent in 0.6.12.
      const ADDED_UPLOAD_OPTIONS = [
        "--early-timeout",
        "--early-fraction",
        "--early-hosts",
        "--deadline",
        "--without-majority",
      ];
      const command = describeClient("1.2.3", () => {}).commands.find((each) => each.name() === name);
      const known = COMMANDS.find((each) => each.name === name)?.rows.map(({ option }) => option) ?? [];
      const others = (command?.options ?? [])
        .map(({ long }) => long ?? "")
        .filter((long) => !known.includes(long));
      expect(others.filter((long) => ![...ADDED_OPTIONS, ...ADDED_UPLOAD_OPTIONS].includes(long))).toEqual(
        [],
      );
    },
  );

  const EARLY = ["--early-timeout", "--early-fraction", "--early-hosts"];
  const HIDDEN: Readonly<Record<string, readonly string[]>> = {
    ciruela: ["--disk-threads", "--disable-feature"],
    sync: [...EARLY, "--append-weak"],
    promote: ["--multiple", ...EARLY],
    rollback: ["--multiple", ...EARLY],
    release: ["--multiple", ...EARLY],
    patch: ["--multiple", ...EARLY],
    status: ["--trusted-keys"],
    "put-file": [...EARLY, "--source-file"],
    edit: [...EARLY, "--editor"],
    upload: EARLY,
  };
  const rootCommand = describeClient("1.2.3", () => {});
  test.each([rootCommand, ...rootCommand.commands].map((command) => [command.name(), command] as const))(
    "the help of %s lists every option that is not hidden, with all spellings and a description",
    async (name, command) => {
      const help = await parseCommandLine(command === rootCommand ? ["--help"] : [name, "--help"], "1.2.3");
      if (!help.ok || !("text" in help.value)) throw new Error("no help");
      const text = help.value.text.replace(/\s+/g, " ");
      const lines = help.value.text.split("\n").map((line) => line.trim());
      const undocumented = command.options.filter(
        ({ flags, description }) =>
          !lines.some((line) => line.startsWith(`${flags} `)) ||
          description.length < 5 ||
          !text.includes(`${flags} ${description.replace(/\s+/g, " ")}`),
      );
      expect(undocumented.map(({ long }) => long)).toEqual(HIDDEN[name] ?? []);
      expect(lines.some((line) => line.startsWith("-h, --help "))).toBe(true);
    },
  );
});

const directory = mkdtempSync(join(tmpdir(), "ciruela-options-"));
afterAll(() => rmSync(directory, { recursive: true, force: true }));
const machineIdFile = join(directory, "machine-id");
writeFileSync(machineIdFile, `${"a".repeat(32)}\n`);
const serverEnvironment = { version: "1.2.3", machineIdFile };

const SERVER_OPTIONS: readonly OptionCase[] = [
  row("-c, --config-base-dir", "/c", { configBaseDir: "/c" }, { configBaseDir: "/etc/ciruela" }),
  row("--db-dir", "/d", { dbDir: "/d" }, { dbDir: "/var/lib/ciruela" }),
  row("--host", "10.0.0.1", { host: "10.0.0.1" }, { host: "0.0.0.0" }),
  row("--port", "99", { port: 99 }, { port: 24_783 }),
  row("--max-connections", "5", { maxConnections: 5 }, { maxConnections: 1_000 }),
  row("--metadata-threads", "3", { metadataThreads: 3 }, { metadataThreads: 2 }),
  row("--disk-threads", "3", { diskThreads: 3 }, { diskThreads: 8 }),
  row("--cantal", null, { cantal: true }, { cantal: false }),
  row("--override-machine-id", "B".repeat(32), { machineId: "b".repeat(32) }, { machineId: "a".repeat(32) }),
  row("--override-hostname", "n7", { hostname: "n7" }, { hostname: hostname() }),
  row("--log-machine-id", null, { logMachineId: true }, { logMachineId: false }),
  row("--aggressive-index-gc", null, { aggressiveIndexGc: true }, { aggressiveIndexGc: false }),
];

describe("server options", () => {
  test.each(SERVER_OPTIONS.map((row) => [row.option, row] as const))(
    "`ciruela-server` accepts the 0.6.12 option %s in every spelling",
    (_, row) => {
      for (const args of spellings(row))
        expect(parseServerOptions(args, serverEnvironment), args.join(" ")).toMatchObject({
          kind: "run",
          options: row.expected,
        });
      expect(parseServerOptions([], serverEnvironment)).toMatchObject({
        kind: "run",
        options: row.expectedDefault,
      });
    },
  );

  test("the server's option parser returns text to print for --version and --help", () => {
    expect(parseServerOptions(["--version"], serverEnvironment)).toEqual({ kind: "print", text: "1.2.3\n" });
    for (const word of ["-h", "--help"])
      expect(parseServerOptions([word], serverEnvironment)).toMatchObject({
        kind: "print",
        text: expect.stringMatching(/^Usage: /),
      });
  });

  test("`ciruela-server` has no options other than those of 0.6.12 and the additions listed in this test", () => {
    const known = [
      ...SERVER_OPTIONS.map(({ option }) => option),
      "--version",
      "--check-config",
      "--accept-unlisted",
      "--disable-feature",
      "--override-clock",
      "--scrub-every",
      "--keep-replaced",
      "--record",
      "--mode",
    ];
    const all = defineServerCommand("1.2.3", () => {}).options.map(({ long }) => long ?? "");
    expect(all.filter((long) => !known.includes(long))).toEqual([]);
  });
});
