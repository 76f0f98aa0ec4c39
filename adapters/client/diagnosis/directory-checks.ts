/** The checks of `ciruela doctor` that the servers can write to their base directories and start their hooks. */
import { parseLegacyHookError } from "../../../kernel/boundary/status/legacy-problems.ts";
import { quoteShellArgument } from "../../../kernel/core/base/shell-quote.ts";
import { printable } from "../report/text-formatting.ts";
import { type ClusterFacts, type ExaminedServer, directoriesOf } from "./cluster-facts.ts";
import {
  type CheckResult,
  failure,
  groupsOf,
  listOf,
  namesOf,
  skipped,
  subjectOf,
  warning,
} from "./findings.ts";

/** A base directory on one server. `root` is its path on the server's disk, and `code` is a disk code. */
export type UnwritableDirectory = { readonly key: string; readonly root: string; readonly code: string };

export function unwritableDirectoriesOf({ diagnostics }: ExaminedServer): readonly UnwritableDirectory[] {
  return Object.entries(diagnostics?.directories ?? {}).flatMap(
    ([key, { directory: root, write_error: code }]) => (code === null ? [] : [{ key, root, code }]),
  );
}

/** Checks every base directory, even with a destination, because `/caught-up` waits for all of them. */
export function checkDisks({ up }: ClusterFacts): CheckResult {
  if (up.every(({ diagnostics }) => diagnostics === null))
    return skipped("this release of the servers does not report its base directories");
  const faults = up.flatMap((server) =>
    groupsOf(unwritableDirectoriesOf(server), ({ code }) => code).map(([code, members]) => ({
      server,
      explanation: explainWriteError(code, [...new Set(members.map(({ root }) => root))].toSorted()),
    })),
  );
  const findings = groupsOf(faults, ({ explanation }) => explanation.join()).map(([, members]) => {
    const servers = members.map(({ server }) => server);
    const [fault = "", remedy = ""] = members[0]?.explanation ?? [];
    return failure(servers, `${namesOf(servers)} ${fault}`, remedy);
  });
  return { findings, summary: "the servers can write to their base directories" };
}

/** The commands name the user of the packaged service, as the manual does. */
function explainWriteError(code: string, roots: readonly string[]): readonly [fault: string, remedy: string] {
  const [names, words] = [listOf(roots), printable(roots.map(quoteShellArgument).join(" "))];
  switch (code) {
    case "missing":
      return [
        `cannot find ${names}`,
        `if a disk is not mounted, mount it; otherwise run \`install -d -o ciruela -g ciruela ${words}\` there`,
      ];
    case "not_permitted":
      return [
        `may not write to ${names}`,
        `give the server's user access: run \`chown ciruela: ${words} && chmod u+rwx ${words}\` there`,
      ];
    case "read_only":
      return [
        `cannot write to ${names}, because the file system is read-only`,
        "check `dmesg` for disk errors, and remount it read-write; if only the service cannot write there, add the path to ReadWritePaths= with `systemctl edit ciruela-server` and restart",
      ];
    default:
      return [
        `cannot write to ${names} (${printable(code)})`,
        "check that `directory` in configs/ names a directory, and check `dmesg` for disk errors",
      ];
  }
}

export function checkHooks({ up, path }: ClusterFacts): CheckResult {
  if (up.every(({ diagnostics }) => diagnostics === null))
    return skipped("this release of the servers does not report its hooks");
  const faults = up.flatMap((server) =>
    directoriesOf(server, path)
      .flatMap(({ hook_faults, hook_errors = [] }) => hook_faults ?? hook_errors.map(parseLegacyHookError))
      .map((fault) => ({ ...fault, server })),
  );
  const findings = groupsOf(faults, ({ what }) => what).map(([error, members]) => {
    const servers = [...new Set(members.map(({ server }) => server))];
    const option = members[0]?.option;
    const fix =
      option === "hook-directory"
        ? "create the directory for the server's user"
        : "install the program there and make it executable with `chmod a+rx`";
    return failure(
      servers,
      `${subjectOf(servers, "reports", "report")} that ${printable(error)}`,
      `${fix}, or correct server.yaml and reload ciruela-server`,
      option === "after" ? "hook" : option === "check" ? "check_failed" : undefined,
    );
  });
  const exposed = up.filter((server) => directoriesOf(server, path).some((each) => each.hooks_in_version));
  if (exposed.length > 0)
    findings.push(
      warning(
        exposed,
        `${subjectOf(exposed, "runs", "run")} hooks inside the deployed files, so a deploy key may be able to run code as the server's user`,
        "remove `hook-directory: none` from server.yaml, and name the deployed files as {}/NAME",
      ),
    );
  return { findings, summary: "no hook is missing or not executable" };
}
