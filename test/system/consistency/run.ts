/**
 * Runs concurrent conditional changes against real servers under faults, and prints a JSON summary. It changes the
 * firewall, so it must run in a network namespace of its own: `conditional-changes.system.ts` starts it that way.
 *
 *   run.ts WORKLOAD SERVERS FAULT,FAULT... SECONDS SEED [OPERATION,OPERATION...]
 *
 * In the workload `set`, each change adds a file. In `counter`, each appends a word to the version that it has read.
 * The `OPERATIONS` run in order while faults are injected, and the run lasts until they are done. `skew` and `closed` in
 * the list of faults apply to the whole run. With the operation `upgrade`, all servers and two clients start as an older
 * release.
 */
import { execFileSync } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { keyedPrng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";
import { pause, until } from "../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { buildOldPrograms, Cluster, PATH } from "./cluster.ts";

const CLIENTS = [1, 2, 3, 4];
const SKEWS_MS = [240_000, -240_000, 20_000, -20_000];
/** Each client runs in a group of its own, by which the firewall recognises its packets. */
const FIRST_GROUP = 60_000;

const [workload, count, faultList, seconds, seed, operationList] = process.argv.slice(2);
const faults = faultList.split(",");
const operations = operationList?.split(",") ?? [];
if (execFileSync("ip", ["-o", "link", "show", "up"], { encoding: "utf8" }) !== "")
  throw new Error("run this in a new network namespace");
execFileSync("ip", ["link", "set", "lo", "up"]);

const rig = await ClusterRig.create("127.0.142");
const programs = operations.includes("upgrade") ? await buildOldPrograms() : undefined;
const cluster = new Cluster(rig, Number(count), { isClosed: faults.includes("closed"), programs });
const entryOf = (client) => cluster.servers[(client - 1) % cluster.servers.length];
const changes = [];
let isOperating = true;
let startedOperations = 0;
const untilOperationStarts = (number) =>
  until("an operation starts", () => startedOperations >= number || !isOperating, Infinity);
const isRunning = (endAt) => isOperating || Date.now() < endAt;

function runClient(client, ...words) {
  // A client whose only host is destroyed during its offer waits for that host until the deadline, so it gets a second one.
  const mayLoseHost = operations.some((each) => /replace|remove/.test(each));
  const hosts = new Set([entryOf(client), ...(mayLoseHost ? [entryOf(client + 1)] : [])]);
  const asOneCluster = hosts.size > 1 && words[0] !== "cat" ? ["--multiple"] : [];
  return cluster.client([...hosts], [...words, ...asOneCluster], {
    programs: client % 2 === 0 ? programs : undefined,
    skewMs: faults.includes("skew") ? SKEWS_MS[client - 1] : 0,
    gid: FIRST_GROUP + client,
  });
}

function printOutput({ word, stdout }) {
  writeFileSync(2, `${word}: ${[...new Set(stdout.split("\n"))].slice(-12).join("\n")}`);
}

async function work(client, endAt) {
  const prng = keyedPrng(seed, "client", String(client));
  for (let number = 1; isRunning(endAt); number++) {
    await pause(randomBelow(prng, 1_000));
    const word = `c${client}-${number}`;
    let [name, content, base] = [word, word, null];
    if (workload === "counter") {
      const read = await runClient(client, "cat", "-d", PATH, "-f", "/counter");
      if (read.status !== 0) continue;
      const rows = Object.assign({}, ...parseJsonRows(read));
      [name, content, base] = [
        "counter",
        `${Buffer.from(rows.base64, "base64").toString()} ${word}`,
        rows.image,
      ];
    }
    const tree = writeFileTree(rig.path(word), { [name]: content });
    const condition = base === null ? ["--redo", "5"] : ["--old-image", base];
    const commands = [
      ["patch", "-d", PATH, "--put", `${join(tree, name)}:/${name}`, ...condition],
      ["put-file", "-d", PATH, "-s", join(tree, name), "-f", `/${name}`, ...condition],
      ...(base === null ? [] : [["sync", "--replace", [tree, PATH, base].join(":")]]),
    ];
    const { status, stdout } = await runClient(client, ...commands[randomBelow(prng, commands.length)]);
    if (status === null) printOutput({ word, stdout });
    changes.push({
      client,
      word,
      base,
      status,
      stdout,
      isUnguarded: stdout.includes('"unguarded"'),
      isSuperseded: status !== 0 && /"outcome":"(superseded|not_made)"[^\n]*\n$/.test(stdout),
    });
  }
}

function setFirewall(rules) {
  const input = `flush ruleset\ntable ip cut { chain out { type filter hook output priority 0; ${rules.join("; ")}${rules.length > 0 ? ";" : ""} }; }\n`;
  execFileSync("nft", ["-f", "-"], { input });
}

/** Separates `minority` from the other servers. With `withClients`, each client stays on the side of its entry server. */
function partition(minority, withClients) {
  const addressesOf = (side) => `{ ${side.map((server) => rig.addressOf(server)).join(", ")} }`;
  const sides = [minority, cluster.servers.filter((server) => !minority.includes(server))];
  const rules = sides.flatMap((side, at) => {
    const far = `ip daddr ${addressesOf(sides[1 - at])} drop`;
    const clients = withClients ? CLIENTS.filter((client) => side.includes(entryOf(client))) : [];
    return [
      `ip saddr ${addressesOf(side)} ${far}`,
      ...clients.map((client) => `meta skgid ${FIRST_GROUP + client} ${far}`),
    ];
  });
  setFirewall(rules);
}

/** A run with operations has one fault per operation, so that the voters can settle in between. */
async function injectFaults(endAt) {
  const prng = keyedPrng(seed, "faults");
  const kinds = faults.filter((kind) => !["skew", "closed", "none"].includes(kind));
  let injected = 0;
  for (; kinds.length > 0 && isRunning(endAt - 10_000); injected++) {
    if (operations.length === 0) await pause(3_000 + randomBelow(prng, 4_000));
    else await untilOperationStarts(injected + 1);
    if (!isRunning(endAt)) break;
    const kind = kinds[injected % kinds.length];
    const { servers } = cluster;
    const minority = sample(prng, servers, 1 + randomBelow(prng, Math.max(1, (servers.length - 1) >> 1)));
    const each = (act) => Promise.all(minority.map(async (server) => await act(server)));
    if (["partition", "split", "isolated"].includes(kind)) partition(minority, kind !== "split");
    if (kind === "kill" || kind === "isolated") await each((server) => rig.stop(server, "SIGKILL"));
    if (kind === "isolated") await each((server) => cluster.start(server));
    if (kind === "pause") await each((server) => process.kill(rig.pidOf(server), "SIGSTOP"));
    await pause(7_000 + randomBelow(prng, 6_000));
    if (kind === "kill") await each((server) => cluster.start(server));
    if (kind === "pause") await each((server) => process.kill(rig.pidOf(server), "SIGCONT"));
    setFirewall([]);
  }
  return injected;
}

/** Waits until every client has made another change. In `counter`, a client may lose every race, so any one will do. */
async function untilProgress() {
  const before = changes.length;
  const winners = () =>
    new Set(
      changes
        .slice(before)
        .filter(({ status }) => status === 0)
        .map(({ client }) => client),
    );
  await until("changes succeed", () => winners().size >= (workload === "set" ? CLIENTS.length : 1), 90_000);
}

/** After each operation, all servers must become the voters. A server is killed as soon as its command has returned. */
const OPERATIONS = {
  async grow() {
    await cluster.addServer();
    await cluster.addServer();
  },
  async autoreplace() {
    await cluster.destroy(cluster.servers[0]);
    await cluster.addServer();
  },
  async add() {
    await cluster.changeVoters("add", await cluster.addServer());
  },
  async replace() {
    await cluster.changeVoters("replace", cluster.servers[0], await cluster.addServer());
    await cluster.destroy(cluster.servers[0]);
  },
  async remove() {
    await cluster.changeVoters("remove", cluster.servers[1]);
    await cluster.destroy(cluster.servers[1]);
  },
  restore: () => cluster.restoreAfter(cluster.servers[0], untilProgress),
  "restore-before-growth": () => cluster.restoreAfter(cluster.servers[0], () => operate("grow")),
  async upgrade() {
    for (const server of cluster.servers) {
      await cluster.upgrade(server);
      await untilProgress();
    }
  },
};

async function operate(operation) {
  writeFileSync(2, `${new Date().toISOString()} ${operation}\n`);
  startedOperations += 1;
  await OPERATIONS[operation]();
  await cluster.untilVotersAre(cluster.servers);
  await untilProgress();
}

async function operateAll() {
  try {
    if (operations.length > 0) await untilProgress();
    for (const operation of operations) await operate(operation);
  } finally {
    isOperating = false;
  }
}

function wordsAt(server) {
  const directory = join(rig.rootOf(server), "current");
  return workload === "set"
    ? readdirSync(directory).toSorted()
    : readFileSync(join(directory, "counter"), "utf8").split(" ");
}

async function haveConverged() {
  const snapshot = () => new Set(cluster.servers.map((server) => wordsAt(server).join(" ")));
  const before = snapshot();
  await pause(3_000);
  return new Set([...before, ...snapshot()]).size === 1;
}

try {
  await cluster.startAndDeploy();
  const endAt = Date.now() + Number(seconds) * 1_000;
  const [injected] = await Promise.all([
    injectFaults(endAt),
    operateAll(),
    ...CLIENTS.map((client) => work(client, endAt)),
  ]);
  await until("the servers agree", haveConverged, 90_000);
  rig.assertAlive();
  const final = wordsAt(cluster.servers[0]);
  const succeeded = changes.filter(({ status }) => status === 0);
  const wordsOf = (some) => some.map(({ word }) => word);
  const summary = {
    injected,
    succeeded: succeeded.length,
    lost: wordsOf(succeeded.filter(({ word }) => !final.includes(word))),
    refusedButPresent: wordsOf(
      changes.filter(({ word, isSuperseded }) => isSuperseded && final.includes(word)),
    ),
    secondWinners: wordsOf(
      succeeded.filter(
        ({ base }, at) => base !== null && succeeded.findIndex((each) => each.base === base) < at,
      ),
    ),
    unguarded: wordsOf(changes.filter(({ isUnguarded }) => isUnguarded)),
    hung: wordsOf(changes.filter(({ status }) => status === null)),
  };
  const suspects = [summary.lost, summary.refusedButPresent, summary.secondWinners, summary.unguarded].flat();
  for (const change of changes) if (suspects.includes(change.word)) printOutput(change);
  writeFileSync(1, `${JSON.stringify(summary)}\n`);
} catch (error) {
  for (const server of cluster.servers)
    writeFileSync(
      2,
      `server ${server}:\n${
        rig
          .logOf(server)
          .match(/^.*"voters?_.*\n/gm)
          ?.slice(-20)
          .join("") ?? ""
      }`,
    );
  throw error;
} finally {
  await rig.close();
}
