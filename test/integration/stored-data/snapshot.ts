/** A snapshot is an archive of a released server's data directories, with the responses that this release gave for them. */
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { ClusterRig, type JsonRow, parseJsonRows } from "../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../support/rig/server-config.ts";

export const SNAPSHOTS = join(import.meta.dirname, "snapshots");
/** The file of the unfinished upload. It is incompressible, so that the download rate delays it. */
export const LARGE_FILE = createHash("shake256", { outputLength: 1024 * 1024 }).digest();
const KEYS = { owner: "test1_ed25519", approver: "test2_ed25519" };
const REMOVED_PATHS = ["/site/deleted", "/site/preview"];
const DATA_DIRECTORIES = ["db", "site", "prod", "app", "app-versions"];

/**
 * Configures one server. It and its clients run from the directory `programs`. Their clock starts `hours` after a fixed
 * date, so that the data does not age.
 */
export async function createServer(programs: string, hours: number) {
  const offsetMs = Date.UTC(2025, 0, 1, hours) - Date.now();
  const flags = [
    "--import",
    `data:text/javascript,const { now } = Date; Date.now = () => now() + ${offsetMs};`,
  ];
  const rig = await ClusterRig.create("127.66.109");
  const masterKeys = Object.entries(KEYS).map(([name, vector]) => {
    const file = join(import.meta.dirname, "../../support/vectors/keys", vector);
    writeFileSync(rig.path(name), readFileSync(file), { mode: 0o600 });
    return readFileSync(`${file}.pub`, "utf8");
  });
  rig.writeFiles(1, [1], { site: {}, prod: {}, app: {} }, { masterKeys });
  // The page of a version in `/app` determines what its hooks do. `after` waits while the file `hold` exists.
  const check = rig.script('! grep -q rejected "$CIRUELA_DIR/page"');
  const after = rig.script(`echo "$CIRUELA_PATH" >> ${rig.path("hook-runs")}
    while [ -e ${rig.path("hold")} ]; do sleep 0.1; done
    ! grep -q failed "$CIRUELA_DIR/page"`);
  const app = {
    "versions-directory": rig.rootOf(1, "app-versions"),
    "keep-versions": 1,
    check: [check],
    after: [after],
  };
  const settings = {
    "keep-versions": 5,
    after: ["/bin/sh", "-c", "exit"],
    directories: { prod: { "required-signatures": 2 }, app },
  };
  const configure = (more: object) =>
    writeFileSync(join(rig.configOf(1), "server.yaml"), JSON.stringify({ ...settings, ...more }));
  configure({});
  mkdirSync(rig.path("large"));
  writeFileSync(rig.path("large/file"), LARGE_FILE);
  const tar = (...args: string[]) => execFileSync("tar", ["-C", rig.path("server-1"), ...args]);

  function spawnClient(line: string, key = "owner"): ChildProcess {
    const words = `--port ${rig.port} ${line} -i ${key} --json ${rig.addressOf(1)}`.split(" ");
    const args = [...flags, join(programs, "cli/main.js"), ...words];
    return spawn(process.execPath, args, { cwd: rig.directory, env: rig.environment() });
  }

  async function run(line: string, { key = "owner", status = 0 } = {}): Promise<readonly JsonRow[]> {
    const result = await collectOutput(spawnClient(line, key));
    if (result.status !== status) throw new Error(`${line}\n${result.stdout}${result.stderr}`);
    return parseJsonRows(result);
  }

  async function describe(path: string): Promise<object> {
    const log = (await run(`history -d ${path} --all --verify`))
      .filter(({ type }) => type === "event")
      .map(({ action, image, signature, record }) => ({ action, image, signature, record }));
    if (REMOVED_PATHS.includes(path)) return { path, log };
    const { versions } = (await rig.page(1, `/history${path}/`)) as { versions: JsonRow[] };
    return { path, log, versions: versions.map(({ image, signatures }) => ({ image, signatures })) };
  }

  const server = [...flags, join(programs, "daemon/main.js")];
  return {
    rig,
    configure,
    spawnClient,
    run,
    start: () =>
      rig.run(
        1,
        rig.commandOf(1).flatMap((word) => (word === SERVER_PROGRAM ? server : word)),
      ),
    describePaths: (paths: readonly string[]) => Promise.all(paths.map(describe)),
    pack: (archive: string) => tar("-czf", archive, "--format=posix", "--numeric-owner", ...DATA_DIRECTORIES),
    unpack: (archive: string) => tar("-xzpf", archive, "--no-same-owner"),
  };
}
