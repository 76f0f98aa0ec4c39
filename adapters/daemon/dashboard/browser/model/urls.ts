/**
 * Builds URLs relative to the dashboard, which may be served directly or through a proxy or tunnel, possibly under a
 * path prefix.
 */

/** The fields of `window.location` that we need. */
export type DashboardLocation = { readonly origin: string; readonly pathname: string };

/**
 * Returns the URL of a status page on the dashboard's own server. The dashboard is that server's `/`, even if a proxy
 * serves it without a trailing slash. Credentials in the dashboard's URL are left out, because `fetch` rejects them.
 */
export function statusUrlOf({ origin, pathname }: DashboardLocation, target: string): string {
  return `${origin}${pathname.replace(/\/$/, "")}${target}`;
}

/**
 * Returns the URL of another server's dashboard, or null behind a proxy or tunnel, where only this server is reachable.
 */
export function dashboardUrlOf({ origin, pathname }: DashboardLocation, address: string): string | null {
  const here = new URL(origin);
  const link = `${here.protocol}//${address}/`;
  if (pathname !== "/" || address === "" || !URL.canParse(link)) return null;
  const there = new URL(link);
  return there.port === here.port && isLoopback(there) === isLoopback(here) ? link : null;
}

function isLoopback({ hostname }: URL): boolean {
  return /^(localhost|127\.[\d.]+|\[::1\])$/.test(hostname);
}
