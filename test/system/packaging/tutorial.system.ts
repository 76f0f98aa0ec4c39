/**
 * Follows `docs/tutorial.md` as printed, on three Debian machines under systemd-nspawn. The resulting cluster then runs
 * the restore procedures of the manual. Requires root and a Debian mirror.
 */
import { readFileSync } from "node:fs";
import { afterAll, beforeAll, expect, test } from "vitest";
import { parseMarkdown } from "../../repo/docs/markdown-parser.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";
import { checkStep, parseSteps } from "../../support/tutorial-steps.ts";
import { NspawnNetwork } from "./nspawn-network.ts";

const TIMEOUT_MS = 900_000; // Allows for a busy machine.
const SERVERS = [1, 2, 3];
const STEPS = parseSteps("docs/tutorial.md");
const network = new NspawnNetwork();

beforeAll(async () => {
  await network.start();
  network.addProgram(
    "ciruela",
    `exec script -qec "stty cols 120 rows 50; ${process.execPath} ${CLIENT_PROGRAM} $*" /dev/null`,
  );
  await network.boot(...SERVERS);
}, TIMEOUT_MS);

afterAll(() => network.close());

test("each command prints the documented output, and the result is a closed cluster", {
  timeout: TIMEOUT_MS,
}, async () => {
  expect(STEPS[0]?.command).toMatch(/^ciruela setup /);
  for (const step of STEPS) await checkStep(step, (command) => network.run(command));
  const request = `${process.execPath} -e 'fetch("http://web2:24783/status/").then(({ status }) => console.log(status))'`;
  expect(await network.succeed(request)).toBe("426\n");
});

test("the restore procedures recover a deleted path and a whole cluster, also on mount points", {
  timeout: TIMEOUT_MS,
}, async () => {
  const commandsBelow = (page: string, heading: string) => {
    const manual = readFileSync(page, "utf8");
    return parseMarkdown(page, manual.slice(manual.indexOf(heading))).code.flatMap(({ language, text }) =>
      language === "sh" ? [text] : [],
    );
  };
  const [backUp, recoverPath] = commandsBelow("docs/recovery.md", "## Back up and restore");
  const [stop, replaceData, replaceConfiguration, start] = commandsBelow(
    "docs/cluster.md",
    "### Restore a server",
  );
  const runSteps = (n: number, ...steps: readonly (string | undefined)[]) => network.on(n, steps.join("\n"));
  const deploy = (name: string, file: string) =>
    network.succeed(`mkdir -p ${file}; echo content > ${file}/${file}
      ciruela sync --confirm all --replace ${file}:/site/${name} web1`);
  const expectFiles = (files: string): Promise<void> =>
    expect
      .poll(() => Promise.all(SERVERS.map((n) => network.on(n, "cd /srv/ciruela/site; echo app/* docs/*"))), {
        timeout: 60_000,
      })
      .toEqual(SERVERS.map(() => `${files}\n`));
  // The tutorial's check hook would reject the files of this test.
  for (const n of SERVERS)
    await network.on(n, "sed -i /^directories:/d /etc/ciruela/server.yaml; systemctl restart ciruela-server");
  for (const [n, directories] of [
    [1, "/etc/ciruela /var/lib/ciruela /srv/ciruela"],
    [2, "/srv/ciruela/site"],
  ] as const)
    await network.on(
      n,
      `systemctl stop ciruela-server
      for each in ${directories}; do mount --bind $each $each; mkdir -m 700 $each/lost+found; done
      systemctl start ciruela-server`,
    );
  for (const name of ["app", "docs"]) await deploy(name, "good");
  await runSteps(3, backUp);
  await network.succeed(`ssh root@web3 cat /root/backup.tar > backup.tar
    for host in web1 web2; do ssh root@$host 'cat > /root/backup.tar' < backup.tar; done`);
  await deploy("app", "bad");
  await network.succeed("ciruela delete --yes -d /site/docs web1");

  await runSteps(3, stop, replaceData, start);
  await expectFiles("app/bad docs/*");
  await network.succeed(`${recoverPath}`);
  await expectFiles("app/bad docs/good");

  await network.succeed("ciruela delete --yes -d /site/docs web1");
  for (const n of SERVERS) await runSteps(n, stop, replaceData);
  await runSteps(1, replaceConfiguration);
  for (const n of SERVERS) await runSteps(n, start);
  await network.succeed("ciruela patch -d /site/app --put good/good:/patched --confirm all -t 90s web1");
  await expect
    .poll(() => network.run("ciruela doctor web1"), { timeout: 60_000 })
    .toMatchObject({ status: 0 });
  await expectFiles("app/good app/patched docs/good");
  expect(await network.on(2, "ls /srv/ciruela/site")).toContain("lost+found");
});
