/** Translates an invocation of the model into arguments of `ciruela`, and its `--json` output into a result. */
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { unreachable } from "../../../../kernel/core/base/assert.ts";
import type { CommandOption } from "../../../../sim/model/commands/operations.ts";
import type { CommandResult, Invocation, Statement } from "../../../../sim/model/commands/sequence-driver.ts";
import type { ProcessResult } from "../../../support/rig/child-processes.ts";
import { writeFileTree } from "../../../support/rig/cluster-rig.ts";

export const PATHS = { site: "/site/app", staging: "/site/staging" } as const;
const EXCLUDED = "*.map";

type CommandSettings = {
  /** The command's working directory. */
  readonly directory: string;
  readonly host: string;
  readonly periodMs: number;
  readonly deadlineMs: number;
  readonly confirm: string | null;
};
type OutputRow = {
  readonly type: string;
  readonly reason?: string;
  readonly image?: string;
  readonly images?: readonly string[];
  readonly uploads?: readonly {
    readonly image: string;
    readonly may_go_live?: boolean;
    readonly live?: readonly { readonly hostname: string | null; readonly image: string | null }[];
  }[];
};

/** Writes the files that the command reads, and returns its arguments without the key. */
export function prepareCommand(invocation: Invocation, settings: CommandSettings): readonly string[] {
  const { directory, host, periodMs, deadlineMs, confirm } = settings;
  const [path, period] = [PATHS[invocation.path], `${periodMs / 1_000}s`];
  const flags: Partial<Record<CommandOption, readonly string[]>> = {
    retain: ["--retain", "assets/**", "--retain-for", period],
    exclude: invocation.command === "promote" ? [] : ["--exclude", EXCLUDED],
    canary: ["--canary", "1,all"],
    expires: ["--expires", period],
    undo: ["--rollback-on-failure"],
  };
  const deadline = ["--deadline", `${deadlineMs / 1_000}s`];
  const options = [
    ...invocation.options.flatMap((option) => flags[option] ?? []),
    ...(confirm === null ? [] : ["--confirm", confirm]),
    ...(invocation.test
      ? ["--test", { passed: "true", failed: "false", unfinished: "kill $$" }[invocation.test]]
      : []),
    ...deadline,
  ];
  mkdirSync(join(directory, "build"), { recursive: true });
  if ("files" in invocation) writeFileTree(join(directory, "build"), invocation.files);
  switch (invocation.command) {
    case "sync":
      return [
        "sync",
        "--replace",
        `build:${path}`,
        ...(invocation.commit ? ["--meta", `commit=${invocation.commit}`] : []),
        ...(invocation.allowEmpty ? ["--allow-empty"] : []),
        ...options,
        host,
      ];
    case "promote": {
      // `promote` takes exclusions only from the target of a project file.
      const exclusions = invocation.options.includes("exclude") && { exclude: [EXCLUDED] };
      const production = { hosts: [host], source: "build", destination: path, ...exclusions };
      writeFileTree(directory, { "ciruela.yaml": JSON.stringify({ targets: { production } }) });
      return ["promote", "--from", PATHS.staging, "--to", "production", ...options];
    }
    case "patch": {
      const puts = Object.keys(invocation.files).flatMap((name) => ["--put", `build/${name}:/${name}`]);
      return ["patch", "-d", path, ...puts, ...options, host];
    }
    case "approve":
      return ["approve", "-d", path, ...invocation.images.flatMap((image) => ["--version", image]), host];
    case "rollback": {
      if (invocation.to) return ["rollback", "-d", path, "--to", invocation.to, ...options, host];
      if (invocation.commit) return ["rollback", "-d", path, "--from", invocation.commit, ...options, host];
      if (!invocation.refusesAmbiguity) return ["rollback", "-d", path, ...options, host];
      const production = { hosts: [host], destination: path, "on-ambiguity": "refuse" };
      writeFileTree(directory, { "ciruela.yaml": JSON.stringify({ targets: { production } }) });
      return ["rollback", ...options];
    }
    case "retry":
    case "stop":
      return ["release", invocation.command, "-d", path, ...options, host];
    case "delete":
      return ["delete", "-d", path, ...deadline, host];
    default:
      return unreachable(invocation);
  }
}

/** Returns the objects of one type. The output may include stderr, and end in an incomplete line. */
export function findRows(output: string, type: string): readonly OutputRow[] {
  const lines = output
    .split("\n")
    .slice(0, -1)
    .filter((line) => line.startsWith("{"));
  return lines.map((line) => JSON.parse(line) as OutputRow).filter((row) => row.type === type);
}

export function parseResult({ status, stdout }: ProcessResult): CommandResult {
  return {
    status: status ?? -1,
    warnings: findRows(stdout, "warning").flatMap(({ reason }) => reason ?? []),
    unapproved: findRows(stdout, "rejected").findLast(({ images }) => images !== undefined)?.images ?? [],
    output: summariseOutput(stdout),
    image: findRows(stdout, "result")[0]?.uploads?.[0]?.image,
    advisedTarget: /ciruela rollback [^`]*--to ([0-9a-f]+)/.exec(stdout)?.[1],
  };
}

/**
 * JSON names images, so the page of each stands for the ID of its build, and only the simulator checks those IDs. Returns
 * undefined unless a hook has seen the command's own build, and every build that is reported as live.
 */
export function parseStatement(
  invocation: Invocation,
  { status, stdout }: ProcessResult,
  pageOf: (image: string) => string | undefined,
): Statement | undefined {
  const {
    image,
    live = [],
    may_go_live: mayGoLive = false,
  } = findRows(stdout, "result")[0]?.uploads?.[0] ?? {};
  if (image === undefined || live.some((each) => each.image !== null && pageOf(each.image) === undefined))
    return undefined;
  const page = pageOf(image);
  if (page === undefined || ("files" in invocation && page !== (invocation.files["index.html"] ?? "")))
    return undefined;
  const idOf = (each: string): string => `the build of "${pageOf(each)}"`;
  const named = live.flatMap((each) =>
    each.hostname === null ? [] : [[each.hostname, each.image && idOf(each.image)] as const],
  );
  const succeeded = status === 0;
  return {
    invocation,
    succeeded,
    id: idOf(image),
    mayGoLive: mayGoLive && !succeeded,
    live: new Map(named),
    unlisted: [],
  };
}

/** Returns the messages of the warnings, the errors and the result, or else the last line. */
export function summariseOutput(output: string): string {
  const messages = [...output.matchAll(/"(?:message|summary)":"((?:[^"\\]|\\.)+)"/g)].map(([, text]) => text);
  return [...new Set(messages)].join(" | ") || (output.trimEnd().split("\n").at(-1) ?? "");
}
