/**
 * Generates faults that are kept rare because each one changes what a run can be expected to achieve. Examples are
 * replaced disks, membership changes, Byzantine servers and signatures that may be invalid.
 */
import { chance as drawn } from "../../../../kernel/core/base/prng.ts";
import { UNRESOLVABLE_NAME } from "../../../runner/cluster/config-changes.ts";
import { randomClockStep } from "./targeted-faults.ts";
import {
  type GeneratorContext,
  generatorFor,
  type FaultGenerator,
  type ScenarioContext,
  yesNo,
} from "../generator-context.ts";
import { FIRST_UPLOAD_MICROS } from "../workload/uploads.ts";
import { TRAFFIC_KINDS } from "../../../world/network/network.ts";
import { MILLISECOND, SECOND } from "../../../world/hosts/timeline.ts";
import { BYZANTINE_BEHAVIOURS } from "../../script/action-verbs.ts";

type RareFaultContext = {
  /** A second random server, which may be the same as `host`. */
  readonly other: string;
  /** The far end of a link from `host`: the server `other`, or `*` (all hosts) if `other` equals `host`. */
  readonly far: string;
  /**
   * Returns an `upload` script line for content number N (`number`). The client is named cN unless `client` is given.
   */
  readonly upload: (number: number, path: string, to: string, options?: string, client?: string) => string;
};
type RareFaultGenerator = FaultGenerator<RareFaultContext>["lines"];

/** Faults that destroy or corrupt data. They all hit the same server, the scenario's `victim`. */
const DESTRUCTIVE_KINDS: readonly string[] = ["disk", "rot", "edit", "remove"];
/** Faults that make a server useless as a source of images. Runs with auto-clean omit them. */
const DISABLING_KINDS: readonly string[] = [...DESTRUCTIVE_KINDS, "betray", "leave", "config"];
const LATE_MICROS = 15 * SECOND; // By this time, most other scheduled actions have happened.
const DEFAULT_ONE_IN = 12; // By default, each kind of fault appears in one in this many runs.
/**
 * Per-kind overrides of `DEFAULT_ONE_IN`. Destructive faults are rarer, because an image with no intact copy is exempt from the
 * checks.
 */
const ONE_IN_BY_KIND: Readonly<Record<string, number>> = {
  away: 6,
  resigned: 5,
  orphan: 40,
  edit: 40,
  rot: 24,
  remove: 24,
  disk: 24,
  leave: 24,
};

export function addRareFaults(scenario: ScenarioContext): void {
  const mode = scenario.append ? "append" : "replace";
  const upload: RareFaultContext["upload"] = (number, path, to, options = "files=4", client = `c${number}`) =>
    `upload ${client} ${path} #${number} ${options} mode=${mode} to ${to}`;
  for (const [kind, lines] of Object.entries(RARE_FAULTS)) {
    if (
      (scenario.hasAutoClean && DISABLING_KINDS.includes(kind)) ||
      !drawn(scenario.draw("rare", kind), 1, ONE_IN_BY_KIND[kind] ?? DEFAULT_ONE_IN)
    )
      continue;
    const generator = generatorFor(scenario, "rare", kind, "1");
    const [first, other] = [generator.pick(scenario.servers), generator.pick(scenario.servers)];
    const host = DESTRUCTIVE_KINDS.includes(kind) ? scenario.victim : first;
    lines({
      ...generator,
      host,
      other,
      far: other === host ? "*" : other,
      at: generator.randomTime(),
      upload,
    });
  }
}

const RARE_FAULTS: Readonly<Record<string, RareFaultGenerator>> = {
  corrupt: ({ add, at, host, below }) => add(at, `link *>${host} corrupt=${1 + below(10)}/100`),
  mtu: ({ add, at, host, below }) => add(at, `link ${host}>* mtu=${150 + below(1_000)}`),
  reset: ({ add, at, host, far }) => add(at, `reset ${host} ${far}`),
  halve: ({ add, at, host, far }) => add(at, `halve ${host} ${far}`),
  stall: ({ add, at, host, randomDuration }) => add(at, `stall ${host} for=${randomDuration()}us`),
  disk({ add, at, host, other, pick, randomDuration }) {
    const disk = pick(["empty", "old", other === host ? "empty" : other]);
    if (disk === "old") add(at, `save ${host}`);
    const crashAt = disk === "old" ? at + randomDuration() : at;
    add(crashAt, `crash ${host} disk=${disk}`);
    add(crashAt + randomDuration(), `start ${host}`);
  },
  leave({ add, at, host, servers, chance, randomDuration }) {
    if (servers.length < 3) return;
    add(at, `leave ${host}`);
    if (chance(2, 3))
      add(at + randomDuration(), `join ${host} peers=${servers.filter((each) => each !== host).join()}`);
  },
  clone({ add, at, host, servers, chance, randomDuration }) {
    const clone = `n${servers.length + 7}`;
    add(at, `join ${clone} peers=${host} machine=${host}`);
    // Sometimes the operator adds the cloned server to a peer file before anyone notices its duplicate machine ID.
    if (chance(1, 2)) add(at + randomDuration(), `peers ${host} peers=${servers.join()},${clone}`);
  },
  peers: ({ add, at, host, servers, pickMany, below, chance }) =>
    add(
      at,
      `peers ${host} peers=${pickMany(servers, below(servers.length)).join()},${chance(1, 2) ? "" : UNRESOLVABLE_NAME}`,
    ),
  rot: corruptionFault("rot"),
  edit: corruptionFault("edit"),
  remove({ add, at, host, paths, pick, chance, randomDuration }) {
    add(at, `remove ${host} ${pick(paths)}`);
    if (chance(1, 2)) add(at + randomDuration(), `restart ${host}`);
  },
  betray({ add, at, host, servers, pickMany, below }) {
    if (servers.length >= 3)
      add(at, `betray ${host} how=${pickMany(BYZANTINE_BEHAVIOURS, 1 + below(3)).join()}`);
  },
  // Set a server's clock far back, so that current signatures appear to be from the future until the clock is
  // corrected.
  behind: ({ add, host, ms, below }) => add(ms(1_000, 400), `clock ${host} step=-${600 + below(100_000)}s`),
  burst: ({ add, at, host, below }) =>
    add(at, `link ${host}>* loss=${1 + below(10)}/100 burst=${100 + below(4_000)}ms`),
  tail: ({ add, at, host, below }) =>
    add(at, `link *>${host} tail=${1 + below(5)}/100 long=${500 + below(4_000)}ms`),
  flap: ({ add, at, host, far, below }) =>
    add(at, `flap ${host} ${far} every=${50 + below(3_000)}ms for=${1 + below(8)}s`),
  split: partitionFault(false),
  partial: partitionFault(true),
  hang: ({ add, at, host, below }) => add(at, `hang ${host} * for=${100 + below(10_000)}ms`),
  mass({ add, at, pick, randomDuration }) {
    add(at, `crash * disk=${pick(["weak", "ordered", "kept"])}`);
    add(at + randomDuration(), "start *");
  },
  machine({ add, at, host, pick, below, randomDuration }) {
    add(at, `crash ${host} disk=${pick(["weak", "kept"])}`);
    add(at + randomDuration(), `start ${host} machine=n${70 + below(9)}`);
  },
  config({ add, host, append, levels, pick }) {
    const keys = `keys=${pick(["known", "second", ""])}`;
    add(0, `config ${host} ${pick([`append=${yesNo(!append)}`, `levels=${levels === 1 ? 2 : 1}`, keys])}`);
  },
  // Step a server's clock by seconds, hours or years.
  era: (generator) =>
    generator.add(generator.at, `clock ${generator.host} step=${randomClockStep(generator)}s`),
  // Upload two different images at the same time to two servers, possibly to the same path.
  duel: ({ add, at, host, other, paths, pick, upload }) =>
    add(at, upload(61, pick(paths), host), upload(62, pick(paths), other)),
  // Create more base directories than fit into one gossip packet.
  crowd({ add, at, host, levels, chance, upload }) {
    if (levels !== 2 || !chance(1, 4)) return;
    for (let nth = 0; nth < 12; nth++)
      add(at + nth * 100 * MILLISECOND, upload(30 + nth, `/site/d${nth}/x`, host, "files=0 bytes=200"));
  },
  // Make the atomic exchange of directories fail as unsupported.
  exchange: ({ add, host, uploadTimes, pick, below }) =>
    add(pick(uploadTimes), `when ${host} committing nth=${1 + below(2)} fail ${host} rename unsupported`),
  // Limit a server's upload bandwidth to between 1 and 3 Mbit/s.
  starved: ({ add, at, host, below }) => add(at, `rate ${host} up=${1_000 + below(2_000)}`),
  // Partition a server for a few seconds, during which a client uploads an image elsewhere and is then killed.
  orphan({ add, host, other, paths, pick, below, ms, upload }) {
    if (other === host) return;
    const startAt = LATE_MICROS + ms(0, 6_000);
    add(startAt, `cut ${host} *`, upload(64, pick(paths), other));
    add(startAt, `when ${other} committing +${below(1_000)}ms crash c64 disk=kept`);
    add(startAt + ms(3_000, 5_000), `heal ${host} *`);
  },
  // Sign the image of any upload again later. Sometimes the client dies as soon as a server has accepted it.
  resigned({ add, host, uploads, pick, chance, randomDuration }) {
    const { at, verb } = pick(uploads);
    const later = at + randomDuration();
    add(later, { ...verb, client: "c45", old: null, to: [host] });
    if (chance(1, 3)) add(later, `when ${host} indexing crash c45 disk=kept`);
  },
  // Sign the same image with two keys at the same timestamp. All servers must end up with both signatures.
  cosigned({ add, at, host, other, paths, pick, upload }) {
    const [path, frozen] = [pick(paths), "files=4 clock=frozen"];
    add(at, upload(59, path, host, frozen), upload(59, path, other, `${frozen} key=second`, "c60"));
  },
  // Fail one sync, which leaves an arbitrary part of the file on disk, and cut the power much later.
  unsynced(generator) {
    const { add, host, uploadTimes, pick, ms, randomDuration } = generator;
    const call = pick(["sync", "sync", "sync_file_system"]);
    add(pick(uploadTimes), `when ${host} committing fail ${host} ${call} io`);
    const cutAt = LATE_MICROS + ms(0, 6_000);
    add(cutAt, powerCut(generator));
    add(cutAt + randomDuration(), `start ${host}`);
  },
  // Upload enough files that the commit uses `syncfs`, and lose some writes before that call. Another process then
  // consumes the write-back error, and the power is cut much later.
  lost(generator) {
    const { add, host, paths, pick, below, chance, ms, randomDuration, upload } = generator;
    const path = `${pick(paths)}l`;
    const startAt = LATE_MICROS + ms(0, 3_000); // By then, no other download is running.
    const cutAt = startAt + ms(5_000, 5_000);
    const kill = (call: string): void => {
      const when = `when ${host} committing call=${call}`;
      add(startAt, `${when} crash ${host} disk=kept`, `${when} +${randomDuration()}us start ${host}`);
    };
    add(cutAt, powerCut(generator));
    add(cutAt + randomDuration(), `start ${host}`);
    if (chance(1, 2)) {
      // Alternatively, lose the writes of a single file, fail its sync and kill the server. After the restart, no other
      // file reveals the write-back error.
      add(startAt, upload(57, path, host, `files=${below(3)}`));
      add(startAt, `when ${host} fetching call=write:1 lose ${host} told=${yesNo(chance(1, 2))}`);
      return kill(`sync:${1 + below(2)}`);
    }
    const [phase, isConsumed] = [pick(["fetching", "committing"]), yesNo(chance(3, 4))];
    add(startAt, upload(57, path, host, "files=70 bytes=200"));
    add(
      startAt,
      `when ${host} ${phase} +${phase === "fetching" ? below(200) : 0}ms lose ${host} told=${isConsumed}`,
    );
    // Kill the process that sees the write-back error before it can react.
    if (chance(1, 2)) kill("check_written:1");
  },
  // Kill a client halfway and rerun it with different content, either at an existing path or at a new one.
  killed({ add, host, other, paths, pick, below, chance, ms, upload }) {
    const path = chance(1, 2) ? pick(paths) : `${pick(paths)}k`;
    const startAt = FIRST_UPLOAD_MICROS + ms(0, 8_000);
    add(startAt, upload(55, path, host, "files=4 bytes=600000"), `rate c55 up=${1_000 + below(4_000)}`);
    add(startAt + ms(200, 800), "crash c55 disk=kept");
    add(startAt + ms(2_000, 4_000), upload(56, path, other));
  },
  // Partition a server during an upload, and reconnect it after the client has exited but before the server's next
  // periodic poll of its peers.
  away({ add, host, other, paths, levels, pick, ms, upload }) {
    if (other === host) return;
    const startAt = LATE_MICROS + ms(0, 6_000);
    const missedAt = startAt + ms(0, 500);
    add(startAt, `cut ${host} *`);
    add(missedAt, upload(58, pick(paths), other));
    // The server also misses the first image of a new base directory.
    if (levels === 2) add(missedAt, upload(48, "/site/0/x", other));
    const healedAt = startAt + ms(3_000, 5_000);
    for (const client of levels === 2 ? ["c58", "c48"] : ["c58"])
      add(healedAt - SECOND, `crash ${client} disk=kept`);
    add(healedAt, `heal ${host} *`);
  },
  // Block only one kind of traffic, as a firewall or a tunnel would.
  filter({ add, at, host, pick, chance, randomDuration }) {
    const [only, separator] = [pick(TRAFFIC_KINDS), chance(1, 2) ? ">" : " "];
    const ends = (chance(1, 2) ? [host, "*"] : ["*", host]).join(separator);
    add(at, `cut ${ends} only=${only}`);
    add(at + randomDuration(), `heal ${ends}`);
  },
  freeze: ({ add, at, host, randomDuration }) => add(at, `freeze ${host} for=${randomDuration()}us`),
};

function powerCut({ host, chance }: GeneratorContext & { readonly host: string }): string {
  return `crash ${host} disk=${chance(2, 3) ? "weak" : "ordered"}`;
}

function corruptionFault(verb: string): RareFaultGenerator {
  return ({ add, host, below, chance, randomTime }) => {
    for (let nth = 1 + below(4); nth > 0; nth--) {
      const location = chance(4, 5) ? "images" : "indexes";
      add(randomTime(), `${verb} ${host} ${location} nth=${below(40)}`);
    }
  };
}

/**
 * Returns a generator that splits the servers into two groups. With `hasBridges`, one or two servers are in neither
 * group and reach both.
 */
function partitionFault(hasBridges: boolean): RareFaultGenerator {
  return ({ add, at, servers, pickMany, below, randomDuration }) => {
    const shuffled = pickMany(servers, servers.length);
    const groups = shuffled.slice(hasBridges ? Math.min(shuffled.length - 2, 1 + below(2)) : 0);
    if (groups.length < 2) return;
    const half = 1 + below(groups.length - 1);
    const [from, to] = [groups.slice(0, half), groups.slice(half)];
    add(at, `split ${from.join()} ${to.join()}`);
    for (const a of from) for (const b of to) add(at + randomDuration(), `heal ${a} ${b}`);
  };
}
