/** Runs an etcd cluster on loopback, with its default settings. */
import { closeSync, mkdirSync, openSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { until } from "../../support/rig/child-processes.ts";
import { freePort } from "../../support/rig/test-network.ts";
import { prefixCommand } from "./cluster.ts";
import { startBackground, stopProcess } from "./process-usage.ts";
import { slowDiskPrefix } from "./slow-disk.ts";

const START_TIMEOUT_MS = 60_000;

/** Calls `use` with the URL of the first server once all are healthy, and stops them afterwards. */
export async function usingEtcd<T>(
  directory: string,
  servers: number,
  flushMs: number,
  use: (url: string) => Promise<T>,
): Promise<T> {
  const command = prefixCommand(slowDiskPrefix(flushMs), ["etcd"]);
  mkdirSync(directory, { recursive: true });
  const port = await freePort("0.0.0.0");
  const clientUrlOf = (server: number): string => `http://127.0.0.${server}:${port}`;
  const peerUrlOf = (server: number): string => `http://127.0.0.${servers + server}:${port}`;
  const numbers = Array.from({ length: servers }, (_, at) => at + 1);
  const logFile = join(directory, "log");
  const log = openSync(logFile, "a");
  const children = numbers.map((each) =>
    startBackground(command, log, {
      ETCD_NAME: `n${each}`,
      ETCD_DATA_DIR: join(directory, `n${each}`),
      ETCD_INITIAL_CLUSTER: numbers.map((peer) => `n${peer}=${peerUrlOf(peer)}`).join(),
      ETCD_LISTEN_CLIENT_URLS: clientUrlOf(each),
      ETCD_ADVERTISE_CLIENT_URLS: clientUrlOf(each),
      ETCD_LISTEN_PEER_URLS: peerUrlOf(each),
      ETCD_INITIAL_ADVERTISE_PEER_URLS: peerUrlOf(each),
    }),
  );
  closeSync(log);
  function isHealthy(server: number): Promise<boolean> {
    if (children.some(({ exitCode }) => exitCode !== null))
      throw new Error(`etcd has exited:\n${readFileSync(logFile, "utf8").slice(-2_000)}`);
    return fetch(`${clientUrlOf(server)}/health`, { signal: AbortSignal.timeout(5_000) }).then(
      ({ ok }) => ok,
      () => false,
    );
  }
  try {
    for (const each of numbers) await until("etcd is healthy", () => isHealthy(each), START_TIMEOUT_MS);
    return await use(clientUrlOf(1));
  } finally {
    await Promise.all(children.map((each) => stopProcess(each)));
  }
}
