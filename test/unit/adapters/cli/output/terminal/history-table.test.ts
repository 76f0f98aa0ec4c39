/** Tests that the tables of `history` and `history --all` have one line per row, and which columns shrink in a narrow terminal. */
import { expect, test } from "vitest";
import { renderLog } from "../../../../../../adapters/cli/output/log-listing.ts";
import { renderHistory } from "../../../../../../adapters/cli/output/terminal/history-table.ts";
import { displayWidthOf } from "../../../../../../adapters/client/report/text-formatting.ts";

const NOW = Date.UTC(2027, 0, 1);
const KEY = "00".repeat(32);
const signer = (comment: string, isRevoked = false) => ({ key: KEY, comment, isRevoked });
const annotated = (message: string, meta = {}) => ({ message, meta: { commit: "3f9c".repeat(10), ...meta } });

function entryOf(number: number, facts = {}) {
  return {
    image: String(number).repeat(64),
    isPresent: number === 1,
    timestamp: NOW - number * 600_000,
    signers: [signer("deploy@ci")],
    servers: [3, 3],
    changes: { added: 12, changed: 3, removed: 11, bytes: 1_200_000 },
    original: null,
    comparedWith: String(number + 1).repeat(64),
    annotations: annotated("Fix the menu on small screens"),
    ...facts,
  };
}
const eventOf = (entry, facts = {}) => ({
  ...entry,
  time: entry.timestamp,
  action: "rollback",
  outcome: entry.afterFailed ? "hook_failed" : "live",
  path: "/preview/pr-42",
  verdict: null,
  ...facts,
});
function history(
  entries,
  columns: number,
  events = entries.map((each) => eventOf(each, { action: "deploy" })),
) {
  const view = {
    path: "/site/current",
    entries,
    events,
    builds: new Map(),
    arriving: null,
    silent: [],
    nowMs: NOW,
  };
  return renderHistory(view, columns);
}
const ENTRIES = [entryOf(1), entryOf(2, { annotations: annotated("Add prices", { dirty: "true" }) })];

test("history keeps the commit and the message at 80 columns, and adds details in wider terminals", () => {
  expect(
    [80, 100, 140].map((columns) => history(ENTRIES, columns).join("\n")).join("\n\n"),
  ).toMatchInlineSnapshot(`
    "TIME (UTC)   EVENT     VERSION   FILES    BY         COMMIT         MESSAGE
    12-31 23:50  deployed  11111111  current  deploy@ci  3f9c3f9        Fix the m...
    12-31 23:40  deployed  22222222  kept     deploy@ci  3f9c3f9-dirty  Add prices

    Use --plain to see the full details.
    /site/current is serving 11111111 on 3 of 3 servers.

    TIME (UTC)   EVENT     VERSION   FILES    BY         COMMIT         MESSAGE
    12-31 23:50  deployed  11111111  current  deploy@ci  3f9c3f9        Fix the menu on small screens
    12-31 23:40  deployed  22222222  kept     deploy@ci  3f9c3f9-dirty  Add prices

    Use --plain to see the full details.
    /site/current is serving 11111111 on 3 of 3 servers.

    TIME (UTC)           EVENT     VERSION   FILES    BY         SERVERS  CHANGES     COMMIT         MESSAGE
    2026-12-31 23:50:00  deployed  11111111  current  deploy@ci  3 of 3   +12 ~3 -11  3f9c3f9        Fix the menu on small screens
    2026-12-31 23:40:00  deployed  22222222  kept     deploy@ci  3 of 3               3f9c3f9-dirty  Add prices

    /site/current is serving 11111111 on 3 of 3 servers."
  `);
});

test("history --all abbreviates times and paths before it truncates a message", () => {
  const events = ENTRIES.map((entry) => eventOf(entry));
  expect(
    [80, 120].map((columns) => renderLog(events, "/preview", NOW, columns).join("\n")).join("\n\n"),
  ).toMatchInlineSnapshot(`
    "TIME (UTC)   EVENT        PATH   VERSION   BY         COMMIT
    12-31 23:50  rolled back  pr-42  11111111  deploy@ci  3f9c3f9
    12-31 23:40  rolled back  pr-42  22222222  deploy@ci  3f9c3f9-dirty

    Use --plain to see the full details.

    TIME (UTC)           EVENT        PATH            VERSION   BY         COMMIT         MESSAGE
    2026-12-31 23:50:00  rolled back  /preview/pr-42  11111111  deploy@ci  3f9c3f9        Fix the menu on small screens
    2026-12-31 23:40:00  rolled back  /preview/pr-42  22222222  deploy@ci  3f9c3f9-dirty  Add prices"
  `);
});

const AWKWARD_MESSAGES = [
  "メニューを修正する".repeat(20),
  "✨ ♻️ 👩🏽‍💻 🇸🇪 e\u0301".repeat(20),
  "\u001b[2J\rclear\u202e\tscreen\nsecond line",
  "x".repeat(2_000),
];

test.each(AWKWARD_MESSAGES)(
  "every row is one escaped line that fits, at every width from 80 (%#)",
  (text) => {
    const entries = [
      entryOf(1, { afterFailed: true, isUnverified: true, annotations: annotated(text, { dirty: "true" }) }),
      entryOf(2, { servers: [10, 100], signers: [signer(text, true), signer(text)] }),
      entryOf(3, { annotations: { ...annotated(text, { commit: text }), expires: NOW } }),
    ];
    const events = entries.map((entry) => eventOf(entry, { path: `/preview/${text}`, verdict: "untrusted" }));
    for (let columns = 80; columns <= 200; columns += 3)
      for (const lines of [history(entries, columns), renderLog(events, "/preview", NOW, columns)]) {
        const table = lines.slice(0, lines.indexOf(""));
        expect(table).toHaveLength(4);
        expect(Math.max(...table.map(displayWidthOf))).toBeLessThanOrEqual(columns);
        expect(table.join("")).not.toMatch(/[\p{Cc}\p{Surrogate}\u202e]|\u200d\./u);
        expect(table[2]).toContain("revoked");
        expect(lines).toContain("Use --plain to see the full details.");
      }
  },
);

test("history cuts a long past after the oldest version that is kept", () => {
  const events = Array.from({ length: 50 }, (_, at) => eventOf(entryOf(at + 1), { action: "deploy" }));
  const countRows = (...kept: number[]) =>
    history(
      kept.map((each) => entryOf(each)),
      200,
      events,
    ).indexOf("") - 1;
  expect([countRows(1), countRows(1, 40)]).toEqual([30, 40]);
  expect(history([entryOf(1)], 200, events)).toContain("Use --all to see the earlier events.");
});

test("history keeps the number of servers if the versions differ in it", () => {
  expect(history([entryOf(1), entryOf(2, { servers: [1, 3] })], 80)[2]).toContain("1 of 3");
});

test("history prints complete labelled lines if no table fits", () => {
  expect(history(ENTRIES, 40)).toContain("MESSAGE     Fix the menu on small screens");
});

test.each(["✨", "♻️", "👍🏽", "👩🏽‍💻", "🇸🇪", "❤️‍🔥", "日"])("%s occupies two columns", (text) => {
  expect(displayWidthOf(text)).toBe(2);
});
