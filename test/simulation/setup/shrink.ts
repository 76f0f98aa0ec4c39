/** Reduces a failing scenario further than fast-check can, which knows only whole workflows. */
import { runScenario } from "./commands.ts";

/** Returns the message of the scenario's failure, or null if it passes. */
export function failureOf(scenario: string, log: ((line: string) => void) | null = null): string | null {
  try {
    runScenario(scenario, new Map(), log);
    return null;
  } catch (error) {
    return (error as Error).message;
  }
}

const OPTIONAL_WORD =
  / (?:(?:--|root@|kill=)[\w:-]+|twice|shallow|old|ours|theirs|partial|no-git|[yn])(?=;| |$)/g;

function reductionsOf(scenario: string): readonly string[] {
  const commands = scenario.split("; ");
  const without = (length: number): readonly string[] =>
    commands
      .slice(length)
      .map((_, at) => commands.toSpliced(commands.length - length - at, length).join("; "));
  return [
    ...[16, 4, 2, 1].flatMap(without),
    ...Array.from(
      scenario.matchAll(OPTIONAL_WORD),
      ({ index, 0: word }) => scenario.slice(0, index) + scenario.slice(index + word.length),
    ),
    ...[1, 2, 3, 4]
      .filter((size) => size < Number(/\d/.exec(scenario)))
      .map((size) => scenario.replace(/\d/, `${size}`)),
  ];
}

/** Returns a minimal scenario that violates the same invariant. */
export function shrink(scenario: string): string {
  const titleOf = (each: string): string | undefined => failureOf(each)?.split(":")[0];
  const title = titleOf(scenario);
  let smallest = scenario;
  for (let at = 0, candidates = reductionsOf(smallest); at < candidates.length;)
    if (titleOf(candidates[at]!) === title) candidates = reductionsOf((smallest = candidates[at]!));
    else at++;
  return smallest === scenario ? scenario : shrink(smallest);
}

/** Returns the scenario, what each of its runs did, and the violation. */
export function explain(scenario: string): string {
  const lines: string[] = [];
  const failure = failureOf(scenario, (line) => lines.push(line));
  return [failure, scenario, ...lines].join("\n");
}
