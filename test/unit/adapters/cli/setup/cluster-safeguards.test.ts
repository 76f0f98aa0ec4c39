/**
 * Tests the refusals and warnings of `ciruela setup`, and what a new server gets from the members.
 *
 * @module-tag alone
 */
import { cpSync, rmSync } from "node:fs";
import { describe, expect, test } from "vitest";
import { parsePublicKeys, printFingerprint } from "../../../../../adapters/crypto/ssh-keys/public-keys.ts";
import { resetWorld, world } from "./fake-hosts.ts";
import {
  answer,
  append,
  CI,
  DIRECTORY,
  edit,
  enter,
  expectRefusal,
  EXTRA,
  FLAGS,
  holders,
  onServers,
  OPS,
  read,
  remove,
  setup,
  succeed,
  target,
  web,
} from "./project-harness.ts";

const YES = { yes: true };
const JOIN = { hosts: ["root@web4"] };
const DROP_IN = "/etc/systemd/system/ciruela-server.service.d/local.conf";
const AS_ROOT = "[Service]\nExecStartPre=+/bin/true\n";
const placeOn = (numbers, path, text) => numbers.forEach((n) => web(n).files.set(path, text));

describe("an edit that cannot be meant", () => {
  test.each([
    ["configs/blog.yaml", FLAGS.replace("flags", "site"), /blog.yaml and configs\/site.yaml overlap/],
    ["servers/web2/configs/blog.yaml", FLAGS.replace("flags", "site/./blog/"), /overlap/],
    ["server.yaml", "check: hooks/check.sh\n", /runs hooks\/check.sh from the deployed files/],
    ["server.yaml", "check: [sh, ./hooks/check.sh]\n", /runs .\/hooks\/check.sh from/],
    ["server.yaml", 'directories: {site: {after: ["{}/run"]}}\n', /runs {}\/run from/],
    ["server.yaml", "after: /srv/ciruela/site/current/run\n", /from the deployed files/],
  ])("is refused in %s with %j, but not its revocation", async (name, text, message) => {
    append("hooks/check.sh", "true\n");
    append(name, text);
    await expectRefusal(YES, "invalid_configuration", message);
    remove("master.key", CI);
    expect(await setup(YES)).toMatchObject({ status: 78, stderr: expect.stringMatching(message) });
    expect([holders(CI), web(1).read("hooks/check.sh")]).toEqual([[], undefined]);
  });

  test("only warns if the servers already have it", async () => {
    for (const n of [1, 2, 3]) web(n).edit("server.yaml", (text) => `${text}check: ./check.sh\n`);
    await succeed({ imports: true });
    append("server.yaml", "zone: a\n");
    expect((await succeed()).stderr).toMatch(/warning: server.yaml runs .\/check.sh/);
  });

  test("does not include a relative program with a hook directory", async () => {
    append("server.yaml", "hook-directory: /opt/hooks\ncheck: ./check.sh\n");
    expect((await succeed()).stderr).not.toContain("warning");
  });

  test("that a server rejects does not delay its revocation", async () => {
    web(1).rejection = "unknown option";
    append("server.yaml", "zone: a\n");
    remove("master.key", CI);
    expect((await setup(YES)).reasons).toEqual(["invalid_configuration"]);
    expect([holders(CI), web(2).read("server.yaml").includes("zone")]).toEqual([[], false]);
  });
});

describe("before the prompt, setup warns", () => {
  const warningsOf = async () =>
    (await expectRefusal({}, "unconfirmed_edit", /--yes/)).stderr.match(/^warning: .*/gm);

  test("once about each new warning of the servers", async () => {
    for (const n of [1, 2, 3]) web(n).warnings = ["a.yaml:1:1: old", "a.yaml:2:1: old\nb.yaml:1:1: new"];
    append("server.yaml", "zone: a\n");
    expect(await warningsOf()).toEqual([expect.stringContaining("b.yaml:1:1: new")]);
  });

  test("about the user's own key, the last key, and an unused key file", async () => {
    world.ownKeys = parsePublicKeys("", Buffer.from(CI)).keys.map(printFingerprint);
    remove("master.key", CI);
    expect(await warningsOf()).toEqual([expect.stringContaining("your own key")]);
    edit("master.key", () => "");
    expect(await warningsOf()).toEqual([expect.stringContaining("last deploy key")]);
    edit("master.key", () => CI + OPS);
    append("keys/team.key", EXTRA);
    expect(await warningsOf()).toEqual([expect.stringContaining("no setting names keys/team.key")]);
  });
});

describe("a pending revocation", () => {
  test.each([JOIN, { rotatesKey: true }])("is not skipped by %j", async (options) => {
    remove("master.key", CI);
    await expectRefusal(options, "unconfirmed_edit", /--yes/);
    const prompt = answer(true);
    expect((await succeed(options)).stdout).toMatch(/Remove the key.*(configure it as web4|Activate a new)/s);
    expect([prompt.mock.calls.length, holders(CI)]).toEqual([1, []]);
  });

  test("of a name in upload-keys is not skipped either", async () => {
    append("keys/team.key", EXTRA);
    append("configs/flags.yaml", `${FLAGS}upload-keys: [team]\n`);
    await succeed();
    edit("configs/flags.yaml", () => FLAGS);
    await expectRefusal(JOIN, "unconfirmed_edit", /--yes/);
  });

  test("of a server during a rotation asks for a second one, which --rotate-key alone does not begin", async () => {
    expect((await succeed({ rotatesKey: true })).stderr).not.toContain("warning");
    web(3).isOn = false;
    remove("cluster.yaml", /.*web3.*\n/);
    expect((await succeed()).stderr).toMatch(
      /web3 was removed.*--drop-old-key`, and then run .*--rotate-key/,
    );
    expect((await succeed({ rotatesKey: true })).stderr).toContain("no new cluster key was created");
  });

  test("that has missed a server fails a run from another project", async () => {
    remove("master.key", CI);
    web(3).isOn = false;
    await setup(YES);
    web(3).isOn = true;
    enter("second");
    await expectRefusal({ hosts: ["root@web1"] }, "keys_differ", /web3: .*\(ci\).*still has it/);
  });

  test("is followed by warnings about the key's other file and another cluster", async () => {
    append("keys/team.key", CI);
    await succeed();
    const staging = DIRECTORY.replace("production", "staging");
    remove("master.key", CI);
    cpSync(DIRECTORY, staging, { recursive: true });
    edit("../staging/cluster.yaml", (text) =>
      text.replace(/SHA256:./, (start) => (start.endsWith("A") ? "SHA256:B" : "SHA256:A")),
    );
    expect((await succeed()).stderr).toMatch(/keys\/team.key still works.*staging has a revocation/s);
  });

  test("names a server whose `ssh` value reaches another one as missed", async () => {
    edit("cluster.yaml", (text) => text.replace("root@web3", "root@web1"));
    remove("master.key", CI);
    expect((await setup(YES)).stderr).toMatch(/same machine.*has missed web3, where the removed keys/s);
  });
});

describe("a new server", () => {
  test("gets only the files that every member has, in known places", async () => {
    placeOn([1], DROP_IN, AS_ROOT);
    placeOn([1, 2], "/etc/ciruela/tls/web1.key", "secret");
    placeOn([1, 2, 3], "/etc/ciruela/keep.txt", "shared");
    placeOn([1, 2, 3], "/etc/ciruela/../cron.d/job", "anywhere");
    web(1).edit("hooks/own", () => "true\n");
    const { stdout } = await succeed({ ...JOIN, dryRun: true });
    expect(stdout.match(/^(Copy|Do not copy) [^ ,]+/gm).toSorted()).toEqual([
      "Copy /etc/ciruela/keep.txt",
      "Do not copy /etc/ciruela/../cron.d/job",
      "Do not copy /etc/ciruela/hooks/own",
      "Do not copy /etc/ciruela/tls/web1.key",
      `Do not copy ${DROP_IN}`,
    ]);
    await succeed(JOIN);
    expect([...web(4).files.keys()].filter((path) => /local|tls|cron|own|keep/.test(path))).toEqual([
      "/etc/ciruela/keep.txt",
    ]);
  });

  test("does not get the revision that one member claims", async () => {
    web(1).edit(".applied.json", (text) => {
      const record = JSON.parse(text);
      const source = { ...record.source, "server.yaml": "restart: [systemd-poweroff.service]\n" };
      return JSON.stringify({
        ...record,
        source,
        generation: 9,
        history: [...record.history, "0".repeat(64)],
      });
    });
    await succeed(JOIN);
    expect(web(4).read("server.yaml")).toBe(read("server.yaml"));
  });

  test("is refused if it needs a file that is not copied", async () => {
    append("server.yaml", "tls-certificate: tls/own.pem\ntls-key: /opt/own.key\n");
    await succeed();
    for (const n of [1, 2, 3]) web(n).edit("tls/own.pem", () => `${n}`);
    await expectRefusal(JOIN, "unsuitable_host", /needs \/etc\/ciruela\/tls\/own.pem/);
    web(4).edit("tls/own.pem", () => "4");
    await expectRefusal(JOIN, "unsuitable_host", /\/opt\/own.key is a TLS file/);
    placeOn([4], "/opt/own.key", "4");
    await succeed(JOIN);
    expect(onServers("tls/own.pem", [4])).toEqual(["4"]);
  });

  test("gets what root runs from a single member only after a question or a warning", async () => {
    resetWorld();
    for (const path of ["ciruela.yaml", "ciruela-clusters"]) rmSync(path, { recursive: true });
    await succeed({ hosts: ["root@web1"] });
    placeOn([1], DROP_IN, AS_ROOT);
    answer(false);
    await expectRefusal(JOIN, "unconfirmed_edit", /declined the copy/);
    expect((await succeed(JOIN)).stderr).toMatch(/warning: .*local.conf can run commands as root/);
    expect([web(4).files.get(DROP_IN), target().hosts]).toEqual([AS_ROOT, ["web1", "web4"]]);
  });
});
