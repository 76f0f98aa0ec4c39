/**
 * Problems in the log of a server. The log alone tells an operator what the status page says: a problem stands there once with
 * each of its texts, and again only after its end.
 */
import type { Judge } from "./judge.ts";
import { Violation } from "./violation.ts";

export type Problems = Judge<"started" | "said"> & {
  /** Problems of the log that have not ended there, and are on its page no more: it has a while to say so. */
  unended(host: string, page: readonly string[]): readonly string[];
};

export function createProblems(): Problems {
  /** By server and what a problem is about, the texts since it began. */
  const open = new Map<string, Map<string, Set<string>>>();

  const ofHost = (host: string): Map<string, Set<string>> => open.get(host) ?? new Map();

  return {
    started: (host) => void open.set(host, new Map()),
    said({ host, mark, fields }) {
      if (mark !== "problem" && mark !== "problem_over") return;
      const [about, what] = [String(fields["about"]), String(fields["what"])];
      const problems = ofHost(host);
      const texts = problems.get(about);
      if (mark === "problem_over") {
        if (!problems.delete(about))
          throw new Violation(
            "problem_untold",
            `${host} logged the problem ${about} as resolved, but never logged its start`,
          );
      } else if (texts?.has(what) === true)
        throw new Violation("problem_untold", `${host} logged the problem ${about} twice: ${what}`);
      else problems.set(about, new Set([...(texts ?? []), what]));
      open.set(host, problems);
    },
    unended(host, page) {
      const told = [...ofHost(host).keys()];
      const silent = page.find((about) => !told.includes(about));
      if (silent !== undefined)
        throw new Violation("problem_untold", `${host} has a problem that it did not log: ${silent}`);
      return told.filter((about) => !page.includes(about)).map((about) => `${host}: ${about}`);
    },
  };
}
