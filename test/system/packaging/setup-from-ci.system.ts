/**
 * Manages a cluster that an earlier release has set up with the steps of `github-setup.yml`, each job in a fresh clone
 * with an empty home directory. Each test starts from the state that the previous one has left. Requires root and a
 * Debian mirror.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test, vi } from "vitest";
import { parse } from "yaml";
import { NspawnNetwork } from "./nspawn-network.ts";

vi.setConfig({ testTimeout: 900_000, hookTimeout: 900_000 });

const OLD_RELEASE = "6409798e";
const OLD_VERSION = "1.0.0-alpha.5";
const DIRECTORY = "ciruela-clusters/production";
const DROP_IN = "/etc/systemd/system/ciruela-server.service.d/own.conf";
const [CHECKOUT, ...STEPS] = parse(readFileSync("packaging/pipelines/github-setup.yml", "utf8")).jobs.setup
  .steps;
const ALL = [1, 2, 3];
const network = new NspawnNetwork();
const files = { executable: "", oldExecutable: "" };
/** The repository's variables and secrets. */
const context = {};
const commits = {};

const having = (file, text) =>
  [...ALL, 4].filter((n) => {
    const path = network.pathOn(n, `/etc/ciruela/${file}`);
    return existsSync(path) && readFileSync(path, "utf8").includes(text);
  });
const onAll = (script) => Promise.all(ALL.map((n) => network.on(n, script)));
const snapshot = () => onAll("find /etc/ciruela -type f -exec sha256sum {} + | sort");
const deploy = (key) => network.run(`echo $RANDOM > site/index.html; ciruela sync -i ~/${key} --confirm all`);
const addKey = (name) => `cat ~/${name}.pub >> ${DIRECTORY}/master.key`;
const keepVersions = (count) =>
  `sed -i 's/^keep-versions.*/keep-versions: ${count}/' ${DIRECTORY}/server.yaml`;
const revert = (commit) => `git revert --no-commit ${commit}`;

async function push(edit) {
  const script = `(${edit}) >&2; git add --all; git commit -qm edit; git push -q ~/origin.git main; git rev-parse HEAD`;
  return (await network.succeed(script)).trim();
}

/** Runs the template's steps as a runner does, up to the first that fails. */
async function expectJob(commit, status, message, depth = CHECKOUT.with["fetch-depth"]) {
  const home = mkdtempSync(join(network.directory, "job-"));
  for (const name of ["bin", "temp"]) mkdirSync(join(home, name));
  // ssh finds its files through /etc/passwd, not through $HOME.
  const ssh = `/usr/bin/ssh -F none -i ${home}/.ssh/id_ed25519 -o UserKnownHostsFile=${home}/.ssh/known_hosts`;
  writeFileSync(join(home, "bin/ssh"), `#!/bin/sh\nexec ${ssh} "$@"\n`, { mode: 0o755 });
  writeFileSync(join(home, "path"), `${home}/bin\n`);
  const steps = STEPS.map(({ run, env = {} }) => {
    const values = Object.entries(env).map(([name, value]) => `${name}='${context[value.slice(4, -3)]}'`);
    return `(export PATH=$(paste -sd: $GITHUB_PATH):/usr/bin ${values.join(" ")}\n${run}\n)`;
  });
  const result =
    await network.run(`export HOME=${home} RUNNER_TEMP=${home}/temp GITHUB_PATH=${home}/path CI=true
    git clone -q ${depth === 0 ? "" : `--depth=${depth}`} file://${network.home}/origin.git ~/checkout
    cd ~/checkout; git checkout -q -B main ${commit}\n${steps.join("\n")}`);
  const text = result.stdout + result.stderr;
  expect(text).toMatch(message);
  expect(result.status, text).toBe(status);
  await network.succeed(`rm -r ${home}`);
}

async function apply(edit) {
  const commit = await push(edit);
  await expectJob(commit, 0, /All checks passed/);
  return commit;
}

async function expectRefusal(commit, message, depth) {
  const before = await snapshot();
  await expectJob(commit, 78, message, depth);
  expect(await snapshot()).toEqual(before);
}

beforeAll(async () => {
  const { directory, home } = network;
  const build = (cwd) =>
    execFileSync("npm", ["run", "--silent", "executable", "--", directory], { cwd, encoding: "utf8" }).trim();
  const old = join(directory, "old");
  execFileSync("sh", [
    "-ec",
    `mkdir ${old}; git archive ${OLD_RELEASE} | tar -xC ${old}; cp -a node_modules ${old}`,
  ]);
  Object.assign(files, { executable: build("."), oldExecutable: build(old) });
  await network.start();
  symlinkSync(files.executable, join(home, "bin/ciruela"));
  await network.succeed(`for name in .ssh/id_ed25519 ci alice bob carol; do ssh-keygen -q -t ed25519 -N '' -C $name@test -f ~/$name; done
    cat ~/ci.pub >> ${directory}/template/etc/ssh/authorized_keys
    git config --global user.name test; git config --global user.email test@example.org
    git init -q -b main; git init -q -b main --bare ~/origin.git; mkdir site; echo site > .gitignore`);
  await network.boot(...ALL, 4);
  Object.assign(context, {
    "vars.CIRUELA_URL": `file://${files.executable}`,
    "vars.CIRUELA_SHA256": (await network.succeed(`sha256sum < ${files.executable}`)).slice(0, 64),
    "vars.SSH_KNOWN_HOSTS": readFileSync(join(home, ".ssh/known_hosts"), "utf8").trim(),
    "secrets.SSH_KEY": readFileSync(join(home, "ci"), "utf8").trim(),
  });
  await push(`${files.oldExecutable} setup -s site root@web1 admin@web2 root@web3`);
});

afterAll(() => network.close());

test("jobs apply five commits without pushing, one of them a revert while a server is down", async () => {
  await apply(`${addKey("ci")}; ${addKey("alice")}`);
  await apply(keepVersions(20));
  commits.addBob = await apply(addKey("bob"));
  expect([having("server.yaml", "keep-versions: 20"), having("master.key", "bob@")]).toEqual([ALL, ALL]);
  expect(await deploy("bob")).toMatchObject({ status: 0 });
  await network.switchOff(3);
  await expectJob(await push(revert(commits.addBob)), 69, /has missed root@web3, where the removed keys/);
  expect(having("master.key", "bob@")).toEqual([3]);
  await network.boot(3);
  await network.on(3, "systemctl is-system-running --wait || true");
  expect(await deploy(".ssh/id_ed25519")).toMatchObject({ status: 0 });
  commits.removeAlice = await apply(`sed -i /alice@/d ${DIRECTORY}/master.key`);
  for (const name of ["alice", "bob"]) {
    expect(having("master.key", `${name}@`)).toEqual([]);
    expect(await deploy(name)).toMatchObject({ status: 3 });
  }
  for (const version of await onAll("ciruela-server --version")) expect(version).toContain(OLD_VERSION);
});

test("the last job can run again, but an older one changes nothing and fails", async () => {
  await expectJob(commits.removeAlice, 0, /All checks passed/);
  await expectRefusal(commits.addBob, /commit/);
  // The servers' files are then those of the old commit's parent.
  const old = await apply(keepVersions(30));
  await apply(revert(old));
  await expectRefusal(old, /commit/);
  expect(having("server.yaml", "keep-versions: 20")).toEqual(ALL);
});

test("a revert does not restore a revoked key", async () => {
  const restore = await push(revert(commits.removeAlice));
  await expectRefusal(restore, /alice@test.*--overwrite/s);
  await apply(revert(restore));
});

test("a shallow clone gets the remedy", async () => {
  const commit = await push(keepVersions(40));
  await expectRefusal(commit, /shallow.*fetch-depth: 0/s, 1);
  await expectJob(commit, 0, /All checks passed/);
});

test(`the client of ${OLD_RELEASE} applies an edit after an import, and a job revokes the key that it has added`, async () => {
  const old = files.oldExecutable;
  const commit = await apply(`${old} setup --import; ${addKey("carol")}; ${old} setup --yes`);
  expect([having("master.key", "carol@"), having("server.yaml", "keep-versions: 40")]).toEqual([ALL, ALL]);
  await apply(revert(commit));
  expect(["alice@", "bob@", "carol@"].flatMap((name) => having("master.key", name))).toEqual([]);
});

test("a job adds a server without another server's drop-in, and a revert removes it", async () => {
  await network.on(
    1,
    `mkdir -p $(dirname ${DROP_IN}); printf '[Service]\\nExecStartPre=+/bin/touch /root/ran\\n' > ${DROP_IN}`,
  );
  const commit = await push(`sed -i '/^servers:/a\\  web4: {ssh: root@web4}' ${DIRECTORY}/cluster.yaml`);
  await expectJob(commit, 0, /Do not copy .*own\.conf to root@web4/);
  expect(having("peers.txt", "web4")).toEqual([...ALL, 4]);
  expect([DROP_IN, "/root/ran"].filter((path) => existsSync(network.pathOn(4, path)))).toEqual([]);
  await apply(revert(commit));
  expect([having("peers.txt", "web4"), having("cluster.key", "")]).toEqual([[], ALL]);
});
