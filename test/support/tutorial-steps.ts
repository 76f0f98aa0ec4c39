/** Parses the commands of `docs/tutorial.md`, and compares their real output with the page. */
import { readFileSync } from "node:fs";
import { expect } from "vitest";
import { parseMarkdown } from "../repo/docs/markdown-parser.ts";
import type { ProcessResult } from "./rig/child-processes.ts";
import { finalScreen } from "./rig/terminal-emulator.ts";

export type TutorialStep = {
  /** The title of the step's section. */
  readonly section: string;
  readonly command: string;
  /** The documented output, or null if the page shows none. A line of three dots stands for omitted lines. */
  readonly output: readonly string[] | null;
};

const FINGERPRINT = /SHA256:[\w+/]{43}/g;
/** A reader waits a few seconds before some of these commands. The tests repeat them instead. */
const READ_ONLY = /^ciruela (?:status|history|doctor)$/;
const WAIT_MS = 90_000;

/** Parses a page into steps. An `sh` block is one step; in a `console` block, each `$` line starts a step. */
export function parseSteps(path: string): readonly TutorialStep[] {
  const page = parseMarkdown(path, readFileSync(path, "utf8"));
  const lines = page.prose.split("\n");
  return page.code.flatMap(({ language, text, line }): readonly TutorialStep[] => {
    const heading = lines.slice(0, line).findLast((each) => each.startsWith("#")) ?? "";
    const section = heading.replace(/^#+ /, "");
    if (language === null) return [];
    if (language !== "console") return [{ section, command: text, output: null }];
    return text
      .split(/^\$ /m)
      .slice(1)
      .map((part) => {
        const [command = "", ...output] = part.split("\n");
        return { section, command, output: normalise(output.join("\n")) };
      });
  });
}

/** Masks the details that depend on timing or on random keys. Image IDs depend only on content, so they must match. */
function normalise(text: string): readonly string[] {
  return text
    .replaceAll(FINGERPRINT, "FINGERPRINT")
    .replaceAll(/deploy@\S+?(?=\.?(?:\s|$))/g, "KEY")
    .replaceAll(/\bweb\d\b|\b127\.0\.\d+\.\d(?::\d+)?/g, "SERVER")
    .replaceAll(/SERVER(?:(?:,| and) SERVER)+/g, "SERVER")
    .replaceAll(/(?<=rejected.*)\d of 3/g, "N of 3") // A slow server may never have received the rejected version.
    .replaceAll(/\d+ \w+ ago|just now|(?<= in )\d[^(]*?(?= \(|\.$)/gm, "TIME")
    .replaceAll(/^(?:[\d-]+ )?\d\d:\d\d:\d\d/gm, "TIME")
    .replaceAll(/\d+ B uploaded/g, "N B uploaded")
    .split("\n")
    .map((line) => line.replaceAll(/\s+/g, " ").trim())
    .filter((line) => line !== "");
}

/** Runs a step, checks its exit status and its output, and returns its stdout. */
export async function checkStep(
  { command, output }: TutorialStep,
  run: (command: string) => Promise<ProcessResult>,
): Promise<string> {
  let stdout = "";
  const check = async (): Promise<true> => {
    const result = await run(command);
    ({ stdout } = result);
    const lines = normalise(finalScreen(result.stdout + result.stderr));
    const context = `${command}\n${result.stdout}${result.stderr}`;
    expect(result.status, context).toBe(output?.at(-1)?.startsWith("Error:") === true ? 3 : 0);
    if (output === null) return true;
    // A slow run may print extra notes, but the outcome always comes last.
    expect(lines, context).toEqual(expect.arrayContaining(output.filter((line) => line !== "...")));
    if (output.at(-1) !== "...") expect(lines.at(-1), context).toBe(output.at(-1));
    return true;
  };
  if (READ_ONLY.test(command)) await expect.poll(check, { timeout: WAIT_MS, interval: 500 }).toBe(true);
  else await check();
  return stdout;
}
