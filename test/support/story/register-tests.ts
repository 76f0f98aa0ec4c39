/** Registers each story of a file as a test. vitest.config.ts loads a `.story` file as a call to `tell`. */
import { readFileSync, writeFileSync } from "node:fs";
import { relative } from "node:path";
import { afterAll, expect, test } from "vitest";
import { splitSections, runStory } from "./interpreter.ts";

export function tell(path: string): void {
  const file = relative(".", path);
  const parts = splitSections(readFileSync(path, "utf8"));
  const written = parts.map(({ lines }) => lines);
  const text = written.flat().join("\n");
  for (const [at, part] of parts.entries()) {
    if (at === 0) continue;
    test(part.lines[0]!.slice("# ".length), () => {
      const lines = runStory(file, parts[0]!, part);
      if (expect.getState().snapshotState.snapshotUpdateState === "all") written[at] = lines;
      const line = part.first + lines.findIndex((each, nth) => each !== part.lines[nth]);
      expect(lines.join("\n"), `${file}:${line}: the output differs; run with -u to record it`).toBe(
        written[at]?.join("\n"),
      );
    });
  }
  afterAll(() => {
    const now = written.flat().join("\n");
    if (now !== text) writeFileSync(path, now);
  });
}
