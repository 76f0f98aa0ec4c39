/** Tests the decisions of `ciruela setup`. `test/system/packaging/setup.system.ts` runs them against real machines. */
import { describe, expect, test } from "vitest";
import { failIfAny } from "../../../../../adapters/cli/setup/failure.ts";
import { createFormats } from "../../../../../adapters/cli/setup/formats.ts";
import { parseHostArgument } from "../../../../../adapters/cli/setup/host-argument.ts";
import { parseHostState } from "../../../../../adapters/cli/setup/host-state.ts";
import {
  adviseFirewall,
  checkNetwork,
  chooseAddresses,
} from "../../../../../adapters/cli/setup/network-check.ts";
import { formatNewConfiguration } from "../../../../../adapters/daemon/commands/init/default-files.ts";
import {
  findCustomOption,
  findUnsuitableHosts,
} from "../../../../../kernel/client/setup/hosts/host-checks.ts";
import { KEY_FILE, PEERS_FILE } from "../../../../../kernel/client/setup/hosts/host.ts";
import { findForeignHosts } from "../../../../../kernel/client/setup/hosts/membership.ts";
import {
  createConfiguration,
  mergeConfiguration,
} from "../../../../../kernel/client/setup/install/configuration.ts";
import { compareReleases } from "../../../../../kernel/client/setup/install/program-choice.ts";
import { installsBeforeEdit } from "../../../../../kernel/client/setup/plan/plan-installation.ts";
import { planSetup } from "../../../../../kernel/client/setup/plan/plan-setup.ts";
import { readFileSync } from "node:fs";

const BLANK = parseHostState(
  "system Linux\ncpu x86_64\nlibc glibc 2.36\nsystemd yes\ndpkg yes\nfree 1000000",
);
const EXECUTABLE = {
  kind: "executable",
  name: "own",
  release: "2.0.0",
  build: null,
  cpu: "x86_64",
  bytes: 1,
};
const PACKAGE = { ...EXECUTABLE, kind: "package", name: "deb" };
const formats = createFormats();
const configuration = createConfiguration(
  new Map(Object.entries(formatNewConfiguration("site", 1, ["ssh-ed25519 KEY"], false))),
  { id: "K1", line: "key", replaces: [] },
);
const checkMachines = (machines) => failIfAny(findUnsuitableHosts(machines));

/** Returns the steps that change a host, as `KIND HOST...`, with the programs that they install. */
function plan(machines, options = {}) {
  const request = {
    version: "2.0.0",
    programs: [EXECUTABLE],
    upgrades: true,
    destinations: [],
    keyChange: null,
    freshKey: { id: "K2" },
    tokenSource: null,
    ...options,
  };
  const discovery = { machines, unreachable: [] };
  const { steps, faults } = planSetup({
    request,
    formats,
    directory: null,
    history: null,
    rejections: [],
    target: null,
    discovery,
    done: [],
    founding: configuration,
  });
  failIfAny(faults);
  return steps
    .filter(({ kind }) => ["upload", "upgrade", "initialise", "add_peers"].includes(kind))
    .map(({ kind, servers, installations, writes }) =>
      [
        kind,
        ...servers.map(({ label }) => label),
        ...(installations?.map(
          ({ program, checksConfiguration }) => `${program.name}${checksConfiguration ? "+check" : ""}`,
        ) ?? []),
        ...new Set(writes?.flatMap(({ peers }) => peers)),
      ].join(" "),
    );
}

const files = (texts) =>
  new Map(Object.entries(texts).map(([path, text]) => [path, { mode: "644", owner: "root:root", text }]));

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
  const OLD = { version: "1.0.0" };

  test("adds a named server to the members, but not one that is being retired", () => {
    const retiring = member(3, { peers: ["web1", "web2", "web3"] });
    expect(plan([blank(4), member(1), member(2), retiring])).toEqual([
      "upload web4 own",
      "initialise web4",
      "add_peers web1 web2 web3 web4",
    ]);
  });

  test("upgrades only older servers, and none with --no-upgrade", () => {
    expect(plan([member(1, OLD), member(2)])).toEqual(["upload web1 own+check", "upgrade web1"]);
    expect(plan([member(1, OLD), member(2)], { upgrades: false })).toEqual([]);
  });

  test("upgrades or extends a cluster whose hooks ran in the deployed files only once their directory is stated", () => {
    const old = (settings) =>
      member(1, { version: "1.0.0-alpha.7", files: new Map([["server.yaml", settings]]) });
    expect(() => plan([old("check: [ls, index.html]")])).toThrow(/hook-directory: empty/);
    expect(() => plan([old("after: /bin/true"), member(2)])).toThrow(/hook-directory: empty/);
    expect(plan([old("check: ls")], { upgrades: false })).toEqual([]);
    for (const settings of [
      "check: ls\nhook-directory: none",
      "check: ls\nhook-directory: empty",
      "restart: [a.service]",
    ])
      expect(plan([old(settings)])).toContain("upgrade web1");
  });

  test("applies an edit before an upgrade that may need it to state the mode", () => {
    const installsFirst = (settings) => {
      const members = [member(1, { version: "1.0.0-alpha.7", files: new Map([["server.yaml", settings]]) })];
      const request = { version: "2.0.0", programs: [EXECUTABLE], upgrades: true };
      return installsBeforeEdit({ roster: { members, absent: [], blank: [], added: [] }, request, formats });
    };
    expect(["zone: a", "mode: mixed"].map(installsFirst)).toEqual([false, true]);
  });

  test("replaces another build of the same release", () => {
    const servers = [
      { ...member(1), build: "new" },
      { ...member(2), build: "old" },
    ];
    expect(plan(servers, { programs: [{ ...EXECUTABLE, build: "new" }] })).toEqual([
      "upload web2 own",
      "upgrade web2",
    ]);
  });

  test("installs no release that is older than a member's", () => {
    expect(plan([member(1, { version: "3.0.0" })])).toEqual([]);
    expect(() => plan([blank(2), member(1, { version: "3.0.0" })])).toThrow(/use a client of that release/);
  });

  test("upgrades a server only in the form in which it was installed", () => {
    const old = (installation) => [member(1, { ...OLD, installation })];
    const both = { programs: [PACKAGE, EXECUTABLE] };
    expect(() => plan(old("package"))).toThrow(/amd64 package of 2.0.0/);
    expect(() => plan(old("other"), both)).toThrow(/setup did not install/);
    expect(plan(old("package"), both)).toContain("upload web1 deb+check");
    expect(plan(old("setup"), both)).toContain("upload web1 own+check");
  });

  test("names the executable that another architecture needs, and uses it", () => {
    const servers = [blank(1), blank(2, { cpu: "aarch64" })];
    const arm = { ...EXECUTABLE, name: "arm", cpu: "aarch64" };
    expect(() => plan(servers)).toThrow(/--install ciruela-2.0.0-linux-arm64/);
    expect(plan(servers, { programs: [arm, EXECUTABLE] })).toEqual([
      "upload web1 web2 own arm",
      "initialise web1",
      "initialise web2",
    ]);
  });
});

describe("a file of another release", () => {
  const fileOf = (release, program = EXECUTABLE) => ({ ...program, name: "file", release, build: "hash" });
  const giving = (...given) => ({ programs: [...given, EXECUTABLE] });
  const older = giving(fileOf("1.0.0"));
  const downgraded = (n, state) => ({ ...member(n, { version: "1.0.0", ...state }), build: "hash" });

  test.each([true, false])(
    "is uploaded everywhere before one server is downgraded (upgrades: %s)",
    (upgrades) => {
      expect(plan([member(1), member(2)], { ...older, upgrades })).toEqual([
        "upload web1 web2 file+check file+check",
        "upgrade web1",
        "upgrade web2",
      ]);
    },
  );

  test("finishes the interrupted server first, and then has nothing to do", () => {
    expect(plan([member(1), downgraded(2, { pending: "upgrade" })], older)).toEqual([
      "upload web1 file+check",
      "upgrade web2",
      "upgrade web1",
    ]);
    expect(plan([downgraded(1), downgraded(2)], older)).toEqual([]);
  });

  test("is also installed on a new server, for which the client's own program never substitutes", () => {
    const peers = ["web1"];
    expect(plan([blank(2), downgraded(1, { peers })], older)).toContain("upload web2 file");
    expect(() => plan([blank(2, { cpu: "aarch64" }), downgraded(1, { peers })], older)).toThrow(
      /--install ciruela-1.0.0-linux-arm64/,
    );
    expect(() => plan([member(1)], giving(fileOf("1.0.0", PACKAGE)))).toThrow(
      /--install ciruela-1.0.0-linux-x64/,
    );
  });

  test.each([
    [["3.0.0"], "2.0.0", /file is 3.0.0, but this client is 2.0.0/],
    [["1.0.0-alpha.4"], "2.0.0", /nothing older than 1.0.0-alpha.5.*"Downgrades"/],
    [["1.0.0", "2.0.0"], "2.0.0", /files of one release/],
    [["1.0.0"], "3.0.0", /web1 has 3.0.0: use a client of that release/],
  ])("is refused if it has %j and the server has %s", (releases, version, message) => {
    expect(() => plan([member(1, { version })], giving(...releases.map((each) => fileOf(each))))).toThrow(
      message,
    );
  });

  test("follows the edit, unless a server has no working program to validate that", () => {
    const isFirst = (state, offer) =>
      installsBeforeEdit({
        request: { version: "2.0.0", upgrades: true, ...offer },
        roster: { members: [member(1), member(2, state)], absent: [], blank: [], added: [] },
      });
    expect(isFirst({}, older)).toBe(false);
    expect(isFirst({ isHalfInstalled: true }, older)).toBe(true);
    expect(isFirst({ version: "1.0.0" }, giving())).toBe(true);
  });
});

describe("the configuration of a new server", () => {
  test("replaces the defaults of the package, and ends with the key", () => {
    const packaged = ["peers.txt", "master.key", "configs/site.yaml"].map((name) => [
      `/etc/ciruela/${name}`,
      readFileSync(`packaging/etc/${name}`, "utf8"),
    ]);
    const { conflicts, entries } = mergeConfiguration(
      files(Object.fromEntries(packaged)),
      configuration.entries,
      ["web1"],
      formats,
    );
    expect(conflicts).toEqual([]);
    expect([...entries].at(-1)).toEqual([KEY_FILE, { mode: "600", owner: "ciruela:ciruela", text: "key\n" }]);
  });

  test("only appends to the operator's peers.txt, and reports any other file of the operator", () => {
    const peers = "\ufeffWEB1:24783 # first\r\n";
    const own = files({ [PEERS_FILE]: peers, "/etc/ciruela/master.key": "ssh-ed25519 OTHER\n" });
    const { conflicts, entries } = mergeConfiguration(own, configuration.entries, ["web1", "web2"], formats);
    expect(conflicts).toEqual(["/etc/ciruela/master.key"]);
    expect([entries.has("/etc/ciruela/master.key"), entries.get(PEERS_FILE).text]).toEqual([
      false,
      `${peers}web2\n`,
    ]);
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
