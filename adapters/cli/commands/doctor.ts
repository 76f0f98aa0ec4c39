/** `ciruela doctor`: checks everything that a deployment depends on, and prints a remedy for each fault. */
import {
  accessOptions,
  ALL_PATHS_OPTION,
  flag,
  optional,
  parseDurationOption,
  withDefault,
} from "../args/options.ts";
import { defineCommand } from "../command.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { surveyArgumentParser } from "../args/path-arguments.ts";

const OPTIONS = {
  ...accessOptions("check the access of"),
  deadlineMs: withDefault(
    "15s",
    "-t, --deadline <DUR>",
    "stop waiting for servers that do not respond after this time",
    parseDurationOption,
  ),
  dir: optional(
    "-d, --dir <PATH>",
    "check deployments to this path, such as /site/current (default: the target's destination; with HOST, every base directory)",
  ),
  all: ALL_PATHS_OPTION,
  strict: flag("--strict", "treat warnings as failures"),
};

const { [SYSEXIT.unreachable]: _, [SYSEXIT.refused]: __, ...OTHER_STATUSES } = DEFAULT_STATUSES;

export default defineCommand({
  options: OPTIONS,
  common: ["--dir", "--strict", "--json"],
  examples: [
    "ciruela doctor    # the cluster in ciruela.yaml",
    "ciruela doctor -d /site/current web1",
    "ciruela doctor --strict --json web1",
  ],
  remarks: [
    "The client examines every server of the cluster, and changes nothing on them. It checks the target's source and settings, name resolution, the TCP and UDP ports, TLS, whether your key may deploy, clocks, base directories, free space, releases, hooks, differences in configuration and data, the voters, and the problems that the servers report.",
    "Each check prints one line, or one line and a remedy for each fault. A warning is something that works but is probably not intended, such as a hook that only some servers have.",
  ],
  statuses: {
    ...OTHER_STATUSES,
    [SYSEXIT.ok]: "no check failed",
    [SYSEXIT.different]: "a check failed, or there was a warning with --strict",
  },
  parse: surveyArgumentParser("/site/current"),
  async run(command, context) {
    return (await import("../workflows/doctor/run-doctor.ts")).runDoctor(command, context);
  },
});
