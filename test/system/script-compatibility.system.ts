/**
 * Checks that a script written for an earlier release gets the same results from this one: exit statuses, stdout, files
 * and every field of every `--json` object. Fields and objects may be added, but none may disappear or change its value
 * or type.
 *
 * The baseline is a cluster and a client built from that release. All servers have `check` and `after` hooks, and each
 * version that the script modifies was signed with a different key. Requires git, the full history and a package
 * registry.
 */
import { spawn } from "node:child_process";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { beforeAll, describe, expect, test } from "vitest";
import { build, COMPILED_ADAPTERS } from "../support/ensure-built.ts";
import { buildRelease, RELEASES } from "../integration/interop/harness/build-old-release.ts";
import { configureClosedMode } from "../support/rig/closed-mode.ts";
import { FakeLegacyServer } from "../support/rig/legacy/fake-server.ts";
import { type ProcessResult, collectOutput } from "../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig, type JsonRow, parseJsonRows } from "../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../support/rig/server-config.ts";
import { findIncompatibleFields } from "./rig/json-compatibility.ts";

/** This release has no closed mode, hooks or history, so it runs only the other parts of the script. */
const [FIRST_RELEASE] = RELEASES;
const NEEDS_HOOKS_OR_HISTORY = /^(?:rollback|history|diff)|refused|failing/;
/** The clients of all later releases print `removed`, so no client can agree with both. */
const CHANGED_AFTER_FIRST = [
  String.raw`patch --remove /page --dry-run: .output was "missing  /page\n", and is "removed  /page\n"`,
];
const PATH = "/site/current";
/**
 * Fields that are non-deterministic with two servers, because receipts can arrive in either order, directly or
 * forwarded, and the second server can fetch data from the client or from its peer.
 */
const RACY_FIELDS = [
  "host",
  "hostname",
  "forwarded",
  "hooks",
  "received",
  "accepted",
  "waiting_for",
  "servers",
  "bytes",
  "sent_bytes",
];
const TIMEOUT_MS = 1_800_000;

/** A command and its expected exit status against our servers and against ciruela 0.6.12. Null skips it for 0.6.12. */
type ScriptStep = readonly [command: string, status: number, statusWithOld: number | null];
/** Groups of commands. Each group starts from a fresh version, preceded by two older ones if it tests rollback. */
const SCRIPT: readonly (readonly ScriptStep[])[] = [
  [["put-file -s local -f /rates", 0, 0]],
  [["put-file -s local -f /rates --json", 0, 0]],
  [["edit -f /rates", 0, 0]],
  [
    ["edit -f /missing", 3, 3],
    ["patch --remove /page --dry-run", 0, 0],
    ["patch --remove /page --dry-run --json", 0, 0],
    ["patch --remove /page --trusted-keys key.pub", 65, 65],
    ["ls --json", 0, 0],
    ["cat -f /rates --json", 0, 0],
    ["status --json", 0, null],
    ["audit --json", 0, null],
    ["edit -f /rates --json", 0, 0],
  ],
  [["patch --put local:/new --remove /page", 0, 0]],
  [["patch --put local:/new --json", 0, 0]],
  [["rollback", 0, 3]],
  [
    ["history --json", 0, null],
    ["diff --json", 0, null],
    ["rollback --dry-run", 0, 3],
    ["rollback --dry-run --json", 0, 3],
    ["rollback --json", 0, 3],
  ],
  [
    [`sync --replace good:${PATH} --confirm all --json`, 0, 0],
    ["sync --replace refused:/site/refused --json", 3, null],
    ["sync --replace failing-1:/site/failing --json", 3, null],
    ["sync --replace failing-2:/site/failing --json", 3, null],
    ["history -d /site/failing --json", 0, null],
  ],
];

type StepOutcome = {
  step: string;
  status: number | null;
  output: string | readonly JsonRow[];
  files: unknown;
};
/**
 * The program directory to use for the client and for each server. A null `servers` selects a mock of ciruela 0.6.12.
 */
type ReleaseMix = {
  readonly mode: string;
  readonly client: string;
  readonly servers: readonly string[] | null;
};

async function startServers(rig: ClusterRig, mode: string, servers: readonly string[]): Promise<void> {
  const masterKeys = [rig.publicKey, rig.newKey("ci").publicLine];
  const hook = (file: string): string => `[sh, -c, 'echo looking for ${file}; test ! -e {}/${file}']`;
  const settings = `keep-versions: 2\ncheck: ${hook("refuse")}\nafter: ${hook("fail")}\n`;
  for (const [at, programs] of servers.entries()) {
    const server = at + 1;
    rig.writeFiles(
      server,
      servers.map((_, peer) => peer + 1),
      { site: {} },
      { masterKeys },
    );
    if (mode === "closed") configureClosedMode(rig.configOf(server));
    writeFileSync(join(rig.configOf(server), "server.yaml"), settings, { flag: "a" });
    const program = join(programs, "daemon/main.js");
    await rig.run(
      server,
      rig.commandOf(server).map((word) => (word === SERVER_PROGRAM ? program : word)),
    );
  }
}

/** Replaces values that vary between runs, such as paths, ports, keys and times, with placeholders. */
function normalizeOutput(rig: ClusterRig, text: string): string {
  return (
    text
      .replaceAll(rig.directory, "DIR")
      .replace(/DIR\/tmp\/[\w-]+/g, "TMP")
      // JSON keys may identify a server by either name or address.
      .replace(/"n(\d)":/g, (_, server) => `"${rig.addressOf(Number(server))}":`)
      .replaceAll(`:${rig.port}`, ":PORT")
      .replace(/(?<="cluster_id":")\w+/g, "CLUSTER")
      .replace(/ssh-ed25519 [\w+/=]+|SHA256:[\w+/=]+/g, "KEY")
      .replace(/\d{4}-\d\d-\d\dT[\d:.]+Z/g, "TIME")
  );
}

async function runScript(
  script: typeof SCRIPT,
  { mode, client, servers }: ReleaseMix,
): Promise<readonly StepOutcome[]> {
  const rig = await ClusterRig.create("127.0.231");
  const legacyServer = servers === null ? await FakeLegacyServer.listen(rig.addressOf(1), rig.port) : null;
  try {
    if (servers === null) rig.newKey("ci");
    else await startServers(rig, mode, servers);
    writeFileTree(rig.directory, {
      local: "local",
      "key.pub": rig.publicKey,
      "good/rates": "2",
      "refused/refuse": "1",
    });
    writeFileTree(rig.directory, { "failing-1/fail": "1", "failing-2/fail": "22" });
    const env = rig.environment({ CIRUELA_EDITOR: rig.script('echo edited > "$1"') });
    const run = (key: string, step: string): Promise<ProcessResult> => {
      const path = /^sync| -d /.test(step) ? [] : ["-d", PATH];
      const args = [...step.split(" "), ...path, "-i", rig.path(key), rig.addressOf(1)];
      const all = [join(client, "cli/main.js"), "--port", String(rig.port), ...args];
      return collectOutput(
        spawn(process.execPath, all, { cwd: rig.directory, env, stdio: ["ignore", "pipe", "pipe"] }),
      );
    };
    const outcomes: StepOutcome[] = [];
    for (const [at, group] of script.entries()) {
      const usesHistory = group.some(([step]) => step.startsWith("rollback"));
      for (const version of usesHistory ? ["oldest", "before", "present"] : ["present"]) {
        rmSync(rig.path("source"), { recursive: true, force: true });
        writeFileTree(rig.path("source"), { page: `${version} ${at}`, rates: "1" });
        expect(await run("ci", `sync --replace source:${PATH} --confirm all`)).toMatchObject({ status: 0 });
      }
      for (const [step, inCluster, withLegacy] of group) {
        const status = legacyServer === null ? inCluster : withLegacy;
        if (status === null) continue;
        const result = await run("key", step);
        expect.soft(result.status, `${step}: ${result.stderr}`).toBe(status);
        const stdout = normalizeOutput(rig, result.stdout);
        const output = step.endsWith("--json")
          ? parseJsonRows({ stdout })
          : stdout.replace(/\d+ servers/, "N servers");
        const files = legacyServer?.tree(PATH) ?? readFileSync(join(rig.rootOf(1), "current/rates"), "utf8");
        outcomes.push({ step, status: result.status, output, files });
      }
    }
    return outcomes;
  } finally {
    legacyServer?.close();
    await rig.close();
  }
}

function differences(
  baseline: readonly StepOutcome[],
  current: readonly StepOutcome[],
  racy: readonly string[] = [],
): readonly string[] {
  return baseline.flatMap((outcome, at) =>
    findIncompatibleFields(outcome, current[at], racy).map((lost) => `${outcome.step}: ${lost}`),
  );
}

beforeAll(build);

describe.each(RELEASES)("compatibility with release %s", (commit) => {
  const isFirst = commit === FIRST_RELEASE;
  const script = SCRIPT.map((group) =>
    group.filter(([step]) => !isFirst || !NEEDS_HOOKS_OR_HISTORY.test(step)),
  ).filter((group) => group.length > 0);
  let released: string;
  const baselines = new Map<string, readonly StepOutcome[]>();
  beforeAll(async () => {
    const built = await buildRelease(commit);
    if (!built.ok) throw new Error(built.why);
    released = built.programs;
  }, 600_000);

  const mixes: readonly [mode: string, client: string, servers: readonly string[]][] = [
    ["open", "current", ["current"]],
    ["open", "current", ["released"]],
    ["open", "released", ["current"]],
    ["open", "current", ["released", "current"]],
    ["closed", "current", ["released", "current"]],
    ["closed", "current", ["current", "released"]],
  ];

  test.each(mixes.filter(([mode]) => !isFirst || mode === "open"))(
    "produces the same results in %s mode with a %s client and servers %j",
    async (mode, client, servers) => {
      const programsOf = (role: string): string => (role === "released" ? released : COMPILED_ADAPTERS);
      const key = `${mode} ${servers.length}`;
      const baseline =
        baselines.get(key) ??
        (await runScript(script, { mode, client: released, servers: servers.map(() => released) }));
      baselines.set(key, baseline);
      const current = await runScript(script, {
        mode,
        client: programsOf(client),
        servers: servers.map(programsOf),
      });
      expect(differences(baseline, current, servers.length > 1 ? RACY_FIELDS : [])).toEqual(
        isFirst && client === "current" ? CHANGED_AFTER_FIRST : [],
      );
    },
    TIMEOUT_MS,
  );

  test(
    "produces the same results against a mock of a ciruela 0.6.12 server",
    async () => {
      const run = (client: string) => runScript(script, { mode: "open", client, servers: null });
      expect(differences(await run(released), await run(COMPILED_ADAPTERS))).toEqual(
        isFirst ? CHANGED_AFTER_FIRST : [],
      );
    },
    TIMEOUT_MS,
  );
});
