/** Help text and output formatting shared by `ciruela ls`, `cat` and `get`. */
import type { ReadResult } from "../../../kernel/client/read/reader.ts";
import type { IndexEntry } from "../../../kernel/core/index/packed.ts";
import type { VPath } from "../../../kernel/core/model/ids.ts";
import { DEFAULT_STATUSES, SYSEXIT } from "../session/exit-status.ts";
import { jsonObject } from "../../client/report/json-schema.ts";
import { provenanceToJson, formatProvenance } from "../../client/report/notices/version-provenance.ts";
import { printable, textOfPath } from "../../client/report/text-formatting.ts";
import type { Reporter } from "../../client/report/reporter.ts";
import { lookUpUntrustedSigner } from "../../client/trust/identify-signer.ts";
import { type TrustPolicy, warnAboutTrustedKeysFile } from "../../client/trust/trusted-keys.ts";
import { ClusterAccess } from "../../client/connection/cluster-access.ts";

export const VERIFICATION_REMARK =
  "The client verifies the index and every block against their hashes. To also require that the version was signed by a key that you trust, pass a file of public keys to --trusted-keys.";
export const READ_STATUSES = {
  ...DEFAULT_STATUSES,
  [SYSEXIT.ok]: "everything was read",
  [SYSEXIT.data]: "a server sent invalid data, or the version is not signed by a key in `--trusted-keys`",
  [SYSEXIT.noInput]: "no server has the path, or the file does not exist",
  [SYSEXIT.again]: "the deadline passed, or the version was replaced while it was being read; try again",
};

type SuccessfulRead = Extract<ReadResult, { ok: true }>;

export async function printOrigin(
  reporter: Reporter,
  { path, access }: { readonly path: VPath; readonly access: ClusterAccess },
  { index, provenance }: SuccessfulRead,
  trust: TrustPolicy,
): Promise<void> {
  const untrusted = await lookUpUntrustedSigner({ path, access }, index.image, provenance);
  if (provenance.signers.length === 0) warnAboutTrustedKeysFile(trust, reporter);
  reporter.note(
    formatProvenance(path, index.image, provenance, untrusted),
    jsonObject("image", { path, image: index.image, ...provenanceToJson(provenance) }),
  );
}

const SIZE_COLUMNS = 12;

export function printEntry(entry: IndexEntry, reporter: Reporter): void {
  const { kind } = entry;
  const path = textOfPath(entry.path);
  const lineOf = (type: string, size = ""): string =>
    `${type} ${size.padStart(SIZE_COLUMNS)} ${printable(path)}`;
  if (kind === "directory") return reporter.data(lineOf("d"), jsonObject("entry", { kind, path }));
  if (kind === "link") {
    const target = textOfPath(entry.target);
    return reporter.data(
      `${lineOf("l")} -> ${printable(target)}`,
      jsonObject("entry", { kind, path, target }),
    );
  }
  const { size, executable } = entry;
  reporter.data(
    lineOf(executable ? "x" : "f", String(size)),
    jsonObject("entry", { kind, path, size, executable }),
  );
}
