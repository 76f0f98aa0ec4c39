/**
 * Validates the storage routines of a custom protocol. An invalid file-system call is reported as an API error, and
 * never reaches the simulated disk.
 */
import {
  type Barrier,
  type FsCall,
  FsFailure,
  type StorageRoutine,
} from "../../../kernel/storage/io/syscall-types.ts";
import type { DiskRequest } from "../../../kernel/storage/disk-requests.ts";
import { flattenRoutine } from "../../../kernel/storage/io/interpreter.ts";
import type { DiskResult } from "../../../kernel/storage/disk-results.ts";
import type { RoutineFactory } from "../../world/disk/storage-threads.ts";
import { callUserCode, withErrorLocation, throwApiError, describeUserValue } from "./custom-invariants.ts";

const ARGUMENT_RULES: readonly (readonly [what: string, names: RegExp, is: (value: unknown) => boolean])[] = [
  ["a Uint8Array", /^bytes$/, (value) => value instanceof Uint8Array],
  ["a string", /^(root|name|from|to|target)$/, (value) => typeof value === "string"],
  ["a handle, such as the result of `yield* calls.root(spec.db)`", /^(handle|dir|\w+Dir)$/, Number.isInteger],
  ["a whole number", /^(offset|length|size)$/, (value) => Number.isInteger(value) && Number(value) >= 0],
];

export function* validatedRoutine(
  programOf: RoutineFactory,
  request: DiskRequest,
): StorageRoutine<DiskResult> {
  const name = `\`programOf\` of ${describeUserValue(request.kind)}`;
  const given = callUserCode(name, () => programOf(request));
  if (Object.prototype.toString.call(given) !== "[object Generator]")
    throwApiError(`${name} returns ${describeUserValue(given)}: write it as \`function*\``);
  const routine = flattenRoutine(given);
  let step = withErrorLocation(() => routine.next());
  while (step.done !== true) {
    const call = validateCall(name, step.value);
    let resume: () => typeof step;
    try {
      const value = yield call;
      resume = () => routine.next(value);
    } catch (error) {
      if (!(error instanceof FsFailure))
        throwApiError(`${name} makes an invalid ${call.call} call: ${describeUserValue(error)}`);
      resume = () => routine.throw(error);
    }
    step = withErrorLocation(resume);
  }
  if (typeof step.value?.ok !== "boolean")
    throwApiError(`${name} returns ${describeUserValue(step.value)}: return { ok: true, value }`);
  return step.value;
}

function validateCall(name: string, call: FsCall | Barrier): FsCall | Barrier {
  if (typeof call.call !== "string")
    throwApiError(`${name} yields no call: write \`yield*\` before each of \`calls\``);
  if (call.call === "barrier")
    for (const handle of call.handles) validateCall(name, { call: "sync", handle });
  for (const [field, value] of Object.entries(call)) {
    const [expected] = ARGUMENT_RULES.find(([, names, is]) => names.test(field) && !is(value)) ?? [];
    if (expected !== undefined)
      throwApiError(
        `${name} calls ${call.call} with ${describeUserValue(value)} as \`${field}\`: it needs ${expected}`,
      );
  }
  return call;
}
