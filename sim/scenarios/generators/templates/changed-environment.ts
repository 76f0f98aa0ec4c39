/**
 * Scenario template in which a server stops and then starts in a changed environment: with older disks, a different
 * clock or address, or a changed configuration.
 *
 * The stop is usually clean, because a server then skips the scrub at start-up and relies most on its stored state.
 */
import type { TemplateRandom } from "../generator-context.ts";

/** Returns the script lines that change the environment while n2 is down. */
type EnvironmentChange = (random: TemplateRandom) => readonly string[];

const DAY_SECONDS = 86_400;

const olderDisks: EnvironmentChange = ({ pick }) => [
  `crash n2 ${pick("images=old", "images=old", "indexes=old", "disk=old")}`,
];

const replacedDisks: EnvironmentChange = ({ pick }) => [
  `crash n2 ${pick("images=empty", "indexes=empty", "disk=n3")}`,
];

const steppedClock: EnvironmentChange = ({ pick, below }) => [
  `clock n2 step=${pick(`+${(31 + below(400)) * DAY_SECONDS}`, `+${(31 + below(20)) * DAY_SECONDS}`, `+${(1 + below(28)) * DAY_SECONDS}`, `-${100 + below(DAY_SECONDS)}`)}s`,
];

/** Either two servers swap their addresses, or n2 moves to a new address and a new server takes over its old one. */
const changedAddresses: EnvironmentChange = ({ below }) =>
  below(2) === 0
    ? ["crash n3 disk=kept", "start n3 machine=n2", "start n2 machine=n3"]
    : [
        "join n4 peers=n1,n2,n3 machine=n2",
        "peers n1 peers=n2,n3,n4",
        "peers n3 peers=n1,n2,n4",
        "peers n2 peers=n1,n3,n4",
        "at 10900ms start n2 machine=n9",
      ];

/** Makes disk reads fail during start-up. */
const failingDisk: EnvironmentChange = ({ pick, below }) => {
  const fail = `fail n2 ${pick("list", "list", "read", "open_file", "open_directory", "*")} io count=${pick("1", "5", "5", "20")}`;
  return [below(2) === 0 ? fail : `when n2 recovering call=*:${1 + below(120)} ${fail}`];
};

const changedConfiguration: EnvironmentChange = ({ pick }) => [
  pick(
    "reload n2 moved=yes",
    "reload n2 versions=1",
    "reload n2 hooks=no",
    "keys n2 second=no",
    "remove n2 /site/a",
  ),
];

/** Each environment change, paired with the cluster options that it needs to have an effect. */
const ENVIRONMENT_CHANGES: readonly (readonly [EnvironmentChange, string])[] = [
  [olderDisks, ""],
  [olderDisks, "versions=2"],
  [replacedDisks, ""],
  [steppedClock, "clean=1,100,20s"],
  [changedAddresses, ""],
  [failingDisk, "versions=2"],
  [changedConfiguration, "versions=2"],
];

export function changedEnvironmentTemplate(random: TemplateRandom): string {
  const { at, below, pick } = random;
  const [change, rules] = pick(...ENVIRONMENT_CHANGES);
  const hasAutoClean = rules.startsWith("clean");
  const lines = [...change(random), ...(hasAutoClean || below(4) > 0 ? [] : failingDisk(random))];
  const upload = (nth: number, name: string): string =>
    `upload c${nth} /site/${name} #${nth} files=3 bytes=2000`;
  return `cluster 3 ${rules} ${pick("", "", "after=yes")}
${at(1_000)} ${upload(1, "a")} to n1
${at(1_500)} ${upload(2, "b")} key=second to n2
${at(2_500)} ${upload(3, "a")} to n3
at 4s save n2
${at(5_000)} ${upload(4, "a")} to n1
${at(5_500)} ${upload(5, "c")} to n2
at 9s ${pick("restart n2", "restart n2", "restart n2", "crash n2 disk=kept")}
${lines.map((line) => (line.startsWith("at ") ? line : `at 9500ms ${line}`)).join("\n")}
at 11s start n2
${at(14_000)} ${pick(`${upload(6, pick("a", "b", "d"))} to n2`, "read c9 /site/b from n2", "look n2", "restart n2")}
run until ${hasAutoClean ? "45s" : "16s"}`;
}
