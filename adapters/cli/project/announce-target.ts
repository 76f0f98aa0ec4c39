/** Prints which target of the project file a command uses, before the command prompts or connects. */
import { jsonObject } from "../../client/report/json-schema.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { printable } from "../../client/report/text-formatting.ts";
import type { SelectedTarget } from "../../client/project/target.ts";

let hasAnnounced = false;

/** Prints at most once, because a command may load its keys and set up its connections in either order. */
export function announceTarget(target: SelectedTarget | undefined, reporter: Reporter): void {
  if (target === undefined || hasAnnounced) return;
  hasAnnounced = true;
  const { name, file, hosts, proxy } = target;
  const route = proxy === null ? "" : `, through ${proxy}`;
  reporter.note(
    printable(`Using the target ${name} from ${file}: ${hosts.join(", ")}${route}.`),
    jsonObject("target", { name, file, hosts }),
  );
}
