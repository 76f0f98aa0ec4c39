/** Generates the polkit rule that lets the server's unprivileged user carry out `reload` and `restart` of `server.yaml`. */
import type { ServerSettings, UnitAction } from "../../../kernel/boundary/config.ts";
import { COMMANDS_OF_VERB } from "../../../kernel/boundary/systemd.ts";

/** Returns each action of any base directory once, sorted so that reordering `server.yaml` does not change the rule. */
export function unitActionsOf({ everywhere, directories }: ServerSettings): readonly UnitAction[] {
  const actions = [everywhere, ...directories.values()].flatMap(({ after }) => after?.units ?? []);
  const distinct = new Map(actions.map((action) => [keyOf(action), action]));
  return [...distinct.keys()].toSorted().flatMap((key) => distinct.get(key) ?? []);
}

/** Returns a rule that grants exactly the commands that these actions need. It is in ECMAScript 5, which is all that polkit supports. */
export function formatPolkitRule(actions: readonly UnitAction[]): string {
  const grants = actions.flatMap(({ verb, unit }) => COMMANDS_OF_VERB[verb].map((each) => `${each} ${unit}`));
  return `// Allows the reload and restart settings of /etc/ciruela/server.yaml.
polkit.addRule(function (action, subject) {
  var allowed = [
${Array.from(new Set(grants), (grant) => `    ${JSON.stringify(grant)}`).join(",\n")}
  ];
  if (subject.user === "ciruela" &&
      action.id === "org.freedesktop.systemd1.manage-units" &&
      allowed.indexOf(action.lookup("verb") + " " + action.lookup("unit")) >= 0) {
    return polkit.Result.YES;
  }
});
`;
}

function keyOf({ verb, unit }: UnitAction): string {
  return `${verb} ${unit}`;
}
