/**
 * Golden tests of the client's concise output on a pseudo-terminal, and of the lines that scripts parse in the same
 * situations.
 *
 * The tests share one cluster of real servers and must run in order: a failed deployment names the version that an
 * earlier test left live.
 */
import type { ChildProcess } from "node:child_process";
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { lookUpHostnames } from "../../../../adapters/client/upload/post-upload-queries.ts";
import type { Address } from "../../../../kernel/core/model/ids.ts";
import { build } from "../../../support/ensure-built.ts";
import { collectOutput, type Environment, until } from "../../../support/rig/child-processes.ts";
import { writeFileTree, ClusterRig } from "../../../support/rig/cluster-rig.ts";
import { finalScreen } from "../../../support/rig/terminal-emulator.ts";
import { machineOf } from "../../../support/rig/server-config.ts";
import { ClusterAccess } from "../../../../adapters/client/connection/cluster-access.ts";

const SERVERS = [1, 2, 3] as const;
const PATH = "/site/current";
const TIMEOUT_MS = 120_000;
const SCRIPT_MODES = ["pipe", "--plain"] as const;

type OutputMode = "terminal" | (typeof SCRIPT_MODES)[number];
type CommandOutput = { readonly status: number | null; readonly text: string; readonly raw: string };

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.235");
  // The check hook rejects a version only after it has started on all three servers, so that each server reports its
  // own failure.
  const check = rig.script(`
    while [ -e "${rig.path("hold")}" ]; do sleep 0.05; done
    [ -e "$CIRUELA_DIR/broken" ] || exit 0
    touch "${rig.path("checks")}/$$"
    while [ "$(ls "${rig.path("checks")}" | wc -l)" -lt 3 ]; do sleep 0.05; done
    echo "index.html is missing or empty"; exit 1
  `);
  const after = rig.script('[ ! -e "$CIRUELA_DIR/unhealthy" ] || { echo "health check failed"; exit 3; }');
  for (const server of SERVERS) {
    rig.configure(server, SERVERS);
    const settings = `check: [${check}]\nafter: [${after}]\nkeep-versions: 3\n`;
    writeFileSync(join(rig.configOf(server), "server.yaml"), settings);
  }
  await rig.startAll(SERVERS.length);
  const knowsPeers = async (server: number): Promise<boolean> => {
    const peers = (await rig.page(server, "/cluster/configs/")) as Record<string, { configs: string[] }>;
    return Object.values(peers).filter(({ configs }) => configs.length > 0).length === 2;
  };
  for (const server of SERVERS) await until("the servers know each other", () => knowsPeers(server));
}, TIMEOUT_MS);
afterAll(() => rig.close());

/**
 * Masks output that depends on timing or on this machine. Also replaces addresses, which the client prints when a name
 * lookup times out.
 */
function normalise(text: string): string {
  return text
    .replaceAll(rig.path("build"), "./build")
    .replaceAll(String(rig.port), "PORT")
    .replace(/^ {2}(\S+) +(live|unreachable)/gm, "  $1  $2")
    .replace(/127\.0\.235\.(\d)(?!:)/g, "n$1")
    .replace(/(?:^ {2}n\d {2}.*\n)+/gm, (rows) => `${rows.trimEnd().split("\n").toSorted().join("\n")}\n`)
    .replace(/ \(last seen [^)]*\)/g, "")
    .replace(/(?:just now|\d+ (?:second|minute)s? ago)( {2,})?/g, (_, gap?: string) =>
      gap ? "AGE  " : "AGE",
    )
    .replace(/DEPLOYED +/, "DEPLOYED  ")
    .replace(/in (?:\d+ min )?[\d.]+ s/g, "in TIME")
    .replace(/\(\d+ B uploaded\)/, "(SIZE uploaded)");
}

function start(mode: OutputMode, args: readonly string[], environment: Environment = {}): ChildProcess {
  if (mode === "pipe") return rig.spawnClient(args);
  return rig.spawnAtTerminal([...args, ...(mode === "terminal" ? [] : [mode])], {
    TERM: "xterm",
    ...environment,
  });
}

async function finish(client: ChildProcess): Promise<CommandOutput> {
  const { status, stdout, stderr } = await collectOutput(client);
  return { status, text: normalise(finalScreen(stdout + stderr)), raw: stdout };
}

function run(mode: OutputMode, args: readonly string[], environment?: Environment): Promise<CommandOutput> {
  return finish(start(mode, args, environment));
}

function syncArgs(files: Readonly<Record<string, string>>, ...more: readonly string[]): readonly string[] {
  for (const directory of ["build", "checks"]) rmSync(rig.path(directory), { recursive: true, force: true });
  mkdirSync(rig.path("checks"));
  return rig.signed(
    "sync",
    "--replace",
    `${writeFileTree(rig.path("build"), files)}:${PATH}`,
    ...more,
    rig.addressOf(1),
  );
}

/** Runs a command, and blocks the servers' check hooks until its output matches `awaited`. */
async function runWithBlockedHooks(
  mode: OutputMode,
  args: readonly string[],
  awaited: RegExp,
): Promise<CommandOutput> {
  writeFileSync(rig.path("hold"), "");
  const client = start(mode, args);
  const finished = finish(client);
  let output = "";
  for (const stream of [client.stdout, client.stderr])
    stream?.on("data", (chunk) => (output += String(chunk)));
  await until(`the output matches ${awaited}`, () => awaited.test(output));
  rmSync(rig.path("hold"));
  return finished;
}

test(
  "`status` reports that all servers are reachable and nothing is deployed on a new cluster",
  async () => {
    expect((await run("terminal", ["status", rig.addressOf(1)])).text).toMatchInlineSnapshot(`
    "Cluster: 3 of 3 servers reachable, traffic not encrypted

    Nothing is deployed. Use \`ciruela sync\` to deploy a directory.
    "
  `);
  },
  TIMEOUT_MS,
);

test(
  "prints a summary with each server's state after a successful deployment",
  async () => {
    for (const mode of SCRIPT_MODES) {
      const { status, text } = await run(mode, syncArgs({ page: mode }));
      expect(status, text).toBe(0);
      expect(text).toMatch(/^Ciruela \S+: read 1 private key, listing public:$/m);
      expect(text).toMatch(/^Done [0-9a-f]{8}\. Indexed 1 dirs, 1 files, 0 symlinks /m);
      expect(text).toMatch(/^safe to disconnect: \d servers hold all blocks of [0-9a-f]{64}$/m);
      expect(text).toMatch(/^Upload to \S+:\/site\/current: fetched from .+, .+, .+ in [\d.]+s$/m);
      expect(text).toMatch(/\nDeployed [0-9a-f]{8} to \/site\/current on 3 of 3 servers\.\n$/);
    }
    const concise = await run("pipe", syncArgs({ page: "concise" }, "--concise"));
    expect(concise.text).toMatch(
      /^Scanned .*\n(?: {2}n\d {2}live\n){3}Deployed .* on 3 of 3 servers in TIME .*\n$/,
    );
    const { status, text, raw } = await run("terminal", syncArgs({ page: "first" }));
    expect(text).toMatchInlineSnapshot(`
    "Scanned ./build: 1 file, 5 B. Signed by key.
      n1  live
      n2  live
      n3  live
    Deployed fba37d84 to /site/current on 3 of 3 servers in TIME (SIZE uploaded).
    "
  `);
    expect(status).toBe(0);
    expect(raw).toContain("\u001b[32mDeployed\u001b[39m");
  },
  TIMEOUT_MS,
);

test(
  "the client fetches the host name of a server that it knows only by its address",
  async () => {
    const server = {
      machine: machineOf(2),
      address: `${rig.addressOf(2)}:${rig.port}` as Address,
      hostname: null,
    };
    await until(
      "n2 is named",
      async () =>
        (await lookUpHostnames({ holders: [server], missing: [] }, new ClusterAccess(rig.port)))[0]
          ?.hostname === "n2",
    );
    expect(
      await lookUpHostnames(
        { holders: [{ ...server, machine: machineOf(3) }], missing: [] },
        new ClusterAccess(rig.port),
      ),
    ).toEqual([]);
  },
  TIMEOUT_MS,
);

test(
  "prints the hook's output and the live version when the check hook rejects a deployment",
  async () => {
    const everyServer = ["-m", rig.addressOf(2), rig.addressOf(3)];
    const { status, text, raw } = await run("terminal", syncArgs({ broken: "" }, ...everyServer), {
      TERM: "dumb",
    });
    // A dumb terminal cannot erase the progress lines that a slow run prints.
    expect(text.replace(/^\(3 hosts\).*\n(?: {2}.*\n)+/gm, "")).toMatchInlineSnapshot(`
      "Scanned ./build: 1 file, 0 B. Signed by key.
      The check hook failed on n1, n2 and n3 (exit code 1):
          index.html is missing or empty
      Error: 97840e41 was not deployed to /site/current: the check hook failed on n1, n2 and n3 (exit code 1). /site/current is still serving fba37d84. Fix the cause and run the command again.
      "
    `);
    expect(status).toBe(3);
    expect(raw).not.toContain("\u001b");
    for (const mode of SCRIPT_MODES) {
      const plain = await run(mode, syncArgs({ broken: mode }, ...everyServer));
      expect(plain.status, plain.text).toBe(3);
      expect(plain.text).toMatch(
        /^Upload error: network error: some hosts rejected the download\. .*, aborted by \S+: check_refused/m,
      );
      // A slow run also lists each server's problems, which quote the output of the previous rejection.
      const ownLines = plain.text.replace(/; hooks of \S+: .*/g, "");
      expect(ownLines.split("index.html is missing or empty"), plain.text).toHaveLength(2);
      expect(plain.text).toMatch(
        /\nerror: \w{8} was not deployed to \/site\/current: the check hook failed on n1, n2 and n3 \(exit code 1\)\. \/site\/current is still serving \w{8}\.\n$/,
      );
    }
  },
  TIMEOUT_MS,
);

test(
  "prints the hook's output and the live version when a canary rollout fails",
  async () => {
    const { status, text, raw } = await run("terminal", syncArgs({ unhealthy: "" }, "--canary", "1,all"), {
      NO_COLOR: "1",
    });
    expect(text).toMatchInlineSnapshot(`
      "Canary rollout of /site/current: n1 first, then all other servers.
      Scanned ./build: 1 file, 0 B. Signed by key.
      The after hook failed on n1 (exit code 3):
          health check failed
      Error: the rollout of 23715ce9 to /site/current was cancelled: the after hook failed on n1 (exit code 3). /site/current is still serving fba37d84. Fix the cause and run the command again.
      "
    `);
    expect(status).toBe(3);
    expect(raw).not.toContain("\u001b[31m");
    const retry = (...more: readonly string[]): Promise<CommandOutput> =>
      run("terminal", rig.signed("release", "retry", "-d", PATH, "--dry-run", ...more, rig.addressOf(1)));
    // Wait until the table has a single row, because `release retry` fails while a server is still downloading.
    const overview = async (): Promise<string> =>
      (await run("terminal", ["status", "-d", PATH, rig.addressOf(1)])).text;
    await until("every server has reverted", async () =>
      /SERVERS\n.* fba37d84 .* 3 of 3\n\n/.test(await overview()),
    );
    expect((await overview()).split("\n").at(-2)).toBe(
      "The last rollout to /site/current (23715ce9, started AGE) was reverted. Its after hook failed on n1.",
    );
    const [atOnce, inSteps] = await Promise.all([retry(), retry("--canary", "1,all")]);
    expect(atOnce.text).toMatch(
      /^Warning: \/site\/current: the failed rollout of 23715ce9 had canary steps, .* add --canary 1,all\nDry run: would redeploy 23715ce9 /,
    );
    expect(inSteps.text).toMatch(/^Dry run: would redeploy 23715ce9 /);
    for (const mode of SCRIPT_MODES) {
      const plain = await run(mode, syncArgs({ unhealthy: mode }, "--canary", "1,all"));
      expect(plain.status, plain.text).toBe(3);
      expect(plain.text).toMatch(
        /^Upload error: .*Overall progress: \S+:\/site\/current: fetched from .*canary_failed/m,
      );
    }
  },
  TIMEOUT_MS,
);

test(
  "rollback accepts the short ID that sync printed, and warns before it undoes a rollback",
  async () => {
    const deploy = async (page: string): Promise<CommandOutput> => run("terminal", syncArgs({ page }));
    const older = /^Deployed (\w+)/m.exec((await deploy("older")).text)?.[1] ?? "";
    await deploy("newer");
    const rollback = async (...more: readonly string[]): Promise<string> =>
      (await run("terminal", rig.signed("rollback", "-d", PATH, ...more, rig.addressOf(1)))).text;
    expect(await rollback()).toMatchInlineSnapshot(`
    "Rolling back /site/current from 2bb8d80b to b26a36c8 (deployed AGE by key).
      n1  live
      n2  live
      n3  live
    Note: to undo this rollback, use --to 2bb8d80b.
    Rolled back /site/current to b26a36c8 on 3 of 3 servers in TIME.
    "
  `);
    const piped = await run(
      "pipe",
      rig.signed("rollback", "-d", PATH, "--dry-run", "--concise", rig.addressOf(1)),
    );
    expect(piped.text).toMatch(
      /^Warning: \/site\/current: 2bb8d80b has already been rolled back, so this rollback restores 2bb8d80b; /m,
    );
    expect(piped.text).toContain("Dry run: would roll back /site/current from b26a36c8 to 2bb8d80b ");
    expect(piped.text.match(/Warning:/g)).toHaveLength(1);
    expect(await rollback("--to", older)).toBe(
      `${PATH}: ${older} is already the current version: nothing to do\n`,
    );
    // If an upload has brought the version back, the rollback would restore a reverted build. A terminal would ask.
    await deploy("newer");
    const reverted = await run(
      "pipe",
      rig.signed("rollback", "-d", PATH, "--dry-run", "--concise", rig.addressOf(1)),
    );
    expect(reverted.text).toMatch(/^Warning: .*reverted/m);
    expect(reverted.text.match(/Warning:/g)).toHaveLength(1);
  },
  TIMEOUT_MS,
);

test(
  "sync, status and history report a server that is down",
  async () => {
    await rig.stop(3);
    for (const mode of SCRIPT_MODES) {
      const args = syncArgs({ page: `down ${mode}` }, "--confirm", "2", "--print-progress", "100ms");
      const plain = await runWithBlockedHooks(mode, args, /Progress of .*, 3 servers left: /);
      expect(plain.status, plain.text).toBe(0);
      expect(plain.text).toMatch(
        /^Upload to \S+:\/site\/current: fetched from .+, .+ \(out of 3 hosts\), confirmed by 2 hosts/m,
      );
    }
    const { status, text } = await runWithBlockedHooks(
      "terminal",
      syncArgs({ page: "down" }, "--confirm", "2"),
      /Waiting for \S+: unreachable/,
    );
    expect(text).toMatchInlineSnapshot(`
    "Scanned ./build: 1 file, 4 B. Signed by key.
      n1  live
      n2  live
      n3  unreachable; it will catch up when it returns
    Deployed bc1fe63b to /site/current on 2 of 3 servers in TIME (SIZE uploaded).
    "
  `);
    expect(status).toBe(0);
    const history = ["history", "-d", PATH, rig.addressOf(1)];
    const [overview, table, lines] = await Promise.all([
      run("terminal", ["status", rig.addressOf(1)]),
      run("terminal", history),
      run("pipe", history),
    ]);
    expect(overview.text).toMatchInlineSnapshot(`
    "Cluster: 2 of 3 servers reachable, traffic not encrypted

    PATH           VERSION   DEPLOYED  BY   SERVERS
    /site/current  bc1fe63b  AGE  key  2 of 3

    n3 is unreachable. Check that it is running and that port PORT is open.
    Voters of /site: n1, n2 and n3 (automatic).
    Warning: one more failure would block conditional changes of /site (2 of 3 voters available; missing: n3): start the missing voters, or replace them in peers.txt.
    "
  `);
    expect(table.text).toMatch(/^TIME \(UTC\) +EVENT +VERSION +FILES +BY +SERVERS\b/);
    expect(table.text).toMatch(/^[\d :-]+ deployed +bc1fe63b +current +key +2 of 3/m);
    expect(table.text).toMatch(/\n\/site\/current is serving \w{8} on 2 of 3 servers\.\n$/);
    expect(lines.text).toMatch(/^[0-9a-f]{64} {2}present .* on 2 of 3 servers$/m);
  },
  TIMEOUT_MS,
);

test(
  "rollback names only the actual cause when the target version does not exist",
  async () => {
    const [path, host] = ["/site/single", rig.addressOf(1)];
    const source = writeFileTree(rig.path("single"), { page: "only" });
    expect(
      (await run("pipe", rig.signed("sync", "--replace", `${source}:${path}`, "--confirm", "2", host)))
        .status,
    ).toBe(0);
    const [previous, unknown, plain] = await Promise.all([
      run("terminal", rig.signed("rollback", "-d", path, host)),
      run("terminal", rig.signed("rollback", "-d", path, "--to", "0000", host)),
      run("pipe", rig.signed("rollback", "-d", path, host)),
    ]);
    expect([previous.status, unknown.status, plain.status]).toEqual([3, 3, 3]);
    expect(previous.text).toBe(
      "Error: /site/single: no previous version was kept: deploy the version that you want with `ciruela sync`; a server has earlier versions of a path only after it has received a second deployment, and `keep-versions` in server.yaml sets how many are kept\n",
    );
    expect(unknown.text).toBe(
      'Error: /site/single: version "0000" is not in the history of this path: list the versions with `ciruela history`\n',
    );
    expect(plain.text).toContain("/site/single: no_such_version: ");
  },
  TIMEOUT_MS,
);
