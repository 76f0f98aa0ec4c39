/**
 * Misconfigures servers of a closed cluster, and checks that the affected server or its peers report each mistake
 * together with a remedy.
 */
import { chmodSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { clusterKeyOf } from "../../../../adapters/crypto/auth/cluster-key.ts";
import { makeCertificate } from "../../../unit/adapters/net/tls/test-certificates.ts";
import { build } from "../../../support/ensure-built.ts";
import { configureClosedMode, fetchSecurePage } from "../../../support/rig/closed-mode.ts";
import { until } from "../../../support/rig/child-processes.ts";
import { ClusterRig } from "../../../support/rig/cluster-rig.ts";

const [HEALTHY, ALSO_HEALTHY, WITHOUT_KEY, WRONG_KEY, MISCONFIGURED] = [1, 2, 3, 4, 5] as const;
const SERVERS = [HEALTHY, ALSO_HEALTHY, WITHOUT_KEY, WRONG_KEY, MISCONFIGURED];
const OTHER_CLUSTER_KEY = clusterKeyOf(Buffer.alloc(32, 7));
const DAY_MS = 86_400_000;

let rig: ClusterRig;
beforeAll(async () => {
  await build();
  rig = await ClusterRig.create("127.0.184");
  for (const each of SERVERS) rig.configure(each, SERVERS);
  for (const each of [HEALTHY, ALSO_HEALTHY, MISCONFIGURED]) configureClosedMode(rig.configOf(each));
  configureClosedMode(rig.configOf(WRONG_KEY), [OTHER_CLUSTER_KEY]);
  const misconfiguredDir = rig.configOf(MISCONFIGURED);
  const { certificate, key } = await makeCertificate("n5.example.org", { days: -3 });
  writeFileSync(join(misconfiguredDir, "own.pem"), certificate);
  writeFileSync(join(misconfiguredDir, "own-key.pem"), key, { mode: 0o600 });
  writeFileSync(
    join(misconfiguredDir, "server.yaml"),
    "mode: closed\ntls-certificate: own.pem\ntls-key: own-key.pem\n",
  );
  chmodSync(join(misconfiguredDir, "cluster.key"), 0o644);
  writeFileSync(rig.path("clock"), String(DAY_MS));
  await Promise.all(
    SERVERS.map((each) =>
      rig.start(each, ...(each === MISCONFIGURED ? ["--override-clock", rig.path("clock")] : [])),
    ),
  );
});
afterAll(() => rig.close());

type Problem = { readonly about: string; readonly what: string };

async function problemsOf(server: number): Promise<readonly Problem[]> {
  const page =
    server === WRONG_KEY
      ? JSON.parse(
          (await fetchSecurePage(rig.addressOf(server), rig.port, "/status/", OTHER_CLUSTER_KEY)).body,
        )
      : await rig.page(server);
  return (page as { readonly problems: readonly Problem[] }).problems;
}

const keyProblemOf = (server: number): string => `key of ${rig.addressOf(server)}:${rig.port}`;

test.each([
  [
    "a peer without a key",
    HEALTHY,
    keyProblemOf,
    WITHOUT_KEY,
    /without a cluster key.*copy cluster\.key from this server/,
  ],
  [
    "a peer with another key",
    HEALTHY,
    keyProblemOf,
    WRONG_KEY,
    /cluster key that this server does not have: give both/,
  ],
  [
    "its own missing key",
    WITHOUT_KEY,
    keyProblemOf,
    HEALTHY,
    /this server has none: copy cluster\.key from that server/,
  ],
  [
    "its own wrong key",
    WRONG_KEY,
    keyProblemOf,
    HEALTHY,
    /cluster key that this server does not have: give both/,
  ],
  [
    "a key file that other users can read",
    MISCONFIGURED,
    () => "cluster key",
    MISCONFIGURED,
    /cluster\.key:1:1: other users .*: run chmod o= /,
  ],
  [
    "an expired certificate",
    MISCONFIGURED,
    () => "certificate",
    MISCONFIGURED,
    /own\.pem:1:1: expired on .*: replace the certificate and its key/,
  ],
  ["a clock that is a day off", MISCONFIGURED, () => "clocks of peers", MISCONFIGURED, /clock/],
])(
  "a server reports this misconfiguration on its status page and in its log: %s",
  async (_, server, aboutOf, other, expectedText) => {
    const about = aboutOf(other);
    const isReported = async (): Promise<boolean> =>
      (await problemsOf(server)).some((each) => each.about === about && expectedText.test(each.what));
    await until(`server ${server} has the problem "${about}": ${String(expectedText)}`, isReported).catch(
      async (error: unknown) => {
        throw new Error(JSON.stringify(await problemsOf(server), null, 1), { cause: error });
      },
    );
    // The log arrives through a pipe, and can lag behind the status page.
    const loggedSubjects = (): readonly string[] =>
      rig
        .logOf(server)
        .split("\n")
        .slice(0, -1)
        .filter((line) => line.includes('"event":"problem"'))
        .map((line) => (JSON.parse(line) as Problem).about);
    await expect.poll(loggedSubjects).toContain(about);
  },
);
