/** Canary rollouts and rollbacks. Each operation ends with the same good version on every server. */
import { chance, randomBelow, sample } from "../../../../kernel/core/base/prng.ts";
import { pause } from "../../../support/rig/child-processes.ts";
import { pick } from "../random.ts";
import { type HookEvent, HOOKS } from "./hooks.ts";
import { formatRelease, type Release } from "./release.ts";
import { formatServers, type Site } from "./site.ts";

type Rollout = {
  readonly release: Release;
  readonly options: readonly string[];
  /** The hook that fails, or null for a good version. */
  readonly failing: HookEvent | null;
};

/** A client may wait for an earlier rollout instead of uploading, so that rollout's hook resumes after this long. */
const OVERLAP_MS_MAX = 5_000;
const RESUME_DELAY_MS_MAX = 300;

export const ROLLOUTS = {
  async "a good rollout"(site) {
    const { release, options } = planRollout(site, false);
    await site.deploy(release, options);
  },
  "a broken rollout": (site) => failRollout(site),
  "a broken rollout with servers down": (site) =>
    withServersDown(site, () => failRollout(site, ["--deadline", "10s"])),
  "overlapping rollouts of broken versions": (site) => overlap(site, true, true),
  "overlapping rollouts, the first broken": (site) => overlap(site, true, false),
  "overlapping rollouts, the first good": (site) => overlap(site, false, chance(site.prng, 1, 2)),
  async rollback(site) {
    if (site.previous.length === 0) await site.deploy();
    await rollBack(site, site.previous);
  },
  async "rollback after a broken rollout"(site) {
    if (site.previous.length === 0) await site.deploy();
    await (chance(site.prng, 1, 2) ? failRollout(site) : overlap(site, true, chance(site.prng, 1, 2)));
    await rollBack(site, site.previous);
  },
  async "rollback of a broken deployment"(site) {
    const release = site.newRelease();
    site.hooks.fail(release.image, "after", site.cluster.servers);
    const command = site.sync(release);
    await site.expectExit(command, [3]);
    await site.waitFor("the after hook did not run on every server", () =>
      site.cluster.servers.every((server) => site.hooks.failedOn(release.image, "after").includes(server)),
    );
    // The client stops at the first failure, while the version is still spreading.
    await site.expectLastLine(command, release, [site.live]);
    await rollBack(site, [site.live]);
  },
  async "rollback to a version that servers missed"(site) {
    await withServersDown(site, async () => {
      const options = ["--confirm", String(site.cluster.running.length)];
      await site.deploy(site.newRelease(), options);
      await site.deploy(site.newRelease(), options);
    });
    await rollBack(site, site.previous);
  },
} satisfies Record<string, (site: Site) => Promise<void>>;

/** Chooses up to two canary steps. A broken version may pass the first, as if only some servers could not run it. */
export function planRollout(site: Site, isBroken: boolean): Rollout {
  const { cluster, prng } = site;
  const count = Math.min(cluster.running.length, pick(site, [1, 1, 2]));
  const isNamed = chance(prng, 1, 2);
  // For a count, the client takes servers in the order of their names.
  const canaries = isNamed
    ? sample(prng, cluster.running, count)
    : cluster.running.map(String).toSorted().slice(0, count).map(Number);
  const steps = isNamed ? canaries.map((server) => [server]) : [canaries];
  const options = [
    "--canary",
    [...(isNamed ? canaries.map((server) => `n${server}`) : [count]), "all"].join(","),
  ];
  const release = site.newRelease();
  if (!isBroken) return { release, options, failing: null };
  const [failing, step] = [pick<HookEvent>(site, HOOKS[site.base]), randomBelow(prng, steps.length)];
  const passing = steps.slice(0, step).flat();
  const others = cluster.servers.filter((server) => !passing.includes(server));
  site.hooks.fail(release.image, failing, others);
  site.confine(release, failing === "check" ? passing : steps.slice(0, step + 1).flat());
  site.note(`the ${failing} hook fails for ${release.id} on ${formatServers(others)}`);
  return { release, options, failing };
}

async function failRollout(site: Site, moreOptions: readonly string[] = []): Promise<void> {
  const { release, options } = planRollout(site, true);
  const command = site.sync(release, [...options, ...moreOptions]);
  await site.expectExit(command, [3]);
  await site.expectLive(site.live);
  await site.expectLastLine(command, release);
}

/** Starts a second rollout while a hook of the first is running on its canary. */
async function overlap(site: Site, isFirstBroken: boolean, isSecondBroken: boolean): Promise<void> {
  const { cluster, hooks, live: before, previous } = site;
  const [first, second] = [planRollout(site, isFirstBroken), planRollout(site, isSecondBroken)];
  const event = first.failing ?? "after";
  const resume = hooks.pause(first.release.image, event);
  const earlier = site.sync(first.release, first.options);
  await site.waitFor(
    "the first rollout never reached its canary",
    () => hooks.startedOn(first.release.image, event).length > 0,
  );
  const later = site.sync(second.release, second.options);
  const resumeAt = performance.now() + OVERLAP_MS_MAX;
  await site.waitFor(
    "the second rollout never started",
    () =>
      performance.now() > resumeAt ||
      cluster.servers.some((server) => cluster.logOf(server).includes(second.release.image)),
  );
  await pause(randomBelow(site.prng, RESUME_DELAY_MS_MAX));
  resume();
  await site.expectExit(earlier, isFirstBroken ? [3] : [0, 3]);
  await site.expectExit(later, isSecondBroken ? [3] : [0]);

  // A good first version may have passed its canaries even if its client has reported that it was superseded.
  const verified = isFirstBroken
    ? [before]
    : earlier.client.end() === 0
      ? [first.release]
      : [before, first.release];
  const outcomes = isSecondBroken ? verified : [second.release];
  let outcome: Release | undefined;
  await site.waitFor(
    `the servers never converged on ${formatReleases(outcomes)}`,
    () => (outcome = outcomes.find((release) => site.isLive(release))) !== undefined,
  );
  await site.expectLive(outcome ?? before);
  if (!isSecondBroken) site.previous = verified;
  else if (outcome === before && !isFirstBroken && previous.length > 0)
    site.previous = [...previous, first.release];
  await site.expectLastLine(earlier, first.release, [before, first.release, second.release], second.release);
  await site.expectLastLine(later, second.release);
}

export async function rollBack(site: Site, targets: readonly Release[]): Promise<void> {
  const command = site.rollback();
  await site.expectExit(command, [0]);
  const served = [...(await command.servedAtExit).values()];
  const target =
    targets.find((release) => served.includes(release)) ??
    site.fail(`rollback did not restore ${formatReleases(targets)}`);
  await site.expectLastLine(command, target);
  await site.expectLive(target);
}

/** Stops up to all but one of the servers for an action, and waits until they have caught up. */
async function withServersDown(site: Site, action: () => Promise<void>): Promise<void> {
  const { cluster, prng } = site;
  const stopped = sample(prng, cluster.servers, 1 + randomBelow(prng, cluster.servers.length - 1));
  site.note(`stop ${formatServers(stopped)}`);
  await Promise.all(stopped.map((server) => cluster.shutDown(server, "SIGTERM")));
  await action();
  site.note(`start ${formatServers(stopped)}`);
  await Promise.all(stopped.map((server) => cluster.start(server)));
  await site.expectLive(site.live);
}

function formatReleases(releases: readonly Release[]): string {
  return releases.map(formatRelease).join(" or ");
}
