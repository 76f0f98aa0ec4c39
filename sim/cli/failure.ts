/**
 * The commands that work on a single failure: `property` generates one, `replay` reproduces it, `shrink` reduces it,
 * `why` explains it, and `keep` saves it as a regression test.
 */
import { existsSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { codeOf, exitOf, smallestIn } from "./code.ts";
import { command, EXIT, needed, type Read, say, Usage, usually } from "./command.ts";
import { findingOf } from "./findings.ts";
import { KEPT } from "./hunted.ts";
import { asSeed, asWhole, FILE, MACHINES, MUTANT, ONE_RUN, refuse, SCRIPT, whatOf } from "./options.ts";
import { isRecording, keepRecorded, replayRecorded } from "./recorded.ts";
import { shellWord } from "./shell-word.ts";
import { describeTrouble } from "./text.ts";
import { HTML, showViews } from "./views.ts";
import { workOf } from "./work.ts";

const RECORDINGS = new URL("../../test/recording/kept/", import.meta.url);
const SHRINK_RUNS_MAX = 3_000;
const DRAWN_MAX = 1_000_000;

export const property = command({
  summary: "Generate and shrink scripts with fast-check",
  examples: ["--mutant reported_early"],
  about:
    "Generates scripts with fast-check until one fails, then shrinks that script and prints it to standard output.",
  options: {
    "--runs": usually("100", asWhole(1, DRAWN_MAX), "maximum number of scripts"),
    "--first": usually("1", asSeed, "the seed for fast-check"),
    ...MACHINES,
  },
  async run(asked) {
    const finding = await findingOf(asked, { of: { runs: asked.runs, drawnFrom: asked.first } });
    const { trouble, script } = finding;
    const detail = trouble?.kind === "violation" ? trouble.failure.detail : "";
    if (trouble === null) say(`// ${asked.runs} scripts passed`);
    else process.stdout.write(`${detail.replace(/^/gm, "// ")}\n// fails: ${codeOf(finding)}\n${script}`);
    return exitOf(finding);
  },
});

export const replay = command({
  summary: "Run a saved script, or a recording from a real server",
  examples: ["test/sim/scripts/client-dies.sim"],
  about: `Runs a saved script on the current code, and reports whether it still fails as its \`// fails:\` line says.
FILE may also be a recording from the \`recordings\` directory of a real server's database. In that case the exit
status is 1 if the current code fails, and 2 if it behaves differently from the recorded server.`,
  words: FILE,
  options: { ...SCRIPT, ...MACHINES, ...HTML },
  derive: (values) => ({ what: whatOf(values) }),
  async run({ what, ...asked }) {
    if (what.kind === "script" && isRecording(what.file))
      return await replayRecorded({ ...asked, file: what.file });
    const work = await workOf(what);
    const [of, name] = [work.of(0), work.nameOf(0)];
    const finding = await findingOf(asked, { of, twice: true });
    const code = codeOf(finding);
    say(describeTrouble(name, finding, { ...asked, what: work.argumentsOf(0) }));
    if (code === null) for (const line of finding.idle) say(`had no effect: ${line}`);
    const [, expected] = /^\/\/ fails: (\w+)/m.exec("script" in of ? of.script : "") ?? [];
    if (expected !== undefined) {
      const now = code === expected ? "still does" : `now ${code === null ? "passes" : `fails with ${code}`}`;
      say(`this script failed with ${expected} when it was saved, and ${now}`);
    }
    say(`digest ${finding.digest}`);
    await showViews(asked, of, name);
    return exitOf(finding);
  },
});

export const shrink = command({
  summary: "Reduce a failure to a minimal script",
  examples: ["--seed 1 --mutant reported_early"],
  about: `Reduces a failing seed or script until every remaining line is needed to violate the same invariant.
Prints the reduced script to standard output.`,
  words: FILE,
  options: { ...ONE_RUN, ...MACHINES, ...HTML },
  derive: (values) => ({ what: whatOf(values) }),
  async run(asked) {
    const work = await workOf(asked.what);
    const finding = await findingOf(asked, { of: work.of(0), shrinkRunsMax: SHRINK_RUNS_MAX });
    if (finding.trouble === null) say("the run passed, so there is nothing to shrink");
    else {
      const script = smallestIn(finding);
      const cast = asked.cast === null ? "" : `// cast: ${shellWord(asked.cast)}\n`;
      process.stdout.write(`// fails: ${codeOf(finding)}\n${cast}${script}`);
      await showViews(asked, { script }, `${work.nameOf(0)}, shrunk`);
    }
    return exitOf(finding);
  },
});

export const why = command({
  summary: "Explain the events that led to a failure",
  examples: ["--seed 1 --mutant reported_early"],
  about: `Explains a failure by listing the events that led to it. The last line is the violated invariant.
Lines with * come from the script, and lines with ! are messages that a fault affected.`,
  words: FILE,
  options: { ...ONE_RUN, ...MACHINES, ...HTML },
  derive: (values) => ({ what: whatOf(values) }),
  async run(asked) {
    const work = await workOf(asked.what);
    const finding = await findingOf(asked, { of: work.of(0), story: true });
    if (finding.trouble === null) say(`${work.nameOf(0)}: passed, so there is nothing to explain`);
    else {
      say((finding.story ?? []).join("\n"));
      await showViews(asked, work.of(0), work.nameOf(0));
    }
    return exitOf(finding);
  },
});

const asName: Read<string> = (option, text) =>
  /^[a-z0-9]+(-[a-z0-9]+)*$/.test(text) ? text : refuse(option, text, "not a name like late-join");

export const keep = command({
  summary: "Save a failure as a regression test",
  examples: ["found.sim --name late-join"],
  about: `Reduces a failure and saves it as test/sim/scripts/WORDS.sim, which \`npm test\` then runs. If FILE is a recording
of a real server that crashed, it is saved as test/recording/kept/WORDS.recording.`,
  words: FILE,
  options: {
    ...ONE_RUN,
    "--name": needed("WORDS", asName, "the name of the test, such as late-join"),
    ...MUTANT,
  },
  derive: (values) => ({ what: whatOf(values) }),
  async run({ what, name, mutant, seed }) {
    const recording = what.kind === "script" && isRecording(what.file) ? what.file : null;
    const file = fileURLToPath(
      recording === null ? new URL(`${name}.sim`, KEPT) : new URL(`${name}.recording`, RECORDINGS),
    );
    if (recording !== null && seed !== null) throw new Usage(`${recording} is a recording, and has no seed`);
    if (existsSync(file)) throw new Usage(`${file} already exists`);
    if (recording !== null) {
      const now = (await keepRecorded(recording, file, mutant)) ? "still fails" : "does not fail";
      say(`saved as ${file}, which npm test now replays; the current code ${now} on it`);
      return EXIT.ok;
    }
    const work = await workOf(what);
    const finding = await findingOf({ mutant }, { of: work.of(0), shrinkRunsMax: SHRINK_RUNS_MAX });
    if (finding.trouble?.kind !== "violation")
      throw new Usage(`${work.nameOf(0)} does not fail, so there is nothing to keep`);
    const { detail, code } = finding.trouble.failure;
    const found = `${work.nameOf(0)}${mutant === null ? "" : ` with ${mutant} planted`}`;
    await writeFile(
      file,
      `// Found by ${found}: ${detail.split("\n")[0]}\n// fails: ${code}\n${smallestIn(finding)}`,
    );
    say(`saved as ${file}, which npm test now runs`);
    return EXIT.ok;
  },
});
