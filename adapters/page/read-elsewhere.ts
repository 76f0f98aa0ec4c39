/** Asks other servers which of their base directories a user may read. See `kernel/trust/elsewhere.ts`. */
import type { Address } from "../../kernel/ids.ts";
import { pageOf } from "../../kernel/page.ts";
import { BoundedMap } from "../bounded-map.ts";
import type { Pages } from "../port.ts";

/** A client waits only two seconds for a page. A later response is cached for the client's next request. */
const WAIT_MS = 1_000;
/** Cache lifetime. A revoked key can still see the names on another server for this long. */
const FRESH_MS = 5_000;
const ANSWERS_MAX = 1_000;

export type ReadElsewhere = (
  question: { readonly addresses: readonly Address[]; readonly target: string },
  done: (keys: readonly string[]) => void,
) => void;

type Answer = { readonly at: number; readonly keys: Promise<readonly string[]> };

export function createReadElsewhere(pages: Pages, mono: () => number): ReadElsewhere {
  const answers = new BoundedMap<Answer>(ANSWERS_MAX);

  function ask(address: Address, target: string): Promise<readonly string[]> {
    const name = `${address} ${target}`;
    const known = answers.get(name);
    if (known !== undefined && mono() - known.at < FRESH_MS) return known.keys;
    const keys = new Promise<readonly string[]>((done) => {
      pages.get(address, target, (body) => done(keysIn(body)));
    });
    answers.set(name, { at: mono(), keys });
    return keys;
  }

  return ({ addresses, target }, done) => {
    let timer: NodeJS.Timeout | undefined;
    const late = new Promise<readonly string[]>((end) => {
      timer = setTimeout(end, WAIT_MS, []).unref();
    });
    void Promise.all(addresses.map((address) => Promise.race([ask(address, target), late]))).then((all) => {
      clearTimeout(timer);
      done([...new Set(all.flat())]);
    });
  };
}

function keysIn(body: Uint8Array | null): readonly string[] {
  const keys: unknown = pageOf(body)?.["directories"];
  // Drop names with unpaired surrogates, which cannot be encoded in a URL.
  return Array.isArray(keys) ? keys.filter((key) => typeof key === "string" && !/\p{Cs}/u.test(key)) : [];
}
