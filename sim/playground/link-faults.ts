/** Finds the `link` faults that a visitor has typed into a script, so that **Heal all** can end them. */
import { actionsOf, type Script } from "../scenarios/script/script.ts";
import { FAULT_FREE_LINK } from "../world/network/network.ts";

/** The options of `link` that give the probability of a fault. `burst`, `late` and `long` only modify these. */
const FAULT_RATES = ["loss", "dup", "flip", "corrupt", "tail"] as const;

/** Returns the line that ends every `link` fault which is active at `time`, or no line. Latency is not a fault. */
export function linesToHealLinks({ lines }: Pick<Script, "lines">, time: number): readonly string[] {
  const links = actionsOf({ lines: lines.filter(({ at }) => at <= time) }).filter(
    (action) => action.kind === "link",
  );
  type Link = (typeof links)[number];

  /** A later line overrides a fault if it sets the same option for the same hosts, or for all. */
  function isActive(option: keyof Link, isFault: (link: Link) => boolean): boolean {
    const rules = links.filter((link) => link[option] !== undefined);
    const overrides = (later: Link, { from, to }: Link): boolean =>
      [from, "*"].includes(later.from) && [to, "*"].includes(later.to);
    return rules.some(
      (rule, at) => isFault(rule) && !rules.slice(at + 1).some((each) => overrides(each, rule)),
    );
  }

  const rates = FAULT_RATES.filter((rate) => isActive(rate, (link) => link[rate]?.hits !== 0));
  const options = rates.map((rate) => `${rate}=0/1`);
  if (isActive("mtu", ({ mtu }) => mtu !== FAULT_FREE_LINK.mtu)) options.push(`mtu=${FAULT_FREE_LINK.mtu}`);
  return options.length === 0 ? [] : [`link *>* ${options.join(" ")}`];
}
