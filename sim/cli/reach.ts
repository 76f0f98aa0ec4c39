/**
 * Computes the kernel's function and branch coverage. It merges the V8 coverage of all workers, and maps it to source
 * lines.
 */
import { SourceMap } from "node:module";
import type { Covered } from "./covered.ts";

/** A function, identified by the file and line at which it starts. */
export type Place = { readonly file: string; readonly line: number; readonly name: string };
/** A branch within a function that was entered. `text` is the source line at which the branch starts. */
export type Branch = Place & { readonly text: string };

export type Reach = {
  /** Number of functions in the kernel, excluding those nested in a function that was never entered. */
  readonly functions: number;
  readonly entered: readonly Place[];
  readonly neverEntered: readonly Place[];
  readonly neverTaken: readonly Branch[];
};

export type Reached = { add(covered: Covered): void; result(): Reach };

type Span = { readonly name: string; readonly start: number; readonly end: number };

const KERNEL = "kernel/";
/**
 * Matches code that exists only to satisfy the compiler: defaults for in-range indexing, and the end of an exhaustive
 * `switch`.
 */
const FALLBACK =
  /^[\s?:(]*(?:-?\d+|""|null|undefined|\[\]|false)[\s)]*$|^\s*(?:default:)?\s*return unreachable\(\w+\);?\s*$/;

/**
 * @param text the bundle that the workers run, which contains the entire kernel
 * @param map the bundle's source map, including the source texts
 */
export function createReached(text: string, map: string): Reached {
  const ran = new Uint8Array(text.length); // 1 for each character that some worker executed
  const spans = new Map<number, Span>();
  const sourceOf = createSources(text, map);

  return {
    add(covered) {
      const own = new Uint8Array(text.length);
      const inOrder = covered.toSorted(({ ranges: [a] }, { ranges: [b] }) =>
        a === undefined || b === undefined ? 0 : a.startOffset - b.startOffset || b.endOffset - a.endOffset,
      );
      for (const { functionName, ranges } of inOrder) {
        const [whole] = ranges;
        if (whole === undefined) continue;
        const { startOffset: start, endOffset: end } = whole;
        if (start > 0) spans.set(start, { name: functionName, start, end });
        // Nested ranges come later and are more precise, so they overwrite the enclosing ones.
        for (const range of ranges) own.fill(range.count > 0 ? 1 : 0, range.startOffset, range.endOffset);
      }
      for (let at = 0; at < ran.length; at++) if (own[at] === 1) ran[at] = 1;
    },
    result() {
      const entered: Place[] = [];
      const neverEntered: Place[] = [];
      const neverTaken: Branch[] = [];
      let told = 0; // uncovered code before this offset is already reported
      const around: Span[] = []; // stack of enclosing functions
      for (const span of [...spans.values()].toSorted((a, b) => a.start - b.start)) {
        while ((around.at(-1)?.end ?? span.end) < span.end) around.pop();
        const outer = around.findLast(({ name }) => name !== "")?.name;
        around.push(span);
        const place = sourceOf(
          span.start,
          span.name === "" && outer !== undefined ? `in ${outer}` : span.name,
        );
        // The bundler wraps each module in a function named after its file. Skip those wrappers.
        if (place === null || place.name === place.file || span.start < told) continue;
        if (ran[span.start] === 0) {
          neverEntered.push(placeOf(place));
          told = span.end;
          continue;
        }
        entered.push(placeOf(place));
        for (const at of gapsIn(span)) {
          const branch = sourceOf(at, "");
          if (branch !== null) neverTaken.push({ ...branch, name: place.name });
        }
      }
      return { functions: entered.length + neverEntered.length, entered, neverEntered, neverTaken };
    },
  };

  /** Returns the start offsets of the unexecuted parts of a function, ignoring nested functions. */
  function gapsIn({ start, end }: Span): readonly number[] {
    const gaps: number[] = [];
    let at = start;
    while (at < end) {
      const inner = at > start ? spans.get(at) : undefined;
      if (inner !== undefined) at = inner.end;
      else if (ran[at] === 1) at += 1;
      else {
        let until = at;
        while (until < end && ran[until] === 0) until = spans.get(until)?.end ?? until + 1;
        const code = text.slice(at, until);
        if (/\w/.test(code) && !FALLBACK.test(code)) gaps.push(at + code.search(/[\w"'`[({]/));
        at = until;
      }
    }
    return gaps;
  }
}

function placeOf({ file, line, name }: Place): Place {
  return { file, line, name };
}

/**
 * Returns a function that maps an offset in the bundle to its source location, or to null if it is outside the kernel.
 */
function createSources(text: string, map: string): (at: number, name: string) => Branch | null {
  const payload = JSON.parse(map) as ConstructorParameters<typeof SourceMap>[0];
  const entries = new SourceMap(payload);
  const sources = new Map(payload.sources.map((file, at) => [file, payload.sourcesContent[at]?.split("\n")]));
  const lines = [0];
  for (let at = text.indexOf("\n"); at >= 0; at = text.indexOf("\n", at + 1)) lines.push(at + 1);
  return (at, name) => {
    const row = lines.findLastIndex((start) => start <= at);
    const entry = entries.findEntry(row, at - (lines[row] ?? 0));
    if (!("originalSource" in entry) || !entry.originalSource.startsWith(KERNEL)) return null;
    const { originalSource: file, originalLine } = entry;
    const line = sources.get(file)?.[originalLine]?.trim() ?? "";
    return { file, line: originalLine + 1, name: nameIn(line, name), text: line };
  };
}

/** Removes the numeric suffix that the bundler adds when two functions have the same name. */
function nameIn(line: string, name: string): string {
  const declared = /\bfunction\*?\s+(\w+)/.exec(line)?.[1];
  if (declared !== undefined && name.replace(/\d+$/, "") === declared.replace(/\d+$/, "")) return declared;
  const plain = name.replace(/\d+$/, "");
  return plain !== name && !new RegExp(`\\b${name}\\b`).test(line) ? plain : name;
}
