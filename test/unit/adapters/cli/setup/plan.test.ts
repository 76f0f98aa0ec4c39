/** Tests the decisions of `ciruela setup`. `test/system/packaging/setup.system.ts` runs them against real machines. */
import { describe, expect, test } from "vitest";
import {
  createConfiguration,
  findCustomOption,
  mergeConfiguration,
} from "../../../../../adapters/cli/setup/configuration.ts";
import { parseHostArgument } from "../../../../../adapters/cli/setup/host-argument.ts";
import { KEY_FILE, parseHostState, PEERS_FILE } from "../../../../../adapters/cli/setup/host-state.ts";
import { findForeignHosts } from "../../../../../adapters/cli/setup/membership.ts";
import {
  adviseFirewall,
  checkNetwork,
  chooseAddresses,
} from "../../../../../adapters/cli/setup/network-check.ts";
import { checkMachines, compareReleases, planSetup } from "../../../../../adapters/cli/setup/plan.ts";
import { readFileSync } from "node:fs";

const BLANK = parseHostState(
  "system Linux\ncpu x86_64\nlibc glibc 2.36\nsystemd yes\ndpkg yes\nfree 1000000",
);
const EXECUTABLE = { kind: "executable", name: "own", cpu: "x86_64", bytes: 1 };
const PACKAGE = { ...EXECUTABLE, kind: "package" };
const configuration = createConfiguration("/site/current", ["ssh-ed25519 KEY"]);
const INPUTS = {
  version: "2.0.0",
  programs: [EXECUTABLE],
  upgrades: true,
  otherBuilds: [],
  configurationOf: () => configuration,
};

const files = (texts) =>
  new Map(
    Object.entries(texts).map(([path, text]) => [
      path,
      { mode: "644", owner: "root:root", content: Buffer.from(text) },
    ]),
  );

function blank(n, state = {}, isNamed = true) {
  const name = `web${n}`;
  const own = { ...BLANK, addresses: [`10.0.0.${n}`], ...state };
  return {
    label: name,
    address: name,
    names: [name],
    machineId: `${n}`.repeat(32),
    clientAddress: "10.0.0.99",
    isNamed,
    isLocked: true,
    state: own,
  };
}

function member(n, state = {}, isNamed = false) {
  const installed = { installation: "setup", version: "2.0.0", isRunning: true, isPortOpen: true };
  return blank(n, { ...installed, fingerprints: ["K1"], peers: ["web1", "web2"], ...state }, isNamed);
}

test("orders releases as Semantic Versioning does", () => {
  const ordered = [
    "0.6.12",
    "1.0.0-alpha.3",
    "1.0.0-alpha.10",
    "1.0.0-beta.1",
    "1.0.0",
    "1.0.1",
    "1.10.0-rc.1",
    "1.10.0",
  ];
  for (const [i, a] of ordered.entries())
    for (const [j, b] of ordered.entries())
      expect(Math.sign(compareReleases(a, b)), `${a} ${b}`).toBe(Math.sign(i - j));
});

test.each(["-oProxyCommand=x", "web1;reboot", "web1:22", "a@-b", "web1=", "web1=a b", "$(x)", ""])(
  "refuses the host %j",
  (text) => {
    expect(parseHostArgument(text)).toMatchObject({ ok: false, code: "host" });
  },
);

describe("the checks", () => {
  test.each([
    [{ system: "FreeBSD" }, /needs Linux/],
    [{ cpu: "armv7l" }, /x86-64 or arm64/],
    [{ libc: "" }, /no glibc/],
    [{ libc: "glibc 2.17" }, /glibc 2.28/],
    [{ hasSystemd: false }, /systemd/],
    [{ hasData: true }, /data of a cluster/],
    [{ isPortOpen: true }, /port 24783 is in use/],
    [{ isMasked: true }, /unmask/],
    [{ configuration: files({ [KEY_FILE]: "damaged" }) }, /cluster.key is invalid/],
  ])("refuse a host with %o", (state, message) => {
    expect(() => checkMachines([blank(1), blank(2, state)])).toThrow(message);
  });

  test("refuse two clones, and a blank machine that the user has not named", () => {
    expect(() => checkMachines([blank(1), { ...blank(2), machineId: blank(1).machineId }])).toThrow(
      /machine ID of web1/,
    );
    expect(() => checkMachines([member(1), blank(2, {}, false)])).toThrow(/add web2 to the command/);
  });

  test("refuse a stopped member, unless an earlier setup has left it so", () => {
    const stopped = { isRunning: false, isPortOpen: false };
    expect(() => checkMachines([member(1), member(2, stopped)])).toThrow(/not running/);
    expect(() => checkMachines([member(1), member(2, { ...stopped, pending: "upgrade" })])).not.toThrow();
  });

  test("refuse a restored copy that has the key, but its own peers", () => {
    expect(() => checkMachines([member(3, { peers: ["web3"] }, true), member(1), member(2)])).toThrow(
      /never joins two clusters/,
    );
  });

  test("blame the named host for another key, and accept a cluster in the middle of a key rotation", () => {
    expect(findForeignHosts([member(3, { fingerprints: ["K2"] }, true), member(1)], [])).toMatchObject([
      { host: "web3" },
    ]);
    expect(findForeignHosts([member(1), member(2, { fingerprints: ["K2", "K1"] })], ["K1"])).toEqual([]);
  });

  test.each([
    ['CIRUELA_SERVER_OPTIONS="--port 24800"', "--port"],
    ["CIRUELA_SERVER_OPTIONS=-c /srv/conf", "-c"],
    ['CIRUELA_SERVER_OPTIONS="--scrub-every 1d --override-machine-id 1"', "--override-machine-id"],
    ['CIRUELA_SERVER_OPTIONS="--host :: --max-connections 5"', null],
    ['# CIRUELA_SERVER_OPTIONS="--port 24800"', null],
  ])("find the unsupported option in %s", (line, option) => {
    expect(findCustomOption(files({ "/etc/default/ciruela-server": line }))).toBe(option);
  });
});

describe("the plan", () => {
  test("adds a named server to the members, but not one that is being retired", () => {
    const retiring = member(3, { peers: ["web1", "web2", "web3"] });
    expect(planSetup([blank(4), member(1), member(2), retiring], INPUTS).slice(0, 2)).toMatchObject([
      { operation: "join", program: EXECUTABLE },
      { operation: null, program: null, configure: [], newPeers: ["web4"] },
    ]);
  });

  test("upgrades only older servers, and none with --no-upgrade", () => {
    const servers = [member(1, { version: "1.0.0" }), member(2)];
    expect(planSetup(servers, INPUTS).map(({ operation }) => operation)).toEqual(["upgrade", null]);
    expect(planSetup(servers, { ...INPUTS, upgrades: false }).map(({ operation }) => operation)).toEqual([
      null,
      null,
    ]);
  });

  test("replaces another build of the same release", () => {
    expect(planSetup([member(1), member(2)], { ...INPUTS, otherBuilds: ["web2"] })).toMatchObject([
      { operation: null },
      { operation: "upgrade", program: EXECUTABLE },
    ]);
  });

  test("installs no release that is older than a member's", () => {
    expect(planSetup([member(1, { version: "3.0.0" })], INPUTS)).toMatchObject([{ operation: null }]);
    expect(() => planSetup([blank(3), member(1, { version: "3.0.0" })], INPUTS)).toThrow(
      /use a client of that release/,
    );
  });

  test("upgrades a server only in the form in which it was installed", () => {
    const old = (installation) => [member(1, { installation, version: "1.0.0" })];
    const both = { ...INPUTS, programs: [PACKAGE, EXECUTABLE] };
    expect(() => planSetup(old("package"), INPUTS)).toThrow(/amd64 package of 2.0.0/);
    expect(() => planSetup(old("other"), both)).toThrow(/setup did not install/);
    expect(planSetup(old("package"), both)).toMatchObject([{ program: PACKAGE }]);
    expect(planSetup(old("setup"), both)).toMatchObject([{ program: EXECUTABLE }]);
  });

  test("names the executable that another architecture needs, and uses it", () => {
    const servers = [blank(1), blank(2, { cpu: "aarch64" })];
    const arm = { ...EXECUTABLE, cpu: "aarch64" };
    expect(() => planSetup(servers, INPUTS)).toThrow(/--install ciruela-2.0.0-linux-arm64/);
    expect(planSetup(servers, { ...INPUTS, programs: [arm, EXECUTABLE] })).toMatchObject([
      { program: EXECUTABLE },
      { program: arm },
    ]);
  });
});

describe("the configuration of a new server", () => {
  test("replaces the defaults of the package, and ends with the key", () => {
    const packaged = ["peers.txt", "master.key", "configs/site.yaml"].map((name) => [
      `/etc/ciruela/${name}`,
      readFileSync(`packaging/etc/${name}`),
    ]);
    const { conflicts, steps } = mergeConfiguration(files(Object.fromEntries(packaged)), configuration, [
      "web1",
    ]);
    expect(conflicts).toEqual([]);
    expect(steps.at(-1).slice(0, 4)).toEqual(["write_file", KEY_FILE, "600", "ciruela:ciruela"]);
  });

  test("only appends to the operator's peers.txt, and reports any other file of the operator", () => {
    const own = files({
      [PEERS_FILE]: "\ufeffWEB1:24783 # first\r\n",
      "/etc/ciruela/master.key": "ssh-ed25519 OTHER\n",
    });
    const { conflicts, steps } = mergeConfiguration(own, configuration, ["web1", "web2"]);
    expect(conflicts).toEqual(["/etc/ciruela/master.key"]);
    expect(steps.filter(([, path]) => own.has(path))).toEqual([]);
    expect(steps).toContainEqual(["append_peers", "web2"]);
  });
});

describe("the network check", () => {
  /** Every machine gets the same result for a name. */
  const probesOf = (machines, results) =>
    new Map(
      machines.map(({ label }) => [
        label,
        new Map(
          Object.entries(results).map(([name, [result, ...addresses]]) => [name, { result, addresses }]),
        ),
      ]),
    );

  test("falls back to the HostName of an alias that the servers cannot resolve", async () => {
    const machines = [{ ...blank(1), names: ["alias", "10.0.0.1"] }];
    const probes = probesOf(machines, { alias: ["unknown"], "10.0.0.1": ["refused", "10.0.0.1"] });
    expect(await chooseAddresses(machines, probes)).toMatchObject([{ address: "10.0.0.1" }]);
  });

  test.each([
    [["refused", "127.0.0.1"], /leads to another machine/],
    [["refused", "10.0.0.1"], /leads to another machine/],
    [["open", "10.0.0.7"], /leads to another machine/],
    [["blocked", "10.0.0.2"], /allow TCP and UDP port 24783 from 10.0.0.1, 10.0.0.99/],
  ])("refuses a blank server whose name gives %j", (result, message) => {
    const servers = [blank(1), blank(2)];
    expect(() =>
      checkNetwork(servers, probesOf(servers, { web1: ["refused", "10.0.0.1"], web2: result }), () => false),
    ).toThrow(message);
  });

  test.each([
    ["ufw", "ufw allow from 10.0.0.1 to any port 24783"],
    ["firewalld", "source address=10.0.0.1 port port=24783 protocol=udp accept' && firewall-cmd --reload"],
    ["iptables", "iptables -I INPUT -s 10.0.0.1 -p udp --dport 24783 -j ACCEPT"],
  ])("gives the command of %s", (firewall, command) => {
    expect(adviseFirewall(blank(1, { firewall }), ["10.0.0.1"])).toContain(command);
  });
});
