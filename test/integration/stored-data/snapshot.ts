/** The data directories of a server of the last release, as an archive, and the responses that this release gave for them. */
import { execFileSync, spawn } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { collectOutput } from "../../support/rig/child-processes.ts";
import { ClusterRig, type JsonRow, parseJsonRows } from "../../support/rig/cluster-rig.ts";
import { SERVER_PROGRAM } from "../../support/rig/server-config.ts";

export const ARCHIVE = join(import.meta.dirname, "last-release.tar.gz");
export const RESPONSES = join(import.meta.dirname, "last-release.json");
const KEYS = { owner: "test1_ed25519", approver: "test2_ed25519" };
const REMOVED_PATHS = ["/site/deleted", "/site/preview"];
const PATHS = ["/site/edited", "/site/retained", "/prod/current", ...REMOVED_PATHS];
const SETTINGS =
  "keep-versions: 5\nafter: [/bin/sh, -c, exit]\ndirectories:\n  prod: { required-signatures: 2 }\n";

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
  rig.writeFiles(1, [1], { site: {}, prod: {} }, { masterKeys });
  writeFileSync(join(rig.configOf(1), "server.yaml"), SETTINGS);
  const tar = (...args: string[]) => execFileSync("tar", ["-C", rig.path("server-1"), ...args]);

  async function run(line: string, key = "owner"): Promise<readonly JsonRow[]> {
    const words = `--port ${rig.port} ${line} -i ${key} --json ${rig.addressOf(1)}`.split(" ");
    const args = [...flags, join(programs, "cli/main.js"), ...words];
    const result = await collectOutput(
      spawn(process.execPath, args, { cwd: rig.directory, env: rig.environment() }),
    );
    if (result.status !== 0) throw new Error(`${line}\n${result.stdout}${result.stderr}`);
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
    run,
    start: () =>
      rig.run(
        1,
        rig.commandOf(1).flatMap((word) => (word === SERVER_PROGRAM ? server : word)),
      ),
    describePaths: () => Promise.all(PATHS.map(describe)),
    pack: () => tar("-czf", ARCHIVE, "--format=posix", "--numeric-owner", "db", "site", "prod"),
    unpack: () => tar("-xzpf", ARCHIVE, "--no-same-owner"),
  };
}
