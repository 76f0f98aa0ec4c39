/**
 * Computes the kernel's function and branch coverage. It merges the V8 coverage of all workers, and maps it to source
 * lines.
 */
import { SourceMap } from "node:module";
import { partitionPoint } from "../../../kernel/core/base/binary-search.ts";
import { CONSTANT_REGISTRY } from "../../scenarios/script/kernel-constants.ts";
import type { WorkerCoverage } from "./worker-protocol.ts";

/** A function, identified by the file and line at which it starts. */
export type FunctionLocation = { readonly file: string; readonly line: number; readonly name: string };
/** A branch within a function that was entered. `text` is the source line at which the branch starts. */
export type BranchLocation = FunctionLocation & { readonly text: string };

export type KernelCoverage = {
  /** Number of functions in the kernel, excluding those nested in a function that was never entered. */
  readonly functions: number;
  readonly entered: readonly FunctionLocation[];
  readonly neverEntered: readonly FunctionLocation[];
  readonly neverTaken: readonly BranchLocation[];
};

export type CoverageAccumulator = { add(coverage: WorkerCoverage): void; result(): KernelCoverage };

type FunctionSpan = { readonly name: string; readonly start: number; readonly end: number };

const KERNEL_PREFIX = "kernel/";
/**
 * Matches code that exists only to satisfy the compiler: defaults for in-range indexing, and the end of an exhaustive
 * `switch`.
 */
const UNREACHABLE_FALLBACK_PATTERN =
  /^[\s?:(]*(?:-?\d+|""|null|undefined|\[\]|false)[\s)]*$|^\s*(?:default:)?\s*return unreachable\(\w+\);?\s*$/;

/**
 * @param text the bundle that the workers run, which contains the entire kernel
 * @param map the bundle's source map, including the source texts
 */
export function createCoverageAccumulator(text: string, map: string): CoverageAccumulator {
  const executed = new Uint8Array(text.length); // 1 for each character that some worker executed
  const spans = new Map<number, FunctionSpan>();
  const locate = createSourceLocator(text, map);

  return {
    add(coverage) {
      const executedByWorker = new Uint8Array(text.length);
      const inOrder = coverage.toSorted(({ ranges: [a] }, { ranges: [b] }) =>
        a === undefined || b === undefined ? 0 : a.startOffset - b.startOffset || b.endOffset - a.endOffset,
      );
      for (const { functionName, ranges } of inOrder) {
        const [functionRange] = ranges;
        if (functionRange === undefined) continue;
        const { startOffset: start, endOffset: end } = functionRange;
        if (start > 0) spans.set(start, { name: functionName, start, end });
        // V8 lists a nested source range after the range that encloses it, so the more precise execution count
        // overwrites the outer one.
        for (const range of ranges)
          executedByWorker.fill(range.count > 0 ? 1 : 0, range.startOffset, range.endOffset);
      }
      for (let at = 0; at < executed.length; at++) if (executedByWorker[at] === 1) executed[at] = 1;
    },
    result() {
      const entered: FunctionLocation[] = [];
      const neverEntered: FunctionLocation[] = [];
      const neverTaken: BranchLocation[] = [];
      let reportedUntil = 0; // uncovered code before this offset is already reported
      const enclosing: FunctionSpan[] = []; // stack of enclosing functions
      for (const span of [...spans.values()].toSorted((a, b) => a.start - b.start)) {
        while ((enclosing.at(-1)?.end ?? span.end) < span.end) enclosing.pop();
        const outer = enclosing.findLast(({ name }) => name !== "")?.name;
        enclosing.push(span);
        const location = locate(
          span.start,
          span.name === "" && outer !== undefined ? `in ${outer}` : span.name,
        );
        // The bundler wraps each module in a function named after its file. Skip those wrappers.
        if (location === null || location.name === location.file || span.start < reportedUntil) continue;
        if (executed[span.start] === 0) {
          neverEntered.push(toFunctionLocation(location));
          reportedUntil = span.end;
          continue;
        }
        entered.push(toFunctionLocation(location));
        for (const at of findUnexecutedOffsets(span)) {
          const branch = locate(at, "");
          if (branch !== null) neverTaken.push({ ...branch, name: location.name });
        }
      }
      return { functions: entered.length + neverEntered.length, entered, neverEntered, neverTaken };
    },
  };

  /** Returns the start offsets of the unexecuted parts of a function, ignoring nested functions. */
  function findUnexecutedOffsets({ start, end }: FunctionSpan): readonly number[] {
    const gaps: number[] = [];
    let at = start;
    while (at < end) {
      const inner = at > start ? spans.get(at) : undefined;
      if (inner !== undefined) at = inner.end;
      else if (executed[at] === 1) at += 1;
      else {
        let until = at;
        while (until < end && executed[until] === 0) until = spans.get(until)?.end ?? until + 1;
        const code = text.slice(at, until);
        if (/\w/.test(code) && !UNREACHABLE_FALLBACK_PATTERN.test(code))
          gaps.push(at + code.search(/[\w"'`[({]/));
        at = until;
      }
    }
    return gaps;
  }
}

function toFunctionLocation({ file, line, name }: FunctionLocation): FunctionLocation {
  return { file, line, name };
}

/**
 * Returns a function that maps an offset in the bundle to its source location, or to null if it is outside the kernel.
 */
export function createSourceLocator(
  text: string,
  map: string,
): (at: number, name: string) => BranchLocation | null {
  const payload = JSON.parse(map) as ConstructorParameters<typeof SourceMap>[0];
  const entries = new SourceMap(payload);
  const sources = new Map(payload.sources.map((file, at) => [file, payload.sourcesContent[at]?.split("\n")]));
  const lines = [0];
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) lines.push(at + 1);
  return (at, name) => {
    const row = partitionPoint(0, lines.length, (each) => (lines[each] ?? 0) <= at) - 1;
    const entry = entries.findEntry(row, at - (lines[row] ?? 0));
    if (!("originalSource" in entry) || !entry.originalSource.startsWith(KERNEL_PREFIX)) return null;
    const { originalSource: file, originalLine } = entry;
    const line = sources.get(file)?.[originalLine]?.trim() ?? "";
    if (line.includes(CONSTANT_REGISTRY)) return null; // the bundler added this line
    return { file, line: originalLine + 1, name: originalFunctionName(line, name), text: line };
  };
}

/** Removes the numeric suffix that the bundler adds when two functions have the same name. */
function originalFunctionName(line: string, name: string): string {
  const declared = /\bfunction\*?\s+(\w+)/.exec(line)?.[1];
  if (declared !== undefined && name.replace(/\d+$/, "") === declared.replace(/\d+$/, "")) return declared;
  const withoutSuffix = name.replace(/\d+$/, "");
  return withoutSuffix !== name && !new RegExp(`\\b${name}\\b`).test(line) ? withoutSuffix : name;
}
