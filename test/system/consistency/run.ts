/**
 * Runs concurrent conditional changes against real servers under faults, and prints a JSON summary. It changes the
 * firewall, so it must run in a network namespace of its own: `conditional-changes.system.ts` starts it that way.
 *
 *   run.ts WORKLOAD SERVERS FAULT,FAULT... SECONDS SEED
 *
 * In the workload `set`, each change adds a file. In `counter`, each appends a word to the version that it has read.
 */
import { execFileSync, spawn } from "node:child_process";
import { readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { keyedPrng, randomBelow, sample } from "../../../kernel/core/base/prng.ts";
import { collectOutput, pause, until } from "../../support/rig/child-processes.ts";
import { ClusterRig, parseJsonRows, writeFileTree } from "../../support/rig/cluster-rig.ts";
import { CLIENT_PROGRAM } from "../../support/rig/server-config.ts";

const PATH = "/site/current";
const CLIENTS = [1, 2, 3, 4];
const SKEWS_MS = [240_000, -240_000, 20_000, -20_000];
const HANG_MS = 90_000;
/** Each client runs in a group of its own, by which the firewall recognises its packets. */
const FIRST_GROUP = 60_000;

const [workload, count, faultList, seconds, seed] = process.argv.slice(2);
const faults = faultList.split(",");
const servers = Array.from({ length: Number(count) }, (_, at) => at + 1);
if (execFileSync("ip", ["-o", "link", "show", "up"], { encoding: "utf8" }) !== "")
  throw new Error("run this in a new network namespace");
execFileSync("ip", ["link", "set", "lo", "up"]);

const rig = await ClusterRig.create("127.0.142");
const entryOf = (client) => servers[(client - 1) % servers.length];
const changes = [];

async function runClient(client, command, ...args) {
  const skewMs = faults.includes("skew") ? SKEWS_MS[client - 1] : 0;
  const clock = `data:text/javascript,const now=Date.now;Date.now=()=>now()+${skewMs}`;
  const words = [
    "--import",
    clock,
    CLIENT_PROGRAM,
    "--port",
    String(rig.port),
    ...rig.signed(command, "--json", ...args),
  ];
  return await collectOutput(
    spawn(process.execPath, [...words, rig.addressOf(entryOf(client))], {
      stdio: ["ignore", "pipe", "pipe"],
      env: rig.environment({ HOME: rig.path(`home-${client}`) }),
      gid: FIRST_GROUP + client,
      timeout: HANG_MS,
      killSignal: "SIGKILL",
    }),
  );
}

async function work(client, endAt) {
  const prng = keyedPrng(seed, "client", String(client));
  for (let number = 1; Date.now() < endAt; number++) {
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
    changes.push({
      word,
      base,
      status,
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
  const sides = [minority, servers.filter((server) => !minority.includes(server))];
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

async function injectFaults(endAt) {
  const prng = keyedPrng(seed, "faults");
  const kinds = faults.filter((kind) => kind !== "skew");
  let injected = 0;
  for (; kinds.length > 0 && Date.now() + 10_000 < endAt; injected++) {
    await pause(3_000 + randomBelow(prng, 4_000));
    const kind = kinds[injected % kinds.length];
    const minority = sample(prng, servers, 1 + randomBelow(prng, (servers.length - 1) >> 1));
    const each = (act) => Promise.all(minority.map(async (server) => await act(server)));
    if (["partition", "split", "isolated"].includes(kind)) partition(minority, kind !== "split");
    if (kind === "kill" || kind === "isolated") await each((server) => rig.stop(server, "SIGKILL"));
    if (kind === "isolated") await each((server) => rig.start(server));
    if (kind === "pause") await each((server) => process.kill(rig.pidOf(server), "SIGSTOP"));
    await pause(7_000 + randomBelow(prng, 6_000));
    if (kind === "kill") await each((server) => rig.start(server));
    if (kind === "pause") await each((server) => process.kill(rig.pidOf(server), "SIGCONT"));
    setFirewall([]);
  }
  return injected;
}

function wordsAt(server) {
  const directory = join(rig.rootOf(server), "current");
  return workload === "set"
    ? readdirSync(directory).toSorted()
    : readFileSync(join(directory, "counter"), "utf8").split(" ");
}

async function haveConverged() {
  const snapshot = () => new Set(servers.map((server) => wordsAt(server).join(" ")));
  const before = snapshot();
  await pause(3_000);
  return new Set([...before, ...snapshot()]).size === 1;
}

try {
  await rig.startAll(servers.length);
  const source = writeFileTree(rig.path("source"), { counter: "" });
  const first = await rig.sync("--replace", `${source}:${PATH}`, "--confirm", count, rig.addressOf(1));
  if (first.status !== 0) throw new Error(first.stderr);
  const endAt = Date.now() + Number(seconds) * 1_000;
  const [injected] = await Promise.all([
    injectFaults(endAt),
    ...CLIENTS.map((client) => work(client, endAt)),
  ]);
  await until("the servers agree", haveConverged, 90_000);
  rig.assertAlive();
  const final = wordsAt(1);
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
    hung: wordsOf(changes.filter(({ status }) => status === null)),
  };
  writeFileSync(1, `${JSON.stringify(summary)}\n`);
} finally {
  await rig.close();
}
