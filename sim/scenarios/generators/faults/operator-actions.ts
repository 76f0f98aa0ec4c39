/**
 * Generates routine operational events, such as reloads, key changes and full disks. Most use the verbs of
 * `script/operator-verbs.ts`.
 */
import { chance as drawn } from "../../../../kernel/core/base/prng.ts";
import { NON_UTF8_CONTENT_MIN } from "../../../world/disk/content/generated-trees.ts";
import {
  type GeneratorContext,
  generatorFor,
  type FaultGenerator,
  defineFault,
  type ScenarioContext,
  yesNo,
} from "../generator-context.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";

/** Adds random operator actions to a scenario. `hasCore` is true if only some of the servers recover at the end. */
export function addOperatorActions(scenario: ScenarioContext, hasCore: boolean): void {
  for (const [kind, { oneIn, lines }] of Object.entries(OPERATOR_ACTIONS)) {
    const isHarmless = kind === "look" || kind === "record";
    // Do not upload non-UTF-8 file names if some servers stay broken, because those servers could never confirm that
    // they support such names.
    if (kind === "bytes" && hasCore) continue;
    if (
      (!isHarmless && (scenario.isFaultFree || scenario.hasAutoClean)) ||
      !drawn(scenario.draw("life", kind), 1, oneIn)
    )
      continue;
    const generator = generatorFor(scenario, "life", kind, "1");
    lines({ ...generator, host: generator.pick(scenario.servers), at: generator.randomTime() });
  }
}

/** The table of operator actions. Those that destroy data are rarer, because they often leave nothing to check. */
const OPERATOR_ACTIONS: Readonly<Record<string, FaultGenerator>> = {
  reload: defineFault(8, (generator) => {
    const { add, at, host, uploads, levels, append, pick, chance, randomDuration } = generator;
    const change = randomReloadOption(generator);
    add(at, `reload ${host} ${change}`);
    if (change.startsWith("levels=")) {
      // Upload to a path below or above an existing image, which must survive.
      const { verb } = pick(uploads);
      const path = levels === 1 ? `${verb.path}/x` : verb.path.slice(0, verb.path.lastIndexOf("/"));
      add(at + randomDuration() / 4, { ...verb, client: "c54", path, old: null, to: [host] });
    }
    if (chance(3, 4))
      add(at + randomDuration(), `reload ${host} directory=yes append=${yesNo(append)} levels=${levels}`);
  }),
  // Change a signing key on all servers or on only one, and sometimes restore it. A server that joins later gets only
  // the changes made on all servers.
  keys: defineFault(8, (generator) => {
    const { add, at, host, servers, chance, randomDuration } = generator;
    const [key, validity, where] = [
      chance(1, 3) ? "known" : "second",
      randomKeyValidity(generator),
      chance(1, 3) ? host : "*",
    ];
    add(at, `keys ${where} ${key}=${validity}`);
    const later = at + randomDuration();
    if (chance(1, 3)) add(later, `keys ${chance(1, 2) ? host : where} ${key}=yes`);
    if (validity.endsWith("us") || chance(1, 2))
      add(later + 5 * SECOND, `join n${servers.length + 5} peers=${servers.join()}`);
  }),
  // Create a foreign directory, either before any upload or at a path that receives an image later.
  put: defineFault(14, ({ add, host, uploads, pick, chance, ms, randomDuration }) => {
    const { at, verb } = pick(uploads);
    if (chance(1, 2)) return add(ms(1_000, 400), `put ${host} images ${verb.path}`);
    add(at, `put ${host} images ${verb.path}p`);
    add(at + randomDuration(), { ...verb, client: "c52", path: `${verb.path}p`, old: null });
  }),
  // Mount a volume inside an image. The image is then replaced, uploaded again, or left alone.
  mount: defineFault(10, (generator) => {
    const { add, host, uploads, pick, chance, randomDuration } = generator;
    const { at, verb } = pick(uploads);
    const mountedAt = at + SECOND + randomDuration() / 4;
    add(mountedAt, `mount ${host} ${randomMountArguments(generator)}`);
    if (chance(3, 4))
      add(mountedAt + SECOND, {
        ...verb,
        client: "c49",
        old: null,
        content: verb.content + (chance(1, 3) ? 0 : 1),
      });
    if (chance(1, 3)) add(mountedAt + 2 * SECOND + randomDuration(), `restart ${host}`);
    add(mountedAt + 3 * SECOND + randomDuration(), chance(1, 2) ? `unmount ${host}` : `look ${host}`);
  }),
  space: defineFault(14, ({ add, at, host, below, chance, randomDuration }) => {
    const space = `space ${host} ${chance(3, 4) ? "images" : "indexes"}`;
    add(at, `${space} free=${below(300)}`);
    if (chance(1, 2)) add(at + randomDuration(), `${space} free=50000`);
  }),
  images: defineFault(24, ({ add, at, victim, chance, randomDuration }) => {
    const [disk, only] = [chance(2, 3) ? "old" : "empty", chance(4, 5) ? "images" : "indexes"];
    if (disk === "old") add(at, `save ${victim}`);
    const crashAt = at + SECOND + randomDuration();
    // In half of the cases, stop the server cleanly first, as an operator would before restoring a backup.
    if (chance(1, 2)) add(crashAt - SECOND / 2, `restart ${victim}`);
    add(crashAt, `crash ${victim} ${only}=${disk}`);
    add(crashAt + randomDuration(), `start ${victim}`);
  }),
  // Make `syncfs` unsupported for the whole run, as on NFS or FUSE.
  system: defineFault(6, ({ add, host, servers, chance }) => {
    for (const each of chance(1, 2) ? servers : [host])
      add(SECOND, `fail ${each} sync_file_system unsupported count=1000000`);
  }),
  // Extend the run by 30 to 90 seconds, so that its faults stay active after all other actions have finished.
  late: defineFault(14, ({ add, below }) => add((30 + below(60)) * SECOND, { kind: "run" })),
  look: defineFault(3, ({ add, servers, randomTime }) =>
    servers.forEach((each) => add(randomTime(), `look ${each}`)),
  ),
  // Change the source address of a server's datagrams, as the operating system may do on a host with several addresses.
  speak: defineFault(14, ({ add, host, below, randomTime }) => {
    for (let nth = 1 + below(3); nth > 0; nth--) add(randomTime(), `speak ${host} from=${below(4)}`);
  }),
  // Upload a file whose name is not UTF-8. Servers accept it only once all their peers have shown support for such
  // names, which a 0.6.12 server never does.
  bytes: defineFault(14, ({ add, at, host, uploads, pick, below, chance }) => {
    const [{ verb }, content] = [pick(uploads), NON_UTF8_CONTENT_MIN + below(10)];
    if (chance(1, 2)) {
      add(0, `config ${host} old=yes`);
      // Sometimes drop all datagrams from the 0.6.12 server, to test status pages, which have less information about a
      // silent peer.
      if (chance(1, 4)) {
        add(at, `link ${host}>* loss=1/1`);
        add(at + 90 * SECOND, { kind: "run" });
      }
    }
    add(at, { ...verb, client: "c53", path: `${verb.path}t`, content, old: null });
  }),
  folds: defineFault(14, ({ add, host }) => add(0, `config ${host} folds=yes`)),
  // Upload many versions in quick succession. Readers of each replaced version must still get their grace period.
  versions: defineFault(40, ({ add, at, host, uploads, pick }) => {
    const { verb } = pick(uploads);
    const small = { ...verb, path: `${verb.path}n`, files: 1, bytes: 1, old: null, to: [host] };
    for (let nth = 0; nth < 12; nth++)
      add(at + nth * 130 * MILLISECOND, { ...small, client: `c${30 + nth}`, content: 200 + nth });
  }),
  // Make a server download a large image only from its peers, over slow links, and reset all its connections midway.
  supply: defineFault(10, ({ add, at, host, servers, uploads, pick, below, ms }) => {
    const [{ verb }, up, healedAt] = [pick(uploads), 500 + below(1_000), at + 5 * SECOND];
    const others = servers.filter((each) => each !== host);
    const large = { ...verb, client: "c46", path: `${verb.path}s`, files: 6, bytes: 600_000, old: null };
    add(at, `cut ${host} *`);
    add(at + MILLISECOND, { ...large, to: others.slice(0, 1) });
    add(
      healedAt - SECOND,
      "crash c46 disk=kept",
      ...others.map((each) => `rate ${each} up=${up} down=20000`),
    );
    add(healedAt, `heal ${host} *`);
    for (const nth of [1, 2]) add(healedAt + nth * ms(500, 1_000), `reset ${host} *`);
  }),
  record: defineFault(6, ({ add, at, host }) => add(at, `record ${host}`)),
  names: defineFault(14, ({ add, at, host, servers, pick, below, chance, ms }) => {
    const [name, resolution] = [
      pick(servers.filter((each) => each !== host)) ?? host,
      pick(["one", "none", "both", "both"]),
    ];
    // Sometimes make the peer a 0.6.12 server, whose status page has fewer fields.
    if (resolution === "both" && chance(1, 2)) add(0, `config ${name} old=yes`);
    let time = ms(1_000, 8_000);
    add(time, `names ${host} ${name}=${resolution}`);
    for (let more = 2 + below(3); more > 0; more--)
      add((time += ms(2_100, 3_000)), `names ${host} ${name}=${pick(["one", "both", "none", "none"])}`);
    add(Math.max(time + SECOND, at + 12 * SECOND), `names ${host} ${name}=one`);
  }),
};

/** Returns a random option for the `reload` verb. */
export function randomReloadOption({ levels, append, pick }: GeneratorContext): string {
  return pick([
    "broken=yes",
    "directory=no",
    "directory=no",
    `append=${yesNo(!append)}`,
    `levels=${levels === 1 ? 2 : 1}`,
  ]);
}

/** Returns a random key validity for the `keys` verb. */
export function randomKeyValidity({ at, pick, ms }: GeneratorContext & { readonly at: number }): string {
  const end = `${at + ms(0, 5_000)}us`;
  return pick(["no", "yes", "retired", end, end]);
}

/** Returns random arguments for the `mount` verb. */
export function randomMountArguments({ below }: Pick<GeneratorContext, "below">): string {
  const flags = `${below(2) === 0 ? " bind=yes" : ""}${below(5) === 0 ? " readonly=yes" : ""}`;
  return `${below(3) === 0 ? "hidden" : "visible"} nth=${below(24)}${flags}`;
}
