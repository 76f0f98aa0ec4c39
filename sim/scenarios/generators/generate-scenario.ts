/**
 * Generates the script for a seed, from the plan of its world (`world-plan.ts`).
 *
 *   setup lines -> first upload -> the opening of each feature -> a few operations, each with faults aimed at it
 *
 * Each step has its own random streams, so a change to the lines of one table entry changes only the seeds that use it.
 */
import { keyedPrng } from "../../../kernel/core/base/prng.ts";
import { byHookEvent } from "../../../kernel/core/model/hook-events.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { CLUSTER_GRAMMAR, type ClusterSettings } from "../script/cluster-grammar.ts";
import { type Line, type Script, serverNames } from "../script/script.ts";
import { WordCursor } from "../script/word-parsers.ts";
import { ClientHistory } from "./client-history.ts";
import { withContentVariant } from "./content-variants.ts";
import { aimFaults } from "./faults/aim-faults.ts";
import { withClientSides } from "./faults/client-sides.ts";
import {
  FIRST_UPLOAD_MS,
  type Operation,
  parseVerbText,
  type Random,
  randomOf,
  type Sequence,
  type Step,
} from "./generator-context.ts";
import { createSteps, pathInSite, type StepTarget } from "./steps.ts";
import { WATCHER_INCIDENTS } from "./watcher-incidents.ts";
import { planMeasurement, planWorld, type WorldPlan } from "./world-plan.ts";
import { BLOCK_BYTES } from "../../../kernel/core/index/packed.ts";

/**
 * Returns the script for a seed. With `nodeCount`, the script is for measurements: it has that many servers, and the
 * same kinds and number of faults for any count.
 */
export function generateScript(seed: number, nodeCount: number | null = null): Script {
  const plan = nodeCount === null ? planWorld(seed) : planMeasurement(seed, nodeCount);
  return withContentVariant(writeScript(seed, plan), plan.contentVariant);
}

/** Returns another script in the world of a seed: it has the same size, features, settings and kinds of fault. */
export function generateSibling(world: number, seed: number): Script {
  const plan = planWorld(world);
  return withContentVariant(writeScript(seed, plan), plan.contentVariant);
}

function writeScript(seed: number, plan: WorldPlan): Script {
  const randomFor = (...identity: readonly string[]): Random =>
    randomOf(keyedPrng(seed, "script", ...identity));
  const { pick, below, oneIn } = randomFor("order");
  const features = [...plan.features.values()];
  const cluster = CLUSTER_GRAMMAR.parse(new WordCursor(`${plan.nodes} ${plan.settings}`));
  const servers = serverNames(plan.nodes);
  const lost = plan.features.has("minority") ? servers.slice((plan.nodes >> 1) + 1) : [];
  const core = servers.filter((name) => !lost.includes(name));
  const history = new ClientHistory(plan.trees(randomFor("trees")), cluster.append);
  const pathOf = (name: string): string => pathInSite(cluster.levels, name);
  const lines: Line[] = [];
  let timeMs = 0;
  const stepAt = createSteps(seed, {
    servers,
    core,
    lastServer: plan.nodes,
    levels: cluster.levels,
    history,
    hasFeature: (name) => plan.features.has(name),
  });
  const newStep = (target?: StepTarget): Step => stepAt(timeMs, target);

  /** Aims faults at one of the clients that these lines start, or at the current time if there is none. */
  function addFaults(among: readonly Line[], target: StepTarget, count: number): void {
    if (plan.faults.length === 0 || count === 0) return;
    const kinds = Array.from({ length: count }, () => pick(...plan.faults));
    const starts = among.filter(({ verb }) => "client" in verb);
    const start = starts.length > 0 ? pick(...starts) : undefined;
    const phases = features.flatMap((each) => each.phases ?? []);
    for (const fault of aimFaults(newStep(target), start?.verb.kind, kinds, phases))
      lines.push(...linesOf(start === undefined ? timeMs : start.at / MILLISECOND, fault));
  }

  /** Adds an operation with its faults, and advances the time past the operation. */
  function perform(operation: Operation, faultCount: number): void {
    const step = newStep();
    const sequence = operation(step);
    const own = linesOf(timeMs, sequence);
    lines.push(...own);
    addFaults(own, { path: step.path, ...(oneIn(4) ? {} : { server: step.server }) }, faultCount);
    for (const item of sequence) if (typeof item === "number") timeMs += item;
  }

  for (const { setup } of features) if (setup !== undefined) perform(setup, 0);
  timeMs = FIRST_UPLOAD_MS;
  if (!plan.startsEmpty) perform(({ next }) => [next(), 500], pick(0, 0, 0, 0, 1));
  for (const { opening } of features) if (opening !== undefined) perform(opening, below(2));
  const tables = features.flatMap(({ operations }) => (operations === undefined ? [] : [operations]));
  const lineCount = (): number => lines.filter(({ verb }) => verb.kind !== "run").length;
  const isWithinLimits = (): boolean =>
    lineCount() < plan.linesMax && history.clientCount() < plan.clientsMax;
  for (let nth = 0; nth < plan.operations && tables.length > 0 && (nth === 0 || isWithinLimits()); nth++) {
    const table = nth === 0 ? tables[0] : pick(...tables);
    perform(pick(...(table ?? [])), pick(1, 1, 2));
    timeMs += plan.pauseMs + below(pick(100, 1_000, 3_000));
  }
  // Clients take most of a run's CPU time, so further faults at the same clients fill a long script.
  while (lineCount() < plan.linesMin) addFaults(lines, {}, pick(1, 2));
  for (const host of lost) {
    const fault = pick(
      `crash ${host} disk=weak`,
      `crash ${host} disk=kept`,
      `pause ${host}`,
      `cut ${host} *`,
      `cut ${host} *`,
      `cut ${host}${pick(" ", ">")}n1`,
    );
    lines.push(...linesOf(FIRST_UPLOAD_MS + below(timeMs - FIRST_UPLOAD_MS + 1), [fault]));
  }
  if (plan.isStarved === true) {
    const random = randomFor("starve");
    const factors = `factor=${random.pick(5, 30, 200)} compression=${random.pick(1, 100)}`;
    const fault = `starve ${random.pick("*", random.pick(...servers))} ${factors}`;
    lines.push(...linesOf(FIRST_UPLOAD_MS, [fault]));
  }
  const lastsMs = Math.max(...features.map((each) => each.lastsMs ?? 0));
  if (lastsMs > 0) lines.push(...linesOf(lastsMs, ["run"]));
  if (plan.isWatched === true) {
    // The watcher starts before the last line, so that the faults last as long as without it.
    const random = randomFor("watch");
    const lastMs = Math.max(...lines.map(({ at }) => at / MILLISECOND), FIRST_UPLOAD_MS);
    const path = random.pick(pathOf("a"), ...history.versions.map((each) => each.path));
    const startMs = random.pick(FIRST_UPLOAD_MS - 1, 1_000 + random.below(lastMs - 1_000));
    const from = random.shuffled(servers).slice(0, random.pick(1, 1, 2));
    const other = random.pick(pathOf("b"), ...history.versions.map((each) => each.path));
    const [first, faultMs] = [from[0], startMs + random.below(Math.max(1, lastMs - startMs))];
    const peers = servers.filter((each) => each !== first);
    if (random.below(4) === 0) lines.push(...linesOf(startMs, ["disable c99 watch"]));
    lines.push(
      ...linesOf(startMs, [
        `watch c99 ${path} ${other === path ? "" : `also=${other} `}from ${from.join(" ")}`,
      ]),
      ...linesOf(
        faultMs,
        random.pick<readonly string[]>(
          [],
          [],
          [`cut c99 ${first}`],
          peers.map((each) => `cut ${first} ${each}`),
        ),
      ),
    );
    if (plan.hasWatcherIncident === true) {
      const step = newStep({ path, server: core.find((each) => each === first) ?? random.pick(...core) });
      const incidentMs = random.pick(lastMs, faultMs, startMs) + 1_000;
      lines.push(...linesOf(incidentMs, random.pick(...WATCHER_INCIDENTS)(step)));
    }
  }
  if (plan.isSetUp === true) lines.push(...linesOf(FIRST_UPLOAD_MS, setupRuns(servers, randomFor("setup"))));
  const sized = withLargeBlocks(lines, plan.largeBlockShare ?? 0, randomFor("block-size"));
  return {
    seed,
    cluster: {
      ...cluster,
      ...(lost.length > 0 ? { core } : {}),
      ...hooksOf(cluster, history, randomFor("hooks")),
    },
    // The sort is stable, so lines with equal times keep their order. `run` has an effect only as the last line.
    lines: (plan.hasClientSides === true ? withClientSides(sized, randomFor("sides")) : sized)
      .toSorted((a, b) => a.at - b.at)
      .filter(({ verb }, at, all) => verb.kind !== "run" || at === all.length - 1),
  };
}

/** Gives large blocks to about `percent` of the uploads, so that the size also changes between versions. */
function withLargeBlocks(lines: readonly Line[], percent: number, { below }: Random): readonly Line[] {
  return lines.map((line) =>
    line.verb.kind === "upload" && line.verb.bytes > BLOCK_BYTES && below(100) < percent
      ? { ...line, verb: { ...line.verb, hasLargeBlocks: true } }
      : line,
  );
}

/** Runs `ciruela setup` once or twice. A run may miss servers, or write something else to them. */
function setupRuns(servers: readonly string[], { pick, below, oneIn }: Random): Sequence {
  return pick([1], [1, 2]).flatMap((generation) => [
    ...servers.flatMap((name) => {
      const line = `applied ${name} generation=${generation}`;
      return [
        oneIn(3) ? pick("", "", `${line} forked=yes`, `applied ${name} generation=0`) : line,
        below(500),
      ];
    }),
    pick(1_000, 25_000),
  ]);
}

export function linesOf(startMs: number, sequence: Sequence): readonly Line[] {
  const lines: Line[] = [];
  let timeMs = startMs;
  for (const item of sequence) {
    if (typeof item === "number") timeMs += item;
    else if (item !== "")
      lines.push({ at: timeMs * MILLISECOND, verb: item === "run" ? { kind: "run" } : parseVerbText(item) });
  }
  return lines;
}

/** Makes each configured hook fail for some of the versions after the first, and the `after` hook or the units for the broken ones. */
function hooksOf(
  { hooks }: ClusterSettings,
  { versions, builds, broken }: ClientHistory,
  { oneIn }: Random,
): Pick<ClusterSettings, "hooks"> {
  if (hooks === undefined && broken.length === 0) return {};
  const later = [...new Set([...versions.map(({ content }) => content), ...builds])].slice(1);
  const units = hooks?.units && { ...hooks.units, crashes: broken };
  const failing = byHookEvent((event) => {
    const required = event === "after" && units === undefined ? broken : [];
    if (hooks?.[event] == null && required.length === 0) return null;
    return later.filter((content) => required.includes(content) || oneIn(4));
  });
  return { hooks: { timeout: null, ...hooks, ...failing, ...(units && { units }) } };
}
