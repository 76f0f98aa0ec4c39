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
import type { SimulatedCluster } from "./cluster-state.ts";
import type { Subtree } from "../../world/disk/state/subtree-cache.ts";
import { subtreeAt } from "../observation/inspect-server.ts";
import { identifyTree } from "../observation/tree-watcher.ts";

const SHORT_RUN_MICROS = 20 * MILLISECOND;
/** One hook in this many runs for a random time of up to 125% of its timeout. */
const LONG_RUN_ONE_IN = 3;

export function simulateHook(
  cluster: SimulatedCluster,
  host: string,
  run: HookRun,
  prng: Prng,
): SimHookCommand {
  const { script, model, monitor, world, healed } = cluster;
  const [server, rules] = [world.host(host), script.cluster.hooks];
  if (server === undefined || rules === undefined) throw new Error(`${host} has no commands`);
  const subject = { host, path: run.place.path, hook: run.event, image: run.image };
  const subtree = subtreeAt(server, subject.path, run.stage);
  monitor.record({
    kind: run.isRepair ? "repair_hook_started" : "hook_started",
    ...subject,
    tree: identifyTree(model, host, subject.path, subtree, [run.image]),
  });
  const number = contentNumberIn(subtree);
  const limit = rules.timeout === null || healed ? null : rules.timeout;
  const usual = healed ? SHORT_RUN_MICROS : Math.max(SHORT_RUN_MICROS, rules.takes ?? 0);
  const micros =
    limit === null || !chance(prng, 1, LONG_RUN_ONE_IN)
      ? randomBelow(prng, usual)
      : randomBelow(prng, limit + (limit >> 2));
  const timesOut = limit !== null && micros >= limit;
  if (!healed) cluster.busyUntil = Math.max(cluster.busyUntil, world.timeline.now() + micros);
  const { hold, failures } = cluster.hookControl;
  const isHeld = hold?.event === run.event && (hold.build === undefined || Number(hold.build) === number);
  if (isHeld) hold.hasStarted = true;
  const isOut = [host, "*"].some((name) => world.timeline.now() < (cluster.outages.get(name) ?? 0));
  const fails =
    (isOut && run.event === "after" && !healed) ||
    failures.some((each) => each.event === run.event && (each.number ?? number) === number);
  const failing = fails ? { ...rules, [run.event]: [number] } : rules;
  return {
    micros: isHeld ? hold.micros : timesOut ? limit : micros,
    end() {
      const end = timesOut ? timeoutResult(run) : hookResult(failing, run, number);
      if (run.event === "after")
        monitor.record({ kind: "after_exited", ...subject, isOk: end.kind === "ok" });
      if (run.isRepair) monitor.record({ kind: "repair_hook_ended", ...subject, result: end.kind });
      else if (run.hook.units === undefined)
        monitor.record({ kind: "hook_ended", ...subject, result: end.kind });
      return end;
    },
  };
}

/** Returns the content number of a generated tree, which is stored in the tree's file named `number`. */
function contentNumberIn(subtree: Subtree | null): number | null {
  const file = subtree?.entries.get("number");
  return file?.kind === "file" ? Number(textOfByteString(byteString(file.bytes))) : null;
}

function hookResult(rules: HookRules, { event }: HookRun, number: number | null): HookOutcome {
  if (number === null || rules[event]?.includes(number) !== true) return { kind: "ok", how: "", output: "" };
  return { kind: "refused", how: "exit code 1", output: `line 1: ${number} is not wanted\n` };
}

function timeoutResult({ hook }: HookRun): HookOutcome {
  return { kind: "failed", how: `timed out after ${hook.timeoutMs / 1_000} s`, output: "" };
}
