/**
 * Finds an error in `server.yaml` or `configs/` that would prevent the next start. The server may never get a SIGHUP for
 * such an edit: the operator forgets it, or the unit's `--check-config` fails first.
 *
 * Nothing here takes effect. The files are parsed only after a change, so an idle poll costs one `stat` for each. The
 * other files are polled anyway, and have their own problems.
 */
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import type { ConfigProblem } from "../../config/config-problem.ts";
import { listSortedNames } from "../../config/text-file.ts";
import { type ConfigLoadResult, loadConfigDirectory } from "../config/load-config.ts";
import { createChangeDetector } from "../config/values/change-detection.ts";
import type { LiveSecurity } from "./live-security.ts";

/** Returns the first such error, if any. */
export type RestartCheck = () => readonly ConfigProblem[];

export function createRestartCheck(path: string, db: string, security: LiveSecurity): RestartCheck {
  const [configs, serverFile] = [join(path, "configs"), join(path, "server.yaml")];
  const changes = createChangeDetector();
  let last: ConfigLoadResult | null = null;

  function load(): ConfigLoadResult {
    // An error can depend on other files, such as a link in the path of a base directory, so it is never cached.
    if (last?.ok === true && changes.allUnchanged()) return last;
    changes.beforeRead(configs);
    const names = (listSortedNames(configs, []) ?? []).filter((name) => name.endsWith(".yaml"));
    const files = [serverFile, ...names.map((name) => join(configs, name))];
    for (const file of files) changes.beforeRead(file);
    changes.retainOnly(new Set([configs, ...files]));
    return (last = loadConfigDirectory(path, db));
  }

  function findErrors(): readonly ConfigProblem[] {
    const read = load();
    // Only the first problem is certain to be fatal.
    if (!read.ok)
      return read.problems.slice(0, 1).filter(({ file }) => file === serverFile || file.startsWith(configs));
    return isDeepStrictEqual(read.security, security.options()) ? [] : security.problemsOf(read.security);
  }

  return () =>
    findErrors()
      .slice(0, 1)
      .map((each) => ({ ...each, what: `the server would not start again: ${each.what}` }));
}
