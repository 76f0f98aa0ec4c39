/**
 * A server reports a missed configuration only if another server has had one. After the faults, it does so while a
 * healthy peer has one, and stops once no running peer has.
 */
import type { AppliedConfig } from "../../../kernel/core/model/applied-config.ts";
import { listEachOther } from "../../model/membership.ts";
import { runningStateOf } from "../../runner/observation/inspect-server.ts";
import type { Host } from "../../world/hosts/host-types.ts";
import { type CheckedRun, type Invariant, perProcess } from "../invariant.ts";
import { Violation } from "../violation.ts";

type Holder = { applied?: AppliedConfig | null };

/** With more peers, a minute may pass without gossip from the only one that is ahead. */
const PEERS_MAX = 12;

export function reportedDrift({ model, world }: CheckedRun): Invariant {
  const loadedBy = perProcess((): Holder => ({}));
  const othersOf = ({ name }: Host) => [...model.servers.values()].filter((each) => each.name !== name);
  return {
    onStep(host, { event }) {
      if (event.kind === "applied_changed") loadedBy(host).applied = event.applied;
      else if (event.kind !== "wake") return;
      if (!isReporting(host)) return;
      const history = othersOf(host).flatMap(({ name }) => model.configsSince(name, 0));
      if (history.some((each) => isAhead(each, loadedBy(host)))) return;
      if (model.excuse("altered_message", model.isAnyImpairedSince(0, "corrupt_message"))) return;
      throw new Violation("drift_misreported", `${host.name} reports a configuration that it has not missed`);
    },
    findPending(healthy) {
      const holders = [...model.servers.values()].filter(({ applied }) => applied);
      for (const host of healthy) {
        const own = model.config(host.name);
        const ahead = holders
          .filter((each) => isAhead(each, own))
          .flatMap(({ name }) => world.host(name) ?? []);
        if (isReporting(host)) {
          if (!ahead.some((each) => each.state() === "running"))
            return ["drift_misreported", `${host.name} still reports a missed configuration`];
        } else if (
          own.isOld !== true &&
          own.peers.length <= PEERS_MAX &&
          ahead.some((each) => healthy.includes(each) && listEachOther(model, host.name, each.name))
        )
          return ["drift_misreported", `${host.name} does not report that it has missed a configuration`];
      }
      return null;
    },
  };
}

function isAhead({ applied: peer }: Holder, { applied: own }: Holder): boolean {
  const lead = (peer?.generation ?? 0) - (own?.generation ?? 0);
  return lead > 0 || (lead === 0 && peer?.digest !== own?.digest);
}

function isReporting(host: Host): boolean {
  return runningStateOf(host)?.problems.list.has("applied configuration") === true;
}
