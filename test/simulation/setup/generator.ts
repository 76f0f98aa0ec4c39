/** Generates the scenarios of `commands.ts`. Whole workflows keep a cluster moving, and single commands disturb them. */
import * as fc from "fast-check";
import { HOSTS, KEY_FILES, KEYS } from "./files.ts";

type Text = fc.Arbitrary<string>;
type Part = string | Text;

const textOf = (part: Part): Text => (typeof part === "string" ? fc.constant(part) : part);
const join = (separator: string, parts: readonly Part[]): Text =>
  fc.tuple(...parts.map(textOf)).map((texts) => texts.filter((each) => each !== "").join(separator));
const words = (...parts: readonly Part[]): Text => join(" ", parts);
const sequence = (...parts: readonly Part[]): Text => join("; ", parts);
const oneOf = (...parts: readonly Part[]): Text => fc.oneof(...parts.map(textOf));
const weighted = (...choices: readonly (readonly [number, Part])[]): Text =>
  fc.oneof(...choices.map(([weight, part]) => ({ weight, arbitrary: textOf(part) })));
const oneIn = (count: number, part: Part): Text => weighted([count - 1, ""], [1, part]);
const upTo = (max: number): Text => fc.nat(max).map(String);

const host = oneOf(...HOSTS);
const key = oneOf(...KEYS);
const keyFile = weighted([3, KEY_FILES[0]!], [1, KEY_FILES[1]!]);
const resolution = oneOf("", "ours", "theirs");
const kill = join("", [
  "kill=",
  weighted([3, upTo(4)], [1, upTo(16)]),
  ":",
  oneOf(
    "33333",
    join(
      "",
      HOSTS.map(() => oneOf("0", "0", "1", "2", "3")),
    ),
  ),
]);
const faults = words(oneIn(5, kill), oneIn(5, "twice"));
const consent = weighted([4, "--yes"], [3, "y"], [1, "n"], [1, ""]);
const work = weighted(
  [8, ""],
  [2, join("", ["root@", host])],
  [1, "--rotate-key"],
  [1, "--drop-old-key"],
  [1, "--overwrite"],
);
const options = words(
  consent,
  work,
  oneIn(12, work),
  oneIn(20, "--dry-run"),
  oneIn(10, "--no-upgrade"),
  oneIn(15, "old"),
  faults,
);
const job = (push: Part): Text => words("ci", push, oneIn(12, "shallow"), oneOf("--no-upgrade", ""), faults);

function actionOf(user: string): Text {
  const by = (...parts: readonly Part[]): Text => words(user, ...parts);
  const move = fc
    .tuple(key, fc.shuffledSubarray(KEY_FILES, { minLength: 2 }))
    .map(([name, [from, to]]) => `${user} remove ${name} ${from}; ${user} add ${name} ${to}`);
  const change = weighted(
    [4, by("add", key, keyFile)],
    [4, by("remove", key, keyFile)],
    [1, move],
    [2, by("set", oneOf("1", "2", "3"))],
    [2, by("list", host)],
    [2, by("delist", host)],
  );
  const edit = sequence(change, oneIn(4, change));
  const setup = by("setup", options);
  const commit = by("commit", oneIn(4, "partial"));
  const pull = by(oneOf("pull", "rebase"), resolution);
  const push = by(oneOf("push", "push", "merge", "squash"), resolution);
  const revert = by("revert", upTo(3), resolution);
  const update = weighted([3, pull], [1, ""]);
  return weighted(
    [5, sequence(update, edit, commit, push, job("0"))],
    [2, sequence(update, revert, push, oneOf(job("0"), setup))],
    [3, sequence(update, edit, setup, commit, push)],
    [2, sequence(update, edit, commit, setup, oneIn(2, commit), push)],
    [
      1,
      sequence(
        update,
        by("setup", consent, "--rotate-key", faults),
        oneIn(2, commit),
        by("setup", consent, "--drop-old-key", faults),
      ),
    ],
    [1, sequence(by("setup --import"), setup)],
    [2, sequence(edit, setup)],
    [2, setup],
    [
      4,
      oneOf(
        edit,
        sequence(edit, commit),
        commit,
        pull,
        push,
        revert,
        by("discard"),
        by("switch"),
        by("checkout", upTo(3)),
      ),
    ],
  );
}

const action = weighted(
  [10, actionOf("alice")],
  [8, actionOf("bob")],
  [3, job(weighted([1, "0"], [1, upTo(4)]))],
  [3, words(oneOf("down", "down", "stop", "wipe"), host)],
  [2, "heal"],
  [1, "release"],
);

export const anyScenario: Text = sequence(
  words("cluster", oneOf("1", "2", "3", "3", "4", "5"), oneIn(8, "no-git")),
  fc.array(action, { minLength: 1, maxLength: 20, size: "max" }).map((actions) => actions.join("; ")),
);
