/**
 * Evaluates the `expect` lines of a script. Invariants hold in every run; an expectation states the result of one
 * fixed script, such as a status page, a duration or a cost. It observes only the world, never the model.
 */
import { Violation } from "../../invariants/violation.ts";
import type { Expectation, Subject } from "../../scenarios/script/expectation-grammar.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import type { World } from "../../world/hosts/world.ts";
import { ipOf } from "../../world/network/addresses.ts";
import { sumBy } from "../checking/counters.ts";
import type { ClientSpec, ProtocolUnderTest } from "../protocols/protocol-interface.ts";
import type { HostHistory } from "./host-history.ts";
import { type ObservedServers, STATE_OBSERVERS, type StateObserver } from "./host-state.ts";
import { compileFilter, compilePattern, type Observation } from "./observation.ts";
import { findUnknownName } from "./unknown-names.ts";

export type ObservedCluster = ObservedServers & {
  readonly world: World;
  readonly protocol: ProtocolUnderTest;
  readonly clients: ReadonlyMap<string, ClientSpec>;
  readonly left: ReadonlySet<string>;
  readonly hostHistory: HostHistory | null;
};

const OBSERVATIONS_SHOWN = 6;
const IDENTIFIER = /\b\d+\.\d+\.\d+\.\d+(?::\d+)?|\b[0-9a-f]{32,64}\b/g;

/** Schedules the expectations that have a time, and returns them. */
export function scheduleExpectations(cluster: ObservedCluster): readonly Expectation[] {
  const timed = cluster.script.expectations?.filter(({ isFinal }) => !isFinal) ?? [];
  for (const each of timed) cluster.world.timeline.at(each.at, () => checkExpectation(cluster, each));
  return timed;
}

/** Checks the `finally` lines, and continues the run for as long as they require. */
export function checkFinalExpectations(cluster: ObservedCluster): void {
  const { script, world } = cluster;
  const end = world.timeline.now();
  for (const each of script.expectations?.filter(({ isFinal }) => isFinal).toSorted((a, b) => a.at - b.at) ??
    []) {
    world.runUntil(end + each.at);
    checkExpectation(cluster, each);
  }
}

function checkExpectation(cluster: ObservedCluster, expectation: Expectation): void {
  const typo = cluster.protocol.speaks ? findUnknownName(expectation) : null;
  const servers = [...cluster.nodes.keys()].filter((name) => !cluster.left.has(name));
  for (const name of expectation.hosts.flatMap((each) => (each === "*" ? servers : [each]))) {
    const observations = observe(cluster, name, expectation);
    const actual =
      typo ??
      (observations === null ? "it cannot be observed there" : findMismatch(expectation, observations));
    if (actual === null) continue;
    const [where, host] = name === "any" ? ["the cluster", undefined] : [name, name];
    throw new Violation(
      "expectation_failed",
      `expected \`${expectation.text}\` on ${where}, but ${actual}`,
      host,
    );
  }
}

function observe(
  cluster: ObservedCluster,
  hostName: string,
  { subject, name }: Expectation,
): readonly Observation[] | null {
  const observer = (STATE_OBSERVERS as Partial<Record<Subject, StateObserver>>)[subject];
  const observeHost = (host: Host): readonly Observation[] | null =>
    observer === undefined
      ? (cluster.hostHistory?.observe(host, subject) ?? null)
      : observer(host, name, cluster);
  const hosts = cluster.world.hosts().filter((host) => hostName === "any" || host.name === hostName);
  const found = hosts.map(observeHost).filter((each) => each !== null);
  return found.length === 0 ? null : withScriptNames(cluster, found.flat());
}

/** Replaces addresses and machine IDs with host names, and image IDs with content numbers. */
function withScriptNames(
  { world, nodes, clients, hostHistory }: ObservedCluster,
  observations: readonly Observation[],
): readonly Observation[] {
  const names = new Map(world.hosts().map(({ name, station }) => [ipOf(station.address), name]));
  for (const { name, machine } of nodes.values()) if (!names.has(machine)) names.set(machine, name);
  for (const [image, client] of hostHistory?.scanners ?? []) {
    const content = clients.get(client)?.upload.content;
    if (content !== undefined) names.set(image, `#${content}`);
  }
  const rename = (text: string): string =>
    text.replace(IDENTIFIER, (id) => names.get(id.replace(/:\d+$/, "")) ?? id);
  return observations.map(({ name, fields }) => ({
    name: rename(name),
    fields: fields.map(([field, value]) => [
      rename(field),
      typeof value === "string" ? rename(value) : value,
    ]),
  }));
}

/** Describes the actual result, or returns null if it is the expected one. */
function findMismatch(
  { name, filters, summed, range }: Expectation,
  observations: readonly Observation[],
): string | null {
  const [names, predicates] = [compilePattern(name), filters.map(compileFilter)];
  const named = observations.filter((each) => names.test(each.name));
  const matching = named.filter((each) => predicates.every((holds) => holds(each)));
  const terms = matching.flatMap(({ fields }) => fields.filter(([field]) => field === summed));
  if (summed !== null && matching.length > 0 && terms.length === 0) return `there is no field ${summed}`;
  const actual = summed === null ? matching.length : sumBy(terms, ([, value]) => Number(value));
  if (actual >= range.min && actual <= range.max) return null;
  if (summed !== null) return `the sum is ${actual}`;

  const relevant = compilePattern(filters.map(({ field }) => field).join("|"));
  const nearest = [matching, named, observations].find(({ length }) => length > 0) ?? [];
  const shown = nearest.slice(-OBSERVATIONS_SHOWN).map((each) => formatObservation(each, relevant));
  return `found ${actual}${shown.length === 0 ? "" : `${actual === 0 ? " among" : ""}: ${shown.join("; ")}`}`;
}

/** Prints the relevant fields of an observation or, if it has none of them, all of its fields. */
function formatObservation({ name, fields }: Observation, relevant: RegExp): string {
  const selected = fields.filter(([field]) => relevant.test(field));
  const shown = selected.length > 0 ? selected : fields.filter(([field]) => field !== "length");
  return [name, ...shown.map((field) => field.join("="))].join(" ");
}
