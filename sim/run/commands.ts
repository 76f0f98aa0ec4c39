/**
 * Simulates the operator's hooks. Each hook reads the directory that it is given, and then succeeds, rejects or times
 * out as the script specifies.
 */
import type { HookRun } from "../../kernel/effect.ts";
import type { HookEnd } from "../../kernel/hook-report.ts";
import { below, chance, type Prng } from "../../kernel/prng.ts";
import { byteString, textOfByteString } from "../../kernel/text.ts";
import type { HookRules } from "../script/hook-rules.ts";
import type { Command } from "../world/commands.ts";
import { MILLISECOND } from "../world/timeline.ts";
import type { Oracle, Site } from "../oracle/oracle.ts";
import { siteAt } from "../oracle/trees.ts";
import type { Script } from "../script/script.ts";
import type { World } from "../world/world.ts";

type Surroundings = {
  readonly script: Script;
  readonly world: World;
  readonly oracle: Oracle;
  readonly checkedServers: ReadonlyMap<string, Site>;
  readonly healed: boolean;
  /** Time of the last hook timeout. */
  hookFailedAt: number;
};

const SOON = 20 * MILLISECOND;
/** One hook in this many runs for a random time of up to 125% of its timeout. */
const LONG = 3;

export function commandAt(cluster: Surroundings, host: string, run: HookRun, draw: Prng): Command {
  const { script, oracle, checkedServers: sites, healed } = cluster;
  const own = sites.get(host);
  const rules = script.cluster.hooks;
  if (own === undefined || rules === undefined) throw new Error(`${host} has no commands`);
  const site = siteAt(own, run.place.path);
  const number = numberIn(oracle.hooks.onHookStart(site, run));
  const limit = rules.timeout === null || healed ? null : rules.timeout;
  const usual = healed ? SOON : Math.max(SOON, rules.takes ?? 0);
  const micros =
    limit === null || !chance(draw, 1, LONG) ? below(draw, usual) : below(draw, limit + (limit >> 2));
  const isLate = limit !== null && micros >= limit;
  if (isLate) cluster.hookFailedAt = cluster.world.timeline.now() + limit;
  return {
    micros: isLate ? limit : micros,
    end() {
      const end = isLate ? late(run) : endOf(rules, run, number);
      oracle.hooks.onHookExit(site, run, end);
      return end;
    },
  };
}

/** Reads the content number from the file `number`, which identifies generated content. */
function numberIn(files: ReadonlyMap<string, Uint8Array>): number | null {
  const bytes = files.get("number");
  return bytes === undefined ? null : Number(textOfByteString(byteString(bytes)));
}

function endOf(rules: HookRules, { event }: HookRun, number: number | null): HookEnd {
  if (number === null || rules[event]?.includes(number) !== true) return { kind: "ok", how: "", output: "" };
  return { kind: "refused", how: "exit code 1", output: `line 1: ${number} is not wanted\n` };
}

function late({ hook }: HookRun): HookEnd {
  return { kind: "failed", how: `timed out after ${hook.timeoutMs / 1_000} s`, output: "" };
}
