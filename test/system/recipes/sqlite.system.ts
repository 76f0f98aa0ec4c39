/** Runs the SQLite recipe. The source database is in WAL mode, and readers have no write access. */
import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { SERVICE_USER } from "./machine.ts";
import { REJECTED_VERSION, runRecipe } from "./scenario.ts";

const WRITE_VERSION_OFFSET = 18; // In the database header: 1 for a rollback journal, and 2 for WAL.

test("every SQLite query sees one whole version, and the hook rejects a database without its table", async () => {
  const { failures } = await runRecipe("127.0.225", {
    heading: "SQLite and other indexes",
    name: "search",
    async build({ machine, page }, version) {
      const table = `CREATE VIRTUAL TABLE pages USING fts5(title, body); INSERT INTO pages VALUES ('${version}', 'a plum')`;
      const sql = `PRAGMA journal_mode = WAL; DROP TABLE IF EXISTS pages; ${version === REJECTED_VERSION ? "" : table}`;
      await machine.outputOf(`sqlite3 pages.db "${sql}"`);
      await machine.outputOf(page.command(version % 2 === 0 ? ".backup" : "VACUUM"));
      expect(readFileSync(machine.inProject("build/index.db"))[WRITE_VERSION_OFFSET]).toBe(1);
    },
    request: ({ machine, page }) => machine.outputOf(page.command("MATCH"), SERVICE_USER),
  });
  expect(failures).toEqual([]);
});
