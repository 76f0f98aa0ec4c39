/** Plays the text of stories: a title, commands, `----`, and below it, indented, what came out. */
import { COMMANDS, type Story } from "./commands.ts";
import { known, parseArguments } from "./notation.ts";
import type { Scene } from "./scene.ts";

const RULE = "----";
const INDENT = "  ";
/** A command ends at a semicolon. One that ends at a colon takes the rest of the line as its body. */
const COMMAND = /^\s*([^\s;:]*)((?:"[^"]*"|[^;:"]|:\S)*)([;:]?)(.*)$/;

/** Their words are topics and members, some of which have the name of a command. */
const SHOWS = ["watch", "open", "count", "page"];

/** `first`: the number of its first line in the file. */
export type Part = { readonly first: number; readonly lines: readonly string[] };

/** The lines before the first title, then each story with its title. */
export function partsOf(text: string): readonly Part[] {
  let next = 1;
  const parts = text.split(/\r?\n(?=# )/).map((part) => {
    const [first, lines] = [next, part.split(/\r?\n/)];
    next += lines.length;
    return { first, lines };
  });
  return text.startsWith("# ") ? [{ first: 1, lines: [] }, ...parts] : parts;
}

/** The lines of a story, with what comes out now. `preface` has the definitions of its file. */
export function play(file: string, preface: Part, part: Part): readonly string[] {
  const story = player();
  const replay = ({ first, lines }: Part): readonly string[] =>
    lines.flatMap((line, at) => {
      if (line.startsWith(INDENT)) return [];
      if (line === RULE) return [line, ...counted(story.lines.splice(0)).map((each) => INDENT + each)];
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
  if (last !== RULE) throw new Error(`${file}:${part.first}: a story ends with ${RULE} and what came out`);
  return lines;
}

/** A story after these commands: also for tests in TypeScript, which look into its server. */
export function player(...commands: readonly string[]): Story {
  const defined = new Map<string, string>();
  let scene: Scene | null = null;
  const story: Story = {
    get scene() {
      if (scene === null) throw new Error("no server runs: `start` comes first");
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
    if (name === "" && text.trim() !== "") throw new Error(`"${text.trim()}" is no command`);
    if (name === "define") defined.set(words.trim(), rest);
    else if (defined.has(name)) run(defined.get(name)!.replaceAll("$*", words.trim()));
    else if (name !== "") {
      const command =
        COMMANDS[name] ??
        COMMANDS[known("command", name, [...Object.keys(COMMANDS), "define", ...defined.keys()])]!;
      const given = parseArguments(words);
      const lost = given.words.find((word) => typeof word === "string" && Object.hasOwn(COMMANDS, word));
      if (typeof lost === "string" && !SHOWS.includes(name))
        throw new Error(`a ; is missing before "${lost}"`);
      command(story, given, end === ":" ? rest.trim() : "");
      scene?.listen();
    }
    if (end === ";") run(rest);
  }
  for (const each of commands) run(each);
  return story;
}

/** Equal lines in a row stand once. */
function counted(lines: readonly string[]): readonly string[] {
  if (lines.length === 0) return ["nothing"];
  return lines.flatMap((line, at) => {
    if (lines[at - 1] === line) return [];
    let times = 1;
    while (lines[at + times] === line) times += 1;
    return times === 1 ? line : `${line} (${times} times)`;
  });
}
