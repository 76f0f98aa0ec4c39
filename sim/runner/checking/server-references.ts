/**
 * Finds, removes and renames the servers that a script names. It edits the printed script, so that it covers every verb
 * and option without listing them.
 */
import { parseScript } from "../../scenarios/script/parse-script.ts";
import { actionsOf, printScript, type Script, serverNames } from "../../scenarios/script/script.ts";

/** Matches a server's name, except in a path or a machine ID. */
const SERVER = /(?<![\s=]\/\S*|machine=)\bn\d+\b/g;
/** Matches a list of servers: `n1,n2/n3` as an argument or the value of an option, or `n1 n2` after `to` or `from`. */
const SERVER_LIST = /(?<= (?:to|from) )n\d+(?: n\d+)+|(?<=[ =])n\d+(?:[,/]n\d+)+/g;

export function namedServers(script: Script): ReadonlySet<string> {
  return new Set(printScript(script).match(SERVER));
}

/** Returns the initial servers and those that join. */
export function existingServers(script: Script): readonly string[] {
  const joining = actionsOf(script).flatMap((action) => (action.kind === "join" ? [action.host] : []));
  return [...serverNames(script.cluster.nodes), ...joining];
}

/** Returns the servers that the script names but never creates. */
export function missingServers(script: Script): readonly string[] {
  const existing = existingServers(script);
  return [...namedServers(script)].filter((name) => !existing.includes(name));
}

/** Removes these servers from every list, and the lines that name them otherwise. Returns null if no valid script is left. */
export function withoutServers(script: Script, names: readonly string[]): Script | null {
  if (names.length === 0) return script;
  const isKept = (name: string): boolean => !names.includes(name);
  const shorten = (list: string): string => {
    const separator = list.includes(" ") ? " " : ",";
    const steps = list.split("/").map((step) => step.split(separator).filter(isKept).join(separator));
    return steps.filter((step) => step !== "").join("/") || list;
  };
  const rows = printScript(script)
    .replace(SERVER_LIST, shorten)
    .split("\n")
    .filter((row) => row.match(SERVER)?.every(isKept) ?? true);
  return rows.some((row) => row.startsWith("cluster ")) ? scriptOrNull(rows.join("\n")) : null;
}

export function withRenamedServer(script: Script, from: string, to: string): Script | null {
  return scriptOrNull(printScript(script).replace(SERVER, (name) => (name === from ? to : name)));
}

function scriptOrNull(text: string): Script | null {
  const parsed = parseScript(text);
  return parsed.ok ? parsed.script : null;
}
