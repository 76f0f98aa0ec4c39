/**
 * Tests `ciruela setup` in a project without Git. `day-two.system.ts` uses real machines.
 *
 * @module-tag alone
 */
import { existsSync, mkdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { parse } from "yaml";
import { newClusterKey } from "../../../../../adapters/crypto/auth/cluster-key.ts";
import { digestOfToken } from "../../../../../adapters/crypto/auth/page-token.ts";
import { resetWorld, world } from "./fake-hosts.ts";
import {
  answer,
  append,
  CI,
  clone,
  clusterKeys,
  createCluster,
  DIRECTORY,
  edit,
  enter,
  expectRefusal,
  EXTRA,
  FLAGS,
  forgetDirectory,
  holders,
  HOSTS,
  onServers,
  OPS,
  peers,
  read,
  remove,
  root,
  setup,
  snapshot,
  succeed,
  target,
  web,
} from "./project-harness.ts";

describe("an edit", () => {
  test("is not pending after the creation, even with a byte order mark and CRLF", async () => {
    expect(parse(read("cluster.yaml"))).toMatchObject({
      fingerprint: target().cluster,
      servers: { web2: { ssh: "admin@web2", client: "web2" } },
    });
    for (const name of ["cluster.yaml", "applied.json", "master.key", "server.yaml"])
      edit(name, (text) => `\ufeff${text.replaceAll("\n", "\r\n")}`);
    const before = snapshot();
    for (const options of [{}, { yes: true }]) expect((await succeed(options)).stdout).toBe("");
    expect(snapshot()).toBe(before);
  });

  test("shows every hook in full, and needs a confirmation", async () => {
    const hook = `#!/bin/sh\n${"true\n".repeat(20)}${" ".repeat(2_000)}last\u001b[2K\n`;
    append("hooks/check", hook);
    await succeed();
    append("hooks/check", "false\n");
    append("cluster.yaml", "  web5: {}\n");
    append("servers/web5/hooks/check", "for a later server\n");
    const { stdout } = await expectRefusal({}, "unconfirmed_edit", /add --yes/);
    expect(stdout).toMatch(/on web1, web2, web3:\n {3}#!\/bin\/sh\n.*last.*\+false.*\+for a later server/s);
    expect(stdout).not.toContain("\u001b");
    await succeed({ dryRun: true, yes: true });
    expect(onServers("hooks/check")).toEqual([hook, hook, hook]);
  });

  test.each([
    ["server.yaml", "keep-versions: 9\n", /server.yaml:\d+:1: /],
    ["server.yaml", "directories: {stie: {check: [x]}}\n", /directories names stie, which is no base/],
    ["servers/web1/server.yaml", "directories: {stie: {check: [x]}}\n", /stie, which is no base/],
    ["cluster.yaml", "web4: {ssh: web4}\n", /"web4": indent it if it belongs under servers/],
    ["servers/wbe1/server.yaml", "zone: a\n", /wbe1 is not a server/],
    ["configs/flags.yaml", `${FLAGS}upload-keys: [cj]\n`, /keys\/cj.key is missing/],
    ["cluster.key", "secret", /delete this secret/],
    ["servers/web1/master.key", EXTRA, /can override only/],
    ["cluster.yaml", "  web4: {ssh: -oProxyCommand=x}\n", /not an SSH destination/],
    ["cluster.yaml", "private: {certs: www-data}\n", /certs, which is no base directory/],
    ["cluster.yaml", "  10.0.0.3: {ssh: web3}\n", /is also web3/],
    ["servers/web1/configs/site.yaml", FLAGS.replace(": 1", ": 2"), /changes num-levels/],
  ])("is refused if it adds an error to %s", async (name, text, message) => {
    append(name, text);
    await expectRefusal({ yes: true }, "invalid_configuration", message);
  });

  test("removes a base directory that still has settings", async () => {
    append("configs/flags.yaml", FLAGS);
    append("server.yaml", "directories: {flags: {keep-versions: 1}}\n");
    await succeed();
    rmSync(join(DIRECTORY, "configs/flags.yaml"));
    await succeed();
    expect(onServers("configs/flags.yaml").filter(Boolean)).toEqual([]);
  });

  test("follows no link, and mistakes no unreadable key for a removed one", async () => {
    edit("master.key", (text) => text.replace(CI, `ssh-ed25519 typo\n`));
    await expectRefusal({ yes: true }, "invalid_configuration", /master.key:\d+/);
    rmSync(join(DIRECTORY, "master.key"));
    symlinkSync(join(root, "keys.pub"), join(DIRECTORY, "master.key"));
    await expectRefusal({ yes: true }, "invalid_configuration", /master.key.*symbolic link/);
  });

  test("overrides one setting of a directory without dropping its hooks or the other directories", async () => {
    append("configs/flags.yaml", FLAGS);
    append("server.yaml", "directories: {site: {after: [smoke], keep_versions: 1}, flags: {check: ls}}\n");
    append("servers/web1/server.yaml", "directories: {site: {keep-versions: 9}}\n");
    await succeed();
    expect(parse(web(1).read("server.yaml")).directories).toEqual({
      site: { after: ["smoke"], "keep-versions": 9 },
      flags: { check: "ls" },
    });
  });

  test("moves a base directory only if no running server has files in it", async () => {
    edit("configs/site.yaml", (text) => text.replace("ciruela/site", "ciruela/stie"));
    web(2).hasSite = true;
    await expectRefusal({ yes: true }, "invalid_configuration", /web2: .*would no longer be updated/);
    web(2).hasSite = false;
    await succeed();
  });

  test("locks the servers in one order, whatever that of the command line", async () => {
    world.locks = [];
    await succeed({ hosts: HOSTS.toReversed() });
    expect(world.locks).toEqual(["web1", "web2", "web3"]);
  });

  test("reaches no server if an older one rejects it", async () => {
    Object.assign(web(3), { version: "1.0.0", rejection: "unknown option" });
    append("server.yaml", "reload: [nginx.service]\n");
    await expectRefusal(
      { yes: true, upgrades: false },
      "invalid_configuration",
      /web3: .*1.0.0, may be too old/,
    );
  });

  test("needs a majority, and reaches a missed server when it is repeated", async () => {
    append("configs/flags.yaml", FLAGS);
    [web(1).isOn, web(2).isLocked] = [false, true];
    await expectRefusal({ yes: true }, "no_majority", /locked 1 of 3/);
    await expectRefusal({ yes: true }, "no_majority", "connected to this host (bob@laptop since 12:00)");
    web(2).isLocked = false;
    expect(await setup({ yes: true })).toMatchObject({
      status: 69,
      stderr: expect.stringContaining("has missed root@web1"),
    });
    expect(onServers(".applied").map((each) => parseInt(each))).toEqual([1, 2, 2]);
    web(1).isOn = true;
    await succeed();
    expect(onServers("configs/flags.yaml")).toEqual([FLAGS, FLAGS, FLAGS]);
    expect(new Set(onServers(".applied")).size).toBe(1);
  });

  test("restarts the servers only if a reload cannot apply it", async () => {
    append("configs/flags.yaml", FLAGS);
    await succeed();
    expect(web(1).starts).toBe(1);
    append("server.yaml", "directories: {site: {versions-directory: /srv/ciruela/versions}}\n");
    await succeed();
    expect(web(1)).toMatchObject({ starts: 2, pending: "" });
  });

  test("creates a token without a confirmation, unless another edit is pending", async () => {
    const { stdout } = await succeed({ metricsToken: "scraper" });
    expect(web(3).read("page-tokens.txt")).toBe(`scraper metrics ${digestOfToken(stdout.trim())}\n`);
    append("master.key", EXTRA);
    expect((await expectRefusal({ token: "ops" }, "unconfirmed_edit", /--yes/)).stdout).toBe("");
    expect(read("page-tokens.txt")).toBe(web(3).read("page-tokens.txt"));
  });
});

describe("a divergence", () => {
  test("of a stale checkout is refused, and an import merges both edits", async () => {
    clone("other");
    remove("master.key", CI);
    await succeed();
    enter("other");
    append("master.key", EXTRA);
    await expectRefusal({ yes: true }, "stale_checkout", /does not descend/);
    await succeed({ imports: true });
    await succeed();
    expect([holders(CI), holders(EXTRA)]).toEqual([[], [1, 2, 3]]);
  });

  test("in one file is not merged, and --overwrite makes the other checkout stale", async () => {
    clone("other");
    append("server.yaml", "zone: a\n");
    await succeed();
    enter("other");
    append("server.yaml", "zone: b\n");
    await expectRefusal({ imports: true }, "edited_on_server", /changed both/);
    await succeed({ yes: true, overwrites: true });
    enter("own");
    await expectRefusal({}, "stale_checkout", /does not descend/);
  });

  test("on one server only warns without an edit, and is imported as an override", async () => {
    web(2).edit("server.yaml", (text) => `${text}zone: b\n`);
    expect((await succeed({})).stderr).toMatch(/warning: admin@web2: server.yaml was edited/);
    append("configs/flags.yaml", FLAGS);
    await expectRefusal({ yes: true }, "edited_on_server", /web2: server.yaml/);
    await succeed({ imports: true });
    expect(read("servers/web2/server.yaml")).toBe("zone: b\n");
    await succeed();
    expect(onServers("server.yaml").map((text) => parse(text).zone)).toEqual([undefined, "b", undefined]);
  });

  test("of the keys in a cluster without a directory is neither copied nor imported", async () => {
    forgetDirectory();
    web(3).edit("master.key", (text) => text.replace(CI, ""));
    await expectRefusal({ hosts: ["web4"] }, "keys_differ", /\(ci\).* missing on root@web3/);
    expect((await succeed({ imports: true })).stderr).toMatch(/\(ci\).* only a comment.*can hold secrets/s);
    await succeed({ yes: true, hosts: ["web4"] });
    expect(read("cluster.yaml")).toContain("web4: {ssh: web4, client: web4}");
    expect([holders(CI), holders(OPS)]).toEqual([[], [1, 2, 3, 4]]);
  });
});

describe("a revocation", () => {
  test("proceeds on a locked minority with an edited file, from a stale checkout with another error", async () => {
    clone("other");
    append("master.key", EXTRA);
    await succeed();
    enter("other");
    remove("master.key", CI);
    append("server.yaml", "{");
    [web(1).isOn, web(2).isOn, web(3).isLocked] = [false, false, true];
    web(3).edit("master.key", (text) => `${text}invalid\n`);
    expect((await setup({ yes: true })).stderr).toContain(
      "has missed root@web1, admin@web2, where the removed keys",
    );
    expect([holders(CI), holders(EXTRA)]).toEqual([
      [1, 2],
      [1, 2, 3],
    ]);
    expect(web(3).read("master.key")).toMatch(/\n# invalid\n$/);
    enter("own");
    [web(1).isOn, web(2).isOn, web(3).isLocked] = [true, true, false];
    await expectRefusal({ yes: true }, "stale_checkout", /\(ci\).* has been revoked/);
  });

  test("can be undone on purpose, which a stale checkout does not revert", async () => {
    remove("master.key", CI);
    await succeed();
    clone("other");
    append("master.key", CI);
    expect((await succeed()).stdout).toMatch(/Restore .*\(ci\).*was revoked/);
    enter("other");
    await expectRefusal({ yes: true }, "stale_checkout", /does not descend/);
    expect(holders(CI)).toEqual([1, 2, 3]);
  });

  test(
    "is never undone by outages, kills, imports and another checkout",
    { tags: "full" },
    async () => {
      const action = fc.record({
        checkout: fc.constantFrom("own", "other"),
        kind: fc.constantFrom("revoke", "edit", "import", "repeat"),
        off: fc.subarray([1, 2, 3], { maxLength: 2 }),
        steps: fc.constantFrom(1, 2, 4, Infinity, Infinity, Infinity),
      });
      const property = fc.property(fc.array(action, { minLength: 6, maxLength: 10 }), async (actions) => {
        await createCluster();
        clone("other");
        for (const [at, { checkout, kind, off, steps }] of actions.entries()) {
          enter(checkout);
          for (const n of [1, 2, 3]) web(n).isOn = !off.includes(n);
          world.stepsLeft = steps;
          if (kind === "revoke") edit("master.key", (text) => text.replace(`\n${CI}`, "\n"));
          if (kind === "edit") append(`hooks/hook${at}`, "true\n");
          const before = holders(CI);
          const result = await setup({ yes: true, imports: kind === "import" }).catch((error) => {
            expect(error.message).toBe("killed");
          });
          await new Promise(setImmediate);
          expect(before).toEqual(expect.arrayContaining(holders(CI)));
          if (kind === "revoke" && steps === Infinity)
            expect(off).toEqual(expect.arrayContaining(holders(CI)));
          if (result?.status === 0 && kind !== "import") expect(new Set(onServers(".applied")).size).toBe(1);
          expect(holders(OPS)).toEqual([1, 2, 3]);
        }
        world.stepsLeft = Infinity;
        for (const n of [1, 2, 3]) web(n).isOn = true;
        const wasRevoked = holders(CI).length < 3;
        await succeed({ imports: true });
        await succeed();
        if (wasRevoked) expect(holders(CI)).toEqual([]);
      });
      await fc.assert(property, { seed: 1, numRuns: 15 });
    },
    600_000,
  );
});

describe("the servers", () => {
  test("gain one that has its own overrides and private directories, but no pending edit and no revoked key", async () => {
    append("servers/web2/server.yaml", "zone: b\nupload-rate: 1MB\n");
    append("cluster.yaml", "  web4: {ssh: root@web4, client: web4}\n");
    append("servers/web4/server.yaml", "zone: d\n");
    append("cluster.yaml", "private: {site: www-data}\n");
    remove("master.key", CI);
    web(1).isOn = false;
    await setup({ yes: true });
    web(1).isOn = true;
    append("master.key", EXTRA);
    await expectRefusal({ hosts: ["root@web4"] }, "unconfirmed_edit", /add --yes/);
    remove("master.key", EXTRA);
    await succeed({ hosts: ["root@web4"], yes: true });
    expect(parse(web(4).read("server.yaml"))).toEqual({ "keep-versions": 5, mode: "closed", zone: "d" });
    expect([holders(CI), web(4).groups.get("/srv/ciruela/site")]).toEqual([[], "www-data"]);
    append("master.key", EXTRA);
    expect((await succeed({ hosts: ["root@web5"] })).stderr).toContain("does not apply the pending changes");
    expect(holders(EXTRA)).toEqual([]);
    await succeed();
    expect(holders(EXTRA)).toEqual([1, 2, 3, 4, 5]);
  });

  test.each([true, false])(
    "replace one in a single edit (running: %s), and a stale checkout does not bring it back",
    async (isOn) => {
      clone("other");
      web(1).isOn = isOn;
      edit("cluster.yaml", (text) => text.replaceAll("web1", "web4"));
      await expectRefusal({}, "unconfirmed_edit", /--yes/);
      await succeed();
      expect(web(1).files.size === 0).toBe(isOn);
      expect(target().hosts).toEqual(["web2", "web3", "web4"]);
      enter("other");
      web(1).isOn = true;
      expect((await succeed()).stderr).toMatch(/no longer lists web1.*setup root@web1.*now lists web4/s);
      expect([2, 3, 4].map(peers)).toEqual([2, 3, 4].map(() => "web2,web3,web4"));
      expect(Object.keys(parse(read("cluster.yaml")).servers)).toEqual(["web2", "web3", "web4"]);
    },
  );

  test("lose a dead one while another is down", async () => {
    [web(1).isOn, web(2).isOn] = [false, false];
    remove("cluster.yaml", /.*web1.*\n/);
    expect((await setup({ yes: true })).status).not.toBe(0);
    expect(peers(3)).toBe("web2,web3");
    web(2).isOn = true;
    await succeed();
    expect(peers(2)).toBe("web2,web3");
    web(1).isOn = true;
    expect((await succeed({ hosts: ["root@web1"] })).stdout).not.toContain("Remove");
    expect(peers(2)).toBe("web2,web3,web1");
  });

  test("are all uninstalled by an empty mapping, but not by an empty value", async () => {
    edit("cluster.yaml", (text) => text.replace(/^servers:.*/ms, "servers:"));
    await expectRefusal({ yes: true }, "invalid_configuration", /not a mapping/);
    append("cluster.yaml", " {}\n");
    await succeed();
    expect([1, 2, 3].map((n) => web(n).files.size)).toEqual([0, 0, 0]);
  });

  test("give a second project only a target, and a warning if its path is in use", async () => {
    web(2).hasSite = true;
    enter("other");
    expect((await succeed({ hosts: ["root@web1"] })).stderr).toContain("/site/current is already in use");
    expect([target().hosts.length, existsSync("ciruela-clusters")]).toEqual([3, false]);
  });
});

describe("a rotation", () => {
  test("pins both keys, and drops the old one only once every server is present", async () => {
    const old = target().cluster;
    clone("other");
    web(1).isOn = false;
    expect((await setup({ rotatesKey: true })).status).toBe(69);
    const [next] = clusterKeys(2);
    expect([clusterKeys(3), target().cluster]).toEqual([[next, old], `${old} ${next}`]);
    expect(read("authority.pem").match(/BEGIN/g)).toHaveLength(2);
    await expectRefusal({ dropsOldKey: true }, "member_down", /while a listed server is absent/);
    web(1).isOn = true;
    await expectRefusal({}, "unconfirmed_edit", /--yes/);
    await succeed();
    await succeed({ dropsOldKey: true });
    expect([[1, 2, 3].flatMap(clusterKeys), target().cluster]).toEqual([[next, next, next], next]);
    enter("other");
    remove("master.key", CI);
    await succeed();
    expect([holders(CI), target().cluster]).toEqual([[], next]);
  });

  test("updates the pin of a stale checkout, whose refusal does not deny that", async () => {
    clone("other");
    append("master.key", EXTRA);
    await succeed({ yes: true, rotatesKey: true });
    enter("other");
    await expectRefusal({ yes: true }, "stale_checkout", /Updated `cluster`.*No server was changed/s);
  });

  test("by hand is repaired on the minority, and never reverted on the majority", async () => {
    forgetDirectory();
    const { line, id } = newClusterKey();
    for (const n of [2, 3]) web(n).edit("cluster.key", () => line);
    await expectRefusal({ yes: true }, "two_clusters", /never joins two clusters/);
    writeFileSync("ciruela.yaml", readFileSync("ciruela.yaml", "utf8").replace(target().cluster, id));
    await expectRefusal({ dropsOldKey: true }, "member_down", /web1: .*missed a rotation.*add --yes/);
    await succeed();
    expect(clusterKeys(1)).toEqual([id]);
  });
});

test("a setup that is killed after any step completes when it is repeated, and no server rejects the key of another", {
  tags: "full",
}, async () => {
  const options = { yes: true, rotatesKey: true };
  for (let steps = 1, isKilled = true; isKilled; steps++) {
    await createCluster();
    remove("master.key", CI);
    append("configs/flags.yaml", FLAGS);
    edit("cluster.yaml", (text) => text.replaceAll("web1", "web4"));
    world.stepsLeft = steps;
    isKilled = await setup(options).then(
      () => false,
      (error) => error.message === "killed",
    );
    await new Promise(setImmediate);
    const rings = [1, 2, 3, 4].filter((n) => web(n).read("cluster.key")).map(clusterKeys);
    for (const [active] of rings) for (const accepted of rings) expect(accepted).toContain(active);
    world.stepsLeft = Infinity;
    await succeed(options);
    for (const name of ["cluster.key", "configs/flags.yaml", ".applied", "peers.txt"])
      expect(onServers(name, [3, 4]), `${name} after ${steps} steps`).toEqual(onServers(name, [2, 2]));
    expect([holders(CI), peers(2), web(1).files.size, target().cluster]).toEqual([
      [],
      "web2,web3,web4",
      0,
      clusterKeys(2).toReversed().join(" "),
    ]);
  }
});

describe("server code", () => {
  const WARNING = /^warning: \/site\/current gets PHP code \("index.php"\).*versions-directory/m;

  function createProject(file) {
    enter("new");
    mkdirSync("build");
    writeFileSync(join("build", file), "");
    return { hosts: HOSTS, source: "build", deployKeyFiles: [join(root, "keys.pub")] };
  }

  test.each([true, false])(
    "gets a versions directory in a new cluster if the answer is %s",
    async (isYes) => {
      resetWorld();
      const prompt = answer(isYes);
      const { stderr } = await succeed(createProject("index.php"));
      expect(prompt.mock.calls).toEqual([[expect.stringContaining("PHP code (index.php)")]]);
      expect(stderr).not.toContain("warning");
      expect(parse(read("server.yaml")).directories).toEqual(
        isYes ? { site: { "versions-directory": "/srv/ciruela/site-versions" } } : undefined,
      );
      expect(web(2).read("server.yaml")).toBe(read("server.yaml"));
      expect(web(2).groups.has("/srv/ciruela/site-versions")).toBe(isYes);
      const before = snapshot();
      await succeed({});
      expect(snapshot()).toBe(before);
    },
  );

  test.each(["a new", "an existing"])("causes a warning without a terminal in %s cluster", async (kind) => {
    if (kind === "a new") resetWorld();
    expect((await succeed(createProject("index.php"))).stderr).toMatch(WARNING);
    expect(web(1).read("server.yaml")).not.toContain("versions-directory");
  });

  test("is not assumed in a static site", async () => {
    resetWorld();
    expect((await succeed(createProject("index.html"))).stderr).not.toContain("warning");
  });
});

describe("services", () => {
  const RULE = "/etc/polkit-1/rules.d/50-ciruela.rules";
  const ALPHA_5_RULE = `// Allows the reload and restart settings of /etc/ciruela/server.yaml.
polkit.addRule(function (action, subject) {
  var allowed = ["reload nginx.service", "restart app.service"];
  if (subject.user === "ciruela" &&
      action.id === "org.freedesktop.systemd1.manage-units" &&
      allowed.indexOf(action.lookup("verb") + " " + action.lookup("unit")) >= 0) {
    return polkit.Result.YES;
  }
});
`;
  const rules = (...numbers) => numbers.map((n) => web(n).files.get(RULE));

  /** Returns the rule that this release writes. */
  async function installEarlierRule() {
    append("server.yaml", "reload: [nginx.service]\nrestart: [app.service]\n");
    await succeed();
    const [current] = rules(1);
    expect(current).toContain("reset-failed app.service");
    for (const n of [1, 2, 3]) web(n).files.set(RULE, ALPHA_5_RULE);
    return current;
  }

  test.each([{}, { yes: true }, { hosts: ["root@web4"] }])(
    "get the current polkit rule from a setup with %j",
    async (options) => {
      const current = await installEarlierRule();
      const dryRun = await succeed({ ...options, dryRun: true });
      expect(dryRun.stderr).toContain(`would update ${RULE}`);
      expect(rules(1)).toEqual([ALPHA_5_RULE]);
      expect((await succeed(options)).stderr).not.toMatch(/warning|edited/);
      expect(rules(1, 2, 3, 4)).toEqual([current, current, current, options.hosts && current]);
      expect([web(1).starts, (await succeed({})).stderr.includes(RULE)]).toEqual([1, false]);
    },
  );

  test("keep the rule of a server that is not upgraded, and one that an operator has changed", async () => {
    const current = await installEarlierRule();
    web(1).version = "1.0.0";
    web(2).files.set(RULE, `${ALPHA_5_RULE}// reviewed\n`);
    await succeed({ upgrades: false });
    expect(rules(1, 2, 3)).toEqual([ALPHA_5_RULE, `${ALPHA_5_RULE}// reviewed\n`, current]);
  });

  test("do not keep a server from joining, but missing data does", async () => {
    web(4).health = "HTTP/1.1 503 Service Unavailable\r\n\r\ncatching up: 1 path\n";
    expect((await setup({ hosts: ["root@web4"] })).reasons).toEqual(["unhealthy_server"]);
    web(4).health = "HTTP/1.1 503 Service Unavailable\r\n\r\nstarting services: app.service is down\n";
    const { stderr } = await succeed({ hosts: ["root@web4"] });
    expect(stderr).toMatch(/^warning: root@web4 has all data, .*app.service is down/m);
    expect([peers(1), web(4).pending]).toEqual(["web1,web2,web3,web4", ""]);
  });
});
