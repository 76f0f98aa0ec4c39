/**
 * Scenario template: a release, usually a canary rollout, that is disrupted at a critical point.
 *
 * The fault occurs while the version is held, checked by a hook, committed or rolled back. The version may then be
 * released again, and servers restart.
 */
import type { TemplateRandom } from "../generator-context.ts";

const TRIGGERS = [
  "n2 held",
  "n3 held",
  "n3 hooking",
  "n3 committing",
  "n3 hooking nth=2",
  "n3 hooking nth=2 +30ms",
  "n3 committing nth=2",
  "n2 committing",
];

/** The actions that disrupt the release. Client c1 uploaded the previous version, and c2 uploads the release. */
const DISRUPTIONS = [
  "restart n3",
  "restart n2",
  "crash n3 disk=weak",
  "upload c3 /site/a #4 files=2 bytes=200 to n2",
  "upload c3 /site/a #1 back=c1 old=c2 to n1",
  "upload c3 /site/a #1 back=c1 stop=c2 to n1",
  "upload c3 /site/a #1 back=c1 stop=c2 to n4",
];

/**
 * Two special cases: n4 misses the release and then receives a rollback, or the version gets a second signature with
 * the same timestamp while n1 is paused.
 */
const SPECIAL_CASES = [
  `at 3s split n4 n1,n2,n3
at 4001ms cut c2 n4
at 6s upload c5 /site/a #9 back=c0 old=c2 to n4
at 8s heal`,
  `at 4s when n3 held pause n1
at 5s upload c5 /site/a #2 files=3 bytes=200 skew=-1s clock=frozen key=second to n3
at 6s restart n3
at 9s resume n1`,
];

export function canaryReleaseTemplate({ at, below: upTo, pick }: TemplateRandom): string {
  const canary = pick("", " canary=n3", " canary=n3", " canary=n3/n1", " canary=n3/n1");
  const hooks = `check=${pick("yes", "yes", "2", "no")} after=${pick("yes", "2", "2")}${pick("", " hook-timeout=1s")}`;
  return `cluster 4 versions=${1 + upTo(3)} ${pick(hooks, hooks, "")}
at 1s upload c0 /site/a #9 files=1 bytes=200 to n1
${at(2_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
${pick(...SPECIAL_CASES, `at 4s when ${pick(...TRIGGERS)} ${pick(...DISRUPTIONS)}`, `at 4s when ${pick(...TRIGGERS)} ${pick(...DISRUPTIONS)}`)}
at 4s upload c2 /site/a #2 files=3 bytes=200 clock=frozen${canary} to n2
${at(10_000)} start n3
${upTo(2) === 0 ? "" : `${at(11_000)} upload c4 /site/a #2 back=c2 to ${pick("n1", "n3")}\n`}${at(14_000)} restart ${pick("n1", "n2", "n3")}
run until 16s`;
}

/** Rollouts of good and broken versions that start before the previous one has ended, sometimes followed by a rollback. */
export function overlappingRolloutsTemplate({ at, below: upTo, pick }: TemplateRandom): string {
  const host = (): string => pick("n1", "n2", "n3", "n4");
  const rollout = (client: number, content: number): string =>
    `upload c${client} /site/a #${content} files=2 bytes=200 canary=${pick("n3", "n3", "n3/n1", "n1")} to ${host()}`;
  const rollback = `upload c5 /site/a #1 files=2 bytes=200 back=previous to ${host()}`;
  return `cluster 4 versions=${upTo(5)} after=${pick("2,3,4", "2,3", "2", "3")} hook-takes=1500ms
at 1s upload c0 /site/a #9 files=1 bytes=200 to n1
${at(2_000)} upload c1 /site/a #1 files=2 bytes=200 to n1
at 6s ${rollout(2, 2)}
${at(6_100 + upTo(900))} ${rollout(3, pick(3, 3, 2))}
${at(6_500 + upTo(2_000))} ${pick(rollout(4, 4), rollback, `restart ${host()}`)}
${at(14_000)} ${pick(rollback, `restart ${host()}`)}
run until 16s`;
}
