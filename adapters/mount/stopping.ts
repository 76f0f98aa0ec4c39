/** Detects that the host is shutting down, in which case an unmount was not requested by the user. */
import { execFile } from "node:child_process";

/** Commands that report a shutdown, each with a pattern for its output in that case. */
const SIGNS = [
  { program: "systemctl", args: ["is-system-running"], pattern: /^stopping$/m },
  { program: "runlevel", args: [], pattern: / [06]$/m }, // System V init.
] as const;
const ANSWER_MS = 2_000;

export async function isStopping(): Promise<boolean> {
  const answers = await Promise.all(
    SIGNS.map(
      ({ program, args: words, pattern: says }) =>
        new Promise<boolean>((done) => {
          execFile(program, words, { timeout: ANSWER_MS }, (_, said) => done(says.test(said)));
        }),
    ),
  );
  return answers.includes(true);
}
