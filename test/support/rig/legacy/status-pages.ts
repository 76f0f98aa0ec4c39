/** Status pages recorded from a real 0.6.12 server, for tests that imitate such a server. */
import { readFileSync } from "node:fs";

type RecordedPage = { readonly status: number; readonly body: unknown };

const { pages } = JSON.parse(readFileSync(new URL("../../vectors/pages.json", import.meta.url), "utf8")) as {
  readonly pages: Readonly<Record<string, RecordedPage>>;
};

type PageFields = Readonly<Record<string, unknown>>;

/**
 * Returns the recorded page at `path`, or null if 0.6.12 has no such page.
 * @param overrides Fields to override, such as the machine ID.
 */
export function legacyPage(path: string, overrides: PageFields = {}): PageFields | null {
  const page = pages[path];
  return page?.status === 200 ? { ...(page.body as PageFields), ...overrides } : null;
}

/** Returns the recorded `/status/` page, by which peers and clients recognise a 0.6.12 server. */
export function legacyStatus(overrides: PageFields = {}): PageFields {
  return { ...legacyPage("/status/", overrides) };
}
