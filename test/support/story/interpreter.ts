/**
 * Interpreter for `.story` files. Each story consists of a title, commands, a `----` line, and the indented output of
 * those commands. The server must pass its self-check between them.
 */
import { assertInvariants } from "../../../kernel/server/dispatch/invariants.ts";
import { COMMANDS, type Story } from "./commands.ts";
import { requireKnownName, parseArguments } from "./notation.ts";
import type { StoryHarness } from "./server-harness.ts";

const OUTPUT_SEPARATOR = "----";
const INDENT = "  ";
/** After this many commands, the self-check runs only once in as many, because `repeat` can build a large state. */
const CHECK_ALL_COMMANDS = 200;
/** A command ends at a semicolon. If it ends at a colon instead, the rest of the line is its body. */
const COMMAND = /^\s*([^\s;:]*)((?:"[^"]*"|[^;:"]|:\S)*)([;:]?)(.*)$/;

/**
 * Commands whose arguments are topics and fields. An argument that looks like a command does not indicate a missing
 * semicolon here.
 */
const OUTPUT_COMMANDS = ["watch", "open", "count", "page"];

/** A story, or the preface of a file. `first` is the line number at which it starts. */
export type StorySection = { readonly first: number; readonly lines: readonly string[] };

/** Splits a file into its preface (the lines before the first title) and its stories. */
export function splitSections(text: string): readonly StorySection[] {
  let next = 1;
  const parts = text.split(/\r?\n(?=# )/).map((part) => {
    const [first, lines] = [next, part.split(/\r?\n/)];
    next += lines.length;
    return { first, lines };
  });
  return text.startsWith("# ") ? [{ first: 1, lines: [] }, ...parts] : parts;
}

/**
 * Runs a story, and returns its lines with the recorded output replaced by the actual output. `preface` holds the
 * file's `define` lines.
 */
export function runStory(file: string, preface: StorySection, part: StorySection): readonly string[] {
  let commands = 0;
  const story = createInterpreter((scene) => {
    commands += 1;
    if (commands < CHECK_ALL_COMMANDS || commands % CHECK_ALL_COMMANDS === 0)
      assertInvariants(scene.rig.node);
  });
  const replay = ({ first, lines }: StorySection): readonly string[] =>
    lines.flatMap((line, at) => {
      if (line.startsWith(INDENT)) return [];
      if (line === OUTPUT_SEPARATOR)
        return [line, ...collapseRepeats(story.lines.splice(0)).map((each) => INDENT + each)];
      try {
        if (!line.startsWith("# ")) story.run(line.replace(/(^| )\/\/.*/, ""));
      } catch (error) {
        throw new Error(`${file}:${first + at}: ${(error as Error).message}`, { cause: error });
      }
      return [line];
    });
  replay(preface);
  const lines = replay(part);
  const last = lines.findLast((line) => line !== "" && !line.startsWith(INDENT));
  if (last !== OUTPUT_SEPARATOR)
    throw new Error(
      `${file}:${part.first}: a story must end with ${OUTPUT_SEPARATOR} and the expected output`,
    );
  return lines;
}

/**
 * Creates a story interpreter and runs `commands` in it. TypeScript tests also use this to set up a server that they
 * then inspect.
 */
export function createStory(...commands: readonly string[]): Story {
  // These tests may modify the state directly, so the server's self-check does not apply.
  return createInterpreter(() => {}, commands);
}

function createInterpreter(check: (scene: StoryHarness) => void, commands: readonly string[] = []): Story {
  const defined = new Map<string, string>();
  let scene: StoryHarness | null = null;
  const story: Story = {
    get scene() {
      if (scene === null) throw new Error("no server is running: use `start` first");
      return scene;
    },
    set scene(next) {
      scene = next;
    },
    disk: [],
    lines: [],
    run,
  };
  function run(text: string): void {
    const [, name = "", words = "", end, rest = ""] = COMMAND.exec(text) ?? [];
    if (name === "" && text.trim() !== "") throw new Error(`"${text.trim()}" is not a command`);
    if (name === "define") defined.set(words.trim(), rest);
    else if (defined.has(name)) run(defined.get(name)!.replaceAll("$*", words.trim()));
    else if (name !== "") {
      const command =
        COMMANDS[name] ??
        COMMANDS[requireKnownName("command", name, [...Object.keys(COMMANDS), "define", ...defined.keys()])]!;
      const given = parseArguments(words);
      const strayCommand = given.words.find(
        (word) => typeof word === "string" && Object.hasOwn(COMMANDS, word),
      );
      if (typeof strayCommand === "string" && !OUTPUT_COMMANDS.includes(name))
        throw new Error(`a ; is missing before "${strayCommand}"`);
      command(story, given, end === ":" ? rest.trim() : "");
      scene?.processEffects();
      if (scene !== null) check(scene);
    }
    if (end === ";") run(rest);
  }
  for (const each of commands) run(each);
  return story;
}

/** Collapses consecutive identical lines into one line with a count. */
function collapseRepeats(lines: readonly string[]): readonly string[] {
  if (lines.length === 0) return ["nothing"];
  return lines.flatMap((line, at) => {
    if (lines[at - 1] === line) return [];
    let times = 1;
    while (lines[at + times] === line) times += 1;
    return times === 1 ? line : `${line} (${times} times)`;
  });
}
