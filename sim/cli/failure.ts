/** The commands for one failure: `property` draws one, `replay` repeats it, `shrink` reduces it, `why` explains it, `keep` makes it a test. */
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
  about: `Scripts as fast-check draws them, until one fails, and what its shrinking makes of that one: a script on standard
output, as \`replay\` takes it.
  property --mutant reported_early > found.sim; replay found.sim --mutant reported_early`,
  options: {
    "--runs": usually("100", asWhole(1, DRAWN_MAX), "so many scripts at most"),
    "--first": usually("1", asSeed, "the seed of fast-check"),
    ...MACHINES,
  },
  async run(asked) {
    const finding = await findingOf(asked, { of: { runs: asked.runs, drawnFrom: asked.first } });
    const { trouble, script } = finding;
    const detail = trouble?.kind === "violation" ? trouble.failure.detail : "";
    if (trouble === null) say(`// ${asked.runs} scripts, all well`);
    else process.stdout.write(`${detail.replace(/^/gm, "// ")}\n// fails: ${codeOf(finding)}\n${script}`);
    return exitOf(finding);
  },
});

export const replay = command({
  about: `A script again, on the code as it is. Says what \`// fails:\` in it says and whether that is still so, and which lines
do not apply any more because they meet nothing that they could change.
FILE may also be a recording of a real server, from the folder \`recordings\` of its database: says what the server ended
with, whether this code does the same, and the story of it. Exit: 1 this code fails, 2 it decides otherwise.`,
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
    say(describeTrouble(name, finding, { ...asked, what: work.wordsOf(0) }));
    if (code === null) for (const line of finding.idle) say(`does not apply any more: ${line}`);
    const [, expected] = /^\/\/ fails: (\w+)/m.exec("script" in of ? of.script : "") ?? [];
    if (expected !== undefined) {
      const now =
        code === expected ? "still does" : `now ${code === null ? "does not" : `fails with ${code}`}`;
      say(`it failed with ${expected} when it was written, and ${now}`);
    }
    say(`digest ${finding.digest}`);
    await showViews(asked, of, name);
    return exitOf(finding);
  },
});

export const shrink = command({
  about: "The smallest script that fails with the same code: without any one of its lines it would not.",
  words: FILE,
  options: { ...ONE_RUN, ...MACHINES, ...HTML },
  derive: (values) => ({ what: whatOf(values) }),
  async run(asked) {
    const work = await workOf(asked.what);
    const finding = await findingOf(asked, { of: work.of(0), shrinkRunsMax: SHRINK_RUNS_MAX });
    if (finding.trouble === null) say("all well: there is nothing to shrink");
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
  about: `What led to a failure, in sentences: which host sent what to which, which fault hit it, which promise was broken.
Lines with * are of the script, lines with ! are messages that a fault met.`,
  words: FILE,
  options: { ...ONE_RUN, ...MACHINES, ...HTML },
  derive: (values) => ({ what: whatOf(values) }),
  async run(asked) {
    const work = await workOf(asked.what);
    const finding = await findingOf(asked, { of: work.of(0), story: true });
    if (finding.trouble === null) say(`${work.nameOf(0)}: all well, nothing to explain`);
    else {
      say((finding.story ?? []).join("\n"));
      await showViews(asked, work.of(0), work.nameOf(0));
    }
    return exitOf(finding);
  },
});

const asName: Read<string> = (option, text) =>
  /^[a-z0-9]+(-[a-z0-9]+)*$/.test(text) ? text : refuse(option, text, "no name like late-join");

export const keep = command({
  about: `Shrinks a failure and files it as test/sim/scripts/WORDS.sim, where npm test runs it from then on. FILE may also be a
recording of a server that ended on a bug: it goes to test/recording/kept/WORDS.recording.`,
  words: FILE,
  options: {
    ...ONE_RUN,
    "--name": needed("WORDS", asName, "the name of the test, like late-join"),
    ...MUTANT,
  },
  derive: (values) => ({ what: whatOf(values) }),
  async run({ what, name, mutant, seed }) {
    const recording = what.kind === "script" && isRecording(what.file) ? what.file : null;
    const file = fileURLToPath(
      recording === null ? new URL(`${name}.sim`, KEPT) : new URL(`${name}.recording`, RECORDINGS),
    );
    if (recording !== null && seed !== null) throw new Usage(`${recording} is a recording, and has no seed`);
    if (existsSync(file)) throw new Usage(`${file} is there already`);
    if (recording !== null) {
      const now = (await keepRecorded(recording, file, mutant)) ? "still fails" : "does not fail";
      say(`kept as ${file}; npm test replays it from now on, and this code ${now} in it`);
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
    say(`kept as ${file}; npm test runs it from now on`);
    return EXIT.ok;
  },
});
