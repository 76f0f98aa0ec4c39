/**
 * Rewrites the polkit rule of an earlier release, which granted fewer commands for the same services.
 *
 * This is part of an upgrade, not an edit, so it needs no confirmation. It therefore never adds a service, and leaves a rule
 * alone that is not exactly what setup has generated for the server's settings.
 */
import type { UnitAction } from "../../../kernel/boundary/config.ts";
import { formatPolkitRule, unitActionsOf } from "../../daemon/config/polkit-rule.ts";
import { forAll } from "./failure.ts";
import type { Server } from "./network-check.ts";
import { compareReleases } from "./plan.ts";
import { reportStep } from "./progress.ts";
import { changesBetween, commitSteps, stepsOf } from "./server-files.ts";
import { POLKIT_RULE_FILE, serverSettingsOf } from "./server-layout.ts";
import type { Session } from "./session.ts";

/** The exact text that 1.0.0-alpha.5 wrote. */
function formatEarlierRule(actions: readonly UnitAction[]): string {
  return `// Allows the reload and restart settings of /etc/ciruela/server.yaml.
polkit.addRule(function (action, subject) {
  var allowed = [${actions.map(({ verb, unit }) => JSON.stringify(`${verb} ${unit}`)).join(", ")}];
  if (subject.user === "ciruela" &&
      action.id === "org.freedesktop.systemd1.manage-units" &&
      allowed.indexOf(action.lookup("verb") + " " + action.lookup("unit")) >= 0) {
    return polkit.Result.YES;
  }
});
`;
}

export function upgradePolkitRules(servers: readonly Server[], session: Session): Promise<void> {
  const { command, reporter, version } = session;
  return forAll(servers, async (server) => {
    const { files, configuration } = server.state;
    const actions = unitActionsOf(serverSettingsOf(files));
    const existing = configuration.get(POLKIT_RULE_FILE)?.content?.toString();
    if (existing !== formatEarlierRule(actions)) return;
    // In a dry run, the server has not been upgraded yet.
    if (compareReleases(server.state.version, version) < 0 && !(command.dryRun && command.upgrades)) return;
    const verb = command.dryRun ? "would update" : "updating";
    reportStep(reporter, server.label, "configure", `${verb} ${POLKIT_RULE_FILE} for release ${version}`);
    if (command.dryRun) return;
    session.hasChanged = true;
    const changes = changesBetween(
      new Map(),
      new Map([[POLKIT_RULE_FILE, formatPolkitRule(actions)]]),
      configuration,
    );
    await commitSteps(server, "update the polkit rule", stepsOf(changes));
  });
}
