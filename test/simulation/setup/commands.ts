/**
 * Interprets scenarios. A scenario is `cluster SIZE [no-git]`, followed by commands. One that cannot apply does nothing.
 *
 *   USER add|remove KEY FILE, USER set VALUE, USER list|delist HOST     edits the working tree
 *   USER commit [partial], USER discard                                 `partial` leaves out applied.json
 *   USER pull|rebase|push|merge|squash|revert [N] [ours|theirs]         conflicts in applied.json otherwise stay
 *   USER checkout N, USER switch                                        the Nth last push, or the user's other branch
 *   USER setup ARGUMENT... [y|n] [old] [kill=STEP:PROGRESS] [twice]     `old` is the client of the previous release
 *   ci N [shallow] ARGUMENT... [kill=STEP:PROGRESS] [twice]             the job of the Nth last push, from 0
 *   down|stop|wipe HOST, heal, release
 */
import { withFile } from "../../../kernel/client/setup/files/managed-files.ts";
import type { Invocation } from "./executor.ts";
import { keyLineOf, linesOf, textOf } from "./files.ts";
import { BLANK_HOST, hasKey, withService } from "./hosts.ts";
import { forgetHost } from "./intent.ts";
import {
  type Checkout,
  checkOut,
  type Commit,
  createCommit,
  merge,
  moveTo,
  rebase,
  revert,
  squash,
} from "./repository.ts";
import { editTree, isSameTree, type Tree } from "./tree.ts";
import { createWorld, JOB, performRun, performRunTwice, startAllHosts, type World } from "./world.ts";

function edit(
  { source, servers }: Tree,
  [verb, subject = "", file = ""]: readonly string[],
): Partial<Tree> | null {
  if (verb === "set") return { source: withFile(source, "server.yaml", `keep-versions: ${subject}\n`) };
  if (verb === "list") return { servers: [...new Set([...servers, subject])] };
  if (verb === "delist") return { servers: servers.filter((each) => each !== subject) };
  if (verb !== "add" && verb !== "remove") return null;
  const [line, lines] = [keyLineOf(subject), linesOf(source.get(file))];
  if (lines.includes(line) === (verb === "add")) return {};
  return {
    source: withFile(
      source,
      file,
      textOf(verb === "add" ? [...lines, line] : lines.filter((each) => each !== line)),
    ),
  };
}

const pushOf = ({ jobs }: World, word = "0"): Commit => jobs.at(-1 - (Number(word) % jobs.length))!;

function publish(world: World, head: Commit): Commit {
  if (head !== world.main) world.jobs = [...world.jobs, head];
  return (world.main = head);
}

function runGit(world: World, user: string, words: readonly string[]): Checkout {
  const { main, now } = world;
  const checkout = world.checkouts[user]!;
  const { head, tree } = checkout;
  const resolution = words.includes("ours") ? "ours" : words.includes("theirs") ? "theirs" : "markers";
  const move = (next: Commit): Checkout => moveTo(checkout, next, resolution);
  const pulled = (): Commit => (main.log.includes(head) ? main : merge(head, main, resolution, now));
  switch (words[0]) {
    case "commit": {
      const staged = words.includes("partial") ? { ...tree, applied: head.tree.applied } : tree;
      // A commit without changes stands for one that changes other files of the project.
      return {
        ...checkout,
        head: createCommit([head], isSameTree(staged, head.tree) ? head.tree : staged, now),
      };
    }
    case "discard":
      return checkOut(head);
    case "pull":
      return move(pulled());
    case "rebase":
      return move(rebase(head, main, resolution, now));
    case "push":
      return move(publish(world, pulled()));
    case "merge":
      return move(publish(world, merge(main, head, resolution, now)));
    case "squash":
      return move(publish(world, squash(main, head, resolution, now)));
    case "revert":
      return move(revert(head, head.log[Number(words[1] ?? 0) % head.log.length]!, resolution, now));
    case "checkout":
      return checkOut(pushOf(world, words[1]));
    case "switch": {
      const other = world.checkouts[`${user}/other`] ?? checkOut(main);
      world.checkouts = { ...world.checkouts, [`${user}/other`]: checkout };
      return other;
    }
    default:
      throw new Error(`unknown command: ${words.join(" ")}`);
  }
}

/** Without Git, colleagues copy the whole directory to and from a shared place. */
function copyDirectory(world: World, user: string, [verb = ""]: readonly string[]): Checkout {
  const checkout = world.checkouts[user]!;
  if (["push", "merge", "squash"].includes(verb)) publish(world, createCommit([], checkout.tree, world.now));
  return ["pull", "rebase"].includes(verb) ? checkOut(world.main) : checkout;
}

function invoke(world: World, user: string, words: readonly string[]): void {
  const [, step, progress = ""] = /kill=(\d+):(\d+)/.exec(words.join(" ")) ?? [];
  const invocation: Invocation = {
    args: words,
    version: `${words.includes("old") ? Math.max(1, world.release - 1) : world.release}.0.0`,
    response: words.includes("y") ? true : words.includes("n") ? false : null,
    kill: step === undefined ? null : { step: Number(step), progress },
  };
  if (words.includes("twice")) performRunTwice(world, user, invocation);
  else performRun(world, user, invocation);
}

function disturb(world: World, verb: string, name: string): void {
  const host = world.hosts.get(name)!;
  if (verb === "down") world.down = [...new Set([...world.down, name])];
  if (verb === "stop" && host.isRunning)
    world.hosts = new Map(world.hosts).set(name, withService(host, false));
  // Without its last member, there would be no cluster to make guarantees about.
  if (
    verb !== "wipe" ||
    ![...world.intent.members].some((each) => each !== name && hasKey(world.hosts.get(each)!))
  )
    return;
  world.hosts = new Map(world.hosts).set(name, BLANK_HOST);
  forgetHost(world.intent, name);
}

function perform(world: World, [first = "", ...words]: readonly string[]): void {
  world.now++;
  if (first === "heal") return startAllHosts(world);
  if (first === "release") {
    world.release++;
    return;
  }
  if (["down", "stop", "wipe"].includes(first)) return disturb(world, first, words[0]!);
  if (first === JOB) {
    world.checkouts = {
      ...world.checkouts,
      [JOB]: checkOut(pushOf(world, words[0]), words.includes("shallow")),
    };
    return world.hasGit ? invoke(world, JOB, ["--yes", ...words]) : undefined;
  }
  if (words[0] === "setup") return invoke(world, first, words);
  const checkout = world.checkouts[first]!;
  const edited = edit(checkout.tree, words);
  const next =
    edited === null
      ? (world.hasGit ? runGit : copyDirectory)(world, first, words)
      : { ...checkout, tree: editTree(checkout.tree, edited, world.now) };
  world.checkouts = { ...world.checkouts, [first]: next };
}

/** Throws if a run violates an invariant. Commands are separated by semicolons or line breaks. */
export function runScenario(
  text: string,
  counts = new Map<string, number>(),
  log: World["log"] = null,
): void {
  const [header = [], ...commands] = text
    .trim()
    .split(/\s*[;\n]\s*/)
    .map((line) => line.split(/ +/));
  const world = createWorld(Number(header[1]), { hasGit: !header.includes("no-git"), counts, log });
  for (const words of commands) {
    if (![...world.intent.members].some((name) => hasKey(world.hosts.get(name)!))) return;
    log?.(words.join(" "));
    perform(world, words);
  }
}
