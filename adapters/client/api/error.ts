/** The library's only error class. */
import type { Result } from "../../../kernel/core/base/result.ts";
import type * as api from "./declarations.d.ts";

/** The flags that the shared messages recommend, and the options of the library that replace them. */
const OPTION_BY_FLAG: ReadonlyMap<string, string> = new Map([
  ["-i", "key"],
  ["--allow-empty", "allowEmpty"],
  ["--allow-older-servers", "allowOlderServers"],
  ["--append", 'mode: "append"'],
  ["--canary", "canary"],
  ["--cluster", "cluster"],
  ["--confirm", "confirm"],
  ["--block-size", "blockSize"],
  ["--copy-outside-links", "copyOutsideLinks"],
  ["--deadline", "timeoutMs"],
  ["--dir", "path"],
  ["--drop-retained", "dropRetained"],
  ["--dry-run", "dryRun"],
  ["--environment", "environment"],
  ["--exclude", "exclude"],
  ["--executable", "executable"],
  ["--expires", "expiresMs"],
  ["--file", "file"],
  ["--from", "from"],
  ["--if-exists", "ifExists"],
  ["--old-image", "oldImage"],
  ["--proxy", "proxy"],
  ["--replace", 'mode: "replace"'],
  ["--retain", "retain"],
  ["--retain-for", "retainForMs"],
  ["--target", "target"],
  ["--to", "to"],
  ["--trusted-keys", "trustedKeys"],
  ["--version", "version"],
  ["--without-majority", "withoutMajority"],
]);
/** Matches a flag, or else a quoted name or a command, whose flags must stay. An `approve` command ends its line. */
const FLAG_PATTERN =
  /`(-[a-z-]+)`|`[^`]*`|ciruela (?:--port \d+ )?approve .*|"(?:[^"\\]|\\.)*"|(?<=^|[ (])(-[a-z-]+)\b/g;

export class CiruelaError extends Error implements api.CiruelaError {
  override readonly name = "CiruelaError";
  readonly code: string;
  readonly outcome: api.Outcome;
  declare readonly imagesToApprove?: readonly string[];
  declare readonly rolledBack?: true;

  constructor(
    code: string,
    message: string,
    options: {
      readonly outcome?: api.Outcome;
      readonly cause?: unknown;
      readonly imagesToApprove?: readonly string[] | undefined;
    } = {},
  ) {
    super(withOptionNames(message), options);
    this.code = code;
    this.outcome = options.outcome ?? "not_applied";
    if (options.imagesToApprove !== undefined) this.imagesToApprove = options.imagesToApprove;
  }
}

/** Rewrites a message of the command line for a caller of the library. */
export function withOptionNames(message: string): string {
  return message.replace(FLAG_PATTERN, (all, quoted?: string, bare?: string) => {
    const option = OPTION_BY_FLAG.get(quoted ?? bare ?? "");
    return option === undefined ? all : `\`${option}\``;
  });
}

/** Returns the value of a result, or throws its error. */
export function unwrap<Value>(result: Result<Value, string>): Value {
  if (result.ok) return result.value;
  throw new CiruelaError(result.code, result.detail);
}
