/** The script options that install systemd services on the servers, and list them in `server.yaml`. */
import type { UnitAction } from "../../../kernel/boundary/config.ts";
import { MILLISECOND, SECOND } from "../../world/hosts/timeline.ts";
import { defaultedOption, defineGrammar, type FieldsOf, flagOption, requiredOption } from "./line-grammar.ts";
import { integerWord, listOf, oneOf, orKeyword, TIME } from "./word-parsers.ts";

/** A server has at most one unit of each kind. A oneshot unit is listed under `restart`. */
export const UNIT_KINDS = ["restart", "oneshot", "reload"] as const;
export type UnitKind = (typeof UNIT_KINDS)[number];
export type UnitRules = FieldsOf<typeof UNIT_GRAMMAR>;

export const UNIT_GRAMMAR = defineGrammar(
  "services, each of which loads every deployed path",
  requiredOption("units as kinds", listOf(oneOf(UNIT_KINDS))),
  defaultedOption(
    "crashes",
    listOf(integerWord(0, 1e9)),
    [] as readonly number[],
    "the contents that crash a unit",
  ),
  defaultedOption("crash-after as crashAfter", TIME, 200 * MILLISECOND),
  defaultedOption(
    "start-takes as startTakes",
    TIME,
    0,
    "the duration of a start, or of a oneshot unit's run",
  ),
  defaultedOption(
    "restart-sec as restartSec",
    orKeyword(TIME, "no", null),
    100 * MILLISECOND,
    "`RestartSec` of `Restart=always`, or `Restart=no`",
  ),
  defaultedOption("start-limit as startLimit", integerWord(0, 1_000), 5, "starts in 10 s; 0 is unlimited"),
  defaultedOption("settle", TIME, 2 * SECOND, "like `service-settle-time`"),
  flagOption("old-polkit as hasOldRule", "polkit allows only the verb under which a unit is listed"),
  flagOption("enabled as isDisabled", "the units do not start when their host boots", "no"),
  flagOption("needs-files as needsFiles", "a unit also crashes while nothing is deployed"),
);

export function unitNameOf(kind: UnitKind): string {
  return `${kind}.service`;
}

export function unitActionsOf({ kinds }: UnitRules): readonly UnitAction[] {
  return UNIT_KINDS.filter((kind) => kinds.includes(kind)).map((kind) => ({
    verb: kind === "reload" ? "reload" : "restart",
    unit: unitNameOf(kind),
  }));
}
