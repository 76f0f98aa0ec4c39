/** Finds the drift that both `status` and `doctor` report: deploy keys that differ, and servers that are not listed. */
import { keyOf, type VPath } from "../../../../kernel/core/model/ids.ts";
import type { PublicKey } from "../../../../kernel/signatures/public-key.ts";
import type { UserKey } from "../../../client/diagnosis/access-check.ts";
import type { ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import {
  failure,
  type Finding,
  groupsOf,
  listOf,
  namesOf,
  warning,
} from "../../../client/diagnosis/findings.ts";
import { printFingerprint } from "../../../crypto/ssh-keys/public-keys.ts";

export type ComparedServer = Pick<ExaminedServer, "name" | "survey" | "diagnostics">;

/** Remedies name the files on the servers. This translates all of them for a cluster that `setup` manages. */
const SETUP_NOTE =
  "to change or repair a configuration file of this cluster, edit it in ciruela-clusters/NAME/ instead of on the servers, and run `ciruela setup`, which also repairs cluster.key";

/** The note explains the text that the user reads, so it depends on that text and not on a problem's code. */
const MANAGED_FILE =
  /\b(?:server\.yaml|master\.key|cluster\.key|peers\.txt|page-tokens\.txt|configs\/|keys\/)/;

/** Returns the note if `setup` manages the cluster, and one of the messages names a configuration file. */
export function explainManagedFiles(
  servers: readonly ComparedServer[],
  messages: readonly string[],
): string | null {
  return isManagedBySetup(servers) && messages.some((each) => MANAGED_FILE.test(each)) ? SETUP_NOTE : null;
}

function isManagedBySetup(servers: readonly ComparedServer[]): boolean {
  return servers.some(({ diagnostics }) => diagnostics?.generation !== undefined);
}

/**
 * Compares the keys of the base directory of `path`, or of all. A master key that differs gives only one finding.
 *
 * @param own  the user's keys, which the access check reports if a server accepts none of them
 */
export function compareDeployKeys(
  all: readonly ComparedServer[],
  path: VPath | null,
  own: readonly UserKey[] = [],
): readonly Finding[] {
  const isOwn = (each: string): boolean => own.some(({ publicKey }) => publicKey === each);
  const copies = all.flatMap(({ name, diagnostics }) =>
    Object.entries(diagnostics?.directories ?? {}).map(([key, { deploy_keys: keys }]) => ({
      name,
      key,
      keys: new Set(keys),
      hasOwn: keys.some(isOwn),
    })),
  );
  const directories = groupsOf(copies, ({ key }) => (path === null || key === keyOf(path) ? key : null));
  const differences = directories.flatMap(([key, servers]) => {
    const rejectingOf = (publicKey: string) =>
      servers.filter(({ keys, hasOwn }) => !keys.has(publicKey) && (hasOwn || !isOwn(publicKey)));
    const publicKeys = [...new Set(servers.flatMap(({ keys }) => [...keys]))].toSorted();
    return groupsOf(publicKeys, (each) => identify(rejectingOf(each)) || null).map(([, group]) => {
      const [first = ""] = group;
      return {
        key,
        group,
        accepting: servers.filter(({ keys }) => keys.has(first)),
        rejecting: rejectingOf(first),
      };
    });
  });
  return groupsOf(differences, ({ group, accepting, rejecting }) =>
    [group.join(), identify(accepting), identify(rejecting)].join("\n"),
  ).map(([, members]) => {
    const { group = [], accepting = [], rejecting = [] } = members[0] ?? {};
    const fingerprints = listOf(group.map((each) => printFingerprint(each as PublicKey)));
    const paths = listOf(members.map(({ key }) => `/${key}`).toSorted());
    return failure(
      accepting.length < rejecting.length ? accepting : rejecting,
      `${fingerprints} may deploy to ${paths} on ${namesOf(accepting)}, but not on ${namesOf(rejecting)}`,
      // The client cannot know whether a key is being added or revoked, so the remedy covers both, with the safe one first.
      isManagedBySetup(all)
        ? adviseSetup(all)
        : `to revoke a key, remove it from master.key and keys/ on ${namesOf(accepting)}; to allow it, add it on ${namesOf(rejecting)}`,
    );
  });
}

/** If no server has missed a configuration, a file was edited by hand, and a plain `setup` leaves that alone. */
function adviseSetup(servers: readonly ComparedServer[]): string {
  const generations = new Set(
    servers.flatMap(({ diagnostics }) => (diagnostics ? [diagnostics.generation] : [])),
  );
  return generations.size > 1
    ? "run `ciruela setup` in the project that has the cluster's directory"
    : "a key file was edited on a server: in the project that has the cluster's directory, discard the edit with `ciruela setup --overwrite`, or keep it with `ciruela setup --import` and then `ciruela setup`";
}

/**
 * Names the servers that gossip to the cluster without being listed. A datagram's source can be forged, so this is only
 * a warning, and the client never contacts the address.
 *
 * @param ignored  the addresses that another check covers
 */
export function findUnlistedSenders(
  servers: readonly ComparedServer[],
  ignored: readonly string[] = [],
): readonly Finding[] {
  const sendersAt = ({ survey, diagnostics }: ComparedServer): readonly string[] => {
    if (survey.unlistedSenders === undefined) return [];
    // A server remembers a sender for a minute, even if it has listed it since.
    const listed: readonly string[] =
      diagnostics?.peers.map(({ addr }) => addr) ?? servers.flatMap((each) => each.survey.addresses);
    return survey.unlistedSenders.filter((each) => !listed.includes(each) && !ignored.includes(each));
  };
  return groupsOf(servers, sendersAt).map(([address, receivers]) =>
    warning(
      receivers,
      `the server at ${listOf([address])} is not in peers.txt on ${namesOf(receivers)}, so it can replicate while deployments and revocations overlook it`,
      "add it with `ciruela setup HOST`, list it by hand in peers.txt on every server, or stop it",
    ),
  );
}

function identify(servers: readonly { readonly name: string }[]): string {
  return servers.map(({ name }) => name).join();
}
