/** Lines of `script/life.ts` as plans draw them: what servers live through without any harm being meant. */
import { chance as drawn } from "../../kernel/prng.ts";
import { NOT_TEXT } from "../disk/content.ts";
import { type Dice, diceOf, type Fault, fault, type Plan, yesNo } from "./dice.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

/** `hasCore`: not all servers are healed. */
export function addLife(plan: Plan, hasCore: boolean): void {
  for (const [kind, { each, lines }] of Object.entries(LIFE)) {
    const isHarmless = kind === "look" || kind === "record";
    // What is not healed never shows that it can.
    if (kind === "bytes" && hasCore) continue;
    if ((!isHarmless && (plan.calm || plan.cleaned)) || !drawn(plan.draw("life", kind), 1, each)) continue;
    const dice = diceOf(plan, "life", kind, "1");
    lines({ ...dice, host: dice.one(plan.servers), at: dice.moment() });
  }
}

/** What takes copies away is rarer, since it often leaves nothing to be judged. */
const LIFE: Readonly<Record<string, Fault>> = {
  reload: fault(8, (dice) => {
    const { add, at, host, uploads, levels, append, one, chance, lasting } = dice;
    const change = drawChange(dice);
    add(at, `reload ${host} ${change}`);
    if (change.startsWith("levels=")) {
      // Below or above an image that was there before, which stays.
      const { verb } = one(uploads);
      const path = levels === 1 ? `${verb.path}/x` : verb.path.slice(0, verb.path.lastIndexOf("/"));
      add(at + lasting() / 4, { ...verb, client: "c54", path, old: null, to: [host] });
    }
    if (chance(3, 4))
      add(at + lasting(), `reload ${host} directory=yes append=${yesNo(append)} levels=${levels}`);
  }),
  // At all servers, or one is forgotten or alone; and later ones have the files of the others.
  keys: fault(8, (dice) => {
    const { add, at, host, servers, chance, lasting } = dice;
    const [key, term, where] = [chance(1, 3) ? "known" : "second", drawTerm(dice), chance(1, 3) ? host : "*"];
    add(at, `keys ${where} ${key}=${term}`);
    const later = at + lasting();
    if (chance(1, 3)) add(later, `keys ${chance(1, 2) ? host : where} ${key}=yes`);
    if (term.endsWith("us") || chance(1, 2))
      add(later + 5 * SECOND, `join n${servers.length + 5} peers=${servers.join()}`);
  }),
  // Before anything is uploaded, or at a path to which an image comes later.
  put: fault(14, ({ add, host, uploads, one, chance, ms, lasting }) => {
    const { at, verb } = one(uploads);
    if (chance(1, 2)) return add(ms(1_000, 400), `put ${host} images ${verb.path}`);
    add(at, `put ${host} images ${verb.path}p`);
    add(at + lasting(), { ...verb, client: "c52", path: `${verb.path}p`, old: null });
  }),
  // Inside an image that is then replaced, uploaded again, or left alone.
  mount: fault(10, (dice) => {
    const { add, host, uploads, one, chance, lasting } = dice;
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
  space: fault(14, ({ add, at, host, below, chance, lasting }) => {
    const space = `space ${host} ${chance(3, 4) ? "images" : "indexes"}`;
    add(at, `${space} free=${below(300)}`);
    if (chance(1, 2)) add(at + lasting(), `${space} free=50000`);
  }),
  images: fault(24, ({ add, at, victim, chance, lasting }) => {
    const [disk, only] = [chance(2, 3) ? "old" : "empty", chance(4, 5) ? "images" : "indexes"];
    if (disk === "old") add(at, `save ${victim}`);
    const crashAt = at + SECOND + lasting();
    // Half of them are stopped in order first, as by an operator that restores a backup.
    if (chance(1, 2)) add(crashAt - SECOND / 2, `restart ${victim}`);
    add(crashAt, `crash ${victim} ${only}=${disk}`);
    add(crashAt + lasting(), `start ${victim}`);
  }),
  // All its life a file system cannot be synced at once, as that of NFS or FUSE.
  system: fault(6, ({ add, host, servers, chance }) => {
    for (const each of chance(1, 2) ? servers : [host])
      add(SECOND, `fail ${each} sync_file_system unsupported count=1000000`);
  }),
  // The faults last longer than anything else does.
  late: fault(14, ({ add, below }) => add((30 + below(60)) * SECOND, { kind: "run" })),
  look: fault(3, ({ add, servers, moment }) => servers.forEach((each) => add(moment(), `look ${each}`))),
  // A machine with several addresses: which one its datagrams have is for its system to say, and changes.
  speak: fault(14, ({ add, host, below, moment }) => {
    for (let nth = 1 + below(3); nth > 0; nth--) add(moment(), `speak ${host} from=${below(4)}`);
  }),
  // A file whose name is not UTF-8: servers take it when all others have shown that they can. Beside one of 0.6.12 none takes it.
  bytes: fault(14, ({ add, at, host, uploads, one, below, chance }) => {
    const [{ verb }, content] = [one(uploads), NOT_TEXT + below(10)];
    if (chance(1, 2)) {
      add(0, `config ${host} old=yes`);
      // The page of a server that is not heard says less of it.
      if (chance(1, 4)) {
        add(at, `link ${host}>* loss=1/1`);
        add(at + 90 * SECOND, { kind: "run" });
      }
    }
    add(at, { ...verb, client: "c53", path: `${verb.path}t`, content, old: null });
  }),
  folds: fault(14, ({ add, host }) => add(0, `config ${host} folds=yes`)),
  // A client publishes every build: readers of the ones before are given a moment each.
  versions: fault(40, ({ add, at, host, uploads, one }) => {
    const { verb } = one(uploads);
    const small = { ...verb, path: `${verb.path}n`, files: 1, bytes: 1, old: null, to: [host] };
    for (let nth = 0; nth < 12; nth++)
      add(at + nth * 130 * MILLISECOND, { ...small, client: `c${30 + nth}`, content: 200 + nth });
  }),
  // A large image comes from other servers alone, over slow lines, and all connections break in the middle of it.
  supply: fault(10, ({ add, at, host, servers, uploads, one, below, ms }) => {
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
  names: fault(14, ({ add, at, host, servers, one, chance, ms }) => {
    const [name, leads] = [one(servers), one(["none", "both", "both"])];
    // The page of a server of 0.6.12 has less on it.
    if (leads === "both" && chance(1, 2)) add(0, `config ${name} old=yes`);
    add(ms(1_000, 8_000), `names ${host} ${name}=${leads}`);
    add(at + 12 * SECOND, `names ${host} ${name}=one`);
  }),
};

/** An option of `reload`. */
export function drawChange({ levels, append, one }: Dice): string {
  return one([
    "broken=yes",
    "directory=no",
    "directory=no",
    `append=${yesNo(!append)}`,
    `levels=${levels === 1 ? 2 : 1}`,
  ]);
}

/** What `keys` does to a key. */
export function drawTerm({ at, one, ms }: Dice & { readonly at: number }): string {
  const end = `${at + ms(0, 5_000)}us`;
  return one(["no", "yes", "retired", end, end]);
}

/** The arguments of `mount`. */
export function drawVolume({ below }: Pick<Dice, "below">): string {
  const flags = `${below(2) === 0 ? " bind=yes" : ""}${below(5) === 0 ? " readonly=yes" : ""}`;
  return `${below(3) === 0 ? "hidden" : "visible"} nth=${below(24)}${flags}`;
}
