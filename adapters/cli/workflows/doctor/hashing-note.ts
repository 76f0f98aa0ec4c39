/** Names the machines that hash without libsodium. That is a note and not a warning, because everything works. */
import type { ExaminedServer } from "../../../client/diagnosis/cluster-facts.ts";
import { listOf } from "../../../client/diagnosis/findings.ts";
import { type HasherName, hasherName } from "../../../crypto/primitives/blake2b.ts";
import { hasNativeBindings } from "../../../process/native-bindings.ts";

const SLOW_HASHER: HasherName = "webassembly";

export async function explainSlowHashing(up: readonly ExaminedServer[]): Promise<string | null> {
  // Without the native bindings, as on macOS and Windows, the library would not help.
  const isClientSlow = (await hasNativeBindings()) && (await hasherName()) === SLOW_HASHER;
  const servers = up.filter(({ diagnostics }) => diagnostics?.hasher === SLOW_HASHER);
  const names = [...(isClientSlow ? ["this machine"] : []), ...servers.map(({ name }) => name)];
  if (names.length === 0) return null;
  const restart = servers.length === 0 ? "" : ", and restart ciruela-server";
  return (
    `note: large files take up to twice as long, because libsodium is not in use on ${listOf(names)}: ` +
    `install it with \`apt install libsodium23\` or \`dnf install libsodium\`${restart}`
  );
}
