/** `docs/operations.md` against the tables from which a server takes its problems and log events. */
import { readdirSync, readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { PROBLEMS } from "../../kernel/about.ts";
import { LOG_EVENTS, rowOf } from "../../kernel/log-events.ts";
import { DISK_WORDS } from "../../kernel/storage/words.ts";
import { codeIn, tableBelow } from "../reference.ts";

const PAGE = "docs/operations.md";

test("the page has every problem that a server can report in the words of the code, and no other", () => {
  const documented = tableBelow(PAGE, "Problems").map(([about, ...words]) => [
    ...codeIn(about),
    ...words.map((each) => each.replace(/\[([^\]]+)\]\([^)]*\)/g, "$1")), // links are of the page alone
  ]);
  expect(documented).toEqual(Object.entries(PROBLEMS).map(([about, words]) => [about, ...words]));
});

test("the page has every disk code in the words of the server's messages, and no other", () => {
  const documented = tableBelow(PAGE, "Disk codes").flatMap(([codes, ...words]) =>
    codeIn(codes).map((code) => [code, ...words]),
  );
  expect(documented).toEqual(Object.entries(DISK_WORDS).map(([code, words]) => [code, ...words]));
});

test("the page has every log event with its level and members, and no other", () => {
  const documented = tableBelow(PAGE, "Log events").map(([event, level, members]) => ({
    event: codeIn(event).join(),
    level,
    members: codeIn(members),
  }));
  const written = Object.keys(LOG_EVENTS).map((event) => {
    const row = rowOf(event);
    const ofPeers = row?.levelOfPeers === undefined ? "" : `, or ${row.levelOfPeers} with \`peer\``;
    return {
      event,
      level: `${row?.level}${ofPeers}`,
      members: [...(row?.members ?? []), ...(row?.optional ?? [])],
    };
  });
  expect(documented).toEqual(written);
});

test("a server writes every log event of the table", () => {
  const sources = ["kernel", "adapters"].flatMap((room) =>
    readdirSync(room, { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith(".ts") && name !== "log-events.ts")
      .map((name) => readFileSync(`${room}/${name}`, "utf8")),
  );
  const unwritten = Object.keys(LOG_EVENTS).filter(
    (event) => !sources.some((text) => text.includes(`"${event}"`)),
  );
  expect(unwritten).toEqual([]);
});
