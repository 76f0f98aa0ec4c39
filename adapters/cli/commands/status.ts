/** `ciruela status`: shows which version each server has, and why a server is missing the newest one. */
import { affectsCurrentVersion, type Hold, type Surveyed } from "../../../kernel/client/survey.ts";
import { contactWords } from "../../../kernel/contact.ts";
import { parseVPath } from "../../../kernel/ids.ts";
import { accepted, refused } from "../../../kernel/result.ts";
import { command } from "../command.ts";
import { STATUSES, SYSEXIT } from "../exit.ts";
import { reading } from "../opening.ts";
import { jsonObject, type Members, type Part } from "../output/objects.ts";
import {
  nameOfServer,
  objectOfServer,
  problemsSentence,
  silenceObject,
  silenceSentence,
  tellFeatures,
  tellUncounted,
} from "../output/servers.ts";
import { renderStatus } from "../output/terminal/status-table.ts";
import { printable } from "../output/text.ts";
import { denialWords, reasonOfDenial } from "../output/unreachable.ts";
import type { Voice } from "../output/voice.ts";
import { allOf, wrongDir } from "../words/arguments.ts";
import { entryPointsOf } from "../words/entry-points.ts";
import { optional, PLAIN, readOptions, trustedKeys, type Values } from "../words/options.ts";
import { mayNotRead, type Seen } from "../steps/denials.ts";
import { failed, MAY_NOT_READ, patientSurvey } from "../steps/read.ts";

const OPTIONS = {
  ...readOptions("30s"),
  trustedKeys: trustedKeys("has no effect, because `status` does not verify signatures"),
  dir: optional(
    "-d, --dir <PATH>",
    "show only this path, such as /site/current, or this base directory, such as /site (default: all)",
  ),
  plain: PLAIN,
};

export default command({
  options: OPTIONS,
  common: ["--dir", "--json"],
  examples: [
    "ciruela status web1",
    "ciruela status -d /site/current web1",
    "ciruela status -d /site --json web1",
  ],
  remarks: [
    "The client queries every server of the cluster, and reports the version that each one has, its state and when it was last signed. In a terminal, the output is a table with one row for each version. In a pipe or with --plain, it has one line for each server and path, with full image IDs.",
  ],
  statuses: { ...STATUSES, [SYSEXIT.ok]: "at least one server responded" },
  parse,
  run: reading(async (command, voice) => {
    const servers = await patientSurvey(command.path, command);
    const where = command.path ?? "status";
    if (mayNotRead(servers)) return failed(voice, where, MAY_NOT_READ);
    if (!servers.some(({ answered }) => answered))
      return failed(voice, where, refused("unreachable", command.entryPoints.join(" ")));
    if (voice.terminal === undefined) {
      const newest = newestOf(servers);
      for (const server of servers) tellServer(server, newest, voice);
    } else {
      const { fetchClusterDetails } = await import("../steps/cluster-details.ts");
      const details = await fetchClusterDetails(servers, command.port);
      const facts = { ...details, servers, path: command.path, nowMs: Date.now() };
      voice.terminal.conclude(renderStatus(facts, voice.terminal.columns()));
    }
    tellUncounted(servers, voice);
    tellFeatures(servers, voice);
    return SYSEXIT.ok;
  }),
});

function parse({ dir }: Values<typeof OPTIONS>, hosts: readonly string[]) {
  const path = dir === null ? null : parseVPath(dir);
  const checked = dir !== null && path === null ? wrongDir(dir, "is not a path", "/site") : accepted(path);
  return allOf({ entryPoints: entryPointsOf(hosts), path: checked });
}

/**
 * Prints one line for each image on a server, or a single line if it has none. Lines for outdated images include the
 * reasons.
 */
function tellServer(server: Seen, newest: ReadonlyMap<string, string>, voice: Voice): void {
  const { answered, holdings, problems, denial, relayedBy } = server;
  const itself = objectOfServer(server);
  const relayed = relayedBy === undefined ? "" : `  (relayed by ${relayedBy})`;
  const tellOne = (line: string, more: Omit<Members<"server of status">, keyof typeof itself>): void =>
    voice.data(line + relayed, jsonObject("server of status", { ...itself, ...more }));
  const name = nameOfServer(server);
  const unheard = server.isHeard ? null : silenceSentence(server);
  const whyOf = (all: Surveyed["problems"]): string => {
    const why = [unheard ?? "", problemsSentence(all)].filter((each) => each !== "").join("; ");
    return why === "" ? "" : `  (${why})`;
  };
  const reasonsOf = (all: Surveyed["problems"]) => (all.length === 0 ? {} : { problems: all });
  const isElsewhere = server.isConfigured === false;
  if (denial !== null && !isElsewhere)
    return tellOne(`${name}  refused  ${denialWords(denial)}`, {
      state: "refused",
      reason: reasonOfDenial(denial),
    });
  if (!answered && denial === null) {
    const line = `${name}  unreachable  ${silenceSentence(server) ?? contactWords("unreachable", server.address)}`;
    return tellOne(line, { state: "unreachable", ...silenceObject(server) });
  }
  if (holdings.length === 0) {
    const line = `${name}  absent${isElsewhere ? "  (the server is not configured for this path)" : whyOf(problems)}`;
    const more = isElsewhere ? { configured: false } : reasonsOf(problems);
    return tellOne(line, { state: "absent", ...more });
  }
  for (const { path, image, since, state, hold } of holdings) {
    const lacks = state !== "complete" || since < (newest.get(path) ?? "");
    const told = lacks ? problems : problems.filter((each) => affectsCurrentVersion(each, path));
    const signed = since === "" ? "not signed" : `signed ${printable(since)}`;
    tellOne(`${name}  ${printable(path)}  ${image}  ${state}  ${signed}${holdSentence(hold)}${whyOf(told)}`, {
      path,
      image,
      state,
      since, // Older name of `signed`, kept for compatibility.
      signed: since === "" ? null : since,
      ...(hold === undefined ? {} : { waits: waitsOf(hold) }),
      ...reasonsOf(told),
    });
  }
}

/**
 * Explains why a downloaded version is not live yet: its check hook is running, or it is waiting for canary servers.
 */
function holdSentence(hold: Hold | undefined): string {
  if (hold === undefined) return "";
  const { waitsFor, step, steps, isChecked } = hold;
  if (isChecked) return "  (the check hook is running)";
  const which = step === null ? "" : `, step ${step} of ${steps}`;
  return `  (canary rollout${which}: waiting for ${printable(waitsFor.join(", "))})`;
}

function waitsOf({ waitsFor, step, steps, isChecked }: Hold): Part<"waits"> {
  return { check: isChecked, servers: waitsFor, step, steps };
}

/** Returns, for each path, the latest signature time that any server reports. */
function newestOf(servers: readonly Surveyed[]): ReadonlyMap<string, string> {
  const newest = new Map<string, string>();
  for (const { path, since } of servers.flatMap(({ holdings }) => holdings))
    if (since > (newest.get(path) ?? "")) newest.set(path, since);
  return newest;
}
