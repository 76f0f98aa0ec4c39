/**
 * `npm run screencast [-- FILE]`: records the README's animation from a real run on three local servers.
 *
 * Each command runs in a pseudo-terminal, and its output keeps its real timing. Only the typing and the pauses between commands are
 * simulated. The script fails if a command exits with an unexpected status, or if the servers end up with the wrong files.
 */
import { spawn } from "node:child_process";
import { once } from "node:events";
import { cpSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { createDemoCluster, type DemoCluster } from "../../adapters/demo/local-cluster.ts";
import { isManualEntry } from "../../adapters/demo/manual-files.ts";
import { digestTree } from "../../adapters/demo/tree-digest.ts";
import { CYAN, GREY, type Recording, renderSvg, WHITE } from "./render-svg.ts";
import { DEFAULT_COLOUR, Terminal } from "./terminal.ts";

const ROOT = join(import.meta.dirname, "../..");
const PROGRAMS = {
  server: join(ROOT, "dist/adapters/daemon/main.js"),
  client: join(ROOT, "dist/adapters/cli/main.js"),
};
const SERVERS = [1, 2, 3];
const SERVER_YAML = `keep-versions: 5
after: [/bin/sh, -c, 'test -s "$CIRUELA_DIR/index.html" || { echo "index.html is missing"; exit 1; }']
`;
const COLUMNS = 96;
const TYPED_WORD_MS = 160;
const PAUSE_MS = 1_800;
const FINAL_PAUSE_MS = 8_000;
const HOOK_FAILED_STATUS = 3;

type OutputChunk = { readonly text: string; readonly afterMs: number };

function paint(colour: number, text: string): string {
  return `\u001b[${colour}m${text}\u001b[${DEFAULT_COLOUR}m`;
}

/** Creates a project with a `build` directory, a project file and `ciruela` in `bin`, and returns its path. */
function createProject(cluster: DemoCluster): string {
  const project = join(cluster.directory, "project");
  mkdirSync(join(project, "bin"), { recursive: true });
  symlinkSync(PROGRAMS.client, join(project, "bin/ciruela"));
  cpSync(join(ROOT, "docs"), join(project, "build"), { recursive: true, filter: isManualEntry });
  const target = {
    hosts: [`${cluster.addressOf(1)}:${cluster.port}`],
    identity: cluster.keyFile,
    source: "build",
    destination: "/site/current",
    confirm: "all",
    git: false,
  };
  writeFileSync(join(project, "ciruela.yaml"), JSON.stringify({ targets: { demo: target } }));
  return project;
}

async function runInTerminal(
  project: string,
  command: string,
  expectedStatus: number,
): Promise<readonly OutputChunk[]> {
  const child = spawn("script", ["-qec", `stty cols ${COLUMNS} rows 30; ${command}`, "/dev/null"], {
    cwd: project,
    env: { PATH: join(project, "bin") + delimiter + process.env["PATH"], HOME: project, TERM: "xterm" },
    stdio: ["pipe", "pipe", "inherit"],
  });
  const startMs = performance.now();
  const chunks: OutputChunk[] = [];
  child.stdout.setEncoding("utf8");
  child.stdout.on("data", (text: string) => chunks.push({ text, afterMs: performance.now() - startMs }));
  const [status] = (await once(child, "close")) as [number | null];
  if (status !== expectedStatus)
    throw new Error(`${command} exited with status ${status}:\n${chunks.map(({ text }) => text).join("")}`);
  return chunks;
}

async function record(cluster: DemoCluster): Promise<Recording> {
  const project = createProject(cluster);
  const terminal = new Terminal(COLUMNS);
  let nowMs = 0;

  /** Types and runs a command, and returns its output. */
  async function show(command: string, comment: string, expectedStatus = 0): Promise<string> {
    terminal.write(paint(CYAN, "$"), nowMs);
    for (const word of command.split(" ")) terminal.write(paint(WHITE, ` ${word}`), (nowMs += TYPED_WORD_MS));
    terminal.write(paint(GREY, `   # ${comment}\r\n`), (nowMs += TYPED_WORD_MS));
    const chunks = await runInTerminal(project, command, expectedStatus);
    for (const { text, afterMs } of chunks) terminal.write(text, nowMs + afterMs);
    nowMs += (chunks.at(-1)?.afterMs ?? 0) + PAUSE_MS;
    return chunks.map(({ text }) => text).join("");
  }

  function writeVersion(text: string): string {
    writeFileSync(join(project, "build/index.html"), `${text}\n`);
    return digestTree(join(project, "build")).digest;
  }

  function expectLive(digest: string): void {
    const stale = SERVERS.find((each) => digestTree(join(cluster.siteOf(each), "current")).digest !== digest);
    if (stale !== undefined) throw new Error(`server ${stale} does not serve the expected version`);
  }

  // The rollback needs an earlier version, which is deployed before the recording starts.
  const first = writeVersion("Version one");
  await runInTerminal(project, "ciruela sync", 0);
  const second = writeVersion("Version two");
  const deployment = await show("ciruela sync", "deploy to every server");
  const [, image] = /([0-9a-f]{8}) to \/site\/current/.exec(deployment) ?? [];
  terminal.write("\r\n", nowMs);
  await show(
    "rm build/index.html && ciruela sync --canary 1,all",
    "a broken build stops at the canary",
    HOOK_FAILED_STATUS,
  );
  expectLive(second);
  terminal.write("\r\n", nowMs);
  await show(`ciruela rollback --from ${image}`, "undo the deployment");
  expectLive(first);

  const title = "Ciruela deploys to three servers, stops a broken version at the canary, and rolls back";
  return { title, columns: COLUMNS, durationMs: nowMs + FINAL_PAUSE_MS, lines: terminal.lines };
}

const cluster = await createDemoCluster(SERVERS.length, {
  namePrefix: "web",
  serverYaml: SERVER_YAML,
  programs: PROGRAMS,
});
try {
  await Promise.all(SERVERS.map((server) => cluster.start(server)));
  const svg = renderSvg(await record(cluster));
  if (svg.includes(cluster.directory)) throw new Error("the recording shows the temporary directory");
  writeFileSync(process.argv[2] ?? join(ROOT, "docs/screencast.svg"), svg);
} finally {
  await cluster.close();
}
