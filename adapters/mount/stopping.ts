/** Detects that the host is shutting down, in which case an unmount was not requested by the user. */
import { execFile } from "node:child_process";

/** Commands that report a shutdown, each with a pattern for its output in that case. */
const SIGNS = [
  { program: "systemctl", words: ["is-system-running"], says: /^stopping$/m },
  { program: "runlevel", words: [], says: / [06]$/m }, // System V init.
] as const;
const ANSWER_MS = 2_000;

export async function isStopping(): Promise<boolean> {
  const answers = await Promise.all(
    SIGNS.map(
      ({ program, words, says }) =>
        new Promise<boolean>((done) => {
          execFile(program, words, { timeout: ANSWER_MS }, (_, said) => done(says.test(said)));
        }),
    ),
  );
  return answers.includes(true);
}
