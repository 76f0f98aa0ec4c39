/** Selects the keys whose signatures a directory accepts. */
import type { DirectoryConfig, KeyRing } from "../../../boundary/config.ts";
import type { Now } from "../../../core/model/ids.ts";
import type { Version } from "../../../reconciliation/version.ts";
import type { PublicKey } from "../../../signatures/public-key.ts";
import type { NodeState } from "../../state/node-state.ts";
import type { Upload } from "../../state/replication/admission.ts";

/** Returns the distinct keys that may sign this upload to the directory. */
export function authorisedKeysFor(
  keys: KeyRing,
  directory: DirectoryConfig,
  {
    sender,
    version,
  }: { readonly sender: Pick<Upload["sender"], "kind">; readonly version: Pick<Version, "timestamp"> },
  now: Now,
): readonly PublicKey[] {
  const { uploadKeys } = directory;
  const ending = keys.ending.filter(({ until, name, uploads }) => {
    if (version.timestamp > until || (name !== null && !uploadKeys.includes(name))) return false;
    // A client could backdate its signature, so an expired key is accepted only from a peer, which admitted the version
    // while the key was valid.
    return sender.kind === "peer" || (uploads && now.wall <= until);
  });
  return [
    ...new Set([
      ...keys.master,
      ...uploadKeys.flatMap((name) => keys.named.get(name) ?? []),
      ...ending.map(({ key }) => key),
    ]),
  ];
}

/** Returns the keys that are valid for some version from a peer, including retired and expired keys. */
export function everAcceptedKeysOf(
  { auth, now }: NodeState,
  directory: DirectoryConfig,
): readonly PublicKey[] {
  return authorisedKeysFor(
    auth.keys,
    directory,
    { sender: { kind: "peer" }, version: { timestamp: 0 } },
    now,
  );
}
