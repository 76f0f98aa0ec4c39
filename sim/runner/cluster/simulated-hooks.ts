/**
 * Simulates the operator's hooks. Each hook reads the directory that it is given, and then succeeds, rejects or times
 * out as the script specifies.
 */
import type { HookRun } from "../../../kernel/boundary/effect.ts";
import type { HookOutcome } from "../../../kernel/core/model/hook-report.ts";
import { randomBelow, chance, type Prng } from "../../../kernel/core/base/prng.ts";
import { byteString, textOfByteString } from "../../../kernel/core/base/text.ts";
import type { HookRules } from "../../scenarios/script/hook-rules.ts";
import type { SimHookCommand } from "../../world/hosts/hook-commands.ts";
import { MILLISECOND } from "../../world/hosts/timeline.ts";
import { serverDirectoryAt } from "../../invariants/black-box/storage/published-trees.ts";
import type { SimulatedCluster } from "./cluster-state.ts";

const SHORT_RUN_MICROS = 20 * MILLISECOND;
/** One hook in this many runs for a random time of up to 125% of its timeout. */
const LONG_RUN_ONE_IN = 3;

export function simulateHook(
  cluster: SimulatedCluster,
  host: string,
  run: HookRun,
  prng: Prng,
): SimHookCommand {
  const { script, oracle, checkedServers, healed } = cluster;
  const own = checkedServers.get(host);
  const rules = script.cluster.hooks;
  if (own === undefined || rules === undefined) throw new Error(`${host} has no commands`);
  const server = serverDirectoryAt(own, run.place.path);
  const number = contentNumberIn(oracle.hooks.onHookStart(server, run));
  const limit = rules.timeout === null || healed ? null : rules.timeout;
  const usual = healed ? SHORT_RUN_MICROS : Math.max(SHORT_RUN_MICROS, rules.takes ?? 0);
  const micros =
    limit === null || !chance(prng, 1, LONG_RUN_ONE_IN)
      ? randomBelow(prng, usual)
      : randomBelow(prng, limit + (limit >> 2));
  const timesOut = limit !== null && micros >= limit;
  if (timesOut) cluster.hookFailedAt = cluster.world.timeline.now() + limit;
  return {
    micros: timesOut ? limit : micros,
    end() {
      const end = timesOut ? timeoutResult(run) : hookResult(rules, run, number);
      oracle.hooks.onHookExit(server, run, end);
      return end;
    },
  };
}

/** Returns the content number of a generated tree, which is stored in the tree's file named `number`. */
function contentNumberIn(files: ReadonlyMap<string, Uint8Array>): number | null {
  const bytes = files.get("number");
  return bytes === undefined ? null : Number(textOfByteString(byteString(bytes)));
}

function hookResult(rules: HookRules, { event }: HookRun, number: number | null): HookOutcome {
  if (number === null || rules[event]?.includes(number) !== true) return { kind: "ok", how: "", output: "" };
  return { kind: "refused", how: "exit code 1", output: `line 1: ${number} is not wanted\n` };
}

function timeoutResult({ hook }: HookRun): HookOutcome {
  return { kind: "failed", how: `timed out after ${hook.timeoutMs / 1_000} s`, output: "" };
}
