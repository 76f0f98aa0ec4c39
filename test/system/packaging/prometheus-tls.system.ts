/** Runs the manual's scrape configuration with a real Prometheus, and curl, through the life of a closed cluster. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { parse } from "yaml";
import {
  type ClusterKey,
  clusterKeyOf,
  formatClusterKey,
} from "../../../adapters/crypto/auth/cluster-key.ts";
import { digestOfToken, newToken } from "../../../adapters/crypto/auth/page-token.ts";
import { AUTHORITY_SERVER_NAME, authorityPemOf } from "../../../adapters/net/tls/cluster-authority.ts";
import { build } from "../../support/ensure-built.ts";
import { spawnProcess, until } from "../../support/rig/child-processes.ts";
import { ClusterRig } from "../../support/rig/cluster-rig.ts";

const [OLD, NEW] = [clusterKeyOf(Buffer.alloc(32, 1)), clusterKeyOf(Buffer.alloc(32, 2))];
const TOKEN = newToken();

type Target = { readonly scrapePool: string; readonly health: string; readonly lastError: string };

/** Returns the health of each job. It starts a new Prometheus, because an open connection would hide a failure. */
async function scrape(rig: ClusterRig, server: number): Promise<Record<string, string>> {
  const [yaml = ""] = /^scrape_configs:[^`]*/m.exec(readFileSync("docs/monitoring.md", "utf8")) ?? [];
  const printed = parse(yaml.replaceAll("/etc/prometheus", rig.directory)) as { scrape_configs: object[] };
  const job = {
    ...printed.scrape_configs[0],
    static_configs: [{ targets: [`${rig.addressOf(server)}:${rig.port}`] }],
  };
  const pinned = {
    ...job,
    job_name: "pinned",
    tls_config: { ca_file: rig.path("pinned.pem"), server_name: "ciruela.invalid" },
  };
  writeFileSync(
    rig.path("prometheus.yml"),
    JSON.stringify({ global: { scrape_interval: "3s" }, scrape_configs: [job, pinned] }),
  );
  const address = `${rig.addressOf(9)}:${rig.port}`;
  const prometheus = spawnProcess(
    [
      "prometheus",
      "--config.file=prometheus.yml",
      "--storage.tsdb.path=tsdb",
      `--web.listen-address=${address}`,
    ],
    { cwd: rig.directory },
  );
  let targets: readonly Target[] = [];
  try {
    await until("both jobs have accepted or rejected the certificate", async () => {
      const response = await fetch(`http://${address}/api/v1/targets`).catch(() => null);
      if (response?.ok !== true) return false;
      targets = ((await response.json()) as { data: { activeTargets: typeof targets } }).data.activeTargets;
      return (
        targets.filter(({ health, lastError }) => health === "up" || lastError.includes("x509")).length === 2
      );
    });
  } finally {
    await prometheus.stop("SIGKILL");
  }
  return Object.fromEntries(targets.map(({ scrapePool, health }) => [scrapePool, health]));
}

async function curlStatusOf(rig: ClusterRig, server: number): Promise<number | null> {
  const host = `${AUTHORITY_SERVER_NAME}:${rig.port}`;
  const route = ["--noproxy", "*", "--connect-to", `::${rig.addressOf(server)}:`, "-H", "Host: localhost"];
  const credentials = ["--cacert", rig.path("ciruela.pem"), "--user", `:${TOKEN}`];
  return (await spawnProcess(["curl", "-sSf", ...route, ...credentials, `https://${host}/metrics`]).ended)
    .status;
}

test("Prometheus and curl verify a renewed certificate, a new server and a rotated key", async () => {
  await build();
  const rig = await ClusterRig.create("127.0.108");
  onTestFinished(() => rig.close());
  const readStored = (server: number, name: string): string => {
    const file = join(rig.dbOf(server), name);
    return existsSync(file) ? readFileSync(file, "utf8") : "";
  };
  const writeConfig = (server: number, name: string, text: string): void =>
    writeFileSync(join(rig.configOf(server), name), text, { mode: 0o600 });
  const useKeys = async (server: number, keys: readonly ClusterKey[]): Promise<void> => {
    writeConfig(server, "cluster.key", keys.map(({ secret }) => formatClusterKey(secret)).join(""));
    if (!rig.started.includes(server)) await rig.start(server);
    const expected = (await Promise.all(keys.map(authorityPemOf))).join("");
    await until(
      "the server has saved its authorities",
      () => readStored(server, "authority.pem") === expected,
    );
  };
  const verify = async (server: number) => ({
    ...(await scrape(rig, server)),
    curl: await curlStatusOf(rig, server),
  });
  const onlyAuthority = { ciruela: "up", curl: 0, pinned: "down" };

  for (const server of [1, 2]) {
    rig.configure(server, [1, 2]);
    writeConfig(server, "server.yaml", "mode: closed\n");
    writeConfig(server, "page-tokens.txt", `prometheus metrics ${digestOfToken(TOKEN)}\n`);
  }
  await useKeys(1, [OLD]);
  writeFileSync(rig.path("ciruela.token"), TOKEN);
  writeFileSync(rig.path("ciruela.pem"), readStored(1, "authority.pem"));
  writeFileSync(rig.path("pinned.pem"), readStored(1, "certificate.pem"));
  expect(await verify(1)).toEqual({ ...onlyAuthority, pinned: "up" });

  await rig.stop(1);
  rmSync(join(rig.dbOf(1), "certificate.pem"));
  await rig.start(1);
  expect(await verify(1)).toEqual(onlyAuthority);

  // The new server also has an operator's certificate, with the type of key that Prometheus prefers.
  const request = "req -x509 -newkey rsa:2048 -nodes -subj /CN=web2 -keyout own-key.pem -out own.pem";
  execFileSync("openssl", request.split(" "), { cwd: rig.configOf(2), stdio: "ignore" });
  writeConfig(2, "server.yaml", "mode: closed\ntls-certificate: own.pem\ntls-key: own-key.pem\n");
  await useKeys(2, [OLD]);
  expect(await verify(2)).toEqual(onlyAuthority);

  await useKeys(2, [NEW, OLD]);
  expect(await scrape(rig, 2)).toMatchObject({ ciruela: "up" });
  writeFileSync(rig.path("ciruela.pem"), readStored(2, "authority.pem"));
  expect(await curlStatusOf(rig, 2)).toBe(0);
  await useKeys(2, [NEW]);
  expect(await verify(2)).toEqual(onlyAuthority);

  // The first server stands for a stolen one, which has only the old key.
  writeFileSync(rig.path("ciruela.pem"), readStored(2, "authority.pem"));
  expect(await verify(1)).toEqual({ ciruela: "down", curl: 60, pinned: "down" });
});
