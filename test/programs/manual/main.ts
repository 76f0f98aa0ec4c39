/** `npm run manual`: writes the pages of `packaging/man/`, their list in `package.json`, and the exit statuses in `docs/scripting.md`. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { readVersion } from "../../../adapters/version.ts";
import { withoutArguments } from "../../usage.ts";
import { manualPages } from "./manual.ts";
import { withStatuses } from "./statuses.ts";

const FOLDER = "packaging/man";
const SCRIPTING = "docs/scripting.md";

const status = withoutArguments(
  "manual",
  `Writes the pages of ${FOLDER}, and the exit statuses in ${SCRIPTING}, from the tables of --help.`,
);
if (status === null) {
  rmSync(FOLDER, { recursive: true, force: true });
  mkdirSync(FOLDER, { recursive: true });
  const pages = manualPages(readVersion());
  for (const { file, text } of pages) writeFileSync(`${FOLDER}/${file}`, text);
  const described = JSON.parse(readFileSync("package.json", "utf8")) as object;
  const man = pages.map(({ file }) => `${FOLDER}/${file}`);
  writeFileSync("package.json", `${JSON.stringify({ ...described, man }, null, 2)}\n`);
  writeFileSync(SCRIPTING, await withStatuses(readFileSync(SCRIPTING, "utf8")));
} else process.exitCode = status;
