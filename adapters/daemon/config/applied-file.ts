/** Reads `.applied`, in which `ciruela setup` records the configuration that it has applied to this server. */
import { join } from "node:path";
import { type AppliedConfig, isGeneration } from "../../../kernel/core/model/applied-config.ts";
import type { Digest } from "../../../kernel/core/model/ids.ts";
import { readTextFile } from "../../config/text-file.ts";

/** Further fields and lines belong to `setup`. */
const FIRST_FIELDS = /^(\d+)[ \t]+([0-9a-f]{64})(?:\s|$)/i;

/** An invalid file counts as missing. The server is then behind its peers, and the remedy for that rewrites the file. */
export function readAppliedConfig(directory: string): AppliedConfig | null {
  const read = readTextFile(join(directory, ".applied"), directory);
  if (read.kind !== "read") return null;
  const [, number, digest = ""] = FIRST_FIELDS.exec(read.bytes.toString("latin1")) ?? [];
  const generation = Number(number);
  return isGeneration(generation) ? { generation, digest: digest.toLowerCase() as Digest } : null;
}
