/**
 * Breaks a cluster of three closed servers in one way at a time, and checks that `ciruela doctor` names that cause and
 * nothing else. `ciruela-server init` configures the servers, which run in private network and mount namespaces.
 * Requires root and the Debian packages `iproute2`, `nftables` and `util-linux`.
 */
import { execFileSync } from "node:child_process";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterEach, beforeAll, beforeEach, expect, test } from "vitest";
import { newKeyPair } from "../../adapters/crypto/ssh-keys/generate-key-pair.ts";
import { build } from "../support/ensure-built.ts";
import {
  type RunningProcess,
  spawnProcess,
  until,
  waitUntilListening,
} from "../support/rig/child-processes.ts";
import { type JsonRow, parseJsonRows } from "../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM, machineOf, SERVER_PROGRAM } from "../support/rig/server-config.ts";

const WAIT = { timeout: 45_000, interval: 1_000 };
const SERVERS = [1, 2, 3];
const SHELL_FUNCTIONS = `
ciruela() { "${process.execPath}" "${CLIENT_PROGRAM}" "$@"; }
server() { "${process.execPath}" "${SERVER_PROGRAM}" "$@"; }
block() { nft "add table ip t; add chain ip t c { type filter hook input priority 0; }; add rule ip t c $*"; }
`;

let home = "";
let namespaces: RunningProcess;
const servers: RunningProcess[] = [];
const inside = (): readonly string[] => [
  "nsenter",
  "-t",
  `${namespaces.pid}`,
  "--net",
  "--mount",
  `--wd=${home}`,
];
const environment = () => ({
  PATH: process.env["PATH"],
  HOME: home,
  CIRUELA_KEY: readFileSync(join(home, "key"), "utf8"),
});

function shell(script: string): string {
  const args = [...inside().slice(1), "sh", "-ec", SHELL_FUNCTIONS + script];
  return execFileSync("nsenter", args, { encoding: "utf8", env: environment(), stdio: "pipe" });
}

beforeAll(async () => {
  await build();
});

beforeEach(async () => {
  home = mkdtempSync(join(tmpdir(), "ciruela-doctor-"));
  for (const name of ["key", "other"]) {
    const pair = newKeyPair(`${name}@ci`);
    writeFileSync(join(home, name), pair.private, { mode: 0o600 });
    writeFileSync(join(home, `${name}.pub`), `${pair.public.trim()}\n`);
  }
  namespaces = spawnProcess(["unshare", "--net", "--mount", "sh", "-c", "echo ready; exec sleep 3600"]);
  await until("the namespaces exist", () => namespaces.log() === "ready\n");
  shell(`
    ip link set lo up
    printf '127.0.0.%s web%s\\n' 1 1 2 2 3 3 > hosts; mount --bind hosts /etc/hosts
    server init -c 1 --deploy-key key.pub --directory site1 web1 web2 web3
    for n in 2 3; do cp -a 1 $n; sed -i "s/site1/site$n/" $n/configs/site.yaml; done
    mkdir site1 site2 site3 db1 db2 db3`);
});

afterEach(async () => {
  await Promise.all([...servers.splice(0), namespaces].map((each) => each.stop("SIGKILL")));
  rmSync(home, { recursive: true });
});

/** Starts the servers. `third` holds more options for web3, or is null to leave it stopped. */
async function startServers(third: readonly string[] | null = []): Promise<void> {
  for (const n of third === null ? [1, 2] : SERVERS) {
    const identity = ["--override-hostname", `web${n}`, "--override-machine-id", machineOf(n)];
    const options = ["-c", `${n}`, "--db-dir", `db${n}`, "--host", `127.0.0.${n}`, ...identity];
    servers.push(
      spawnProcess([
        ...inside(),
        process.execPath,
        SERVER_PROGRAM,
        ...options,
        ...(n === 3 ? (third ?? []) : []),
      ]),
    );
  }
  for (const each of servers) expect(await waitUntilListening(each, 60_000), each.log()).toBe(true);
}

/** Runs `doctor`, and returns its exit status with one line for each finding. */
async function doctor(...args: readonly string[]): Promise<readonly [number | null, ...string[]]> {
  const command = [...inside(), process.execPath, CLIENT_PROGRAM, "doctor", "--json", ...args];
  const result = await spawnProcess(command, { env: environment() }).ended;
  const isFinding = ({ type, status }: JsonRow): boolean =>
    type === "error" || (type === "check" && status !== "ok" && status !== "skipped");
  const lines = parseJsonRows(result)
    .filter(isFinding)
    .map(
      ({ status, check, message, remedy }) => `${[status, check, message].join(" ")} => ${String(remedy)}`,
    );
  return [result.status, ...lines];
}

test("reports nothing on a healthy cluster, before and after a deployment", async () => {
  await startServers();
  await expect.poll(() => doctor("--strict", "web1"), WAIT).toEqual([0]);
  shell("mkdir build; echo 1 > build/a; ciruela sync --confirm all --replace build:/site/current web1");
  expect(await doctor("--strict", "-d", "/site/current", "web1", "web2", "web3")).toEqual([0]);
});

test("reports nothing on a healthy open cluster", async () => {
  shell("rm ?/cluster.key ?/server.yaml");
  await startServers();
  await expect.poll(() => doctor("--strict", "web1"), WAIT).toEqual([0]);
});

test("warns about a version whose key was revoked, until it is deployed again", async () => {
  shell("cat other.pub | tee -a 1/master.key 2/master.key >> 3/master.key; mkdir build; echo 1 > build/a");
  await startServers();
  const sync = "ciruela sync --confirm all --replace build:/site/current web1";
  shell(`unset CIRUELA_KEY; ${sync} -i other; sed -i /other@ci/d ?/master.key`);
  const finding = expect.stringMatching(/^warning data a new server would never fetch \/site\/current,/);
  await expect.poll(() => doctor("web1"), WAIT).toEqual([0, finding]);
  shell(sync);
  expect(await doctor("--strict", "web1")).toEqual([0]);
});

type BrokenSetUp = {
  readonly name: string;
  /** A shell script that runs before the servers start. */
  readonly before?: string;
  readonly third?: readonly string[] | null;
  readonly hosts?: readonly string[];
  readonly finding: RegExp;
  /** True if the fault also keeps the new cluster from choosing its voters. */
  readonly blocksVoters?: boolean;
};

test.each<BrokenSetUp>([
  {
    name: "a host name that does not resolve on the client",
    hosts: ["web1", "wbe2"],
    finding: /^failed dns wbe2 does not resolve on this machine => check its spelling/,
  },
  {
    name: "a name in peers.txt that does not resolve",
    blocksVoters: true,
    before: "for n in 1 2 3; do echo web4 >> $n/peers.txt; done",
    finding: /^failed dns web4 does not resolve on web1, web2 and web3 => check its spelling in peers.txt/,
  },
  {
    name: "a stopped server",
    blocksVoters: true,
    third: null,
    finding: /^failed tcp web3: nothing is listening on TCP port 24783 => start ciruela-server/,
  },
  {
    name: "a wrong port",
    hosts: ["web1:24784"],
    finding: /^failed tcp web1:24784: nothing is listening on TCP port 24784 => .*--port/,
  },
  {
    name: "a firewall that blocks TCP",
    blocksVoters: true,
    before: "block ip daddr 127.0.0.3 tcp dport 24783 drop",
    finding: /^failed tcp web3: the server is running, but TCP port 24783 is blocked => open TCP port 24783/,
  },
  {
    name: "a firewall that blocks TCP only from another server",
    before: "block ip saddr 127.0.0.3 tcp dport 24783 drop",
    finding: /^failed tcp no TCP traffic from web3 reaches web1 and web2 => open TCP port 24783 on web3/,
  },
  {
    name: "a missing base directory",
    before: "rmdir site3",
    finding: /^failed disk web3 cannot find \S+site3 => .*install -d/,
  },
  {
    name: "a hook that is not executable",
    before: 'touch smoke; for n in 1 2 3; do echo "after: $PWD/smoke" >> $n/server.yaml; done',
    finding:
      /^failed hooks web1, web2 and web3 report that the after hook .* not allowed to execute it => .*chmod/,
  },
  {
    name: "a firewall that blocks UDP",
    before: "block ip daddr 127.0.0.3 udp dport 24783 drop",
    finding: /^failed udp .*UDP traffic.* => open UDP port 24783 on web3,/,
  },
  {
    name: "a server with its own cluster key",
    before: "rm 3/cluster.key; server keygen 3/cluster.key",
    finding: /^failed tls web3 has a different cluster key from the other servers => copy/,
  },
  {
    name: "a server without a cluster key",
    before: "rm 3/cluster.key 3/server.yaml",
    finding: /^failed tls web3 has no cluster key => copy/,
  },
  {
    name: "a server that is not closed",
    before: "sed -i s/closed/mixed/ 3/server.yaml",
    finding: /^failed tls web3 accepts unencrypted traffic.* => .*mode: closed/,
  },
  {
    name: "a server that does not have the user's key",
    before: "cp other.pub 3/master.key",
    finding: /^failed access web3 does not accept the key key@ci => .*master.key/,
  },
  {
    name: "a server that does not have a colleague's key",
    before: "cat other.pub | tee -a 1/master.key >> 2/master.key",
    finding:
      /^failed config SHA256:\S+ may deploy to \/site on web1 and web2, but not on web3 => .*master.key/,
  },
  {
    name: "a wrong clock",
    before: "echo -600000 > offset",
    third: ["--override-clock", "offset"],
    finding: /^failed clock the clock of web3 is 10 minutes behind this machine => synchronise/,
  },
  {
    name: "a full disk",
    before: "mount -t tmpfs -o size=8m tmpfs site3; head -c 8100k /dev/zero > ~/site3/.filler",
    finding: /^failed space web3 has too little free disk space.* => free up space/,
  },
  {
    name: "a disabled feature",
    third: ["--disable-feature", "canary"],
    finding: /^warning version web3 does not support canary.* => .*--disable-feature/,
  },
  {
    name: "a different num-levels",
    before: "sed -i 's/levels: 1/levels: 2/' 3/configs/site.yaml",
    finding:
      /^failed config num-levels of \/site is 1 on web1 and web2, but 2 on web3 => .*configs\/site.yaml/,
  },
  {
    name: "a hook on only one server",
    before: "echo 'check: ls' >> 3/server.yaml",
    finding: /^warning config check of \/site is not set on web1 and web2, but set on web3 => .*server.yaml/,
  },
  {
    name: "an incomplete peers.txt",
    before: "sed -i /web2/d 3/peers.txt",
    finding: /^failed config peers.txt on web3 does not list web2 => use the same peers.txt/,
  },
  {
    name: "a cloned machine ID",
    third: ["--override-machine-id", machineOf(2)],
    finding: /^failed config web2 and web3 have the same machine ID => .*systemd-machine-id-setup/,
  },
  {
    name: "a problem that only the server can see",
    before: "echo 'ssh-ed25519 AAAA' >> 3/master.key",
    finding: /^failed config web3 reports keys: 3\/master.key:3:.* => fix the line/,
  },
])("names $name", async ({ before = "", third = [], hosts = ["web1"], finding, blocksVoters }) => {
  shell(before);
  await startServers(third);
  const status = finding.source.startsWith("^warning") ? 0 : 2;
  const findings = blocksVoters
    ? [finding, /^warning voters .* choosing the first voters needs every server/]
    : [finding];
  await expect
    .poll(() => doctor(...hosts), WAIT)
    .toEqual([status, ...findings.map((each) => expect.stringMatching(each))]);
  if (status === 0) expect(await doctor("--strict", ...hosts)).toEqual([2, expect.stringMatching(finding)]);
});
