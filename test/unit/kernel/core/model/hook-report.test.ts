import { expect, test } from "vitest";
import { comparableOutputOf } from "../../../../../kernel/core/model/hook-report.ts";

test.each([
  "/srv/app-versions/current.5f1c0e7a92b4.TAG/a.yml: line 3",
  "/srv/app/.tmp.current.TAG/a.yml: line 3",
])("hook outputs like %s differ by their text, but not by their tag", (text) => {
  const outputOf = (tag: string, line = "3") =>
    comparableOutputOf(text.replace("TAG", tag).replace(/3$/, line));
  expect(outputOf("8d02c6e1")).toBe(outputOf("17ab"));
  expect(outputOf("8d02c6e1")).not.toBe(outputOf("17ab", "4"));
});
