/**
 * Parses `restart` and `reload` in `server.yaml`, which list systemd services. The names end up in a polkit rule and on
 * the command line of `systemctl`, which would expand a pattern, so only complete and literal names are valid.
 */
import { isScalar } from "yaml";
import { UNIT_VERBS, type UnitAction, type UnitVerb } from "../../../kernel/boundary/config.ts";
import { quoteForMessage } from "../../config/config-problem.ts";
import {
  isDisablingWord,
  optionReaders,
  type OptionValues,
  type ProblemReporter,
} from "../../config/yaml-options.ts";

/** A service, or an instance of a template, whose name may contain the `\xNN` escapes of `systemd-escape`. */
const SERVICE_NAME = /^\w[\w:.-]*(@([\w:.-]|\\x[\da-f]{2})+)?\.service$/;
const UNIT_NAME_LENGTH_MAX = 255;
/** Restarting ourselves would interrupt the hook, which then runs again at every start. */
const OWN_SERVICE = /^ciruela-server(@.*)?\.service$/;

/** Returns the actions in the order in which they run. Each of the two lists is inherited on its own. */
export function readUnitActions<Other extends string>(
  values: OptionValues<UnitVerb | Other>,
  report: ProblemReporter,
  inherited: readonly UnitAction[],
): readonly UnitAction[] {
  return UNIT_VERBS.flatMap((verb) => {
    const value = values.get(verb);
    if (value === undefined) return inherited.filter((each) => each.verb === verb);
    if (isScalar(value.node) && isDisablingWord(String(value.node.value))) return [];
    const units = new Set<string>();
    for (const { text, offset } of optionReaders(values, report).names(verb)) {
      const remedy = checkServiceName(text);
      if (remedy === null) units.add(text);
      else report(offset, `${verb} contains ${quoteForMessage(text)}`, remedy);
    }
    return Array.from(units, (unit) => ({ verb, unit }));
  });
}

/** Returns the remedy if the name is not allowed, or null. */
function checkServiceName(name: string): string | null {
  if (name.length > UNIT_NAME_LENGTH_MAX || !SERVICE_NAME.test(name))
    return "use the full name of one systemd service, such as nginx.service or app@1.service";
  return OWN_SERVICE.test(name) ? "remove it, because the server cannot reload or restart itself" : null;
}
