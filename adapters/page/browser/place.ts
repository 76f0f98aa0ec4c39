/** Where the page stands: at a server itself, or behind a proxy or tunnel, perhaps below a prefix. */

/** Only these members of `location`. */
export type Place = { readonly origin: string; readonly pathname: string };

/**
 * The address of another page of the same server. The document is that server's `/`, also where a proxy shows it without a final
 * slash. A user name and password in the document's address stay out: `fetch` refuses them.
 */
export function urlOf({ origin, pathname }: Place, target: string): string {
  return `${origin}${pathname.replace(/\/$/, "")}${target}`;
}

/** The page of another server; null behind a proxy or tunnel, through which the browser reaches this server alone. */
export function linkTo({ origin, pathname }: Place, address: string): string | null {
  const here = new URL(origin);
  const link = `${here.protocol}//${address}/`;
  if (pathname !== "/" || address === "" || !URL.canParse(link)) return null;
  const there = new URL(link);
  return there.port === here.port && isLoopback(there) === isLoopback(here) ? link : null;
}

function isLoopback({ hostname }: URL): boolean {
  return /^(localhost|127\.[\d.]+|\[::1\])$/.test(hostname);
}
