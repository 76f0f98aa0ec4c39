/**
 * The state of the reference model, and how each fact changes it.
 *
 * The model records what clients have signed and what each server has promised. It predicts nothing, and shares no
 * decision with the kernel. A fault changes this state: a replaced disk voids its server's promises, and a deleted
 * directory is no longer confirmed. The invariants see each fact just before it is applied.
 */
import { unreachable } from "../../kernel/core/base/assert.ts";
import type { HookEvent } from "../../kernel/core/model/hook-events.ts";
import { ExemptionLog, type ReportedExemption, type UnreportedExemption } from "../invariants/exemptions.ts";
import { getOrCreate } from "../invariants/tables.ts";
import type { NodeSpec } from "../runner/protocols/protocol-interface.ts";
import type { Content } from "../world/disk/content/generated-trees.ts";
import {
  imageOf,
  isOlder,
  isSame,
  isSameStatement,
  isSameTree,
  newestOf,
  SMALL_BLOCK_BYTES,
} from "./facts.ts";
import type {
  Change,
  Deployment,
  Fact,
  Founding,
  Impairment,
  Outcome,
  Records,
  Signature,
  SignedStatement,
  Statement,
  Tree,
  Version,
  VoterState,
} from "./facts.ts";
import { UnitRecord } from "./unit-record.ts";
import { serves, trusts } from "./configuration.ts";

type FloorExemption = "lost_files" | "replaced_disk";

/** One path on one server. */
export class Replica {
  tree: Tree = { kind: "absent" };
  /** The version under which the tree is served, or null if the server has no record of the tree. */
  version: Version | null = null;
  /** Every tree that the path has had, oldest first. */
  readonly history: { readonly at: number; readonly tree: Tree }[] = [];
  /** The versions whose signature the server has verified while it trusted the key. */
  readonly authorised: Version[] = [];
  /** The versions that the server has admitted, each with the time of its first admission. */
  readonly admitted: (Version & { readonly at: number })[] = [];
  /** The newest accepted upload. Its record must survive a power cut. */
  accepted: Version | null = null;
  download: Version | null = null;
  /** The time at which the latest download finished. */
  committedAt = 0;
  /** The version whose files must survive a power cut. */
  confirmed: Version | null = null;
  /** The newest version that was ever confirmed. Unlike `confirmed`, it outlives the files. */
  floor: Version | null = null;
  /** A floor that a fault has voided, with the exemption that permits an older version. */
  voidedFloor: (Version & { readonly exemption: FloorExemption }) | null = null;
  /** The version that auto-clean has started to remove, and the newest that it has removed. */
  removing: Version | null = null;
  removed: Version | null = null;
  /** The records that the server has written to its present disk, each with the time of its first write. */
  saved: (Statement & { readonly at: number })[] = [];
  /** By image, the latest result of each hook, and the images that have ever passed it. */
  readonly results: Record<HookEvent, Map<string, Fact<"hook_ended">["result"]>> = {
    check: new Map(),
    after: new Map(),
  };
  readonly passed: Record<HookEvent, Set<string>> = { check: new Set(), after: new Set() };
  /** By image, the reason for which the latest download was aborted. */
  readonly aborts: Map<string, string> = new Map();
  /** By image, when the server last aborted it or a hook last failed for it. */
  readonly failed: Map<string, number> = new Map();
  /** True from a switch until the server has recorded that it keeps the replaced version. */
  isSwitching = false;
  /** When the server last crashed in that state. */
  switchInterruptedAt = -1;
  /** When the tree was last restored without its modification times. */
  timesLostAt = -1;
  /** The images that the policy has ever rejected from a peer. */
  readonly forbidden: Set<string> = new Set();
  /** True if the running process has reported that the tree is damaged or missing. */
  isDamageKnown = false;
  damageReportedAt = -1;

  hasServed(image: string): boolean {
    return this.history.some(({ tree }) => imageOf(tree) === image);
  }
}

type Recovery = Fact<"recovered"> & {
  readonly at: number;
  readonly wall: number;
  readonly hadDiskError: boolean;
};

/** A server or a client. Only `impairments` has a meaning for a client. */
export class HostState {
  readonly replicas: Map<string, Replica> = new Map();
  /** Every configuration, oldest first, with the time at which the server received a later one. */
  readonly configs: { readonly config: NodeSpec; until: number }[] = [];
  /** The positions in `configs` that the running process has yet to receive. */
  queuedReloads: number[] = [];
  /** By impairment, the last time at which it could have an effect. */
  readonly impairments: Map<Impairment, number> = new Map();
  /** By inode, the files that a fault has modified. */
  readonly damage: Map<number, { readonly at: number; readonly isEdit: boolean }> = new Map();
  readonly clockSteps: { readonly at: number; readonly ms: number; readonly wallBefore: number }[] = [];
  /** By name, the services that systemd has ever started. */
  readonly units: Map<string, UnitRecord> = new Map();
  startedAt = 0;
  /** The protocol features of the latest process, which a change of the configuration does not affect. */
  features: NodeSpec["features"] | null = null;
  diskReplacedAt = 0;
  votes: VoterState | null = null;
  /** The numbers of the epochs whose records the server has copied. */
  readonly votedIn: Set<number> = new Set();
  /** Every cluster whose voters the server has stored. */
  readonly clusters: Set<Founding> = new Set();
  /** What the running process found in its database, and its wall clock at that time. */
  recovery: Recovery | null = null;
  /** Every policy that the server has written to its present disk, oldest first. */
  policies: (Fact<"policy_saved"> & { readonly at: number })[] = [];
  /** Every keep list that the server has read, oldest first. */
  readonly keepLists: { readonly at: number; readonly text: string | null }[] = [];
}

/** The parts of the simulated world that the model can read. */
export type Environment = {
  readonly now: () => number;
  readonly wall: (host: string) => number;
  readonly records: (host: string, path: string) => Records;
};

export class Model {
  /** By path, every signature in the order of signing. */
  readonly signatures: Map<string, Signature[]> = new Map();
  /** By path, every record in the order of signing. */
  readonly statements: Map<string, SignedStatement[]> = new Map();
  readonly outcomes: Outcome[] = [];
  /** By client, the state of its conditional change. */
  readonly changes: Map<string, Change> = new Map();
  /** By client, the state of its deployment with `retain`. */
  readonly deployments: Map<string, Deployment> = new Map();
  /** By client, when the command of its `upload` line started. */
  readonly uploadStarts: Map<string, number> = new Map();
  /** By server, the latest configuration. */
  readonly servers: Map<string, NodeSpec> = new Map();
  /** By epoch ID, the start of its cluster. */
  readonly foundings: Map<string, Founding> = new Map();
  /** By epoch ID, when a server first accepted its proposal. */
  readonly proposals: Map<string, number> = new Map();
  readonly votersCommands: Fact<"voters_ordered">[] = [];
  readonly exemptions: ExemptionLog = new ExemptionLog();
  /** The block size of each image that does not have the default one. */
  readonly blockSizes = new Map<string, number>();
  readonly env: Environment;
  private readonly hosts = new Map<string, HostState>();

  constructor(env: Environment) {
    this.env = env;
  }

  host(name: string): HostState {
    return getOrCreate(this.hosts, name, () => new HostState());
  }

  config(server: string): NodeSpec {
    return this.servers.get(server) as NodeSpec;
  }

  replica(host: string, path: string): Replica {
    return getOrCreate(this.host(host).replicas, path, () => new Replica());
  }

  unit(host: string, name: string): UnitRecord {
    return getOrCreate(this.host(host).units, name, () => new UnitRecord());
  }

  /** Returns the signatures of one version, or of all versions of an image. */
  signaturesOf(path: string, of: Version | string): readonly Signature[] {
    const all = this.signatures.get(path) ?? [];
    return all.filter((each) => (typeof of === "string" ? each.image === of : isSame(each, of)));
  }

  blockBytesOf(image: string): number {
    return this.blockSizes.get(image) ?? SMALL_BLOCK_BYTES;
  }

  largestBlockBytes(): number {
    return Math.max(SMALL_BLOCK_BYTES, ...this.blockSizes.values());
  }

  supports(host: string, feature: NodeSpec["features"][number]): boolean {
    return (this.host(host).features ?? this.config(host).features).includes(feature);
  }

  hasLargeBlocks(image: string): boolean {
    return this.blockSizes.has(image);
  }

  contentOf(path: string, image: string): Content | null {
    return this.signatures.get(path)?.find((each) => each.image === image)?.content ?? null;
  }

  /** Returns the configurations that a server has used since `time`. An operation may follow any that it overlaps. */
  configsSince(host: string, time: number): readonly NodeSpec[] {
    return this.host(host).configs.flatMap(({ config, until }) => (until >= time ? [config] : []));
  }

  /** Returns the lowest and the highest reading of a server's wall clock since `time`, ignoring drift. */
  wallRangeSince(host: string, time: number): readonly [lowest: number, highest: number] {
    const steps = this.host(host).clockSteps.filter(({ at }) => at >= time);
    const first = steps[0] ?? { at: this.env.now(), wallBefore: this.env.wall(host) };
    const readings = [
      first.wallBefore - (first.at - time) / 1_000,
      ...steps.flatMap(({ wallBefore, ms }) => [wallBefore, wallBefore + ms]),
      this.env.wall(host),
    ];
    return [Math.min(...readings), Math.max(...readings)];
  }

  isImpaired(host: string, ...impairments: readonly Impairment[]): boolean {
    return impairments.some((each) => this.host(host).impairments.has(each));
  }

  /** Returns true if one of the faults could have had an effect on the host at `time` or later. */
  isImpairedSince(host: string, time: number, ...impairments: readonly Impairment[]): boolean {
    return impairments.some((each) => (this.host(host).impairments.get(each) ?? -Infinity) >= time);
  }

  isAnyImpairedSince(time: number, ...impairments: readonly Impairment[]): boolean {
    return [...this.hosts.keys()].some((host) => this.isImpairedSince(host, time, ...impairments));
  }

  isAnyImpaired(...impairments: readonly Impairment[]): boolean {
    return [...this.hosts.keys()].some((host) => this.isImpaired(host, ...impairments));
  }

  /** Returns `applies`, and records that the run has used the exemption if it is true. */
  excuse(name: UnreportedExemption, applies: boolean): boolean {
    return this.exemptions.excuse(name, applies);
  }

  /** The same for an exemption that needs one of its reports among the `reported` codes. */
  excuseReported(name: ReportedExemption, applies: boolean, reported: readonly string[]): boolean {
    return this.exemptions.excuseReported(name, applies, reported);
  }

  /** Names a version or an image in a message. */
  describe(path: string, of: Version | string | null): string {
    if (of === null) return "nothing";
    const [signature] = this.signaturesOf(path, of);
    if (signature === undefined) return "a version that no client signed";
    return `the ${signature.isAutomatic ? "rollback" : "upload"} of ${signature.client}`;
  }

  apply(fact: Fact): void {
    if (fact.kind === "signed")
      getOrCreate(this.signatures, fact.signature.path, () => []).push(fact.signature);
    else if (fact.kind === "indexed") this.blockSizes.set(fact.image, fact.blockBytes);
    else if (fact.kind === "record_signed")
      getOrCreate(this.statements, fact.record.path, () => []).push(fact.record);
    else if (fact.kind === "outcome_reported") this.outcomes.push(fact.outcome);
    else if (fact.kind === "change_updated") this.changes.set(fact.change.client, fact.change);
    else if (fact.kind === "deployment_updated")
      this.deployments.set(fact.deployment.client, fact.deployment);
    else if (fact.kind === "upload_started") this.uploadStarts.set(fact.client, fact.at);
    else if (fact.kind === "voters_ordered") this.votersCommands.push(fact);
    else if ("path" in fact) this.applyToReplica(this.replica(fact.host, fact.path), fact);
    else this.applyToHost(this.host(fact.host), fact);
  }

  /** Returns true if the server has neither confirmed its tree nor written a state file for it. */
  private isUnrecorded(host: string, path: string): boolean {
    return this.replica(host, path).confirmed === null && this.env.records(host, path).committed === null;
  }

  private applyToReplica(replica: Replica, fact: Extract<Fact, { path: string }>): void {
    const [{ host, path }, at] = [fact, this.env.now()];
    switch (fact.kind) {
      case "verifying": {
        const signatures = this.signaturesOf(path, fact.version);
        const isTrusted = this.configsSince(host, at).some((config) =>
          signatures.some((each) => trusts(config, each)),
        );
        if (isTrusted) addVersion(replica.authorised, fact.version);
        return;
      }
      case "recording":
        return addVersion(replica.admitted, { ...fact.version, at });
      case "accepted":
        replica.accepted = newestOf(replica.accepted, fact.version);
        return;
      case "downloading":
        replica.download = fact.version;
        replica.aborts.delete(fact.version.image);
        return;
      case "superseded":
        if (replica.download?.image === fact.image) replica.download = null;
        return;
      case "aborted":
        replica.aborts.set(fact.image, fact.reason);
        replica.failed.set(fact.image, at);
        if (replica.accepted?.image === fact.image || !isOlder(replica.download, replica.accepted))
          replica.accepted = null;
        replica.download = null;
        // Without a state file, only its content identifies a tree. An intact one must still be adopted.
        if (replica.tree.kind === "image" && replica.tree.isDamaged && this.isUnrecorded(host, path))
          replica.version = null;
        return;
      case "tree_changed":
        if (!isSameTree(replica.tree, fact.tree)) replica.history.push({ at, tree: fact.tree });
        if (fact.by === "server" && imageOf(fact.tree) !== imageOf(replica.tree))
          replica.isSwitching = replica.tree.kind === "image";
        replica.tree = fact.tree;
        replica.version = fact.version;
        if (fact.tree.kind !== "image") replica.confirmed = null;
        if (fact.by === "server") replica.isDamageKnown = false;
        // A server that starts without the files of its version may take whichever version its peers have.
        if (fact.by === "recovery" && fact.version === null) forgetFloor(replica, null, "lost_files");
        return;
      case "kept":
        replica.isSwitching = false;
        return;
      case "committed":
        if (fact.isDownload) [replica.download, replica.removing, replica.committedAt] = [null, null, at];
        if (imageOf(replica.tree) === fact.version.image)
          replica.version = newestOf(replica.version, fact.version);
        return confirm(replica, fact.version.image);
      case "receipt_sent":
        return confirm(replica, fact.image);
      case "hook_ended":
        replica.results[fact.hook].set(fact.image, fact.result);
        if (fact.result === "ok") replica.passed[fact.hook].add(fact.image);
        else replica.failed.set(fact.image, at);
        return;
      case "times_lost":
        replica.timesLostAt = at;
        return;
      case "damage_reported":
        replica.isDamageKnown = true;
        replica.damageReportedAt = at;
        return;
      case "removing":
        replica.removing = fact.version;
        replica.accepted = replica.confirmed = null;
        return;
      case "setting_aside":
        // A version that a crash left without a state file is now a tree without a record, as after a lost database.
        if (this.isUnrecorded(host, path) && (replica.version?.timestamp ?? Infinity) < fact.deletedAt)
          replica.version = null;
        return;
      case "removed":
        replica.removed = newestOf(replica.removed, fact.version);
        return;
      case "record_saved":
        if (!replica.saved.some((each) => isSameStatement(each, fact.statement)))
          replica.saved.push({ ...fact.statement, at });
        return;
      case "rejected":
        if (fact.client === null && /^(approval_|record_missing|wrong_environment)/.test(fact.reason))
          replica.forbidden.add(fact.image);
        return;
      case "deletion_confirmed":
      case "hook_started":
      case "after_exited":
      case "after_overtaken":
      case "repair_hook_started":
      case "repair_hook_ended":
      case "rollback_planned":
      case "origin_omitted":
      case "undo_signed":
      case "undo_ended":
      case "recall_planned":
      case "recall_succeeded":
      case "watch_started":
      case "watch_status":
      case "watch_reported":
        return;
      default:
        return unreachable(fact);
    }
  }

  private applyToHost(
    state: HostState,
    fact: Exclude<Extract<Fact, { host: string }>, { path: string }>,
  ): void {
    const [{ host }, at] = [fact, this.env.now()];
    switch (fact.kind) {
      case "configured":
        this.servers.set(host, fact.config);
        state.configs.push({ config: fact.config, until: Infinity });
        return;
      case "reload_queued":
        state.queuedReloads.push(state.configs.length - 1);
        return;
      case "reloaded": {
        const received = state.queuedReloads.shift();
        for (const each of state.configs.slice(0, state.queuedReloads.length === 0 ? -1 : received))
          each.until = Math.min(each.until, at);
        for (const [path, replica] of state.replicas)
          replica.isDamageKnown &&= serves(this.config(host), path);
        return;
      }
      case "started":
        state.queuedReloads = [];
        state.startedAt = at;
        state.features = this.servers.get(host)?.features ?? null;
        return;
      case "recovered":
        state.recovery = {
          ...fact,
          at,
          wall: this.env.wall(host),
          hadDiskError: this.isImpairedSince(host, state.startedAt, "disk_error"),
        };
        return;
      case "policy_saved":
        state.policies.push({ ...fact, at });
        return;
      case "stopped":
        for (const replica of state.replicas.values()) replica.isSwitching = false;
        return;
      case "exited":
        state.recovery = null;
        for (const replica of state.replicas.values()) {
          if (replica.isSwitching) replica.switchInterruptedAt = at;
          replica.download = null;
          replica.isDamageKnown = replica.isSwitching = false;
        }
        return;
      case "keep_list_read":
        state.keepLists.push({ at, text: fact.text });
        return;
      case "clock_stepped":
        state.clockSteps.push({ at, ms: fact.ms, wallBefore: this.env.wall(host) });
        return;
      case "file_cloned": {
        const inherited = state.damage.get(fact.source);
        if (inherited !== undefined && !(inherited.isEdit && state.damage.has(fact.inode)))
          state.damage.set(fact.inode, inherited);
        return;
      }
      case "file_damaged":
        state.damage.set(fact.inode, { at, isEdit: fact.isEdit });
        return;
      case "impaired":
        state.impairments.set(
          fact.impairment,
          Math.max(fact.until, state.impairments.get(fact.impairment) ?? 0),
        );
        return;
      case "unit_changed":
        return this.unit(host, fact.unit).apply(fact.event, at);
      case "voters_confirmed":
        return;
      case "votes_loaded":
      case "votes_stored": {
        const { epoch } = fact.state;
        if (epoch?.id === fact.state.activeIn) state.votedIn.add(epoch.number);
        state.votes = fact.state;
        return;
      }
      case "disk_replaced":
        [state.votes, state.diskReplacedAt] = [null, at];
        state.policies = [];
        return this.replaceDisk(host, fact.origin ?? host);
      default:
        return unreachable(fact);
    }
  }

  /** The server has promised only what the new disk records, and it inherits that disk's damage and hook results. */
  private replaceDisk(host: string, origin: string): void {
    const { impairments, damage } = this.host(host);
    for (const [inode, fault] of this.host(origin).damage) damage.set(inode, fault);
    impairments.set("disk_replaced", Infinity);
    for (const each of ["index_damaged", "disk_error"] as const)
      if (this.isImpaired(origin, each)) impairments.set(each, Infinity);
    for (const path of this.signatures.keys()) {
      const [replica, source] = [this.replica(host, path), this.replica(origin, path)];
      const { committed, removed } = this.env.records(host, path);
      this.excuse("replaced_disk", isOlder(committed, replica.confirmed));
      replica.accepted = replica.confirmed = null;
      replica.saved = [];
      forgetFloor(replica, committed, "replaced_disk");
      // As on a running server, a later commit has ended the removal.
      replica.removing = isOlder(removed, committed) ? null : removed;
      replica.removed = isOlder(removed, replica.removed) ? null : replica.removed;
      for (const version of source.authorised) addVersion(replica.authorised, version);
      for (const version of source.admitted) addVersion(replica.admitted, version);
      for (const image of source.passed.after) replica.passed.after.add(image);
      for (const [image, reason] of source.aborts) replica.aborts.set(image, reason);
    }
  }
}

function confirm(replica: Replica, image: string): void {
  if (replica.version?.image !== image) return;
  if (!isSame(replica.removing, replica.version)) replica.confirmed = replica.version;
  replica.floor = newestOf(replica.floor, replica.version);
}

function forgetFloor(replica: Replica, floor: Version | null, exemption: FloorExemption): void {
  if (replica.floor !== null && isOlder(floor, replica.floor))
    replica.voidedFloor = { ...replica.floor, exemption };
  replica.floor = floor;
}

function addVersion<Each extends Version>(versions: Each[], version: Each): void {
  if (!versions.some((each) => isSame(each, version))) versions.push(version);
}
