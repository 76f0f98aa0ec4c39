/** `npm run manual`: regenerates `packaging/man/`, its list in `package.json`, and the generated sections of `docs/reference/`. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { readVersion } from "../../../adapters/version.ts";
import { withoutArguments } from "../../usage.ts";
import { manualPages } from "./manual.ts";
import { referencePages } from "./reference.ts";

const FOLDER = "packaging/man";

const status = withoutArguments(
  "manual",
  `Regenerates the manual pages in ${FOLDER} and the tables in docs/reference from the source code.`,
);
if (status === null) {
  rmSync(FOLDER, { recursive: true, force: true });
  mkdirSync(FOLDER, { recursive: true });
  const pages = manualPages(readVersion());
  for (const { file, text } of pages) writeFileSync(`${FOLDER}/${file}`, text);
  const described = JSON.parse(readFileSync("package.json", "utf8")) as object;
  const man = pages.map(({ file }) => `${FOLDER}/${file}`);
  writeFileSync("package.json", `${JSON.stringify({ ...described, man }, null, 2)}\n`);
  for (const [path, text] of await referencePages()) writeFileSync(path, text);
} else process.exitCode = status;
