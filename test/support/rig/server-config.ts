/** Writes configuration files for a real test server, and builds its command line. */
import { existsSync, mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { COMPILED_ADAPTERS } from "../ensure-built.ts";

export const CLIENT_WITHOUT_KOFFI = join(
  COMPILED_ADAPTERS,
  "../../test/support/rig/client-without-koffi.cjs",
);
/** The Vitest project `portable` sets the variable, so that clients use the portable adapter against ordinary servers. */
export const CLIENT_PROGRAM =
  process.env["CIRUELA_TEST_HIDE_KOFFI"] === undefined
    ? join(COMPILED_ADAPTERS, "cli/main.js")
    : CLIENT_WITHOUT_KOFFI;
export const SERVER_PROGRAM = join(COMPILED_ADAPTERS, "daemon/main.js");

/** The settings of one `configs/NAME.yaml` file. */
export type DirectoryOptions = {
  readonly appendOnly?: boolean;
  readonly levels?: number;
  /** Additional lines of YAML to append. */
  readonly more?: string;
};

export type TestServerConfig = {
  /** Public keys for `master.key`, one line each. */
  readonly masterKeys: readonly string[];
  readonly namedKeys?: Readonly<Record<string, readonly string[]>>;
  /** The peer addresses for `peers.txt`. */
  readonly peers: readonly string[];
  readonly directories: Readonly<Record<string, DirectoryOptions & { readonly directory: string }>>;
};

/**
 * Writes a server's configuration directory, replacing any existing directory configurations, and creates the base
 * directories.
 */
export function writeConfig(configDirectory: string, config: TestServerConfig): void {
  const linesOf = (lines: readonly string[]): string => lines.map((line) => `${line.trim()}\n`).join("");
  rmSync(join(configDirectory, "configs"), { recursive: true, force: true });
  mkdirSync(join(configDirectory, "configs"), { recursive: true });
  writeFileSync(join(configDirectory, "master.key"), linesOf(config.masterKeys));
  if (config.namedKeys !== undefined) mkdirSync(join(configDirectory, "keys"), { recursive: true });
  for (const [name, keys] of Object.entries(config.namedKeys ?? {}))
    writeFileSync(join(configDirectory, `keys/${name}.key`), linesOf(keys));
  writeFileSync(join(configDirectory, "peers.txt"), linesOf(config.peers));
  for (const [name, each] of Object.entries(config.directories)) {
    const { directory, appendOnly = false, levels = 1, more = "" } = each;
    mkdirSync(directory, { recursive: true });
    const text = `directory: ${JSON.stringify(directory)}\nappend-only: ${appendOnly}\nnum-levels: ${levels}\n${more}`;
    writeFileSync(join(configDirectory, `configs/${name}.yaml`), text);
  }
}

export type ServerLaunchOptions = {
  readonly config: string;
  readonly db: string;
  readonly host: string;
  readonly port: number;
  /** The server's number, from which its machine ID and host name are derived. */
  readonly number: number;
};

export function serverCommand({ config, db, host, port, number }: ServerLaunchOptions): readonly string[] {
  const locationArgs = ["-c", config, "--db-dir", db, "--host", host, "--port", String(port)];
  const identityArgs = ["--override-machine-id", machineOf(number), "--override-hostname", `n${number}`];
  // Only a server on loopback may run without a key by default.
  const isExposed = !/^(?:127\.|::1$)/.test(host) && !existsSync(join(config, "cluster.key"));
  return [
    process.execPath,
    SERVER_PROGRAM,
    ...locationArgs,
    ...identityArgs,
    ...(isExposed ? ["--mode", "open"] : []),
  ];
}

export function machineOf(number: number): string {
  return String(number).padStart(32, "0");
}
