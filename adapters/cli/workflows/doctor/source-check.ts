/** The check of `ciruela doctor` that the source of the project's target exists. It does not read the source's files. */
import { statSync } from "node:fs";
import { errnoOf } from "../../../process/io/os-error.ts";
import { quoted } from "../../../client/report/text-formatting.ts";
import type { SelectedTarget } from "../../../client/project/target.ts";
import { type CheckResult, failure, skipped } from "../../../client/diagnosis/findings.ts";

export function checkSource(
  target: Pick<SelectedTarget, "name" | "file" | "source"> | undefined,
): CheckResult {
  if (target === undefined) return skipped("this command does not use a project file");
  const { name, file, source } = target;
  if (source === null) return skipped(`the target ${name} has no source`);
  const correct = `correct \`source\` in ${quoted(file)}`;
  const fail = (fault: string, remedy: string): CheckResult => ({
    findings: [failure([], `the source ${quoted(source)} of the target ${name} ${fault}`, remedy)],
    summary: "",
  });
  try {
    if (!statSync(source).isDirectory()) return fail("is not a directory", correct);
    return { findings: [], summary: `the directory ${quoted(source)} exists` };
  } catch (error) {
    const code = errnoOf(error);
    return code === "ENOENT"
      ? fail("does not exist", `build it first, or ${correct}`)
      : fail(`cannot be read (${code})`, `check its permissions, or ${correct}`);
  }
}
