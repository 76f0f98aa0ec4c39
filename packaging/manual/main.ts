/** `npm run manual`: regenerates `packaging/man/`, its list in `package.json`, and the generated sections of `docs/`. */
import { mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { readVersion } from "../../adapters/process/package-version.ts";
import { expectNoArguments } from "./script-arguments.ts";
import { manualPages } from "./man-pages.ts";
import { referencePages } from "./reference.ts";

const MAN_DIRECTORY = "packaging/man";

const status = expectNoArguments(
  "manual",
  `Regenerates the manual pages in ${MAN_DIRECTORY} and the tables in docs from the source code.`,
);
if (status === null) {
  rmSync(MAN_DIRECTORY, { recursive: true, force: true });
  mkdirSync(MAN_DIRECTORY, { recursive: true });
  const pages = manualPages(readVersion());
  for (const { file, text } of pages) writeFileSync(`${MAN_DIRECTORY}/${file}`, text);
  const packageJson = JSON.parse(readFileSync("package.json", "utf8")) as object;
  const man = pages.map(({ file }) => `${MAN_DIRECTORY}/${file}`);
  writeFileSync("package.json", `${JSON.stringify({ ...packageJson, man }, null, 2)}\n`);
  for (const [path, text] of await referencePages()) writeFileSync(path, text);
} else process.exitCode = status;
