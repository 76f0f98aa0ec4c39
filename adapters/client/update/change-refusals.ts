/** The messages for a change that a guard has refused (`kernel/client/update/change-guards.ts`). */
import type { ChangeRefusal, EmptiedTree } from "../../../kernel/client/update/change-guards.ts";
import { SOURCE_EMPTY } from "../../../kernel/client/upload/uploader.ts";
import { assert } from "../../../kernel/core/base/assert.ts";
import { pluralise } from "../../plural.ts";
import { printable } from "../report/text-formatting.ts";
import { describeRefusedBase } from "../trust/check-base-signer.ts";

export type RefusalMessage = {
  readonly code: "revoked_signer" | "unverified_base" | typeof SOURCE_EMPTY;
  readonly message: string;
};

export async function describeChangeRefusal(path: string, refusal: ChangeRefusal): Promise<RefusalMessage> {
  assert(
    refusal.guard !== "sensitive",
    "a command other than a mount's commit screens its files before it starts",
  );
  return refusal.guard === "empty"
    ? { code: SOURCE_EMPTY, message: describeEmptiedTree("the new version", path, refusal) }
    : describeRefusedBase(path, refusal.base);
}

export function describeEmptiedTree(
  subject: string,
  path: string,
  { before, hidden, dangling }: EmptiedTree,
): string {
  const left = [
    ...(dangling === undefined ? [] : [pluralise(dangling, "dangling symbolic link")]),
    ...(hidden === 0 ? [] : [pluralise(hidden, "hidden file")]),
  ];
  const state = left.length === 0 ? "has no files left" : `has only ${left.join(" and ")} left`;
  return `${subject} ${state}, but ${printable(path)} has ${pluralise(before, "file")}`;
}
