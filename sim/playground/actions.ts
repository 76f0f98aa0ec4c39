/**
 * Turns a visitor's action into lines of an ordinary script.
 *
 * The runner ends all faults after the last line. Every script therefore ends with `run until`, and the playground
 * shows nothing after that time, so a fault lasts until a line heals it.
 */
import { unreachable } from "../../kernel/core/base/assert.ts";
import { printTime } from "../scenarios/script/print-time.ts";
import { actionsOf, type Line, printScript, type Script } from "../scenarios/script/script.ts";
import { existingServers } from "../runner/checking/server-references.ts";
import { MILLISECOND, SECOND } from "../world/hosts/timeline.ts";
import { endOf, LIMITS, SITE_PATH, uploadsOf } from "./limits.ts";
import { linesToHealLinks } from "./link-faults.ts";
import { type Frame, type HostPair, isCut, isIsolated } from "./scene.ts";

export type Action =
  | { readonly kind: "deploy" | "add_server" | "heal_all" }
  | { readonly kind: "toggle_power" | "toggle_isolation" | "kill_client"; readonly host: string }
  | { readonly kind: "toggle_link"; readonly pair: HostPair };

/** The script with the action, the time of the action, and the number of later lines that it has replaced. */
export type Continuation = { readonly text: string; readonly at: number; readonly dropped: number };

const TIME_STEP_MICROS = 10 * MILLISECOND;
const DEPLOYMENT_GAP_MICROS = 500 * MILLISECOND;
/** How long a script continues after an action, and how much `extendScript` adds. */
export const RUN_ON_SECONDS = 20;

/** Returns the line that slows a host's link, so that a visitor can follow single blocks in real time. */
export function rateLine(host: string): string {
  return `rate ${host} up=4000 down=0`;
}

/** Every action runs the whole script again, so the default image is small. Servers also flush a small one file by file. */
export function deploymentLines(
  client: string,
  version: number,
  server: string,
  options = "files=4 bytes=12000",
): readonly string[] {
  return [`upload ${client} ${SITE_PATH} #${version} ${options} to ${server}`, rateLine(client)];
}

/** Returns the lines that add a server, and publish it to the others. */
export function joinLines(server: string, peers: readonly string[]): readonly string[] {
  return [
    `join ${server} peers=${peers.join(",")}`,
    rateLine(server),
    `dns * peers=${[...peers, server].join(",")}`,
  ];
}

export function linesAt(time: number, verbs: readonly string[]): string {
  return verbs.map((verb) => `at ${printTime(time)} ${verb}\n`).join("");
}

/**
 * Appends an action at `time`, when the cluster is in the state `frame`. Later lines and all expectations are dropped,
 * because they describe a future without the action.
 */
export function appendAction(script: Script, time: number, frame: Frame, action: Action): Continuation {
  const lines = withoutEnd(script);
  // Two uploads that start together can get the same timestamp, and the second need not win then.
  const isTied =
    action.kind === "deploy" && lines.some((line) => line.at === time && line.verb.kind === "upload");
  const at = Math.ceil(time / TIME_STEP_MICROS) * TIME_STEP_MICROS + (isTied ? DEPLOYMENT_GAP_MICROS : 0);
  const past = { seed: script.seed, cluster: script.cluster, lines: lines.filter((line) => line.at <= time) };
  const text = printScript(past) + linesAt(at, verbsOf(action, past, frame)) + runOnFrom(at);
  return { text, at, dropped: lines.length - past.lines.length };
}

/** Lets a script run for longer, with its faults still active. Returns null at the limit of simulated time. */
export function extendScript(script: Script): string | null {
  if (endOf(script) >= LIMITS.simulatedSeconds * SECOND) return null;
  return printScript({ ...script, lines: withoutEnd(script) }) + runOnFrom(endOf(script));
}

function withoutEnd({ lines }: Script): readonly Line[] {
  return lines.filter(({ verb }) => verb.kind !== "run");
}

function runOnFrom(time: number): string {
  return `run until ${Math.min(Math.ceil(time / SECOND) + RUN_ON_SECONDS, LIMITS.simulatedSeconds)}s\n`;
}

function verbsOf(action: Action, past: Script, frame: Frame): readonly string[] {
  switch (action.kind) {
    case "deploy": {
      const uploads = uploadsOf(past);
      const version = Math.max(0, ...uploads.map(({ content }) => content)) + 1;
      const client = unusedName(
        "c",
        uploads.map((upload) => upload.client),
      );
      // The new client takes the place of the last one on the stage, and so has the same cut links.
      const previous = frame.clients.at(-1)?.name;
      const unreachableServers = frame.cuts.flatMap(([from, to]) => (from === previous ? to : []));
      const entry = frame.servers.find(
        ({ name, power }) => power === "up" && !unreachableServers.includes(name) && !isIsolated(frame, name),
      );
      return [
        ...unreachableServers.map((server) => `cut ${client} ${server}`),
        ...deploymentLines(client, version, entry?.name ?? "n1"),
      ];
    }
    case "add_server": {
      const servers = [...new Set(existingServers(past))];
      return joinLines(unusedName("n", servers), servers);
    }
    case "heal_all":
      return [
        ...(frame.cuts.length > 0 ? ["heal"] : []),
        ...linesToHealLinks(past, Infinity),
        ...frame.servers.filter(({ power }) => power !== "up").map(({ name }) => togglePower(frame, name)),
      ];
    case "toggle_power":
      return [togglePower(frame, action.host)];
    case "toggle_isolation":
      return [`${isIsolated(frame, action.host) ? "heal" : "cut"} ${action.host} *`];
    case "kill_client":
      return [`crash ${action.host}`];
    case "toggle_link":
      return isCut(frame, action.pair)
        ? healLink(past, frame, action.pair)
        : [`cut ${action.pair.join(" ")}`];
    default:
      return unreachable(action);
  }
}

function togglePower({ servers }: Frame, host: string): string {
  const power = servers.find(({ name }) => name === host)?.power;
  return `${power === "up" ? "crash" : power === "paused" ? "resume" : "start"} ${host}`;
}

/** `heal n1 n2` does not end `cut n1 *`, so in a script with such a line we heal everything and cut the others again. */
function healLink(past: Script, { cuts }: Frame, [a, b]: HostPair): readonly string[] {
  const hasWildcard = actionsOf(past).some(
    (each) => each.kind === "cut" && [each.from, each.to].includes("*"),
  );
  if (!hasWildcard) return [`heal ${a} ${b}`];
  const others = cuts.filter((pair) => !pair.includes(a) || !pair.includes(b));
  return ["heal", ...others.map((pair) => `cut ${pair.join(" ")}`)];
}

function unusedName(prefix: string, names: readonly string[]): string {
  let number = 1;
  while (names.includes(`${prefix}${number}`)) number += 1;
  return `${prefix}${number}`;
}
