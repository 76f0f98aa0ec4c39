/**
 * Checks that a server's log agrees with the problems on its status page. Each problem is logged once per distinct
 * message, and again only after it has been resolved. The exception is a failed reload, which is logged every time.
 */
import type { Checker } from "../checker.ts";
import { Violation } from "../../violation.ts";

export type ProblemLogChecker = Checker<"onStart" | "onTraceEvent"> & {
  /**
   * Returns the problems that a server no longer shows on its status page but has not yet logged as resolved. The log
   * may lag behind the page.
   */
  unresolved(host: string, page: readonly string[]): readonly string[];
};

export function createProblemLogChecker(): ProblemLogChecker {
  /** By server and problem subject: the messages logged since the problem began. */
  const open = new Map<string, Map<string, Set<string>>>();

  const problemsOf = (host: string): Map<string, Set<string>> => open.get(host) ?? new Map();

  return {
    onStart: (host) => void open.set(host, new Map()),
    onTraceEvent({ host, mark, fields }) {
      if (mark !== "problem" && mark !== "problem_over") return;
      const [about, what] = [String(fields["about"]), String(fields["what"])];
      const problems = problemsOf(host);
      const texts = problems.get(about);
      if (mark === "problem_over") {
        if (!problems.delete(about))
          throw new Violation(
            "problem_untold",
            `${host} logged the problem ${about} as resolved, but never logged its start`,
          );
      } else if (texts?.has(what) === true && about !== "configuration")
        throw new Violation("problem_untold", `${host} logged the problem ${about} twice: ${what}`);
      else problems.set(about, new Set([...(texts ?? []), what]));
      open.set(host, problems);
    },
    unresolved(host, page) {
      const logged = [...problemsOf(host).keys()];
      const unlogged = page.find((about) => !logged.includes(about));
      if (unlogged !== undefined)
        throw new Violation("problem_untold", `${host} has a problem that it did not log: ${unlogged}`);
      return logged.filter((about) => !page.includes(about)).map((about) => `${host}: ${about}`);
    },
  };
}
