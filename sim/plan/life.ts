/**
 * Generates routine operational events, such as reloads, key changes and full disks. Most use the verbs of
 * `script/life.ts`.
 */
import { chance as drawn } from "../../kernel/prng.ts";
import { NOT_TEXT } from "../disk/content.ts";
import { type Dice, diceOf, type Fault, fault, type Plan, yesNo } from "./dice.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

/** Adds random operator actions to a scenario. `hasCore` is true if only some of the servers recover at the end. */
export function addLife(plan: Plan, hasCore: boolean): void {
  for (const [kind, { oneIn: each, lines }] of Object.entries(LIFE)) {
    const isHarmless = kind === "look" || kind === "record";
    // Skip non-UTF-8 names if some servers never recover, because those servers could never confirm that they support
    // such names.
    if (kind === "bytes" && hasCore) continue;
    if ((!isHarmless && (plan.isFaultFree || plan.hasAutoClean)) || !drawn(plan.draw("life", kind), 1, each)) continue;
    const dice = diceOf(plan, "life", kind, "1");
    lines({ ...dice, host: dice.pick(plan.servers), at: dice.randomTime() });
  }
}

/** The table of operator actions. Those that destroy data are rarer, because they often leave nothing to check. */
const LIFE: Readonly<Record<string, Fault>> = {
  reload: fault(8, (dice) => {
    const { add, at, host, uploads, levels, append, pick: one, chance, randomDuration: lasting } = dice;
    const change = drawChange(dice);
    add(at, `reload ${host} ${change}`);
    if (change.startsWith("levels=")) {
      // Upload to a path below or above an existing image, which must survive.
      const { verb } = one(uploads);
      const path = levels === 1 ? `${verb.path}/x` : verb.path.slice(0, verb.path.lastIndexOf("/"));
      add(at + lasting() / 4, { ...verb, client: "c54", path, old: null, to: [host] });
    }
    if (chance(3, 4))
      add(at + lasting(), `reload ${host} directory=yes append=${yesNo(append)} levels=${levels}`);
  }),
  // Change a key on all servers or on only one, and sometimes restore it. A server that joins later gets the
  // cluster-wide keys.
  keys: fault(8, (dice) => {
    const { add, at, host, servers, chance, randomDuration: lasting } = dice;
    const [key, term, where] = [chance(1, 3) ? "known" : "second", drawTerm(dice), chance(1, 3) ? host : "*"];
    add(at, `keys ${where} ${key}=${term}`);
    const later = at + lasting();
    if (chance(1, 3)) add(later, `keys ${chance(1, 2) ? host : where} ${key}=yes`);
    if (term.endsWith("us") || chance(1, 2))
      add(later + 5 * SECOND, `join n${servers.length + 5} peers=${servers.join()}`);
  }),
  // Create a foreign directory, either before any upload or at a path that receives an image later.
  put: fault(14, ({ add, host, uploads, pick: one, chance, ms, randomDuration: lasting }) => {
    const { at, verb } = one(uploads);
    if (chance(1, 2)) return add(ms(1_000, 400), `put ${host} images ${verb.path}`);
    add(at, `put ${host} images ${verb.path}p`);
    add(at + lasting(), { ...verb, client: "c52", path: `${verb.path}p`, old: null });
  }),
  // Mount a volume inside an image, which is then replaced, uploaded again, or left alone.
  mount: fault(10, (dice) => {
    const { add, host, uploads, pick: one, chance, randomDuration: lasting } = dice;
    const { at, verb } = one(uploads);
    const mountedAt = at + SECOND + lasting() / 4;
    add(mountedAt, `mount ${host} ${drawVolume(dice)}`);
    if (chance(3, 4))
      add(mountedAt + SECOND, {
        ...verb,
        client: "c49",
        old: null,
        content: verb.content + (chance(1, 3) ? 0 : 1),
      });
    if (chance(1, 3)) add(mountedAt + 2 * SECOND + lasting(), `restart ${host}`);
    add(mountedAt + 3 * SECOND + lasting(), chance(1, 2) ? `unmount ${host}` : `look ${host}`);
  }),
  space: fault(14, ({ add, at, host, below, chance, randomDuration: lasting }) => {
    const space = `space ${host} ${chance(3, 4) ? "images" : "indexes"}`;
    add(at, `${space} free=${below(300)}`);
    if (chance(1, 2)) add(at + lasting(), `${space} free=50000`);
  }),
  images: fault(24, ({ add, at, victim, chance, randomDuration: lasting }) => {
    const [disk, only] = [chance(2, 3) ? "old" : "empty", chance(4, 5) ? "images" : "indexes"];
    if (disk === "old") add(at, `save ${victim}`);
    const crashAt = at + SECOND + lasting();
    // In half of the cases, stop the server cleanly first, as an operator would before restoring a backup.
    if (chance(1, 2)) add(crashAt - SECOND / 2, `restart ${victim}`);
    add(crashAt, `crash ${victim} ${only}=${disk}`);
    add(crashAt + lasting(), `start ${victim}`);
  }),
  // Make `syncfs` unsupported for the whole run, as on NFS or FUSE.
  system: fault(6, ({ add, host, servers, chance }) => {
    for (const each of chance(1, 2) ? servers : [host])
      add(SECOND, `fail ${each} sync_file_system unsupported count=1000000`);
  }),
  // Extend the run, so that active faults outlast all other activity.
  late: fault(14, ({ add, below }) => add((30 + below(60)) * SECOND, { kind: "run" })),
  look: fault(3, ({ add, servers, randomTime: moment }) => servers.forEach((each) => add(moment(), `look ${each}`))),
  // Change the source address of a server's datagrams, as the operating system may do on a host with several addresses.
  speak: fault(14, ({ add, host, below, randomTime: moment }) => {
    for (let nth = 1 + below(3); nth > 0; nth--) add(moment(), `speak ${host} from=${below(4)}`);
  }),
  // Upload a file name that is not UTF-8. Servers accept it only once all peers have shown support, so never alongside
  // a 0.6.12 server.
  bytes: fault(14, ({ add, at, host, uploads, pick: one, below, chance }) => {
    const [{ verb }, content] = [one(uploads), NOT_TEXT + below(10)];
    if (chance(1, 2)) {
      add(0, `config ${host} old=yes`);
      // Sometimes drop all of the old server's datagrams, because status pages have less information about a silent
      // peer.
      if (chance(1, 4)) {
        add(at, `link ${host}>* loss=1/1`);
        add(at + 90 * SECOND, { kind: "run" });
      }
    }
    add(at, { ...verb, client: "c53", path: `${verb.path}t`, content, old: null });
  }),
  folds: fault(14, ({ add, host }) => add(0, `config ${host} folds=yes`)),
  // Upload many versions in quick succession. Readers of each replaced version must still get their grace period.
  versions: fault(40, ({ add, at, host, uploads, pick: one }) => {
    const { verb } = one(uploads);
    const small = { ...verb, path: `${verb.path}n`, files: 1, bytes: 1, old: null, to: [host] };
    for (let nth = 0; nth < 12; nth++)
      add(at + nth * 130 * MILLISECOND, { ...small, client: `c${30 + nth}`, content: 200 + nth });
  }),
  // Make a server download a large image only from its peers, over slow links, and reset all its connections midway.
  supply: fault(10, ({ add, at, host, servers, uploads, pick: one, below, ms }) => {
    const [{ verb }, up, back] = [one(uploads), 500 + below(1_000), at + 5 * SECOND];
    const others = servers.filter((each) => each !== host);
    const large = { ...verb, client: "c46", path: `${verb.path}s`, files: 6, bytes: 600_000, old: null };
    add(at, `cut ${host} *`);
    add(at + MILLISECOND, { ...large, to: others.slice(0, 1) });
    add(back - SECOND, "crash c46 disk=kept", ...others.map((each) => `rate ${each} up=${up} down=20000`));
    add(back, `heal ${host} *`);
    for (const nth of [1, 2]) add(back + nth * ms(500, 1_000), `reset ${host} *`);
  }),
  record: fault(6, ({ add, at, host }) => add(at, `record ${host}`)),
  names: fault(14, ({ add, at, host, servers, pick: one, chance, ms }) => {
    const [name, leads] = [one(servers), one(["none", "both", "both"])];
    // Sometimes make the peer a 0.6.12 server, whose status page has fewer fields.
    if (leads === "both" && chance(1, 2)) add(0, `config ${name} old=yes`);
    add(ms(1_000, 8_000), `names ${host} ${name}=${leads}`);
    add(at + 12 * SECOND, `names ${host} ${name}=one`);
  }),
};

/** Returns a random option for the `reload` verb. */
export function drawChange({ levels, append, pick: one }: Dice): string {
  return one([
    "broken=yes",
    "directory=no",
    "directory=no",
    `append=${yesNo(!append)}`,
    `levels=${levels === 1 ? 2 : 1}`,
  ]);
}

/** Returns a random key validity for the `keys` verb. */
export function drawTerm({ at, pick: one, ms }: Dice & { readonly at: number }): string {
  const end = `${at + ms(0, 5_000)}us`;
  return one(["no", "yes", "retired", end, end]);
}

/** Returns random arguments for the `mount` verb. */
export function drawVolume({ below }: Pick<Dice, "below">): string {
  const flags = `${below(2) === 0 ? " bind=yes" : ""}${below(5) === 0 ? " readonly=yes" : ""}`;
  return `${below(3) === 0 ? "hidden" : "visible"} nth=${below(24)}${flags}`;
}
