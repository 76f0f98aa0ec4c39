/**
 * Generates faults that are kept rare because each one changes what a run can be expected to achieve. Examples are
 * replaced disks, membership changes, Byzantine servers and signatures that may be invalid.
 */
import { chance as drawn } from "../../kernel/prng.ts";
import { NOWHERE } from "../run/server-files.ts";
import { stepOf } from "./aim.ts";
import { type Dice, diceOf, type Fault, type Plan, yesNo } from "./dice.ts";
import { LIES } from "../script/script.ts";
import { BEGIN } from "./uploads.ts";
import { TRAFFIC } from "../network/network.ts";
import { MILLISECOND, SECOND } from "../world/timeline.ts";

type More = {
  /** A second random server, which may be the same as `host`. */
  readonly other: string;
  /** The same as `other`, or `*` if `other` equals `host`. */
  readonly far: string;
  /** Returns a line in which client cN uploads content N, unless `client` names a different client. */
  readonly upload: (number: number, path: string, to: string, options?: string, client?: string) => string;
};
type Lines = Fault<More>["lines"];

/** Faults that destroy or corrupt data. They always target the scenario's `victim`. */
const SPOILING: readonly string[] = ["disk", "rot", "edit", "remove"];
/** Faults that make a server useless as a source of images. Runs with auto-clean omit them. */
const TAKING: readonly string[] = [...SPOILING, "betray", "leave", "config"];
const LATE = 15 * SECOND; // By this time, most other scheduled actions have happened.
const EACH = 12; // By default, each kind of fault appears in one in this many runs.
/**
 * Per-kind overrides of `EACH`. Destructive faults are rarer, because an image with no intact copy is exempt from the
 * checks.
 */
const OTHERWISE: Readonly<Record<string, number>> = {
  away: 6,
  orphan: 40,
  edit: 40,
  rot: 24,
  remove: 24,
  disk: 24,
  leave: 24,
};

export function addRare(plan: Plan): void {
  const mode = plan.append ? "append" : "replace";
  const upload: More["upload"] = (number, path, to, options = "files=4", client = `c${number}`) =>
    `upload ${client} ${path} #${number} ${options} mode=${mode} to ${to}`;
  for (const [kind, lines] of Object.entries(RARE)) {
    if (
      (plan.hasAutoClean && TAKING.includes(kind)) ||
      !drawn(plan.draw("rare", kind), 1, OTHERWISE[kind] ?? EACH)
    )
      continue;
    const dice = diceOf(plan, "rare", kind, "1");
    const [first, other] = [dice.pick(plan.servers), dice.pick(plan.servers)];
    const host = SPOILING.includes(kind) ? plan.victim : first;
    lines({ ...dice, host, other, far: other === host ? "*" : other, at: dice.randomTime(), upload });
  }
}

const RARE: Readonly<Record<string, Lines>> = {
  corrupt: ({ add, at, host, below }) => add(at, `link *>${host} corrupt=${1 + below(10)}/100`),
  mtu: ({ add, at, host, below }) => add(at, `link ${host}>* mtu=${150 + below(1_000)}`),
  reset: ({ add, at, host, far }) => add(at, `reset ${host} ${far}`),
  halve: ({ add, at, host, far }) => add(at, `halve ${host} ${far}`),
  stall: ({ add, at, host, randomDuration: lasting }) => add(at, `stall ${host} for=${lasting()}us`),
  disk({ add, at, host, other, pick: one, randomDuration: lasting }) {
    const disk = one(["empty", "old", other === host ? "empty" : other]);
    if (disk === "old") add(at, `save ${host}`);
    const crashAt = disk === "old" ? at + lasting() : at;
    add(crashAt, `crash ${host} disk=${disk}`);
    add(crashAt + lasting(), `start ${host}`);
  },
  leave({ add, at, host, servers, chance, randomDuration: lasting }) {
    if (servers.length < 3) return;
    add(at, `leave ${host}`);
    if (chance(2, 3))
      add(at + lasting(), `join ${host} peers=${servers.filter((each) => each !== host).join()}`);
  },
  clone({ add, at, host, servers, chance, randomDuration: lasting }) {
    const clone = `n${servers.length + 7}`;
    add(at, `join ${clone} peers=${host} machine=${host}`);
    // Sometimes the operator adds the clone to the peer file before the duplicate machine ID is noticed.
    if (chance(1, 2)) add(at + lasting(), `peers ${host} peers=${servers.join()},${clone}`);
  },
  peers: ({ add, at, host, servers, pickMany: some, below, chance }) =>
    add(
      at,
      `peers ${host} peers=${some(servers, below(servers.length)).join()},${chance(1, 2) ? "" : NOWHERE}`,
    ),
  rot: spoiling("rot"),
  edit: spoiling("edit"),
  remove({ add, at, host, paths, pick: one, chance, randomDuration: lasting }) {
    add(at, `remove ${host} ${one(paths)}`);
    if (chance(1, 2)) add(at + lasting(), `restart ${host}`);
  },
  betray({ add, at, host, servers, pickMany: some, below }) {
    if (servers.length >= 3) add(at, `betray ${host} how=${some(LIES, 1 + below(3)).join()}`);
  },
  // Set a server's clock so far back that current signatures appear to be from the future, until the clock is
  // corrected.
  behind: ({ add, host, ms, below }) => add(ms(1_000, 400), `clock ${host} step=-${600 + below(100_000)}s`),
  // Cut the power during a commit. Either slow the disk so that every step takes long, or trigger on the rename of the
  // image, the floor or the upload record.
  aimed(dice) {
    const { add, host, uploadTimes: busy, pick: one, below, chance, ms, randomDuration: lasting } = dice;
    const start = one(busy);
    const cut = powerCut(dice);
    if (chance(1, 3)) {
      const call = `call=rename:${1 + below(3)}`;
      const when = `when ${host} committing nth=${1 + below(2)} ${call}`;
      return add(start, `${when} ${cut}`, `${when} +${lasting()}us start ${host}`);
    }
    add(start, `slow ${host} factor=${10 + below(150)}`);
    if (chance(1, 3))
      add(
        start,
        `fail ${host} ${one(["sync", "rename", "unlink", "sync_file_system"])} io count=${1 + below(2)}`,
      );
    const cutAt = start + ms(20, 3_000);
    add(cutAt, cut);
    add(cutAt + lasting(), `start ${host}`);
  },
  burst: ({ add, at, host, below }) =>
    add(at, `link ${host}>* loss=${1 + below(10)}/100 burst=${100 + below(4_000)}ms`),
  tail: ({ add, at, host, below }) =>
    add(at, `link *>${host} tail=${1 + below(5)}/100 long=${500 + below(4_000)}ms`),
  flap: ({ add, at, host, far, below }) =>
    add(at, `flap ${host} ${far} every=${50 + below(3_000)}ms for=${1 + below(8)}s`),
  split: splitting(false),
  partial: splitting(true),
  hang: ({ add, at, host, below }) => add(at, `hang ${host} * for=${100 + below(10_000)}ms`),
  mass({ add, at, pick: one, randomDuration: lasting }) {
    add(at, `crash * disk=${one(["weak", "ordered", "kept"])}`);
    add(at + lasting(), "start *");
  },
  machine({ add, at, host, pick: one, below, randomDuration: lasting }) {
    add(at, `crash ${host} disk=${one(["weak", "kept"])}`);
    add(at + lasting(), `start ${host} machine=n${70 + below(9)}`);
  },
  config({ add, host, append, levels, pick: one }) {
    const keys = `keys=${one(["known", "second", ""])}`;
    add(0, `config ${host} ${one([`append=${yesNo(!append)}`, `levels=${levels === 1 ? 2 : 1}`, keys])}`);
  },
  // Step a server's clock by seconds, hours or years.
  era: (dice) => dice.add(dice.at, `clock ${dice.host} step=${stepOf(dice)}s`),
  // Upload two different images at the same time to two servers, possibly to the same path.
  duel: ({ add, at, host, other, paths, pick: one, upload }) =>
    add(at, upload(61, one(paths), host), upload(62, one(paths), other)),
  // Start another upload while the server is downloading an image.
  pursue: ({ add, host, other, paths, uploadTimes: busy, pick: one, below, upload }) =>
    add(
      one(busy),
      `when ${host} fetching nth=${1 + below(2)} +${below(40)}ms ${upload(63, one(paths), other)}`,
    ),
  // Create more base directories than fit into one gossip packet.
  crowd({ add, at, host, levels, chance, upload }) {
    if (levels !== 2 || !chance(1, 4)) return;
    for (let nth = 0; nth < 12; nth++)
      add(at + nth * 100 * MILLISECOND, upload(30 + nth, `/site/d${nth}/x`, host, "files=0 bytes=200"));
  },
  // Make the atomic exchange of directories fail as unsupported.
  exchange: ({ add, host, uploadTimes: busy, pick: one, below }) =>
    add(one(busy), `when ${host} committing nth=${1 + below(2)} fail ${host} rename unsupported`),
  // Limit a server's upload bandwidth to between 1 and 3 Mbit/s.
  starved: ({ add, at, host, below }) => add(at, `rate ${host} up=${1_000 + below(2_000)}`),
  // Partition a server for a few seconds, during which a client uploads an image elsewhere and is then killed.
  orphan({ add, host, other, paths, pick: one, below, ms, upload }) {
    if (other === host) return;
    const begins = LATE + ms(0, 6_000);
    add(begins, `cut ${host} *`, upload(64, one(paths), other));
    add(begins, `when ${other} committing +${below(1_000)}ms crash c64 disk=kept`);
    add(begins + ms(3_000, 5_000), `heal ${host} *`);
  },
  // Have a second client upload an image that the cluster already has.
  again({ add, host, other, paths, pick: one, ms, upload }) {
    const [path, begins] = [one(paths), LATE + ms(0, 3_000)];
    add(begins, upload(65, path, host));
    add(begins + 3 * SECOND, upload(65, path, other, "files=4", "c66"));
  },
  // Corrupt files of the current image, which the next image may try to reuse.
  stained({ add, at, victim, other, paths, pick: one, below, upload }) {
    const [path, changed] = [one(paths), at + (2 + below(4)) * SECOND];
    add(at, upload(67, path, victim));
    for (let nth = 0; nth < 8; nth++) add(changed, `edit ${victim} images nth=${nth}`);
    add(changed + 100 * MILLISECOND, upload(68, path, other));
  },
  // Sign the same image with two keys at the same timestamp. All servers must end up with both signatures.
  cosigned({ add, at, host, other, paths, pick: one, upload }) {
    const [path, frozen] = [one(paths), "files=4 clock=frozen"];
    add(at, upload(59, path, host, frozen), upload(59, path, other, `${frozen} key=second`, "c60"));
  },
  // Fail one sync, which leaves an arbitrary part of the file on disk, and cut the power much later.
  unsynced(dice) {
    const { add, host, uploadTimes: busy, pick: one, ms, randomDuration: lasting } = dice;
    const call = one(["sync", "sync", "sync_file_system"]);
    add(one(busy), `when ${host} committing fail ${host} ${call} io`);
    const cutAt = LATE + ms(0, 6_000);
    add(cutAt, powerCut(dice));
    add(cutAt + lasting(), `start ${host}`);
  },
  // Upload enough files to make the commit use `syncfs`. Lose writes before it, let another process consume the error,
  // and cut the power much later.
  lost(dice) {
    const { add, host, paths, pick: one, below, chance, ms, randomDuration: lasting, upload } = dice;
    const path = `${one(paths)}l`;
    const begins = LATE + ms(0, 3_000); // By then, no other download is running.
    const cutAt = begins + ms(5_000, 5_000);
    const kill = (call: string): void => {
      const when = `when ${host} committing call=${call}`;
      add(begins, `${when} crash ${host} disk=kept`, `${when} +${lasting()}us start ${host}`);
    };
    add(cutAt, powerCut(dice));
    add(cutAt + lasting(), `start ${host}`);
    if (chance(1, 2)) {
      // Alternatively, lose a single file, fail its sync and kill the process. No other file then reveals the error to
      // the next process.
      add(begins, upload(57, path, host, `files=${below(3)}`));
      add(begins, `when ${host} fetching call=write:1 lose ${host} told=${yesNo(chance(1, 2))}`);
      return kill(`sync:${1 + below(2)}`);
    }
    const [phase, told] = [one(["fetching", "committing"]), yesNo(chance(3, 4))];
    add(begins, upload(57, path, host, "files=70 bytes=200"));
    add(
      begins,
      `when ${host} ${phase} +${phase === "fetching" ? below(200) : 0}ms lose ${host} told=${told}`,
    );
    // Kill the process that sees the write-back error before it can react.
    if (chance(1, 2)) kill("check_written:1");
  },
  // Kill a client halfway and rerun it with different content, either at an existing path or at a new one.
  killed({ add, host, other, paths, pick: one, below, chance, ms, upload }) {
    const path = chance(1, 2) ? one(paths) : `${one(paths)}k`;
    const begins = BEGIN + ms(0, 8_000);
    add(begins, upload(55, path, host, "files=4 bytes=600000"), `rate c55 up=${1_000 + below(4_000)}`);
    add(begins + ms(200, 800), "crash c55 disk=kept");
    add(begins + ms(2_000, 4_000), upload(56, path, other));
  },
  // Partition a server so that it misses an upload whose client is gone when it reconnects. The partition ends before
  // the server would poll its peers by itself.
  away({ add, host, other, paths, levels, pick: one, ms, upload }) {
    if (other === host) return;
    const begins = LATE + ms(0, 6_000);
    const missed = begins + ms(0, 500);
    add(begins, `cut ${host} *`);
    add(missed, upload(58, one(paths), other));
    // The server also misses the first image of a new base directory.
    if (levels === 2) add(missed, upload(48, "/site/0/x", other));
    const back = begins + ms(3_000, 5_000);
    for (const client of levels === 2 ? ["c58", "c48"] : ["c58"])
      add(back - SECOND, `crash ${client} disk=kept`);
    add(back, `heal ${host} *`);
  },
  // Block only one kind of traffic, as a firewall or a tunnel would.
  filter({ add, at, host, pick: one, chance, randomDuration: lasting }) {
    const [only, way] = [one(TRAFFIC), chance(1, 2) ? ">" : " "];
    const ends = (chance(1, 2) ? [host, "*"] : ["*", host]).join(way);
    add(at, `cut ${ends} only=${only}`);
    add(at + lasting(), `heal ${ends}`);
  },
  freeze: ({ add, at, host, randomDuration: lasting }) => add(at, `freeze ${host} for=${lasting()}us`),
};

function powerCut({ host, chance }: Dice & { readonly host: string }): string {
  return `crash ${host} disk=${chance(2, 3) ? "weak" : "ordered"}`;
}

function spoiling(verb: string): Lines {
  return ({ add, host, below, chance, randomTime: moment }) => {
    for (let nth = 1 + below(4); nth > 0; nth--) {
      const place = chance(4, 5) ? "images" : "indexes";
      add(moment(), `${verb} ${host} ${place} nth=${below(40)}`);
    }
  };
}

/**
 * Returns a generator that splits the servers into two groups. With `hasBridges`, one or two servers are in neither
 * group and reach both.
 */
function splitting(hasBridges: boolean): Lines {
  return ({ add, at, servers, pickMany: some, below, randomDuration: lasting }) => {
    const mixed = some(servers, servers.length);
    const groups = mixed.slice(hasBridges ? Math.min(mixed.length - 2, 1 + below(2)) : 0);
    if (groups.length < 2) return;
    const half = 1 + below(groups.length - 1);
    const [from, to] = [groups.slice(0, half), groups.slice(half)];
    add(at, `split ${from.join()} ${to.join()}`);
    for (const a of from) for (const b of to) add(at + lasting(), `heal ${a} ${b}`);
  };
}
