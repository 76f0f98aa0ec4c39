/**
 * The guards of every command that signs an image, in one table. A new intent or guard does not compile until each of its
 * cells is decided.
 *
 * A guard examines the files that the user is about to sign. For `deploy`, the guards about versions concern the version
 * that a failed canary rollout would restore, and for a `ChangeIntent`, the version that is changed.
 */
import type { ByteString } from "../../core/base/text.ts";
import type { ReadResult } from "../read/state.ts";
import type { ListedVersion } from "../survey/history-page.ts";
import { latestDeletionOf, isHistoryIncomplete } from "../survey/release-history.ts";
import type { SurveyedServer } from "../survey/state.ts";
import type { Emptiness } from "./empty-tree.ts";
import type { SignedImage, VersionHistory, HistoryVersion } from "./history.ts";

/** Why a file must not be published by accident. `unchecked` is a file that may be a key, and could not be read. */
export type ExposureCause =
  | "git"
  | "environment"
  | "private_key"
  | "cluster_key"
  | "credential"
  | "misnamed_ignore_file"
  | "owner_only"
  | "excluded"
  | "unchecked";
export type ExposedFile = { readonly path: ByteString; readonly cause: ExposureCause };

/** Returns true if another file at the same path may be harmless, as `.npmrc` is without a token. */
export function isSensitiveByContent({ cause }: ExposedFile): boolean {
  return cause === "private_key" || cause === "cluster_key" || cause === "credential";
}

export type Finding =
  /** The content has nothing to read. `current` is the version that it replaces, which has files or cannot be read. */
  | {
      readonly guard: "empty";
      readonly source: string;
      readonly emptiness: Emptiness;
      readonly current: ReadResult | null;
    }
  | { readonly guard: "excluded"; readonly files: readonly ByteString[] }
  /** The files of a stored version that the live version does not have. They include the excluded ones, if those are refused. */
  | { readonly guard: "sensitive"; readonly version: SignedImage; readonly files: readonly ExposedFile[] }
  | {
      readonly guard: "deleted" | "revoked" | "unverified";
      readonly version: SignedImage;
      readonly isFallback?: true;
    }
  /** So many servers have not responded that they may have a later version. */
  | { readonly guard: "stale"; readonly silent: readonly SurveyedServer[] };
export type FindingOf<Guard> = Extract<Finding, { guard: Guard }>;

/** The user overrides `refuse` by naming the version or the files, or with `--allow-empty`. `omit` leaves the files out. */
type GuardRules = Readonly<
  Record<Exclude<Finding["guard"], "sensitive" | "excluded">, "refuse" | "warn" | "allow"> & {
    // A warning does not prevent a leak, so these two have no such cell.
    sensitive: "refuse" | "allow";
    excluded: "omit" | "refuse" | "allow";
  }
>;
/** `change` concerns files that the user names one by one, `put_tree` a patch that adds a directory, and `mount` a commit. */
export type ChangeIntent = "change" | "put_tree" | "mount";
export type Intent = "deploy" | "promote" | ChangeIntent | "rollback" | "retry" | "stop";

// biome-ignore format: a table
export const GUARDS: Readonly<Record<Intent, GuardRules>> = {
  deploy:   { empty: "refuse", sensitive: "refuse", excluded: "omit",   deleted: "refuse", revoked: "refuse", unverified: "refuse", stale: "allow" },
  promote:  { empty: "refuse", sensitive: "refuse", excluded: "omit",   deleted: "refuse", revoked: "refuse", unverified: "refuse", stale: "warn" },
  change:   { empty: "allow",  sensitive: "allow",  excluded: "allow",  deleted: "allow",  revoked: "refuse", unverified: "refuse", stale: "allow" },
  put_tree: { empty: "allow",  sensitive: "refuse", excluded: "omit",   deleted: "allow",  revoked: "refuse", unverified: "refuse", stale: "allow" },
  mount:    { empty: "refuse", sensitive: "refuse", excluded: "allow",  deleted: "allow",  revoked: "refuse", unverified: "refuse", stale: "allow" },
  rollback: { empty: "warn",   sensitive: "refuse", excluded: "refuse", deleted: "allow",  revoked: "refuse", unverified: "refuse", stale: "warn" },
  retry:    { empty: "warn",   sensitive: "refuse", excluded: "refuse", deleted: "refuse", revoked: "refuse", unverified: "allow",  stale: "warn" },
  stop:     { empty: "warn",   sensitive: "refuse", excluded: "refuse", deleted: "refuse", revoked: "refuse", unverified: "refuse", stale: "warn" },
};

/** Returns the guards that a stored version trips. */
export function findVersionFaults(
  version: Pick<ListedVersion, "timestamp" | "isRevoked" | "isUnverified">,
  servers: readonly SurveyedServer[],
): readonly ("revoked" | "unverified" | "deleted")[] {
  return [
    ...(version.isRevoked ? (["revoked"] as const) : []),
    ...(version.isUnverified === true ? (["unverified"] as const) : []),
    ...(version.timestamp <= latestDeletionOf(servers) ? (["deleted"] as const) : []),
  ];
}

/** Returns the findings about a version that a command takes from the servers. Naming it answers all of them. */
export function examineVersion(
  history: VersionHistory,
  version: HistoryVersion,
  named: string | null,
): readonly Finding[] {
  const { responding, silent, historyServerCount } = history;
  if (named !== null) return [];
  return [
    ...findVersionFaults(version, responding).map((guard) => ({ guard, version })),
    ...(isHistoryIncomplete(historyServerCount, silent.length) ? [{ guard: "stale", silent } as const] : []),
  ];
}

/** Returns the first finding that refuses the command, and those that become warnings. */
export function judgeFindings(
  intent: Intent,
  findings: readonly Finding[],
): { readonly refused: Finding | undefined; readonly warnings: readonly Finding[] } {
  const rules = GUARDS[intent];
  const refused = findings.find(({ guard }) => rules[guard] === "refuse");
  return { refused, warnings: refused ? [] : findings.filter(({ guard }) => rules[guard] !== "allow") };
}
