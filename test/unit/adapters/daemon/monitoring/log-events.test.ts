/** The table of log events, from which the reference is generated, has no unused entries. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { LOG_EVENTS } from "../../../../../kernel/boundary/log-events.ts";

test("every event in the log event table is emitted somewhere in the source", () => {
  const sources = ["kernel", "adapters"].flatMap((layer) =>
    readdirSync(layer, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts") && name !== "log-events.ts")
      .map((name) => readFileSync(`${layer}/${name}`, "utf8")),
  );
  const unused = Object.keys(LOG_EVENTS).filter(
    (event) => !sources.some((text) => text.includes(`"${event}"`)),
  );
  expect(unused).toEqual([]);
});
