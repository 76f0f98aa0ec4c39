/**
 * The actions on a service harm nothing that works: a unit has one at a time, the server's own starts never exhaust the
 * start limit, and `reload` neither starts a unit that its operator has stopped nor restarts an active one.
 */
import type { OpId } from "../../../kernel/core/model/ids.ts";
import type { Fact } from "../../model/facts.ts";
import { unitNameOf } from "../../scenarios/script/unit-rules.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";

const RELOADED_UNIT = unitNameOf("reload");

export function gentleActions({ model }: CheckedRun): Invariant {
  /** The unit of each running command that changes one. */
  const commandsOf = perProcess(() => new Map<OpId, string>());
  /**
   * The servers whose reloaded unit has failed since an action last ended. Such a server cannot distinguish a later stop
   * from its own `reset-failed`.
   */
  const recovering = new Set<string>();

  function onUnitChanged({ host, unit, event }: Fact<"unit_changed">): void {
    const fail = (what: string): never => {
      throw new Violation("service_disturbed", `${host} ${what}`);
    };
    if (event.type === "refused" && event.counted.every((by) => by === "server")) {
      // With a limit of one, the start that an action needs leaves none for systemd or the operator.
      const isUnavoidable = event.counted.length === 1 && event.by !== "server";
      if (!isUnavoidable) fail(`has exhausted the start limit of ${unit}`);
    }
    if (unit !== RELOADED_UNIT) return;
    if (event.type === "entered" && event.cause === "exit") recovering.add(host);
    if (event.type === "entered" && event.cause === "restart") fail(`restarts ${unit}`);
    if (
      event.type === "loaded" &&
      event.by === "server" &&
      model.unit(host, unit).isStopped &&
      !recovering.has(host)
    )
      fail(`starts ${unit}, which was stopped`);
  }

  return {
    onFact(fact) {
      if (fact.kind === "unit_changed") onUnitChanged(fact);
      if (fact.kind !== "hook_ended" || fact.hook !== "after" || !recovering.has(fact.host)) return;
      const { isStopped, state } = model.unit(fact.host, RELOADED_UNIT);
      if (isStopped || (state === "active" && fact.result === "ok")) recovering.delete(fact.host);
    },
    onStep(host, { event, effects }) {
      if (event.kind === "systemctl_done") commandsOf(host).delete(event.op);
      for (const effect of effects) {
        if (effect.kind !== "systemctl" || effect.command === "show") continue;
        if ([...commandsOf(host).values()].includes(effect.unit))
          throw new Violation(
            "service_disturbed",
            `${host.name} runs two commands on ${effect.unit} at once`,
          );
        commandsOf(host).set(effect.op, effect.unit);
      }
    },
  };
}
