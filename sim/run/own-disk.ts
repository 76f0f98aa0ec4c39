/**
 * Validates the storage routines of a custom protocol. An invalid file-system call is reported as an API error, and
 * never reaches the simulated disk.
 */
import { type FsCall, FsFailure, type StorageProgram } from "../../kernel/storage/call.ts";
import type { DiskRequest, DiskResult } from "../../kernel/storage/request.ts";
import { driven } from "../../kernel/storage/run.ts";
import type { ProgramOf } from "../disk/storage-threads.ts";
import { called, placed, refuse, shown } from "./own-promises.ts";

const MEMBERS: readonly (readonly [what: string, names: RegExp, is: (value: unknown) => boolean])[] = [
  ["a Uint8Array", /^bytes$/, (value) => value instanceof Uint8Array],
  ["a string", /^(root|name|from|to|target)$/, (value) => typeof value === "string"],
  ["a handle, such as the result of `yield* calls.root(spec.db)`", /^(handle|dir|\w+Dir)$/, Number.isInteger],
  ["a whole number", /^(offset|length|size)$/, (value) => Number.isInteger(value) && Number(value) >= 0],
];

export function* checkedProgram(programOf: ProgramOf, request: DiskRequest): StorageProgram<DiskResult> {
  const name = `\`programOf\` of ${shown(request.kind)}`;
  const given = called(name, () => programOf(request));
  if (Object.prototype.toString.call(given) !== "[object Generator]")
    refuse(`${name} returns ${shown(given)}: write it as \`function*\``);
  const program = driven(given);
  let step = placed(() => program.next());
  while (step.done !== true) {
    const call = checkedCall(name, step.value);
    let answer: () => typeof step;
    try {
      const value = yield call;
      answer = () => program.next(value);
    } catch (failure) {
      if (!(failure instanceof FsFailure))
        refuse(`${name} makes an invalid ${call.call} call: ${shown(failure)}`);
      answer = () => program.throw(failure);
    }
    step = placed(answer);
  }
  if (typeof step.value?.ok !== "boolean")
    refuse(`${name} returns ${shown(step.value)}: return { ok: true, value }`);
  return step.value;
}

function checkedCall(name: string, call: FsCall): FsCall {
  if (typeof call.call !== "string")
    refuse(`${name} yields no call: write \`yield*\` before each of \`calls\``);
  for (const [member, value] of Object.entries(call)) {
    const [what] = MEMBERS.find(([, names, is]) => names.test(member) && !is(value)) ?? [];
    if (what !== undefined)
      refuse(`${name} calls ${call.call} with ${shown(value)} as \`${member}\`: it needs ${what}`);
  }
  return call;
}
